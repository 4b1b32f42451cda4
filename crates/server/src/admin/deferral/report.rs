//! The document of a deferral, with the sentences that the commands and the console show.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::group::Brakes;
use anabranch_core::group::deferral::{
    DeferralPhase, DeferralReport, DeferralRole, MIN_LAG_DEFAULT, NotDeferred,
};
use anabranch_core::ids::Now;
use anabranch_core::node::Node;

use crate::admin::health::{member_names, plural};
use crate::admin::model::{Deferral, DeferralMember, DeferralPartition};
use crate::admin::visibility::Visibility;
use crate::broker::{Broker, lags};

const WARNING: &str = "Each key stays in order within the backlog and within the new records, but not across them, and two \
    members can work on one key at once. For example, the backlog has \"order 7 is paid\", and \"order 7 is shipped\" arrives \
    now. The application gets \"shipped\" first, so a plain upsert ends with \"paid\".";

/// Whether a sentence says what is, or what a request would do.
#[derive(Clone, Copy)]
enum Mood {
    Fact,
    Plan,
}

/// Returns the deferral of a group, in the phase `none` if it has none.
pub(in crate::admin) async fn current(broker: &Arc<Broker>, visible: &Visibility, group: &str) -> Deferral {
    if broker.with(|core| core.node().groups().is_deferring(group)) {
        lags::refresh(broker, group, lags::STATUS_WAIT).await;
    }
    broker.with(|core| {
        let now = core.group_clock.now(broker.clock.now());
        let node = core.node();
        if let Some(deferral) = node.groups().deferral(now, &node.partitions(), group) {
            return document(node, now, visible, group, &deferral);
        }
        Deferral {
            group: group.to_owned(),
            phase: Deferral::NONE.to_owned(),
            summary: format!("Group {group} does not defer."),
            warning: WARNING.to_owned(),
            failure: failure(node, visible, group),
            ..Deferral::default()
        }
    })
}

pub(super) fn of_plan(broker: &Broker, visible: &Visibility, group: &str, plan: DeferralReport) -> Deferral {
    broker.with(|core| {
        let now = core.group_clock.now(broker.clock.now());
        let node = core.node();
        // The lag has grown with the present keepers, not with those of the plan.
        let plan = DeferralReport {
            needs_keepers: false,
            ..plan
        };
        Deferral {
            roles: roles(&plan, &client_ids(node, now, group), Mood::Plan),
            waits_for: None,
            failure: None,
            ..document(node, now, visible, group, &plan)
        }
    })
}

/// Returns a reason without the names and figures of hidden topics.
pub(super) fn reason(node: &Node, visible: &Visibility, group: &str, why: &NotDeferred) -> String {
    let is_visible = |id| {
        node.topic_by_id(id)
            .is_some_and(|topic| visible.topic(&topic.name))
    };
    let mut text = why.clone().restricted(is_visible).to_string();
    visible.redact(node, group, &mut text);
    text
}

fn failure(node: &Node, visible: &Visibility, group: &str) -> Option<String> {
    Some(reason(
        node,
        visible,
        group,
        node.groups().deferral_failure(group)?,
    ))
}

fn client_ids(node: &Node, now: Now, group: &str) -> BTreeMap<String, String> {
    let members = node.groups().members(now, group).into_iter();
    members
        .map(|member| (member.member_id, member.client_id))
        .collect()
}

fn document(node: &Node, now: Now, visible: &Visibility, group: &str, deferral: &DeferralReport) -> Deferral {
    let mut partitions = Vec::from_iter(deferral.partitions.iter().filter_map(|partition| {
        let topic = node.topic_by_id(partition.key.0)?;
        visible.topic(&topic.name).then(|| DeferralPartition {
            topic: topic.name.clone(),
            partition: partition.key.1,
            boundary: partition.boundary,
            backlog: partition.backlog,
            new_records: partition.new_records,
            lag_max: partition.lag_max,
        })
    }));
    partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let sum = |lag: fn(&DeferralPartition) -> u64| partitions.iter().map(lag).fold(0, u64::saturating_add);
    let backlog = sum(|partition| partition.backlog);
    let new_records = sum(|partition| partition.new_records);
    let mut waits_for = deferral.waits_for.clone();
    if let Some(text) = &mut waits_for {
        visible.redact(node, group, text);
    }
    let missing = missing_boundary(deferral.phase, &partitions);
    Deferral {
        group: group.to_owned(),
        phase: deferral.phase.name().to_owned(),
        keepers: deferral.keepers,
        backlog,
        new_records,
        needs_keepers: deferral.needs_keepers,
        members: Vec::from_iter(deferral.members.iter().map(|member| DeferralMember {
            member: member.member_id.clone(),
            role: member.role.name().to_owned(),
        })),
        summary: summary(group, deferral, backlog, new_records) + &unknown_positions(&partitions),
        partitions,
        roles: roles(deferral, &client_ids(node, now, group), Mood::Fact),
        advice: missing.or_else(|| advice(deferral, &node.groups().brakes(group))),
        warning: WARNING.to_owned(),
        waits_for,
        failure: failure(node, visible, group),
    }
}

