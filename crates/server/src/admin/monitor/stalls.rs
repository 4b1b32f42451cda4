//! Finds where a group does not advance.
//!
//! A *position* is the first uncommitted offset of an unsplit partition, of a slice chain, or of slots without an owner.
//! The core's estimator says how long a wait is a stall. But the wait is counted here, by offset and not by member: an
//! application that crashes at a record comes back as a new member each time, and none of those is stalled.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use anabranch_core::cursor::{ChainState, Pieces};
use anabranch_core::elastic::{Commits, Reading, Snapshot};
use anabranch_core::ids::{Now, Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_core::slots::SlotSet;

use crate::admin::model::Stall;
use crate::admin::records::LogReader;
use crate::broker::Broker;
use crate::broker::apart::suspended_slots;
use crate::broker::progress::{GroupProgress, Progress};

/// The shortest stall that is reported: three of Kafka's default commit intervals.
pub(in crate::admin) const STALL_MS_MIN: u64 = 15_000;

/// A member that polls follows a skip within so many milliseconds: two heartbeats of KIP-848.
pub(in crate::admin) const FOLLOW_SKIP_MS: u64 = 10_000;

/// Any member is stalled after Kafka's default `max.poll.interval.ms` without a commit.
const STALL_MS_MAX: u64 = 300_000;

/// The shortest wait that is reported while the owner commits in other partitions, or is not known.
const WAIT_MS_MIN: u64 = 60_000;

/// Bytes that one round reads to find a position's record.
const SEARCH_BYTES: usize = 256 << 10;

/// A partition and an offset in it.
pub(super) type Place = ((TopicId, i32), Offset);

/// The positions of a group that have records after them.
pub(super) type Waits = BTreeMap<Place, Wait>;

#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    /// For how long the position has not moved while the group had members.
    pub(super) waited_ms: u64,
    pub(super) record: FirstRecord,
    /// The timestamp of its batch, once that is read.
    pub(super) time_ms: Option<i64>,
}

/// The record that a position waits at. Markers, aborted records and the records of other slices may lie before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstRecord {
    NotBefore(Offset),
    At(Offset),
}

impl Wait {
    pub(super) fn at(offset: Offset) -> Self {
        Self {
            waited_ms: 0,
            record: FirstRecord::NotBefore(offset),
            time_ms: None,
        }
    }

    /// Adds time. A position that is known to have no record up to `last_stable` does not wait.
    pub(super) fn after(self, elapsed_ms: u64, last_stable: Offset) -> Self {
        let waited_ms = match self.record {
            FirstRecord::NotBefore(offset) if offset >= last_stable => 0,
            _ => self.waited_ms + elapsed_ms,
        };
        Self { waited_ms, ..self }
    }

    /// Resumes the search if the record has been skipped. A position that nobody reads does not move at a skip.
    pub(super) fn past(self, skipped: &BTreeSet<Offset>) -> Self {
        let record = match self.record {
            FirstRecord::At(offset) if skipped.contains(&offset) => FirstRecord::NotBefore(offset + 1),
            record => record,
        };
        Self { record, ..self }
    }

    pub(super) fn stalled_at(&self) -> Option<Offset> {
        match self.record {
            FirstRecord::At(offset) if self.waited_ms >= STALL_MS_MIN => Some(offset),
            _ => None,
        }
    }
}

pub(super) struct Position {
    pub(super) offset: Offset,
    /// The slice holder and the slots; `None` in an unsplit partition.
    slice: Option<(Option<String>, Pieces)>,
}

