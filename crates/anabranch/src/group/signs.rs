//! Signs that a group's application does not pass the safety checklist, for `group enable`.

use std::collections::BTreeSet;

use anabranch_server::admin::model::{Decision, Group, MemberState, Verdict};
use anabranch_server::admin::outlook::CheckedItem;
use serde::Serialize;

use crate::client::{Admin, AdminUrl, GroupDescription, Wanted};
use crate::evidence::{RecordReport, key_lines, shortened};
use crate::failure::{Exit, Outcome};
use crate::names::with_names;
use crate::output;

/// Begins the clause that ends each of the broker's reasons which `group enable` lifts.
const ENABLE_HINT: &str = "; if the application needs only the order of each key";

/// So many of the group's latest decisions are searched.
const DECISIONS_MAX: u32 = 200;

/// What speaks against enabling a group.
#[derive(Debug, Default, Serialize)]
pub(super) struct Signs {
    /// Its signs include those of the topics' settings and of the members.
    #[serde(flatten)]
    report: RecordReport,
    /// Why the behaviour of the members is unknown; `None` if the broker has reported it.
    members_unchecked: Option<String>,
    /// The items of the checklist that the broker has checked itself.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) checked_items: Vec<CheckedItem>,
}

impl Signs {
    /// Takes only the signs in the records.
    pub(super) fn of_records(report: RecordReport) -> Self {
        Self {
            report,
            members_unchecked: Some("only a dry run checks them".to_owned()),
            checked_items: Vec::new(),
        }
    }

    /// Adds the signs in a group's topics by the Kafka protocol, and those in its members from the HTTP API.
    pub(super) fn read(admin: &Admin, url: &AdminUrl, group: &str, report: RecordReport) -> Outcome<Self> {
        let mut found = Self {
            report,
            ..Self::default()
        };
        let Some(description) = super::find(admin, group)? else {
            return Ok(found.unchecked("there is no such group yet"));
        };
        found
            .report
            .signs
            .extend(crate::advise::topic_signs(admin, &description)?);
        if admin.instance()?.is_none() {
            return Ok(found.unchecked("this broker is not Anabranch"));
        }
        let (seen, decisions) = match fetch(url, group) {
            Ok(fetched) => fetched,
            Err(failure) if failure.exit == Exit::NotFound => {
                return Ok(found.unchecked("this broker does not see the group's consumers"));
            }
            Err(failure) => return Ok(found.unchecked(&failure.message)),
        };
        found.report.signs.extend(member_signs(&seen, &decisions));
        if seen.members.is_empty() {
            return Ok(found.unchecked("no member is connected to this broker"));
        }
        if let Ok(Some(health)) = url.open().and_then(|api| api.health(group)) {
            found.checked_items = health.checked_items;
            found.report.signs.extend(health.objection);
        }
        Ok(found)
    }

    fn unchecked(self, reason: &str) -> Self {
        Self {
            members_unchecked: Some(reason.to_owned()),
            ..self
        }
    }

    /// Returns the text that follows the checklist in a dry run.
    pub(super) fn lines(&self) -> Vec<String> {
        let heading = if self.report.signs.is_empty() {
            "The broker has seen no sign against a split. Most items show in no request, so check the code."
        } else {
            "The broker has seen these signs against a split. Check the code for each before you enable the group:"
        };
        let mut lines = vec![heading.to_owned()];
        lines.extend(self.lists());
        if let Some(reason) = &self.members_unchecked {
            lines.push(format!("The behaviour of its members was not checked: {reason}."));
        }
        lines
    }

    /// Returns the text that follows the checklist once the group is enabled.
    pub(super) fn warning_lines(&self) -> Vec<String> {
        let heading =
            "The group is enabled in spite of these signs against a split. Check the code for each now:";
        let mut lines = Vec::from_iter((!self.report.signs.is_empty()).then(|| heading.to_owned()));
        lines.extend(self.lists());
        lines
    }

    fn lists(&self) -> Vec<String> {
        let report = &self.report;
        let item = |line: String| format!("   - {line}");
        let mut lines = Vec::from_iter(shortened(report.signs.iter().cloned()).into_iter().map(item));
        for (heading, items) in [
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
            lines.extend(items.into_iter().map(item));
        }
        lines
    }
}

/// Returns what the members of a group have done that makes `--strict` fail. Says so if the broker cannot be asked.
pub(super) fn member_objection(
    admin: &Admin,
    url: &AdminUrl,
    group: &GroupDescription,
) -> Outcome<Option<String>> {
    let clients = BTreeSet::from_iter(
        group
            .members
            .iter()
            .map(|member| (&member.client_id, &member.host)),
    );
    if clients.len() == group.members.len() || admin.instance()?.is_none() {
        return Ok(None);
    }
    match url.open().and_then(|api| api.health(&group.group)) {
        Ok(health) => Ok(health.and_then(|health| health.objection)),
        Err(failure) => {
            output::say(&format!(
                "members share a client id and a host, and it was not checked whether they seek on assignment: {}",
                failure.message
            ));
            Ok(None)
        }
    }
}

