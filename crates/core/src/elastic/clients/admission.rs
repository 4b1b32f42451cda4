//! Which clients may hold slices, given what the operator has declared of their group.

use super::{Ineligible, Reason};
use crate::elastic::caveats::connector_hint;
use crate::elastic::inference::Inference;
use crate::elastic::programs::{Program, Safety, is_connect_task};
use crate::group::Topics;
use crate::group::model::GroupView;
use crate::group::state::Member;

/// The declarations of one group.
#[derive(Clone, Copy)]
pub(in crate::elastic) struct Admission<'a> {
    group: &'a str,
    inference: Option<Inference<'a>>,
    /// `elastic.connector`.
    connector: Option<&'a str>,
}

impl<'a> Admission<'a> {
    pub(in crate::elastic) fn of(group: GroupView<'a>, topics: &'a dyn Topics) -> Self {
        Self {
            group: group.id,
            inference: Inference::of(group, topics),
            connector: topics.connector(group.id),
        }
    }

    /// Checks a member's client like [`Member::eligibility`]. A declared group may also have untested
    /// clients, and the tasks of the connector that it names.
    pub(in crate::elastic) fn check(self, member: &Member) -> Result<(), Ineligible> {
        let checked = self
            .check_connector(member)
            .and_then(|()| self.check_client(member));
        checked.map_err(|why| why.of(member))
    }

    fn check_connector(self, member: &Member) -> Result<(), Ineligible> {
        let known = self.connector.and_then(Program::of_connector);
        if let Some(program) = known.filter(|program| program.safety == Safety::Never) {
            return Err(Ineligible::new(Reason::Connect, program.sentence()));
        }
        if is_connect_task(&member.client_id) && (self.connector.is_none() || self.inference.is_some()) {
            return Err(Ineligible::new(Reason::Connect, connector_hint(self.group)));
        }
        Ok(())
    }

    fn check_client(self, member: &Member) -> Result<(), Ineligible> {
        let doubt = match member.check_client() {
            Err(why) if !member.is_only_untested(why.reason) => return Err(why),
            checked => member.revocation_loss().or(checked.err()),
        };
        match doubt.zip(self.inference) {
            Some((why, inference)) => Err(Ineligible::new(why.reason, inference.refusal(&why.text))),
            None => Ok(()),
        }
    }
}

impl Member {
    /// Returns the sign that a member may lose records at a revocation: the default client id of a program
    /// that does. No request shows such a loss, and a wrong guess costs a split until the group is enabled.
    pub(in crate::elastic) fn revocation_loss(&self) -> Option<Ineligible> {
        let program = Program::with_client_id(&self.client_id).find(|program| program.loses_at_revocation)?;
        let text = format!(
            "it has the client id of {}, and {} ({})",
            program.name, program.reason, program.settings
        );
        Some(Ineligible::new(Reason::UnknownClient, text))
    }
}