/// Returns the positions of a group in a partition. Suspended records have none, nor has a member that has yet to revoke
/// them: it may be failing at one. Failing keys that are set aside have none either, unless other keys wait for them.
pub(super) fn positions(node: &Node, group: &str, progress: &Progress<'_>) -> Vec<Position> {
    let lowest = progress.committed.max(progress.start);
    let suspended = suspended_slots(node, group, &progress.topic.name, progress.key());
    let Some(split) = progress.split else {
        if !suspended.is_empty() {
            return Vec::new();
        }
        return vec![Position {
            offset: lowest,
            slice: None,
        }];
    };
    let barrier = node.groups().barrier_ahead(group, progress.key());
    let failing = match barrier {
        Some(_) => SlotSet::empty(),
        None => node.groups().failing_slots(group, progress.key()),
    };
    let excused = suspended.union(&failing);
    let mut positions = Vec::new();
    let mut unowned = SlotSet::all().difference(&excused);
    for view in node
        .groups()
        .chains(group, (progress.topic.id, progress.partition))
    {
        if let (ChainState::Held, Some(offset), Some(chain)) =
            (view.state, view.undone_from, split.chain(view.chain))
        {
            let mut pieces = Pieces::new();
            chain
                .slices()
                .iter()
                .rev()
                .for_each(|slice| pieces.merge(&slice.pieces));
            unowned.remove_all(&view.movable.slots());
            let is_retrying = !failing.is_empty() && chain.slots().is_subset(&failing);
            if is_retrying || !chain.slots().is_disjoint(&suspended) {
                unowned.remove_all(&chain.slots());
                continue;
            }
            positions.push(Position {
                offset: offset.max(progress.start),
                slice: Some((Some(view.member), pieces)),
            });
        }
    }
    // The committed offset stays at a suspended or failing slot.
    let lowest = if excused.is_empty() {
        lowest
    } else {
        let resume = node.groups().resume_points(group, progress.key());
        resume
            .restricted(&unowned)
            .lowest()
            .map_or(lowest, |from| from.max(lowest))
    };
    if !unowned.is_empty() && positions.iter().all(|held| held.offset > lowest) {
        positions.push(Position {
            offset: lowest,
            slice: Some((None, Pieces::of(lowest, &unowned))),
        });
    }
    // A slice that is done up to a barrier waits for the others, and not for its member.
    if let Some(barrier) = barrier {
        positions.retain(|position| position.offset < barrier.offsets.start);
    }
    positions
}

/// Returns the positions that are at a place now. Slices that have not started since a split are at the same one.
fn positions_at(
    node: &Node,
    group: &str,
    reading: &GroupProgress<'_>,
    (key, offset): Place,
) -> Vec<Position> {
    let read = reading
        .within(key..=key)
        .filter(|progress| progress.basis.is_read());
    let all = read.flat_map(|progress| positions(node, group, &progress));
    all.filter(|position| position.offset == offset).collect()
}

/// Continues the search for the record of a position at `from`. Returns `None` if the log cannot be read. May block.
pub(super) fn search(
    broker: &Broker,
    now: Now,
    group: &str,
    place: Place,
    from: Offset,
) -> Option<FirstRecord> {
    let (reader, positions, scheme, skipped) = broker.with(|core| {
        let (node, key) = (core.node(), place.0);
        let state = node.groups().groups().get(group)?;
        let positions = positions_at(node, group, &GroupProgress::new(node, group, now), place);
        positions.first()?;
        let skipped = state.skipped.get(&key).cloned().unwrap_or_default();
        Some((
            LogReader::of(node, key)?,
            positions,
            node.groups().slot_scheme(&node.partitions(), group, key),
            skipped,
        ))
    })?;
    let found = reader.visit(broker, from, SEARCH_BYTES, |one| {
        let has_record = |position: &Position| {
            let slice = position.slice.as_ref();
            slice.is_none_or(|(_, pieces)| {
                pieces
                    .from_of(one.slot(&scheme))
                    .is_some_and(|from| from <= one.offset)
            })
        };
        if !one.is_aborted && !skipped.contains(&one.offset) && positions.iter().any(has_record) {
            return ControlFlow::Break(one.offset);
        }
        ControlFlow::Continue(())
    });
    Some(match found.ok()? {
        ControlFlow::Continue(next) if next > from => FirstRecord::NotBefore(next),
        // Members cannot pass a batch that cannot be decoded either.
        ControlFlow::Break(offset) | ControlFlow::Continue(offset) => FirstRecord::At(offset),
    })
}

