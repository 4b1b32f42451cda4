//! Carries out a member's seek for its whole group.
//!
//! In a group that commits in transactions, a seek that ends the split waits until the member sends offsets from there.
//! Only a seek to the beginning is certain at once.

use std::collections::BTreeMap;

use super::bystanders::keep_unread;
use super::fetches::{FetchContext, Screened};
use super::lookalikes::lowest_offset;
use super::progress::PossibleReset;
use super::skips::{count_skip_after_split, warn_of_shared_keys};
use super::{Steering, name_of};
use crate::cursor::{Chain, Fault, Plain, SliceOffset};
use crate::elastic::clients::Certain;
use crate::elastic::ownership::Ownership;
use crate::group::history::EventKind;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::Offset;

/// A member that has left its position.
#[derive(Debug)]
pub(crate) struct Steer {
    pub(crate) by: Certain,
    tp: TopicPartition,
    /// The offset that it has sought to.
    to: SliceOffset,
    kind: SteerKind,
    /// Whether it has been served the log from there, before its connection was known.
    has_read_log: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SteerKind {
    /// Forward in its slice, directly after an assignment.
    Skip,
    /// Forward in an unsplit partition, after a revocation that was about another one.
    SkipUnsplit,
    /// To the end of the log, at the assignment that the end of a split has brought about.
    SkipAfterSplit,
    /// To the end of its slice, from a position that is deleted.
    Reset,
    /// In the middle of reading, to an offset that the broker gave it.
    Seek,
    /// In the middle of reading, to a log offset of its own.
    SeekToOwnOffset,
    /// Out of its slice, directly after an assignment.
    OnAssignment,
}

impl Steering {
    /// Returns the seek that a Fetch shows, or `None` if it has to wait for [`Steering::confirm_seeks`].
    pub(super) fn steer(
        &mut self,
        by: Certain,
        fetch: &FetchContext<'_>,
        kind: SteerKind,
    ) -> Option<Screened> {
        let (tp, group) = (fetch.request.key, fetch.model.view(by.group()));
        // It may have fetched ahead from its seek before its connection was known, and not have processed those records.
        let watched = self.readers.get(fetch.caller.connection, tp);
        let read_from = watched
            .zip(group.held_chain(tp, by.member_id()))
            .and_then(|(watched, (name, _))| SliceOffset::new(None, *watched.log_read_from.get(&name)?));
        let to = read_from.map_or(fetch.at, |from| from.min(fetch.at));
        let marks = matches!(kind, SteerKind::OnAssignment | SteerKind::SeekToOwnOffset);
        let has_read_log = read_from.is_some();
        let is_reset =
            marks && self.note_possible_reset(group, by.member_id(), tp, to.offset(), fetch.log_start);
        let kind = if is_reset { SteerKind::Seek } else { kind };
        if matches!(
            kind,
            SteerKind::Skip | SteerKind::SkipUnsplit | SteerKind::SkipAfterSplit | SteerKind::Reset
        ) || by.may_end_splits(group)
        {
            return Some(Screened::Steer(Steer {
                by,
                tp,
                to,
                kind,
                has_read_log,
            }));
        }
        let pending = &mut self
            .progress
            .get_or_default(group.id, tp, by.member_id())
            .pending_seek;
        // The member reads on from its seek.
        if pending.is_none_or(|(first, _)| first.slice() != to.slice() || to < first) {
            *pending = Some((to, kind));
        }
        None
    }

    /// Notes that a member leaves its slice for an offset. Returns whether that may be its offset reset, which marks no group.
    ///
    /// A reset leads to the log start, and may meet the slice of a later assignment. It does not lead there at every one.
    pub(super) fn note_possible_reset(
        &mut self,
        group: GroupView<'_>,
        member_id: &str,
        tp: TopicPartition,
        offset: Offset,
        log_start: Offset,
    ) -> bool {
        let held = group.held_chain(tp, member_id);
        let Some((name, chain)) = held.filter(|_| log_start > 0 && offset <= log_start) else {
            return false;
        };
        let reset = &mut self.progress.get_or_default(group.id, tp, member_id).reset;
        let before = reset.filter(|before| before.log_start == log_start);
        let chains = before.map_or(1, |before| before.chains + u32::from(before.chain != name));
        *reset = Some(PossibleReset {
            log_start,
            chain: name,
            chains,
        });
        // A position that is still deleted may need a second one.
        chains == 1 || (chains == 2 && lowest_offset(chain) < log_start)
    }