fn fetch(url: &AdminUrl, group: &str) -> Outcome<(Group, Vec<Decision>)> {
    let api = url.open()?;
    let seen = api.group(group)?;
    let latest = api.decisions(Wanted {
        group: Some(group),
        limit: DECISIONS_MAX,
        ..Wanted::default()
    })?;
    Ok((seen, latest.decisions))
}

/// Returns the sign in one of the broker's reasons; `None` if `group enable` does not lift that reason.
fn lifted(reason: &str) -> Option<&str> {
    reason.split_once(ENABLE_HINT).map(|(sign, _)| sign)
}

/// Lists the signs in a group's mark, in its members and in its refusals, each once.
fn member_signs(group: &Group, decisions: &[Decision]) -> Vec<String> {
    let mut signs = Vec::new();
    if let Some(mark) = &group.elastic.never_split {
        signs.push(format!("the broker has marked the group: {mark}"));
    }
    for member in &group.members {
        let id = &member.member;
        if let Some(sign) = member.ineligible.as_deref().and_then(lifted) {
            signs.push(format!("member {id}: {sign}"));
        }
        let behaviour = match member.state {
            MemberState::Paused => "does not fetch, so it is stalled or has paused a partition",
            MemberState::Stuck => {
                "has unread records and commits none, so it is stalled or has paused a partition"
            }
            _ => continue,
        };
        signs.push(format!("member {id} {behaviour}"));
    }
    let refusals = decisions
        .iter()
        .rev()
        .filter(|one| one.outcome == Verdict::Refused);
    let reasons = refusals.filter_map(|one| lifted(&one.text));
    signs.extend(reasons.map(|sign| format!("in the decision log: {sign}")));
    let mut known = BTreeSet::new();
    let named = signs.iter().map(|sign| with_names(group, sign));
    Vec::from_iter(named.filter(|sign| known.insert(sign.clone())))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn member(id: &str, state: &str, ineligible: Option<&str>) -> Value {
        json!({"member": id, "client_id": id, "host": "", "software": "", "state": state, "since_ms": 0,
               "ineligible": ineligible})
    }

    fn refusal(text: &str) -> Decision {
        let decision = json!({"seq": 1, "time_ms": 0, "group": "billing", "topic": "orders", "partition": 0,
            "kind": "split", "outcome": "refused", "reason": "ineligible", "text": text, "to": [], "slots": 0,
            "before": [], "after": [], "count": 1});
        serde_json::from_value(decision).unwrap()
    }

    #[test]
    fn a_mark_members_that_do_not_work_and_reasons_that_enable_lifts_are_signs() {
        let unknown = format!("its client is unknown{ENABLE_HINT}, run it");
        let group = json!({
            "group": "billing", "state": "Stable", "protocol": "classic", "partitions": [],
            "elastic": {"mode": "off", "eligible": false, "paused": false, "never_split": "it stalls at a gap"},
            "members": [
                member("m1", "busy", None),
                member("m2", "stuck", None),
                member("m3", "paused", None),
                member("m4", "idle", Some(&unknown)),
                member("m5", "idle", Some("it brings its own assignor")),
            ],
        });
        let seeks = format!("it would seek again{ENABLE_HINT}, run it");
        let decisions = [&seeks, "elastic.mode is off", &seeks].map(refusal);
        assert_eq!(
            member_signs(&serde_json::from_value(group).unwrap(), &decisions),
            [
                "the broker has marked the group: it stalls at a gap",
                "member m2 has unread records and commits none, so it is stalled or has paused a partition",
                "member m3 does not fetch, so it is stalled or has paused a partition",
                "member m4: its client is unknown",
                "in the decision log: it would seek again",
            ]
        );
    }

    #[test]
    fn the_hint_is_the_one_that_the_broker_writes() {
        let sentence = anabranch_core::elastic::WhyNot::Queues.sentence();
        assert_eq!(lifted(&sentence), Some("elastic.mode is queues"));
    }

    #[test]
    fn a_long_list_is_cut_and_unchecked_members_are_named() {
        let signs = Signs {
            report: RecordReport {
                signs: Vec::from_iter((0..12).map(|number| format!("sign {number}"))),
                ..RecordReport::default()
            },
            members_unchecked: Some("no listener".to_owned()),
            checked_items: Vec::new(),
        };
        assert_eq!(
            signs.lines()[10..],
            [
                "   - sign 9",
                "   - and 2 more; --format json has all",
                "The behaviour of its members was not checked: no listener.",
            ]
        );
    }
}
