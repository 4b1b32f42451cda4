//! A member's commit that is not a step forward in its own slice.
//!
//! | a member commits | the broker |
//! |---|---|
//! | a lower offset in its slice | moves its position back |
//! | an offset below its slice | moves the group there |
//! | the slice of another member, or "no offset" | rejects the commit, and splits the group no more |
//! | one of those two that a former holder of the slice id may have had | rejects the commit, as one from before a rebalance |
//! | a log offset | see below |
//!
//! A commit of a log offset asks for every record from there on. So it ends the split, unless the slices still deliver those
//! or the broker has brought the commit about; [`LogCommit`] has the outcomes. It skips only what the member has jumped over:
//! one that may have read its way there leaves the group at its lowest position. What it skips counts as lost.

use anabranch_wire::ErrorCode;

use super::bystanders::keep_unread;
use super::lookalikes::{is_alone, lowest_offset};
use super::progress::IgnoredCommit;
use super::seeks::{skips, undo_skip};
use super::skips::warn_of_shared_keys;
use super::{Steering, name_of};
use crate::cursor::{ChainState, Note, Plain, Position, SliceId, SliceOffset};
use crate::elastic::Mode;
use crate::elastic::clients::{Certain, Family};
use crate::elastic::enabled::split_mode;
use crate::elastic::ownership::Ownership;
use crate::group::history::EventKind;
use crate::group::hooks::{Committer, Rebalance};
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::Member;
use crate::ids::Offset;

/// What is left to do about a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::elastic) enum Verdict {
    /// It is an ordinary one.
    Ordinary,
    /// Nothing: respond with this code.
    Handled(ErrorCode, Rebalance),
}

/// What a member's commit of a log offset does to a split partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LogCommit {
    /// Nothing: it is a repetition, is from before the split, or the member is served its slice from there.
    Ignored,
    /// The group goes there, and may be split again.
    Seek,
    /// The group goes there, and is marked.
    OwnPosition,
    /// The group is marked, and stays where it is: the member seeks there on every assignment.
    OwnStart,
}

fn furthest_read(ownership: &Ownership, group: GroupView<'_>, tp: TopicPartition) -> Option<Offset> {
    let (split, live) = ownership.split(group, tp)?;
    split.furthest_read(live)
}

impl Steering {
    /// Notes a member's commit, and carries it out unless it is an ordinary one.
    pub(in crate::elastic) fn commit(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        committer: Committer<'_>,
        tp: TopicPartition,
        commit: &Plain,
    ) -> Verdict {
        let (member_id, at) = (committer.member_id, SliceOffset::from_wire(commit.offset));
        if group.view().member(member_id).is_none() {
            return Verdict::Ordinary;
        }
        if self.goes_on_in_buffer(group.view(), member_id, tp, commit.offset) {
            self.progress.used_start(group.id, tp, member_id);
        }
        self.note_skip_on_assignment(group, ownership, tp, member_id, commit.offset);
        let progress = self.progress.get_or_default(group.id, tp, member_id);
        let before = progress.committed.replace(commit.offset);
        // Of commits before a restart of the broker, only the position is known.
        let position = || {
            let positions = ownership.positions(group.view());
            let in_slice = positions.slice_position(tp, member_id).map(SliceOffset::to_wire);
            in_slice.or_else(|| positions.lowest(tp))
        };
        let last = before.or_else(position);
        let highest = progress.highest.max(last);
        progress.highest = highest;
        if last < Some(commit.offset) {
            progress.advanced_ms = Some(group.now().mono_ms);
        }
        if !ownership.has_splits(group.id) {
            return Verdict::Ordinary;
        }
        let by = &Certain::by_member_id(group.id, committer);
        // A slice that has to end at once would only bring the next assignment.
        let may_split = || {
            group.view().never_split().is_none()
                && split_mode(group.view(), group.topics(), tp.0) == Mode::Slices
        };
        if !group.view().is_split(tp)
            && self.commits_skip(group.view(), member_id, tp, commit.offset)
            && may_split()
        {
            keep_unread(group, ownership, tp, by, commit.offset);
        }
        if !group.view().is_split(tp) {
            return Verdict::Ordinary;
        }
        match at.and_then(|at| Some((at.slice()?, at))) {
            Some((slice, at)) => {
                self.progress.get_or_default(group.id, tp, member_id).owned_whole = false;
                let goes_back = highest > Some(commit.offset) && before != Some(commit.offset);
                self.commit_in_slice(group, ownership, by, tp, (slice, at, goes_back), commit)
            }
            None if commit.offset < 0 => {
                let name = name_of(group.topics(), tp);
                let reason = format!("member {member_id} removes the committed offset of {name}");
                Verdict::Handled(
                    ErrorCode::InvalidRequest,
                    ownership.stop_splitting(group, by, &reason),
                )
            }
            None => {
                let kind = self.classify(group, ownership, by, tp, before, commit.offset);
                Verdict::Handled(
                    ErrorCode::None,
                    self.commit_in_log(group, ownership, by, tp, kind, commit),
                )
            }
        }
    }

