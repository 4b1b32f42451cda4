//! Adds a group's unread records to its facts, and how its members cope with them.
//!
//! What the group has set apart is kept separately: it says nothing about whether the members keep up.

use std::collections::BTreeMap;

use anabranch_core::elastic::{MemberState, Mode, Reading, Snapshot};
use anabranch_core::group::Topics;
use anabranch_core::ids::{Now, TopicId};
use anabranch_core::slots::SlotSet;

use super::diagnosis::{Facts, Pace, Splitting};
use crate::admin::model::Stall;
use crate::admin::monitor::STALL_MS_MIN;
use crate::admin::view;
use crate::admin::visibility::Visibility;
use crate::broker::Core;
use crate::broker::apart::{GroupApart, retrying_members};
use crate::broker::backend::KafkaOffsets;
use crate::broker::progress::{Basis, GroupProgress};

/// A partition with less than the longest backlog, divided by this, has no work for further members.
const MINOR_BACKLOG_DIVISOR: u64 = 10;

/// A member that polls often revokes within so many milliseconds, which is one heartbeat of KIP-848.
const REVOCATION_MS_USUAL: u64 = 5_000;

pub(super) fn add_backlog(
    facts: &mut Facts,
    core: &Core,
    visible: &Visibility,
    snapshot: Option<&Snapshot>,
    apart: Option<&GroupApart>,
    in_kafka: &KafkaOffsets,
    now: Now,
) {
    let now = core.group_clock.now(now);
    let now_ms = now.mono_ms;
    let node = core.node();
    let group = facts.group.clone();
    let logs = node.partitions();
    let reading = GroupProgress::new(node, &group, now);
    // Whether the planner knows an owner for all unread records.
    let mut is_all_owned = true;
    for one in reading.all(in_kafka).filter(|one| visible.topic(&one.topic.name)) {
        facts.has_offsets |= one.basis.is_committed();
        let account = reading.account(&one);
        let unread = account.waiting + account.deferred - account.unstable;
        facts.unread += unread;
        facts.unstable += account.unstable;
        facts.slowed += account.slowed();
        facts.failing += account.failing;
        facts.suspended += account.suspended;
        if one.basis == Basis::Start {
            facts.before_first_commit += unread;
        } else if node.groups().cursor_of(&group, one.key()).is_none()
            || node.groups().barrier_ahead(&group, one.key()).is_some()
        {
            // The planner does not know Kafka's offset, and gives slices no work beyond a barrier.
            is_all_owned &= unread == 0;
        }
        facts.is_split |= one.basis.is_read() && one.split.is_some();
    }
    let Some(snapshot) = snapshot else { return };
    // The unread records of each owner, and the topic with the most.
    let mut loads: BTreeMap<&str, u64> = BTreeMap::new();
    let mut fullest: Option<(u64, TopicId)> = None;
    for (id, topic) in snapshot
        .topics
        .iter()
        .filter(|(_, topic)| visible.topic(&topic.name) && reading.reads(&topic.name))
    {
        for (partition, view) in &topic.partitions {
            if apart.is_some_and(|apart| apart.has_whole(&topic.name, (*id, *partition))) {
                continue;
            }
            fullest = fullest.max(Some((view.remaining(), *id)));
            match &view.reading {
                Reading::Plain(unsplit) => {
                    let Some(holder) = &unsplit.holder else {
                        is_all_owned &= unsplit.remaining == 0;
                        continue;
                    };
                    *loads.entry(holder).or_default() += unsplit.remaining;
                    if unsplit.without_position && !in_kafka.contains_key(&(*id, *partition)) {
                        facts
                            .without_offset
                            .get_or_insert_with(|| format!("{}-{partition}", topic.name));
                        let log = logs.log_start(*id, *partition)..logs.log_end(*id, *partition);
                        let first = node.groups().first_fetch(&group, holder, (*id, *partition));
                        let first = first.filter(|first| {
                            log.contains(&first.offset) && first.arrived_ms + STALL_MS_MIN <= now_ms
                        });
                        facts.uncommitted_starts.extend(first.map(|first| Stall {
                            topic: topic.name.clone(),
                            partition: *partition,
                            offset: first.offset,
                            waited_ms: now_ms - first.arrived_ms,
                            member: Some(holder.clone()),
                            ..Stall::default()
                        }));
                    }
                }
                Reading::Divided(split) => {
                    let failing = node.groups().failing_slots(&group, (*id, *partition));
                    let counts = |slots: &SlotSet| failing.is_empty() || !slots.is_subset(&failing);
                    let mut loose = split.loose.iter().filter(|loose| counts(&loose.slots));
                    is_all_owned &= split.transits.iter().all(|transit| transit.remaining == 0)
                        && loose.all(|loose| loose.remaining == 0);
                    for (holder, slice) in split.shares.iter().filter(|(_, slice)| counts(&slice.slots)) {
                        *loads.entry(holder).or_default() += slice.remaining;
                    }
                }
            }
        }
    }
    let keepers = apart.and_then(|apart| apart.keepers.as_ref());
    let keepers = keepers.filter(|keepers| !keepers.is_empty());
    let reads_quiet_keys = |member: &str| keepers.is_none_or(|keepers| keepers.contains(member));
    loads.retain(|member, unread| *unread > 0 && reads_quiet_keys(member));
    facts.keeps_up = is_all_owned
        && loads.iter().all(|(member, unread)| {
            let progress = snapshot.members.get(*member).map(|one| &one.progress);
            progress.is_some_and(|one| {
                !one.is_behind && !one.has_unmeasured_lag && *unread <= one.usual_uncommitted
            })
        });
    let paces: Option<Vec<_>> = loads
        .iter()
        .map(|(member, unread)| {
            let per_second =
                view::records_per_second(snapshot.members.get(*member)?).filter(|rate| *rate > 0.0)?;
            Some(Pace {
                unread: *unread,
                per_second,
            })
        })
        .collect();
    let separation = node.groups().separation(&group);
    facts.idle = snapshot
        .members
        .iter()
        .filter(|(id, _)| separation.is_none_or(|separation| !separation.keepers.contains(id)))
        .filter(|(_, member)| matches!(member.state, MemberState::Idle | MemberState::Drained))
        .count();
    facts.revoking = snapshot
        .members
        .iter()
        .filter_map(|(id, member)| Some((member.progress.revoking_since_ms?, id)))
        .filter(|(since_ms, _)| now_ms.saturating_sub(*since_ms) >= REVOCATION_MS_USUAL)
        .min()
        .map(|(_, id)| id.clone());
    facts.downstream_limit = node.groups().downstream_limit(&group);
    let retrying = retrying_members(node, now, &group);
    let mut members = snapshot.members.iter().filter(|(id, _)| !retrying.contains(*id));
    facts.is_behind = members.any(|(id, member)| member.progress.is_behind && reads_quiet_keys(id));
    facts.is_capped = fullest
        .and_then(|(most, id)| Some((most, snapshot.topics.get(&id)?)))
        .is_some_and(|(most, topic)| {
            let behind = topic
                .partitions
                .values()
                .filter(|view| view.remaining() >= most / MINOR_BACKLOG_DIVISOR);
            snapshot.members.len() >= behind.count() * topic.settings.slices_max as usize
        });
    facts.splitting = match fullest {
        _ if snapshot.paused => Splitting::Paused,
        Some((_, topic)) if node.groups().eligibility(&logs, &group, topic).is_ok() => Splitting::Allowed,
        Some((_, topic))
            if snapshot
                .topics
                .get(&topic)
                .is_some_and(|view| view.settings.mode == Mode::Off) =>
        {
            Splitting::Off
        }
        _ => Splitting::Prevented,
    };
    facts.work_ms = paces
        .filter(|_| is_all_owned)
        .map(|paces| facts.splitting.work_ms(&paces));
}
