//! When slots of co-partitioned topics may move from one living member to another.
//!
//! A member does not read its partitions in step: it may be thousands of records further in one than in its sibling.
//! A move then separates records that the application would have joined. Kafka does that only when the membership
//! changes. So siblings are split
//!
//! - at a lull, before the owner has got into the backlog (`lulls`);
//! - from a change of the membership until they are next seen without a backlog. A change during a lull does not
//!   count, since the split at the lull serves it;
//! - while only one of them has had records since they last had no backlog, and the others none for a lull's time;
//! - at an operator's request, in a declared group, and under `elastic.handover=seamless`.
//!
//! Slots without an owner are granted at any time. The snapshot also says for how long at most one sibling has had
//! records, by which the gate holds back merges and keepers.

use std::collections::BTreeMap;

use super::lull::{Lull, Stage};
use super::lulls::Lulls;
use super::planted;
use crate::cursor::GuaranteeFault;
use crate::elastic::inference::{Inference, is_elsewhere};
use crate::elastic::ownership::Ownership;
use crate::elastic::partition_map::PartitionMap;
use crate::elastic::sibling_view::combine;
use crate::elastic::{ElasticSettings, Handover, Reading, Snapshot};
use crate::group::model::{GroupEdit, TopicPartition};
use crate::ids::{Offset, TopicId};
use crate::limits::{SIBLING_CALM_MS, SIBLING_LULL_MS, SIBLING_TOPICS_MAX};

/// Most topics that a refusal names.
const NAMES_MAX: usize = 4;

const HELD_BACK: &str = "and their new records are held back for a moment, so that a backlog can be split \
    before it is begun";

const ON_ITS_WAY: &str = "and one of them is on its way to the node of the group";

/// The recent past of each set of siblings, under the first of them.
#[derive(Debug, Default)]
pub(crate) struct SiblingGate {
    histories: PartitionMap<History>,
    pub(crate) lulls: Lulls,
}

#[derive(Debug, Default)]
struct History {
    /// The group's count of membership changes at the last planning round.
    changes_seen: u64,
    /// The siblings have had a backlog ever since the last membership change.
    follows_change: bool,
    /// Since when they have had fewer records than `elastic.split.min.remaining`, in monotonic milliseconds.
    small_since_ms: Option<u64>,
    /// How far each was processed when they last had no backlog. Empty if that has not been seen.
    caught_up_at: BTreeMap<TopicId, Offset>,
    /// Since when all their records have been processed and none has come, in monotonic milliseconds.
    quiet_since_ms: Option<u64>,
    /// The end of each log with records, and since when it has been seen there, in monotonic milliseconds.
    ends: BTreeMap<TopicId, (Offset, u64)>,
}

impl History {
    fn note_end(&mut self, now_ms: u64, topic: TopicId, end: Offset) {
        if end > 0 && self.ends.get(&topic).is_none_or(|(before, _)| *before != end) {
            self.ends.insert(topic, (end, now_ms));
        }
    }

    /// Returns the milliseconds for which at most one sibling has got records.
    fn silence_ms(&self, now_ms: u64) -> u64 {
        let mut grown_ms = Vec::from_iter(self.ends.values().map(|(_, at_ms)| *at_ms));
        grown_ms.sort_unstable();
        let second_latest_ms = grown_ms.iter().nth_back(1);
        second_latest_ms.map_or(u64::MAX, |at_ms| now_ms.saturating_sub(*at_ms))
    }
}

impl SiblingGate {
    /// Learns from the snapshot of a planning round, and returns the one that the planner is to see.
    pub(crate) fn for_round(
        &mut self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        mut snapshot: Snapshot,
    ) -> Snapshot {
        self.observe(group, ownership, &snapshot);
        self.combine(group, ownership, &mut snapshot, false);
        snapshot
    }

