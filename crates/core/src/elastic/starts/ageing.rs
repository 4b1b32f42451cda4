//! Moves the start of a partition that its owner reads and never commits. Each rebalance would repeat all its records.
//!
//! A fetched record may still wait in the client. So a start moves to a Fetch's offset only when the owner still fetches
//! the partition a whole `max.poll.interval.ms` later, and the group has committed all that the owner's other partitions
//! had then. From then on the topic counts as one that is not committed, and the wait is one commit interval.

use std::collections::{BTreeMap, BTreeSet};

use super::{KEEP_MARGIN_MS, owner, record};
use crate::elastic::Elastic;
use crate::group::model::{GroupEdit, TopicPartition};
use crate::group::state::{StartsChange, partitions_of};
use crate::ids::{Offset, TopicId};
use crate::limits::COMMIT_INTERVAL_ASSUMED_MS;

type Offsets = BTreeMap<TopicPartition, Offset>;

/// The fetches that starts are going to follow, by group. Volatile.
#[derive(Debug, Default)]
pub(super) struct Ageing {
    groups: BTreeMap<String, GroupAgeing>,
}

#[derive(Debug, Default)]
struct GroupAgeing {
    by_member: BTreeMap<String, Checkpoint>,
    /// The topics in which a start has moved.
    aged: BTreeSet<TopicId>,
}

/// One member at one moment.
#[derive(Debug)]
struct Checkpoint {
    /// When its wait ends, in monotonic milliseconds.
    due_ms: u64,
    /// Its fetches beyond a start.
    fetched: Offsets,
    /// The ends of its partitions without a start.
    ends: Offsets,
}

impl Ageing {
    /// Forgets the fetches of a partition whose owner begins again.
    pub(super) fn forget_partition(&mut self, group: &str, tp: TopicPartition) {
        if let Some(state) = self.groups.get_mut(group) {
            state
                .by_member
                .retain(|_, checkpoint| !checkpoint.fetched.contains_key(&tp));
        }
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}

impl Checkpoint {
    fn of(
        group: &GroupEdit<'_, '_>,
        member_id: &str,
        fetched: Offsets,
        aged: &BTreeSet<TopicId>,
    ) -> Option<Self> {
        let state = group.view().member(member_id)?;
        let starts = &group.view().state?.starts.offsets;
        let wait_ms = if fetched.keys().all(|tp| aged.contains(&tp.0)) {
            COMMIT_INTERVAL_ASSUMED_MS
        } else {
            KEEP_MARGIN_MS
                .max(state.member.rebalance_timeout_ms.into())
                .unsigned_abs()
        };
        let others = partitions_of(&state.current.assigned).filter(|tp| !starts.contains_key(tp));
        Some(Self {
            due_ms: group.now().mono_ms.saturating_add(wait_ms),
            fetched,
            ends: others
                .map(|tp| (tp, group.topics().log_end(tp.0, tp.1)))
                .collect(),
        })
    }
}

impl Elastic {
    /// Moves those starts of a group that are due. Call it in each planning round.
    pub(crate) fn age_starts(&mut self, group: &mut GroupEdit<'_, '_>) {
        let view = group.view();
        let Some(stored) = view
            .state
            .filter(|state| !state.cursors.is_empty() && !state.starts.offsets.is_empty())
        else {
            return self.starts.ageing.forget_group(view.id);
        };
        let fetching = self.fetches_beyond_starts(group);
        let positions = self.ownership.positions(view);
        let is_committed = |(tp, end): (&TopicPartition, &Offset)| {
            let from = positions.lowest(*tp).filter(|from| from < end);
            from.is_none_or(|from| group.topics().records_between(tp.0, tp.1, from, *end) == 0)
        };
        let state = self.starts.ageing.groups.entry(view.id.to_owned()).or_default();
        state.by_member.retain(|member_id, checkpoint| {
            checkpoint
                .fetched
                .retain(|tp, _| stored.starts.offsets.contains_key(tp) && view.is_owner(*tp, member_id));
            !checkpoint.fetched.is_empty()
        });
        // A recovery takes a stored deadline for one that had not passed.
        let are_kept = self.starts.deadlines.are_kept(view, group.now());
        let mut change = StartsChange {
            offsets: BTreeMap::new(),
            kept_until_ms: stored.starts.kept_until_ms.filter(|_| are_kept),
        };
        for (member_id, fetched) in fetching {
            let Some(checkpoint) = state.by_member.get(&member_id) else {
                let checkpoint = Checkpoint::of(group, &member_id, fetched, &state.aged);
                state
                    .by_member
                    .extend(checkpoint.map(|checkpoint| (member_id, checkpoint)));
                continue;
            };
            if checkpoint.due_ms <= group.now().mono_ms && checkpoint.ends.iter().all(is_committed) {
                for (tp, offset) in checkpoint
                    .fetched
                    .iter()
                    .filter(|(tp, offset)| fetched.get(*tp) >= Some(*offset))
                {
                    change.offsets.insert(*tp, Some(*offset));
                    state.aged.insert(tp.0);
                }
                state.by_member.remove(&member_id);
            }
        }
        record(group, change);
    }

    /// Returns the offsets beyond a start at which owners are fetching now, by member id.
    fn fetches_beyond_starts(&self, group: &GroupEdit<'_, '_>) -> BTreeMap<String, Offsets> {
        let view = group.view();
        let mut fetching = BTreeMap::<String, Offsets>::new();
        for (tp, start) in view.needed_starts(group.topics()) {
            let Some(owner) = owner(view, tp).filter(|_| start < group.topics().log_end(tp.0, tp.1)) else {
                continue;
            };
            let signs = self
                .steering
                .signs(view, &self.ownership, owner, tp, group.now().mono_ms);
            let fetched = signs.fetched_at.filter(|_| signs.is_fetching);
            let fetched = fetched.min(self.steering.fetched_below(view, &self.clients, owner, tp));
            if let Some(offset) = fetched.filter(|offset| *offset > start) {
                fetching
                    .entry(owner.member_id.clone())
                    .or_default()
                    .insert(tp, offset);
            }
        }
        fetching
    }
}