    /// Returns whether a member has worked its way to `offset` from its own commit before a rebalance, without a Fetch of
    /// another offset. kafka-python 2 keeps the records that it has fetched if it is told to start where it stands, and
    /// fetches the next ones before it has processed the last.
    fn goes_on_in_buffer(
        &self,
        group: GroupView<'_>,
        member_id: &str,
        tp: TopicPartition,
        offset: Offset,
    ) -> bool {
        let progress = self.progress.get(group.id, tp, member_id);
        progress
            .zip(group.member(member_id))
            .is_some_and(|(progress, state)| {
                let is_own_start = |start| progress.committed == Some(start) && start < offset;
                let has_fetched_since = || {
                    let readers = self.readers.like(&state.member, tp);
                    let mut arrivals = readers.filter_map(|(_, watched)| match watched.fetch? {
                        (request, _) if request.offset == offset => watched.fetched_elsewhere_ms,
                        (request, _) => Some(request.arrived_ms),
                    });
                    arrivals.any(|arrived_ms| Some(arrived_ms) >= progress.advanced_ms)
                };
                progress.unused_start.is_some_and(is_own_start)
                    && state.member.habits().family == Family::KafkaPython2
                    && !has_fetched_since()
            })
    }

    /// Decides what a member's commit of a log offset does. `before` is its previous commit.
    fn classify(
        &mut self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        by: &Certain,
        tp: TopicPartition,
        before: Option<Offset>,
        offset: Offset,
    ) -> LogCommit {
        let (view, member_id, is_repeated) = (group.view(), by.member_id(), before == Some(offset));
        let waits_at_time = self.waits_at_time(view, member_id, tp, offset);
        let log_start = group.topics().log_start(tp.0, tp.1);
        // Another member may have ended the split first, at a later offset.
        let is_passed = waits_at_time && Some(offset) < ownership.positions(view).lowest(tp);
        if self.repeats_own_offset(view, member_id, tp, offset) {
            LogCommit::OwnStart
        } else if !is_repeated && (is_passed || self.asks_for_replay(view, ownership, member_id, tp, offset))
        {
            LogCommit::Seek
        } else if self.is_undone(group, ownership, by, tp, offset)
            || is_repeated
            || waits_at_time
            || self.is_late(group, member_id, tp, before, offset)
        {
            LogCommit::Ignored
        } else if (offset <= log_start && view.held_chain(tp, member_id).is_none())
            || self.note_possible_reset(view, member_id, tp, offset, log_start)
        {
            // The offset reset of a member whose chain has ended leads to a log offset, which some clients commit.
            LogCommit::Seek
        } else {
            LogCommit::OwnPosition
        }
    }

    fn commit_in_log(
        &self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        by: &Certain,
        tp: TopicPartition,
        kind: LogCommit,
        commit: &Plain,
    ) -> Rebalance {
        let (view, member_id, name) = (group.view(), by.member_id(), name_of(group.topics(), tp));
        let reason = |how: &str| format!("member {member_id} sets its own position in {name} by a {how}");
        let read_from = self
            .progress
            .get(view.id, tp, member_id)
            .and_then(|progress| progress.log_read_from);
        let mut to = commit.clone();
        if let Some((from, furthest)) = read_from.zip(furthest_read(ownership, view, tp))
            && from <= furthest
        {
            to.offset = to.offset.min(furthest);
        }
        let reads_alone = self.reads_log_alone(view, member_id, tp);
        if kind == LogCommit::OwnPosition {
            let resumed = if reads_alone {
                commit.offset
            } else {
                ownership.restart_offset(view, tp, to.offset)
            };
            // The member has worked its way from where it has begun to read the log.
            let skipped_to = read_from.map_or(resumed, |from| from.min(resumed));
            let why = format!(
                "member {member_id} has skipped them, and ends the split by a commit of offset {}",
                commit.offset
            );
            ownership.count_skip(group, tp, skipped_to, &why);
        }
        if let Some(from) = read_from.filter(|from| kind != LogCommit::Ignored && *from < commit.offset) {
            warn_of_shared_keys(group, by, tp, from);
        }
        match kind {
            LogCommit::Ignored => Rebalance::NotNeeded,
            LogCommit::Seek => ownership.restart_at(group, by, tp, to),
            LogCommit::OwnStart => ownership.stop_splitting(group, by, &reason("seek")),
            LogCommit::OwnPosition if reads_alone => {
                ownership.unsplit_in_place(group, by, tp, commit.clone(), &reason("commit"))
            }
            LogCommit::OwnPosition => {
                let mut rebalance = ownership.stop_splitting(group, by, &reason("commit"));
                rebalance |= ownership.restart_at(group, by, tp, to);
                rebalance
            }
        }
    }