    /// Notes which siblings have no backlog. The snapshot must still have each topic by itself.
    fn observe(&mut self, group: &GroupEdit<'_, '_>, ownership: &Ownership, snapshot: &Snapshot) {
        let (siblings, now_ms) = (ownership.siblings(), snapshot.now.mono_ms);
        let (sets, changes) = (siblings.sets(group.id), siblings.membership_changes(group.id));
        self.histories.retain(group.id, |(topic, _), _| {
            sets.iter().any(|set| set.first() == Some(&topic))
        });
        for set in sets {
            let Some((first, view)) = set.first().and_then(|id| snapshot.topics.get_key_value(id)) else {
                continue;
            };
            for &partition in view.partitions.keys() {
                let progress = set
                    .iter()
                    .map(|topic| Progress::of(group, ownership, snapshot, (*topic, partition)));
                let progress: Vec<Progress> = progress.collect();
                let history = self.histories.get_or_default(group.id, (*first, partition));
                for topic in set {
                    history.note_end(now_ms, *topic, group.topics().log_end(*topic, partition));
                }
                if history.changes_seen != changes {
                    (history.changes_seen, history.follows_change) = (changes, changes > 0);
                    history.small_since_ms = None;
                }
                let remaining = progress
                    .iter()
                    .fold(0, |sum: u64, one| sum.saturating_add(one.remaining));
                let is_small = remaining < view.settings.split_min_remaining;
                history.small_since_ms = is_small.then(|| history.small_since_ms.unwrap_or(now_ms));
                // A steady stream always has a few records that are not committed yet.
                let is_calm = history
                    .small_since_ms
                    .is_some_and(|since_ms| now_ms.saturating_sub(since_ms) >= SIBLING_CALM_MS);
                let is_at_end = progress.iter().all(|one| one.is_at_end);
                let quiet_since_ms = history.quiet_since_ms.take();
                let lull = self.lulls.get(group.id, (*first, partition));
                history.follows_change &= lull.is_none_or(Lull::is_used);
                if is_calm || is_at_end {
                    history.follows_change = false;
                    let offsets = progress.iter().map(|one| one.processed_to);
                    let offsets = set.iter().copied().zip(offsets).collect();
                    let before = std::mem::replace(&mut history.caught_up_at, offsets);
                    let since_ms = quiet_since_ms.filter(|_| before == history.caught_up_at);
                    history.quiet_since_ms = is_at_end.then(|| since_ms.unwrap_or(now_ms));
                }
                let quiet_ms = history
                    .quiet_since_ms
                    .map(|since_ms| now_ms.saturating_sub(since_ms));
                if quiet_ms >= Some(SIBLING_LULL_MS) && set.len() <= SIBLING_TOPICS_MAX {
                    self.lulls.begin(group, ownership, (*first, partition), false);
                }
            }
        }
    }

    /// Turns a snapshot into the one that the planner is to see: each set of co-partitioned topics as one topic,
    /// with a reason on each partition that must not be split now. `is_ordered`: an operator asks for the split.
    pub(crate) fn combine(
        &self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        snapshot: &mut Snapshot,
        is_ordered: bool,
    ) {
        for set in ownership.siblings().sets(group.id) {
            let views = || set.iter().filter_map(|id| snapshot.topics.get(id));
            let is_allowed = is_ordered || views().all(|view| view.settings.handover == Handover::Seamless);
            let inference = Inference::of(group.view(), group.topics()).filter(|_| !is_allowed);
            let mut names: Vec<&str> = views().take(NAMES_MAX).map(|view| view.name.as_str()).collect();
            names.extend((set.len() > NAMES_MAX).then_some("..."));
            let subject = format!("{} are co-partitioned by the range assignor", names.join(", "));
            let members = snapshot.members.len();
            let is_apart = set
                .iter()
                .any(|id| is_elsewhere(group.view(), group.topics(), *id));
            if self.lulls.is_holding(group.id) {
                // No member has processed records that are held back.
                for member in snapshot.members.values_mut() {
                    (
                        member.progress.usual_uncommitted,
                        member.progress.unwatched_records,
                    ) = (0, None);
                }
            }
            if inference.is_some() {
                self.describe_silences(group.id, set, snapshot);
            }
            planted::falsify_siblings(snapshot, set, ownership);
            let (Some(&first), Some(combined)) = (set.first(), combine(snapshot, set)) else {
                continue;
            };
            let lull = |partition| self.lulls.get(group.id, (first, partition));
            let stage = |partition| lull(partition).and_then(Lull::stage);
            if combined
                .partitions
                .keys()
                .any(|one| stage(*one) == Some(Stage::Ready))
            {
                serve_all(&mut combined.settings, members);
            }
            for (&partition, view) in &mut combined.partitions {
                let siblings: Vec<TopicPartition> = set.iter().map(|topic| (*topic, partition)).collect();
                let obstacle = too_many(&siblings).or_else(|| match stage(partition) {
                    _ if is_apart => Some(ON_ITS_WAY.to_owned()),
                    Some(Stage::Ready) => without_offset(group, ownership, &siblings),
                    Some(Stage::Collecting) if inference.is_some() => Some(inference?.refusal(HELD_BACK)),
                    _ => without_offset(group, ownership, &siblings).or_else(|| {
                        Some(inference?.refusal(&self.in_mid_stream(group, ownership, &siblings)?))
                    }),
                });
                if let (Reading::Plain(unsplit), Some(lull)) = (&mut view.reading, lull(partition)) {
                    unsplit.kept = lull.begun_slots();
                }
                view.excluded = obstacle.map(|obstacle| format!("{subject}, {obstacle}"));
            }
        }
    }

