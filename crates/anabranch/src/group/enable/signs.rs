//! The signs of a group that passed its checks, or of a dry run, as text and as JSON.

use anabranch_advice::enabling::labelled;
use anabranch_server::admin::model::{Group, GroupSign, MemberState};
use serde::Serialize;

use super::Checked;
use crate::evidence::{RecordReport, key_lines, shortened};
use crate::names::name_of;

/// What speaks against enabling a group.
#[derive(Debug, Serialize)]
pub(super) struct SignList<'a> {
    #[serde(flatten)]
    report: &'a RecordReport,
    /// Those of the signs that refuse the group unless they are accepted.
    lasting_signs: Vec<GroupSign>,
    /// Why the behaviour of the members is unknown; `None` if the broker has reported it.
    members_unchecked: Option<&'a str>,
    #[serde(skip)]
    checked: &'a Checked,
}

impl<'a> SignList<'a> {
    pub(super) fn of(checked: &'a Checked) -> Self {
        let lasting = checked.report.signs.lasting.iter();
        Self {
            report: &checked.report,
            lasting_signs: lasting
                .map(|sign| GroupSign::new(sign, &checked.accepted))
                .collect(),
            members_unchecked: checked.members_unchecked.as_deref(),
            checked,
        }
    }

    /// Returns the text that follows the checklist.
    pub(super) fn lines(&self) -> Vec<String> {
        let report = self.report;
        let lasting = report.signs.lasting.iter();
        let accepted = lasting.filter(|sign| self.checked.accepted.contains(&sign.kind));
        let refusal = self.checked.refusal.as_ref();
        let mut lines = Vec::new();
        if refusal.is_none() && report.signs.lasting.is_empty() {
            lines.push(
                "No sign against a split was found. Most items show in no record and no request, so only the code tells."
                    .to_owned(),
            );
        }
        for (heading, items) in [
            (
                "Without --dry-run, the command would fail for these reasons:".to_owned(),
                refusal.map(|refusal| refusal.reasons.clone()).unwrap_or_default(),
            ),
            (
                "You have accepted these signs against a split:".to_owned(),
                shortened(accepted.map(labelled)),
            ),
            (
                "This is no obstacle, but check it in the code:".to_owned(),
                shortened(report.signs.remarks.iter().cloned()),
            ),
            (
                "The ordering key in a sample of the records:".to_owned(),
                key_lines(&report.ordering_keys),
            ),
            (
                format!("These fields {}:", RecordReport::PROPOSING),
                key_lines(&report.proposals),
            ),
            (
                "Not all records could be checked:".to_owned(),
                shortened(report.records_unchecked.iter().cloned()),
            ),
        ] {
            lines.extend((!items.is_empty()).then_some(heading));
            lines.extend(items.into_iter().map(|item| format!("   - {item}")));
        }
        if let Some(reason) = self.members_unchecked {
            lines.push(format!("The behaviour of its members was not checked: {reason}."));
        }
        lines
    }
}

/// Returns a remark for each member that does not work now. Such a state passes, so it refuses nothing.
pub(super) fn stalled_members(group: &Group) -> Vec<String> {
    Vec::from_iter(group.members.iter().filter_map(|member| {
        let behaviour = match member.state {
            MemberState::Paused => "does not fetch",
            MemberState::Stuck => "has unread records and commits none",
            _ => return None,
        };
        let name = name_of(group, &member.member);
        Some(format!(
            "member {name} {behaviour}, so it is stalled or has paused a partition"
        ))
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn members_that_do_not_work_are_named() {
        let member = |id: &str, state: &str| json!({"member": id, "client_id": id, "host": "", "software": "", "state": state, "since_ms": 0});
        let group = json!({
            "group": "billing", "state": "Stable", "protocol": "classic", "partitions": [],
            "elastic": {"mode": "off", "eligible": false, "paused": false},
            "members": [member("m1", "busy"), member("m2", "stuck"), member("m3", "paused")],
        });
        assert_eq!(
            stalled_members(&serde_json::from_value(group).unwrap()),
            [
                "member m2 has unread records and commits none, so it is stalled or has paused a partition",
                "member m3 does not fetch, so it is stalled or has paused a partition",
            ]
        );
    }
}