    /// Carries out the seeks that the offsets of a member's TxnOffsetCommit confirm. The offsets are rejected then, and
    /// the application aborts.
    pub(in crate::elastic) fn confirm_seeks(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        by: &Certain,
        offsets: &BTreeMap<TopicPartition, Plain>,
    ) -> Rebalance {
        let mut rebalance = Rebalance::NotNeeded;
        for (&tp, commit) in offsets {
            let view = group.view();
            let position = ownership.positions(view).slice_position(tp, by.member_id());
            let (Some(position), Some(at)) = (position, SliceOffset::from_wire(commit.offset)) else {
                continue;
            };
            let is_unread = view
                .split_cursor(tp)
                .is_some_and(|split| split.chains().all(|(_, chain)| !chain.was_read()));
            let progress = self.progress.get_or_default(view.id, tp, by.member_id());
            let (to, kind) = match progress.pending_seek.take() {
                Some((to, kind))
                    if to.slice().is_some() == at.slice().is_some() && (to..position).contains(&at) =>
                {
                    (to, kind)
                }
                // The first log offset may be that of a transaction from before the split.
                _ if at.slice().is_none()
                    && is_unread
                    && std::mem::replace(&mut progress.committed_late, true) =>
                {
                    (position, SteerKind::OnAssignment)
                }
                Some(_) | None => continue,
            };
            rebalance |= Self::follow(
                group,
                ownership,
                &Steer {
                    by: by.clone(),
                    tp,
                    to,
                    kind,
                    has_read_log: false,
                },
            );
        }
        rebalance
    }

    /// Does for the group what one of its members has asked for.
    pub(crate) fn follow(
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        steer: &Steer,
    ) -> Rebalance {
        let (by, tp, offset) = (&steer.by, steer.tp, steer.to.offset());
        let (member_id, name) = (by.member_id(), name_of(group.topics(), tp));
        let lowest = ownership.positions(group.view()).lowest(tp);
        let mut rebalance = Rebalance::NotNeeded;
        if steer.has_read_log {
            warn_of_shared_keys(group, by, tp, offset);
        }
        match steer.kind {
            SteerKind::Skip => {
                undo_skip(group, ownership, tp, by, offset);
                return rebalance;
            }
            SteerKind::SkipUnsplit => {
                keep_unread(group, ownership, tp, by, offset);
                return rebalance;
            }
            SteerKind::SkipAfterSplit => {
                count_skip_after_split(group, ownership, tp, member_id, offset);
                return rebalance;
            }
            SteerKind::Reset => {
                ownership.count_reset(group, tp, member_id, offset);
                return rebalance;
            }
            SteerKind::Seek => {}
            SteerKind::SeekToOwnOffset | SteerKind::OnAssignment => {
                let reason = format!("member {member_id} sets its own position in {name} by a seek");
                rebalance |= ownership.stop_splitting(group, by, &reason);
                // Kafka would not have made this assignment, so its seek must not skip anything.
                if steer.kind == SteerKind::OnAssignment && Some(offset) >= lowest {
                    return rebalance;
                }
            }
        }
        let Some(kept) = group.view().cursor(tp).map(|cursor| cursor.outside_view(None)) else {
            return rebalance;
        };
        let text = format!(
            "member {member_id} seeks to offset {offset} of {name}: the split ends, and one member reads on from there"
        );
        group.note_in(EventKind::Reset, tp, &text);
        group.notice(text);
        rebalance |= ownership.restart_at(group, by, tp, Plain { offset, ..kept });
        rebalance
    }
}

/// Returns whether an offset lies beyond the position of a chain that its member got by a move of the broker.
///
/// If that position is deleted, a client that compares it with the log start resets its offset before any Fetch.
/// All others do so only after OFFSET_OUT_OF_RANGE, so their first Fetch is where the application has gone.
pub(super) fn skips(
    ownership: &Ownership,
    group: GroupView<'_>,
    tp: TopicPartition,
    chain: &Chain,
    at: SliceOffset,
    log_start: Offset,
) -> bool {
    let (position, tail) = (chain.position(), chain.tail());
    let member = group.member(chain.member());
    let checks_start = member.is_some_and(|state| state.member.habits().checks_start);
    // Nothing was delivered, so the tail has all records of the chain, and an older id leads to its start.
    let from = if position.slice == tail.id {
        position.offset
    } else {
        tail.start
    };
    at.slice() == Some(tail.id)
        && at.offset() > from.max(log_start)
        && (from >= log_start || !checks_start)
        && ownership.was_revoked(group.id, tp)
        && !ownership.is_planted(Fault::SkipNotUndone)
}

/// Makes a member read the records that it has moved past after an assignment, by going to the offset `to`.
pub(super) fn undo_skip(
    group: &mut GroupEdit<'_, '_>,
    ownership: &mut Ownership,
    tp: TopicPartition,
    by: &Certain,
    to: Offset,
) {
    let member_id = by.member_id();
    let Some((chain, _)) = group.view().held_chain(tp, member_id) else {
        return;
    };
    if let Some(Err(refusal)) = ownership.edit_cursor(group, tp, |edit| edit.undo_skip(chain)) {
        let why = format!(
            "member {member_id} seeks past them on assignment, which cannot be undone because {refusal}"
        );
        return ownership.count_skip_in_slice(group, tp, member_id, to, &why);
    }
    let name = name_of(group.topics(), tp);
    group.notice(format!(
        "member {member_id} seeks past unread records of {name} on assignment; it gets them all the same, because the broker caused the assignment"
    ));
}