    pub(in crate::elastic) fn forget_group(&mut self, group: &str) {
        self.histories.remove_group(group);
        self.lulls.forget_group(group);
    }

    /// Adds to a snapshot the partitions of a set that members may join.
    fn describe_silences(&self, group: &str, set: &[TopicId], snapshot: &mut Snapshot) {
        let Some((first, view)) = set.first().and_then(|id| snapshot.topics.get_key_value(id)) else {
            return;
        };
        for tp in view.partitions.keys().map(|partition| (*first, *partition)) {
            let history = self.histories.get(group, tp);
            let silence_ms = history.map_or(0, |history| history.silence_ms(snapshot.now.mono_ms));
            snapshot.memory.joined_silence_ms.insert(tp, silence_ms);
        }
    }

    fn in_mid_stream(
        &self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        siblings: &[TopicPartition],
    ) -> Option<String> {
        let history = self.histories.get(group.id, *siblings.first()?);
        let has_had_records = |(topic, partition): &&TopicPartition| {
            let caught_up_at = history.and_then(|history| history.caught_up_at.get(topic).copied());
            let from = caught_up_at.unwrap_or_else(|| group.topics().log_start(*topic, *partition));
            group.topics().records_from(*topic, *partition, from) > 0
        };
        // A stream is committed from time to time, and its members may still wait for the other halves.
        let are_others_silent =
            history.is_none_or(|history| history.silence_ms(group.now().mono_ms) >= SIBLING_LULL_MS);
        let may_move = history.is_some_and(|history| history.follows_change)
            || (are_others_silent && siblings.iter().filter(has_had_records).count() <= 1)
            || ownership.planted().breaks(GuaranteeFault::SiblingsSplitInStream);
        (!may_move).then(|| {
            "and moving keys in the middle of their backlog could separate records that the members join; they are \
             split at the start of the group, in a burst after a quiet time, when a member joins or leaves, or by \
             `anabranch group split`"
                .to_owned()
        })
    }
}

/// How far a group is in one partition.
struct Progress {
    remaining: u64,
    is_at_end: bool,
    /// All records before this offset are processed.
    processed_to: Offset,
}

impl Progress {
    fn of(group: &GroupEdit<'_, '_>, ownership: &Ownership, snapshot: &Snapshot, tp: TopicPartition) -> Self {
        let view = snapshot
            .topics
            .get(&tp.0)
            .and_then(|topic| topic.partitions.get(&tp.1));
        let remaining = view.map_or(0, crate::elastic::PartitionView::remaining);
        let processed_to = match ownership.positions(group.view()).committed(tp) {
            Some(_) if remaining == 0 => group.topics().log_end(tp.0, tp.1),
            Some(committed) => committed,
            None => group.topics().log_start(tp.0, tp.1),
        };
        Self {
            remaining,
            is_at_end: group.topics().records_from(tp.0, tp.1, processed_to) == 0,
            processed_to,
        }
    }
}

/// Lowers the thresholds that the operator has not set, so that one split serves all members. Its backlog may only
/// have begun, and there will be no second one.
fn serve_all(settings: &mut ElasticSettings, members: usize) {
    let part = (settings.split_min_remaining / members.max(1) as u64).max(1);
    if settings.adaptive.split_records {
        settings.split_min_remaining = part;
    }
    if settings.adaptive.steal_records {
        settings.steal_min_remaining = settings.steal_min_remaining.min(part);
    }
}

fn too_many(siblings: &[TopicPartition]) -> Option<String> {
    (siblings.len() > SIBLING_TOPICS_MAX).then(|| {
        format!(
            "and at most {SIBLING_TOPICS_MAX} topics are split together; if the members join nothing, use another \
             assignor"
        )
    })
}

/// Names a sibling that has records and no committed offset: where its owner began is the owner's own choice.
fn without_offset(
    group: &GroupEdit<'_, '_>,
    ownership: &Ownership,
    siblings: &[TopicPartition],
) -> Option<String> {
    if ownership
        .planted()
        .breaks(GuaranteeFault::UncommittedSiblingIgnored)
    {
        return None;
    }
    let (topics, positions) = (group.topics(), ownership.positions(group.view()));
    let (topic, partition) = siblings.iter().find(|tp| {
        positions.committed(**tp).is_none() && topics.log_start(tp.0, tp.1) < topics.log_end(tp.0, tp.1)
    })?;
    let name = topics.by_id(*topic)?.name;
    Some(format!(
        "and cannot be split together before the group has committed an offset in {name}-{partition}"
    ))
}
