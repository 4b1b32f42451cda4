//! The tenant with most of a group's backlog, and the command that lets the other tenants pass it.

use anabranch_advice::GroupLoad;
use anabranch_advice::survey::{LoudTenant, TenantQuestion};
use serde::Serialize;

use super::advice::{Advisor, Verdict};
use super::enable_step::{Known, node_address};
use crate::evidence::{Evidence, tenant_flags};
use crate::output::group_command;

#[derive(Debug, Serialize)]
pub(super) struct TenantAdvice {
    #[serde(flatten)]
    pub(super) tenant: LoudTenant,
    /// Shell commands and comments.
    pub(super) next: Vec<String>,
}

/// Returns whether the records of a group with this verdict are searched for a tenant.
pub(super) fn is_wanted(verdict: Verdict) -> bool {
    !matches!(
        verdict,
        Verdict::CannotBeSplit | Verdict::AlreadyMoved | Verdict::KeepsUp
    )
}

/// Returns the loud tenant of a group; `None` if the sample shows none.
pub(super) fn find(evidence: &Evidence, known: &Known, load: &GroupLoad) -> Option<LoudTenant> {
    if known.is_unordered {
        return None;
    }
    let backlogs = load.readers.iter().flat_map(|reader| &reader.backlogs);
    evidence.loud_tenant(&TenantQuestion {
        topics: &known.topics,
        backlogs: &backlogs
            .map(|backlog| (backlog.at.clone(), backlog.offsets.clone()))
            .collect(),
        order_by: &known.own,
        signs: &known.signs,
        accepted: &known.accepted,
    })
}

impl TenantAdvice {
    pub(super) fn new(tenant: LoudTenant, advisor: &Advisor<'_>, group: &str, is_sink: bool) -> Self {
        let mut next = Vec::new();
        let mut flags = tenant_flags(&tenant);
        if is_sink {
            next.push("# CLASS is the sink's connector.class".to_owned());
            flags += " --connector CLASS";
        }
        let connection = if advisor.is_anabranch {
            advisor.connection_flags()
        } else {
            let node = node_address(advisor.bootstrap);
            next.push(format!(
                "# once the members read through a node (`anabranch serve --upstream`) that listens on {node}:"
            ));
            format!("-b {node}")
        };
        next.push(group_command("enable", group, &format!("{flags} {connection}")));
        Self { tenant, next }
    }
}