    /// Returns whether a log offset is a position that a member has not read up to, and for which it is served its
    /// slice: that of an offset reset, or of a seek forward after an assignment that the broker caused.
    fn is_undone(
        &mut self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        by: &Certain,
        tp: TopicPartition,
        offset: Offset,
    ) -> bool {
        let (view, member_id) = (group.view(), by.member_id());
        let (Some((name, chain)), Some(state)) = (view.held_chain(tp, member_id), view.member(member_id))
        else {
            let is_reassigned = view
                .sharers(tp)
                .is_some_and(|sharers| sharers.contains_key(member_id));
            return is_reassigned
                && !view.is_owner(tp, member_id)
                && Some(offset) > ownership.positions(view).lowest(tp);
        };
        let is_unconfirmed = self.is_unconfirmed(view.id, tp, name, chain);
        let is_held_back = self.readers.like(&state.member, tp).any(|(_, watched)| {
            let is_there = watched.fetch.is_some_and(|(request, _)| request.offset == offset);
            (is_there || watched.is_end(offset)) && watched.wait.is_none_or(|wait| !wait.is_over)
        });
        let is_listed_end = self.is_listed_end(&state.member, tp, offset);
        let progress = self.progress.get_or_default(view.id, tp, member_id);
        if progress.redirected.is_some_and(|(from, _)| from == offset) {
            return true;
        }
        if (lowest_offset(chain) + 1..=group.topics().log_start(tp.0, tp.1)).contains(&offset) {
            progress.committed_reset = Some(name);
            return true;
        }
        // A second, higher offset shows that the member reads the log, also where it does not look like itself. An end that
        // it has looked up since shows only another seek.
        let has_advanced = progress.ignored_commit.as_ref().is_some_and(|first| {
            first.chain == name && first.offset < offset && !(first.is_end_listed_since && is_listed_end)
        });
        let is_held_back = is_held_back && progress.committed_reset != Some(name);
        let may_have_read = has_advanced || (progress.log_served == Some(name) && !is_held_back);
        if !is_unconfirmed
            || may_have_read
            || offset < lowest_offset(chain)
            || !ownership.was_revoked(view.id, tp)
        {
            return false;
        }
        progress.ignored_commit = Some(IgnoredCommit {
            chain: name,
            offset,
            is_end_listed_since: false,
        });
        true
    }

    /// Returns whether a member commits the offset of a time, and records after it have been delivered. Lookups from
    /// before a restart are lost, so any offset counts that the holder of an older, unread chain commits without one.
    fn asks_for_replay(
        &self,
        group: GroupView<'_>,
        ownership: &Ownership,
        member_id: &str,
        tp: TopicPartition,
        offset: Offset,
    ) -> bool {
        let (Some((name, chain)), Some(state)) = (group.held_chain(tp, member_id), group.member(member_id))
        else {
            return false;
        };
        let progress = self.progress.get(group.id, tp, member_id);
        let is_served = progress.is_some_and(|one| one.redirected.is_some() || one.log_served == Some(name));
        let is_unknown = ownership.is_recovered(group.id, tp, name)
            && self.is_unconfirmed(group.id, tp, name, chain)
            && !is_served
            && !self.is_listed_end(&state.member, tp, offset)
            && group
                .split_cursor(tp)
                .is_some_and(|split| split.origin() != offset);
        (is_unknown || self.is_found_time(group.id, &state.member, tp, offset))
            && furthest_read(ownership, group, tp) > Some(offset)
    }

    /// Returns whether a client like a member was lately told that a partition ends at this offset.
    pub(super) fn is_listed_end(&self, member: &Member, tp: TopicPartition, offset: Offset) -> bool {
        self.readers
            .like(member, tp)
            .any(|(_, watched)| watched.last_end == Some(offset) || watched.is_end(offset))
    }