/// Returns the waits that are stalls now, those of stalled members and the longest first.
pub(super) fn current(
    node: &Node,
    now: Now,
    group: &str,
    waits: &Waits,
    snapshot: Option<&Snapshot>,
) -> Vec<Stall> {
    let reading = GroupProgress::new(node, group, now);
    let calls_ms = node.groups().stall_after_ms(now, group).unwrap_or(0);
    let failing = node.groups().failing_keys(now, group);
    let mut stalls = Vec::new();
    for (place @ ((topic, partition), _), wait) in waits {
        let (Some(offset), Some(named)) = (wait.stalled_at(), node.topic_by_id(*topic)) else {
            continue;
        };
        let whole_owner = || match &snapshot?.topics.get(topic)?.partitions.get(partition)?.reading {
            Reading::Plain(unsplit) => unsplit.holder.clone(),
            Reading::Divided(_) => None,
        };
        for position in positions_at(node, group, &reading, *place) {
            let member = position.slice.map_or_else(whole_owner, |(holder, _)| holder);
            let owner = snapshot.and_then(|all| Some((all.members.get(member.as_ref()?)?, all.now.mono_ms)));
            let commits_elsewhere = owner.is_some_and(|(owner, now_ms)| {
                owner.commits.last_ms.is_some_and(|last_ms| {
                    now_ms.saturating_sub(last_ms) < patience_ms(Some(owner.commits), calls_ms)
                })
            });
            let needed_ms = match owner {
                Some((owner, _)) if commits_elsewhere => {
                    patience_ms(Some(owner.commits), calls_ms).max(WAIT_MS_MIN)
                }
                Some((owner, _)) => patience_ms(Some(owner.commits), calls_ms),
                None if snapshot.is_some() => patience_ms(None, calls_ms),
                None => patience_ms(None, calls_ms).max(WAIT_MS_MIN),
            };
            let awaits_turn = snapshot
                .zip(member.as_deref())
                .is_some_and(|(all, id)| node.groups().awaiting_turn(all.now, group, place.0).contains(&id));
            let pending_ms = member
                .as_deref()
                .and_then(|id| node.groups().pending_skip_ms(now, group, id));
            let may_follow_skip = pending_ms.is_some_and(|ms| ms < FOLLOW_SKIP_MS);
            if wait.waited_ms >= needed_ms && !awaits_turn && !may_follow_skip {
                stalls.push(Stall {
                    topic: named.name.clone(),
                    partition: *partition,
                    offset,
                    waited_ms: wait.waited_ms,
                    member,
                    commits_elsewhere,
                    needs_restart: pending_ms.is_some(),
                    is_failing: failing
                        .iter()
                        .any(|key| key.partition == place.0 && key.offset == offset),
                    ..Stall::default()
                });
            }
        }
    }
    for in_partition in
        stalls.chunk_by_mut(|one, next| one.topic == next.topic && one.partition == next.partition)
    {
        mark_gaps(node, group, in_partition);
    }
    stalls.sort_by_key(|stall| (stall.commits_elsewhere, std::cmp::Reverse(stall.waited_ms)));
    stalls
}

/// Sets [`Stall::at_gap`] in all stalls of one partition.
fn mark_gaps(node: &Node, group: &str, stalls: &mut [Stall]) {
    let key_of = |stall: &Stall| Some((node.topic_by_name(&stall.topic)?.id, stall.partition));
    let Some(key) = stalls.first().and_then(key_of) else {
        return;
    };
    let stalled = Vec::from_iter(stalls.iter().filter_map(|stall| stall.member.as_deref()));
    let at_gaps = node.groups().stalled_at_gaps(group, key, &stalled);
    for stall in stalls {
        stall.at_gap = stall
            .member
            .as_ref()
            .is_some_and(|member| at_gaps.contains(member));
    }
}

/// Returns for how long a position may wait for its owner's commit before it counts as stalled. An owner whose interval is
/// not known yet may be a sink that writes once a minute.
///
/// `calls_ms` is that time by the group's longest recent call. Any member may have begun such a call, and in a rebalance
/// a position waits for those of the others too.
fn patience_ms(owner: Option<Commits>, calls_ms: u64) -> u64 {
    let own_ms = owner.map_or(0, |commits| commits.stall_after_ms().unwrap_or(WAIT_MS_MIN));
    own_ms.max(calls_ms).clamp(STALL_MS_MIN, STALL_MS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_of_the_groups_usual_length_is_no_stall_whoever_owns_the_position() {
        let every = |interval_ms| {
            Some(Commits {
                interval_ms,
                ..Commits::default()
            })
        };
        let rows = [
            (every(Some(5_000)), 15_000, 15_000),
            (every(Some(5_000)), 60_000, 60_000),
            (every(None), 15_000, WAIT_MS_MIN),
            (None, 0, STALL_MS_MIN),
            (None, 60_000, 60_000),
            (None, 900_000, STALL_MS_MAX),
        ];
        for (owner, calls_ms, expected) in rows {
            assert_eq!(patience_ms(owner, calls_ms), expected, "{owner:?}, {calls_ms}");
        }
    }

    #[test]
    fn a_position_before_a_last_marker_starts_to_wait_only_with_the_next_record() {
        let mut wait = Wait::at(9).after(STALL_MS_MIN, 10);
        assert_eq!(wait.stalled_at(), None);
        wait.record = FirstRecord::NotBefore(10);
        wait = wait.after(STALL_MS_MAX, 10).after(1, 11);
        wait.record = FirstRecord::At(10);
        assert_eq!(wait.stalled_at(), None);
        assert_eq!(wait.after(STALL_MS_MIN, 11).stalled_at(), Some(10));
    }

    #[test]
    fn a_position_does_not_wait_at_a_record_that_has_been_skipped() {
        let mut wait = Wait::at(9).after(STALL_MS_MIN, 20);
        wait.record = FirstRecord::At(10);
        assert_eq!(wait.past(&BTreeSet::from([12])).stalled_at(), Some(10));
        assert_eq!(
            wait.past(&BTreeSet::from([10])).record,
            FirstRecord::NotBefore(11)
        );
    }
}