fn summary(group: &str, deferral: &DeferralReport, backlog: u64, new_records: u64) -> String {
    let state = match deferral.phase {
        DeferralPhase::Planned => {
            return format!(
                "Group {group} would defer a backlog of {}.",
                plural(backlog, "record")
            );
        }
        DeferralPhase::Starting => {
            return format!(
                "Group {group} is starting to defer a backlog of {}.",
                plural(backlog, "record")
            );
        }
        DeferralPhase::Assigning => "defers its backlog, and its keepers are getting their slices",
        DeferralPhase::Running if deferral.slices_max == Some(1) => {
            "defers its backlog, but can have no keeper"
        }
        DeferralPhase::Running if members_in(deferral, DeferralRole::Keeper).is_empty() => {
            "defers its backlog, but has no keeper now"
        }
        DeferralPhase::Running => "reads new records first",
        DeferralPhase::Cancelled => "no longer reads new records first, since its deferral was cancelled",
        DeferralPhase::Ending => "is ending its deferral",
    };
    format!(
        "Group {group} {state}: its lag is {}, and {} of backlog.",
        plural(new_records, "new record"),
        plural(backlog, "record")
    )
}

/// Returns a sentence, after a space, about the partitions whose lag is unknown; nothing if there is none.
fn unknown_positions(partitions: &[DeferralPartition]) -> String {
    let unknown = Vec::from_iter(partitions.iter().filter(|partition| partition.lag_max.is_some()));
    let place = match unknown.as_slice() {
        [] => return String::new(),
        [only] => format!("{}-{}", only.topic, only.partition),
        all => plural(all.len() as u64, "partition"),
    };
    let records = unknown.iter().filter_map(|partition| partition.lag_max);
    format!(
        " Its position in {place} is unknown for lack of a commit, and up to {} may wait there.",
        plural(records.fold(0, u64::saturating_add), "record")
    )
}

fn roles(deferral: &DeferralReport, client_ids: &BTreeMap<String, String>, mood: Mood) -> String {
    if deferral.members.is_empty() {
        return match deferral.keepers {
            0 => String::new(),
            keepers => format!(
                "It has no members. Once it has enough, {} will read the new records.",
                plural(keepers.into(), "keeper")
            ),
        };
    }
    let (go, goes) = match mood {
        Mood::Fact => ("go", "goes"),
        Mood::Plan => ("would go", "would go"),
    };
    let sentences = [
        (DeferralRole::Keeper, format!("New records {go}"), "keeper"),
        (DeferralRole::Backlog, format!("The backlog {goes}"), "member"),
        (
            DeferralRole::Both,
            format!("Old and new records {go}, in log order,"),
            "member",
        ),
        (DeferralRole::Idle, "No slice is assigned".to_owned(), "member"),
    ];
    let sentences = sentences.into_iter().filter_map(|(role, start, noun)| {
        let ids = members_in(deferral, role);
        let count = plural(ids.len() as u64, noun);
        (!ids.is_empty()).then(|| format!("{start} to {count} ({}).", member_names(&ids, client_ids)))
    });
    Vec::from_iter(sentences).join(" ")
}

fn members_in(deferral: &DeferralReport, role: DeferralRole) -> Vec<String> {
    let members = deferral.members.iter().filter(|member| member.role == role);
    members.map(|member| member.member_id.clone()).collect()
}

/// Returns the advice for a partition that lags and has no boundary.
fn missing_boundary(phase: DeferralPhase, partitions: &[DeferralPartition]) -> Option<String> {
    let mut lacking = partitions.iter().filter(|partition| partition.boundary.is_none());
    let lagging = lacking.find(|partition| partition.new_records >= MIN_LAG_DEFAULT)?;
    (phase == DeferralPhase::Running).then(|| {
        format!(
            "{}-{} has no boundary, so its new records wait behind its lag: repeat `anabranch group defer`.",
            lagging.topic, lagging.partition
        )
    })
}

