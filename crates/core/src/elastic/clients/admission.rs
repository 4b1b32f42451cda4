//! Which clients may hold slices, given what the operator has said of their group.

use super::{Ineligible, Reason};
use crate::elastic::caveats::connector_hint;
use crate::elastic::programs::{Program, Safety, is_connect_task};
use crate::group::Topics;
use crate::group::model::GroupView;
use crate::group::state::Member;

/// The settings of one group that admit further clients.
#[derive(Clone, Copy)]
pub(in crate::elastic) struct Admission<'a> {
    group: &'a str,
    /// `elastic.connector`.
    connector: Option<&'a str>,
}

impl<'a> Admission<'a> {
    pub(in crate::elastic) fn of(group: GroupView<'a>, topics: &'a dyn Topics) -> Self {
        Self {
            group: group.id,
            connector: topics.connector(group.id),
        }
    }

    /// Checks a member's client like [`Member::eligibility`], but admits the tasks of the connector that the group names, and
    /// untested clients. Those are a sign that stops splits, and must still get the slots of a split that merges.
    pub(in crate::elastic) fn check(self, member: &Member) -> Result<(), Ineligible> {
        let checked = self
            .check_connector(member)
            .and_then(|()| match member.check_client() {
                Err(why) if member.is_only_untested(why.reason) => Ok(()),
                checked => checked,
            });
        checked.map_err(|why| why.of(member))
    }

    fn check_connector(self, member: &Member) -> Result<(), Ineligible> {
        let known = self.connector.and_then(Program::of_connector);
        if let Some(program) = known.filter(|program| program.safety == Safety::Never) {
            return Err(Ineligible::new(Reason::Connect, program.sentence()));
        }
        if is_connect_task(&member.client_id) && self.connector.is_none() {
            return Err(Ineligible::new(Reason::Connect, connector_hint(self.group)));
        }
        Ok(())
    }
}

impl Member {
    /// Returns what speaks against a member's client, unless that is known to break on slices.
    pub(in crate::elastic) fn doubt(&self) -> Option<Ineligible> {
        match self.check_client() {
            Err(why) if !self.is_only_untested(why.reason) => None,
            checked => self.harmed_program().or(checked.err()),
        }
    }

    /// Returns the sign that a split may lose or misorder a member's records: the default client id of a program
    /// in which it does. No request shows such harm.
    fn harmed_program(&self) -> Option<Ineligible> {
        let program = Program::with_client_id(&self.client_id).find(|program| program.is_harmed)?;
        let text = format!(
            "it has the client id of {}, and {} ({})",
            program.name, program.reason, program.settings
        );
        Some(Ineligible::new(Reason::UnknownClient, text))
    }
}