    /// Returns whether a member has gone to the same log offset, beyond its slice's position, on two assignments.
    fn repeats_own_offset(
        &self,
        group: GroupView<'_>,
        member_id: &str,
        tp: TopicPartition,
        offset: Offset,
    ) -> bool {
        let progress = self
            .progress
            .get(group.id, tp, member_id)
            .filter(|progress| !progress.owned_whole);
        let first = progress.and_then(|progress| progress.ignored_commit.as_ref());
        let (Some(first), Some((name, chain))) = (first, group.held_chain(tp, member_id)) else {
            return false;
        };
        first.offset == offset
            && first.chain != name
            && offset > lowest_offset(chain)
            && self.is_fresh(group.id, tp, name, chain)
            && !first.is_end_listed_since
    }

    /// Returns whether a member that commits a log offset has all slots, and reads the log instead of its slice.
    fn reads_log_alone(&self, group: GroupView<'_>, member_id: &str, tp: TopicPartition) -> bool {
        group.held_chain(tp, member_id).is_some_and(|(name, chain)| {
            let progress = self.progress.get(group.id, tp, member_id);
            is_alone(group, tp, chain)
                && self.is_fresh(group.id, tp, name, chain)
                && progress.is_some_and(|progress| progress.log_served == Some(name))
        })
    }

    /// Returns whether a log offset is one from before the split: that of the split itself, or of a batch that
    /// the former owner finished after its revocation. One that keeps committing such offsets without fetching its
    /// slice reads the whole log.
    fn is_late(
        &mut self,
        group: &GroupEdit<'_, '_>,
        member_id: &str,
        tp: TopicPartition,
        before: Option<Offset>,
        offset: Offset,
    ) -> bool {
        let view = group.view();
        let origin = view.split_cursor(tp).map(crate::cursor::Divided::origin);
        let chain = view.held_chain(tp, member_id);
        let ignores_slice = chain.is_some_and(|(name, chain)| self.is_fresh(view.id, tp, name, chain));
        let progress = self.progress.get_or_default(view.id, tp, member_id);
        let has_moved_on = before.is_some_and(|before| before >= SliceOffset::OFFSET_END);
        if Some(offset) == origin && !has_moved_on {
            return true;
        }
        let was_late = std::mem::replace(&mut progress.committed_late, true);
        progress.owned_whole && Some(offset) > origin && !(was_late && ignores_slice)
    }

    fn commit_in_slice(
        &self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        by: &Certain,
        tp: TopicPartition,
        (slice, at, goes_back): (SliceId, SliceOffset, bool),
        commit: &Plain,
    ) -> Verdict {
        let (view, member_id) = (group.view(), by.member_id());
        let Some((name, chain)) = view.split_cursor(tp).and_then(|split| split.chain_with(slice)) else {
            return Verdict::Ordinary;
        };
        let is_held = chain.state() == ChainState::Held;
        let sent = Position {
            slice,
            offset: at.offset(),
        };
        let early_ids = ownership.early_ids(tp);
        if is_held && early_ids.is_some_and(|ids| ids.is_stale_commit(chain, member_id, sent)) {
            return Verdict::Handled(ErrorCode::RebalanceInProgress, Rebalance::NotNeeded);
        }
        if chain.member() != member_id {
            if !is_held {
                return Verdict::Ordinary;
            }
            let name = name_of(group.topics(), tp);
            let reason = format!("member {member_id} commits offsets of {name} that another member has read");
            return Verdict::Handled(
                ErrorCode::InvalidRequest,
                ownership.stop_splitting(group, by, &reason),
            );
        }
        let (offset, log_start) = (at.offset(), group.topics().log_start(tp.0, tp.1));
        if is_held
            && self.is_fresh(view.id, tp, name, chain)
            && skips(ownership, view, tp, chain, at, log_start)
        {
            undo_skip(group, ownership, tp, by, offset);
            return Verdict::Ordinary;
        }
        let is_below = chain
            .slices()
            .iter()
            .any(|one| one.id == slice && offset < one.start);
        if is_held && is_below {
            let name = name_of(group.topics(), tp);
            let text = format!(
                "member {member_id} commits offset {offset} of {name}: the split ends, and one member reads on from there"
            );
            group.note_in(EventKind::Reset, tp, &text);
            group.notice(text);
            let to = Plain {
                offset,
                ..commit.clone()
            };
            return Verdict::Handled(ErrorCode::None, ownership.restart_at(group, by, tp, to));
        }
        let note = || Note {
            metadata: commit.metadata.clone(),
            commit_ms: commit.commit_ms,
            expires_ms: commit.expires_ms,
        };
        // The broker moves a position over deleted records, and a late commit must not undo that.
        let offset = offset.max(log_start);
        let to = Position { slice, offset };
        if goes_back && ownership.edit_cursor(group, tp, |edit| edit.rewind(name, to, note())) == Some(Ok(()))
        {
            return Verdict::Handled(ErrorCode::None, Rebalance::NotNeeded);
        }
        Verdict::Ordinary
    }
}