/// Returns what helps if new records wait although the group defers.
fn advice(deferral: &DeferralReport, brakes: &Brakes) -> Option<String> {
    let members = deferral.members.len();
    if brakes.is_suspended || deferral.keepers == 0 {
        return None;
    }
    if members == 1 {
        return Some("New records wait behind the backlog until the group has a second member.".to_owned());
    }
    if deferral.slices_max == Some(1) {
        let text = "New records wait behind the backlog, because elastic.slices.max allows a partition only one member: \
                    raise it with `anabranch group limit`.";
        return Some(text.to_owned());
    }
    let idle = members_in(deferral, DeferralRole::Idle).len();
    if let Some(most) = deferral.slices_max
        && idle > 0
        && matches!(deferral.phase, DeferralPhase::Planned | DeferralPhase::Running)
    {
        return Some(format!(
            "elastic.slices.max allows a partition {most} members, which leaves {} idle: raise it with `anabranch group \
             limit`.",
            plural(idle as u64, "member")
        ));
    }
    if !deferral.needs_keepers || members == 0 {
        return None;
    }
    let keepers = members_in(deferral, DeferralRole::Keeper).len();
    let more = keepers.max(deferral.keepers.into()) + 1;
    let command = format!("repeat `anabranch group defer` with `--keepers {more}`");
    let remedy = if keepers < deferral.keepers.into() {
        format!(
            "New records fall behind, and the group has too few members for {}: add members.",
            plural(deferral.keepers.into(), "keeper")
        )
    } else if more < members {
        format!("New records fall behind: {command}.")
    } else {
        format!("New records fall behind: add members, and then {command}.")
    };
    Some(match brakes.records_per_second() {
        Some(_) => format!("{remedy} That helps only if fewer records arrive than its rate limit allows."),
        None => remedy,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use DeferralRole::{Backlog, Both, Idle, Keeper};

    fn deferral(keepers: u16, roles: &[DeferralRole]) -> DeferralReport {
        let member =
            |(number, role): (usize, &DeferralRole)| anabranch_core::group::deferral::DeferralMember {
                member_id: format!("m{number}"),
                role: *role,
            };
        DeferralReport {
            phase: DeferralPhase::Running,
            keepers,
            members: roles.iter().enumerate().map(member).collect(),
            partitions: Vec::new(),
            slices_max: None,
            needs_keepers: true,
            waits_for: None,
        }
    }

    #[test]
    fn the_advice_names_only_a_number_of_keepers_that_the_members_allow() {
        for (keepers, roles, expected) in [
            (
                1,
                &[Keeper, Backlog, Backlog][..],
                "behind: repeat `anabranch group defer` with `--keepers 2`",
            ),
            (1, &[Keeper, Backlog], "add members, and then repeat"),
            (3, &[Keeper, Backlog], "too few members for 3 keepers"),
            (1, &[Both], "a second member"),
        ] {
            let text = advice(&deferral(keepers, roles), &Brakes::default()).unwrap();
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn a_group_that_keeps_up_or_was_stopped_or_cancelled_gets_no_advice() {
        let mut keeping_up = deferral(1, &[Keeper, Backlog]);
        keeping_up.needs_keepers = false;
        assert_eq!(advice(&keeping_up, &Brakes::default()), None);
        let mut suspended = Brakes::default();
        suspended.is_suspended = true;
        assert_eq!(advice(&deferral(1, &[Idle, Idle]), &suspended), None);
        assert_eq!(advice(&deferral(1, &[]), &Brakes::default()), None);
        assert_eq!(advice(&deferral(0, &[Both, Both]), &Brakes::default()), None);
    }

    #[test]
    fn a_partition_that_lags_without_a_boundary_is_named() {
        let advice_for = |boundary, new_records| {
            let partition = DeferralPartition {
                topic: "orders".to_owned(),
                partition: 1,
                boundary,
                backlog: 0,
                new_records,
                lag_max: None,
            };
            missing_boundary(DeferralPhase::Running, &[partition])
        };
        assert!(
            advice_for(None, 500)
                .unwrap()
                .starts_with("orders-1 has no boundary")
        );
        assert_eq!([advice_for(None, 499), advice_for(Some(7), 500)], [None, None]);
    }

    #[test]
    fn only_a_group_with_a_keeper_is_said_to_read_new_records_first() {
        let says_so = |roles: &[DeferralRole]| {
            summary("g", &deferral(1, roles), 9, 1).contains("reads new records first")
        };
        assert!(says_so(&[Keeper, Backlog]));
        assert!(!says_so(&[Both]));
        assert!(!says_so(&[]));
    }

    #[test]
    fn a_limit_that_leaves_no_keeper_or_some_member_idle_is_named() {
        let mut limited = deferral(2, &[Keeper, Backlog, Idle, Idle]);
        limited.slices_max = Some(2);
        let text = advice(&limited, &Brakes::default()).unwrap();
        assert!(text.contains("2 members, which leaves 2 members idle"), "{text}");
        limited.slices_max = Some(1);
        let text = advice(&limited, &Brakes::default()).unwrap();
        assert!(text.contains("only one member"), "{text}");
        assert!(!summary("g", &limited, 9, 1).contains("reads new records first"));
    }

    #[test]
    fn each_role_that_members_have_gets_a_sentence() {
        let client_ids = BTreeMap::from([("m0".to_owned(), "app".to_owned())]);
        assert_eq!(
            roles(&deferral(1, &[Keeper, Backlog, Backlog]), &client_ids, Mood::Fact),
            "New records go to 1 keeper (app). The backlog goes to 2 members (m1, m2)."
        );
    }
}
