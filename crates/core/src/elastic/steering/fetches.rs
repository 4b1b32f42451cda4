//! A Fetch that is not where its member's slice is.
//!
//! | a member fetches | it means | the broker |
//! |---|---|---|
//! | its slice, below the slice's start or at the earliest offset | a seek back for all keys | moves the group there |
//! | a log offset, on the connection of its slice | a seek to a time or to a stored offset | moves the group there |
//! | a log offset or an ended slice, and never its new slice | it keeps its position elsewhere | ends the split |
//! | its new slice, beyond the position | a seek forward on assignment | delivers the records all the same |
//!
//! Fetch names no member. A request is a member's for certain if its connection has fetched that member's slice.
//! Else client id, address and software may match a member that has not fetched its new slice yet. Such a request
//! is withheld until the member does fetch its slice, which clears the sender, or for [`STRAY_FETCH_MS`].

use super::bystanders::Bystander;
use super::readers::{Holder, PartitionRequest};
use super::{Steering, name_of};
use crate::cursor::{Chain, ChainState, Fault, Found, Plain, SliceId, SliceIds, SliceOffset};
use crate::elastic::clients::Clients;
use crate::elastic::ownership::Ownership;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, Model, TopicPartition};
use crate::group::{Caller, Connection};
use crate::ids::Offset;
use crate::limits::STRAY_FETCH_MS;

/// How to respond to one partition of a Fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Screening {
    /// Read at the requested offset.
    Serve,
    /// Read at this offset instead.
    Redirect(SliceOffset),
    /// Respond with only the record at the requested log offset, and report it to
    /// [`Coordinator::first_record_read`](crate::group::Coordinator::first_record_read).
    FirstRecord,
    /// Respond without records.
    Withhold {
        /// Whether the high watermark must be the requested offset, because the client can take no other.
        shows_end: bool,
    },
}

/// What is to be done about one partition of a Fetch.
#[derive(Debug)]
pub(crate) enum Screened {
    Serve,
    /// Respond as if there were no records.
    Withhold,
    /// Call [`Steering::follow`] in the member's group, and screen the request again.
    Steer(Steer),
    /// Call [`Steering::keep_unread`] in the member's group, and screen the request again.
    Bystander(Bystander),
    /// Read at this offset instead.
    Redirect(SliceOffset),
}

/// A member that has left its position.
#[derive(Debug)]
pub(crate) struct Steer {
    holder: Holder,
    tp: TopicPartition,
    /// The offset in the log that it fetches.
    offset: Offset,
    kind: SteerKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SteerKind {
    /// Forward, directly after an assignment.
    Skip,
    /// In the middle of reading, to an offset that the broker gave it.
    Seek,
    /// In the middle of reading, to a log offset of its own.
    SeekToOwnOffset,
    /// Out of its slice, directly after an assignment.
    OnAssignment,
}

impl Steer {
    pub(crate) fn group(&self) -> String {
        self.holder.group.clone()
    }
}

impl Steering {
    /// Notes one partition of a Fetch, and decides whether it is served. `log` has the log start and end.
    pub(crate) fn screen(
        &mut self,
        model: &Model,
        (clients, ownership): (&Clients, &Ownership),
        caller: &Caller,
        request: PartitionRequest,
        log: (Offset, Offset),
    ) -> Screened {
        let (tp, connection) = (request.key, caller.connection);
        self.progress.fetched_at(tp, request.offset);
        let (Some(at), Some(watched)) = (
            SliceOffset::from_wire(request.offset),
            self.readers.watch(clients, caller, tp),
        ) else {
            return Screened::Serve;
        };
        let before = watched.fetch.replace((request, log.1)).map(|(before, _)| before);
        let is_new = before != Some(request);
        // A seek to a log offset that is deleted leads there too, by the client's offset reset.
        let went_to_start = watched.start == Some(request.offset)
            && before.is_some_and(|before| before.offset > request.offset || before.offset < log.0);
        if watched.end != Some(request.offset) {
            (watched.end, watched.bystander) = (None, None);
        }
        let is_at_listed_end = watched.end.is_some();
        // Another seek to the beginning would look it up again. A later Fetch there is a repetition, or a retry.
        watched.start.take_if(|start| *start == request.offset);
        // The slice's position may pass the deleted records between the error and the client's reset.
        let is_overtaken = |request| overtaken_slice(model, ownership, request, log.0).is_some();
        let is_reset = is_new && (watched.is_out_of_range || before.is_some_and(is_overtaken));
        watched.is_out_of_range = at.offset() != log.0 && is_overtaken(request);
        // franz-go resets its offset by a time, which it looks up on another connection.
        watched.has_listed_time |= is_reset && at.slice().is_none();
        self.readers.fetched(connection, request.arrived_ms);
        if is_at_listed_end
            && let Some(screened) =
                self.screen_bystander(model, (clients, ownership), connection, request, log.0)
        {
            return screened;
        }
        if model.slice_ids(tp).is_none() {
            return Screened::Serve;
        }
        if is_new && let Some(steer) = self.second_seek(model, connection, request, log.0) {
            return Screened::Steer(steer);
        }
        let Some((group, name, chain)) = at.slice().and_then(|id| held_chain_with(model, tp, id)) else {
            // A log offset that does not exist gets its error, and the client resets.
            return match at.slice().is_none() && !(log.0..=log.1).contains(&at.offset()) {
                true => Screened::Serve,
                false
                    if at.slice().is_none()
                        && self.has_revoking_lookalike(model, ownership, connection, tp) =>
                {
                    Screened::Withhold
                }
                false => self.screen_stray(model, connection, request, at, is_new),
            };
        };
        let is_fresh = self.is_fresh(group.id, tp, name, chain);
        let holder = Holder {
            group: group.id.to_owned(),
            member_id: chain.member().to_owned(),
            chain: name,
        };
        self.progress.get_or_default(group.id, tp, chain.member()).fetched = Some((name, request.arrived_ms));
        if let Some(watched) = self.readers.get_mut(connection, tp) {
            (watched.holder, watched.stray_since_ms) = (Some(holder.clone()), None);
        }
        // The log start may have moved on since the client looked it up.
        if at.slice() == Some(name) && at.offset() <= log.0 && (is_reset || !is_new) {
            return Screened::Serve;
        }
        // An offset reset leads through all open slices of the chain, and would repeat the output of the older ones.
        if group.has_transactional_slices()
            && overtaken_slice(model, ownership, request, log.0).is_some_and(|id| id != chain.front().id)
            && ownership.positions(group).may_have_uncommitted(tp, name)
        {
            return Screened::Withhold;
        }
        let slice = chain.slices().iter().find(|slice| Some(slice.id) == at.slice());
        let is_below = slice.is_some_and(|slice| at.offset() < slice.start);
        // After an abort a member goes back to its committed offset, and that may be the log start too.
        let is_rewind = group.has_transactional_slices()
            && ownership.positions(group).slice_position(tp, chain.member()) == Some(at);
        let kind = match (is_fresh, is_below || (went_to_start && !is_fresh && !is_rewind)) {
            (true, true) => SteerKind::OnAssignment,
            (false, true) => SteerKind::Seek,
            (true, false) if skips(ownership, group, tp, chain, at, log.0) => SteerKind::Skip,
            (_, false) => return Screened::Serve,
        };
        Screened::Steer(Steer {
            holder,
            tp,
            offset: at.offset(),
            kind,
        })
    }

    /// Finds a seek to a time below the offset at which another seek is ending the split.
    fn second_seek(
        &self,
        model: &Model,
        connection: Connection,
        request: PartitionRequest,
        log_start: Offset,
    ) -> Option<Steer> {
        let (tp, offset) = (request.key, request.offset);
        let watched = self.readers.get(connection, tp)?;
        let holder = watched.holder.as_ref().filter(|_| watched.has_listed_time)?;
        let group = model.view(&holder.group);
        let split = group.split_cursor(tp)?;
        let is_ending = split.chains().next().is_none() && group.is_owner(tp, &holder.member_id);
        (is_ending && (log_start..split.origin()).contains(&offset)).then(|| Steer {
            holder: holder.clone(),
            tp,
            offset,
            kind: SteerKind::Seek,
        })
    }

    /// Decides about a request for a log offset or for a slice that no member holds.
    fn screen_stray(
        &mut self,
        model: &Model,
        connection: Connection,
        request: PartitionRequest,
        at: SliceOffset,
        is_new: bool,
    ) -> Screened {
        let tp = request.key;
        let Some(watched) = self.readers.get(connection, tp) else {
            return Screened::Serve;
        };
        let (since_ms, has_listed_time) = (watched.stray_since_ms, watched.has_listed_time);
        let steer = |holder, kind| {
            let offset = at.offset();
            Screened::Steer(Steer {
                holder,
                tp,
                offset,
                kind,
            })
        };
        let known = watched.holder.as_ref().filter(|holder| {
            let group = model.view(&holder.group);
            group.is_split(tp) && group.is_owner(tp, &holder.member_id)
        });
        let suspect = match known {
            Some(known) => {
                let group = model.view(&known.group);
                // Its chain has ended, and it has not revoked the partition yet.
                let Some((chain, _)) = group.held_chain(tp, &known.member_id) else {
                    return Screened::Withhold;
                };
                // Consumers of one sarama client share their connections.
                let member = group.member(&known.member_id);
                let is_shared = member.is_some_and(|state| state.member.recognised().habits().checks_start);
                if chain == known.chain && at.slice().is_none() && !is_shared {
                    return match has_listed_time {
                        true => steer(known.clone(), SteerKind::Seek),
                        false => steer(known.clone(), SteerKind::SeekToOwnOffset),
                    };
                }
                let progress = self.progress.get(group.id, tp, &known.member_id);
                let fetched_ms = progress
                    .and_then(|progress| progress.fetched)
                    .map(|(_, at_ms)| at_ms);
                // The same request, or a later one, asks for the slice too.
                let reads_on = fetched_ms >= Some(since_ms.unwrap_or(request.arrived_ms));
                (!reads_on).then(|| Holder {
                    chain,
                    ..known.clone()
                })
            }
            // A member that was removed fetches its old slice until it finds out.
            None if at.slice().is_some() && watched.holder.is_some() => None,
            None => self.fresh_lookalike(model, connection, tp),
        };
        let since_ms = suspect
            .as_ref()
            .and(since_ms.or(is_new.then_some(request.arrived_ms)));
        if let Some(watched) = self.readers.get_mut(connection, tp) {
            watched.stray_since_ms = since_ms;
        }
        let (Some(suspect), Some(since_ms)) = (suspect, since_ms) else {
            return Screened::Serve;
        };
        let is_ending = model.view(&suspect.group).never_split().is_some();
        match !is_ending && request.arrived_ms >= since_ms.saturating_add(STRAY_FETCH_MS) {
            true => steer(suspect, SteerKind::OnAssignment),
            false => Screened::Withhold,
        }
    }

    /// Finds a member that may be the client of a connection and has not fetched its new slice. Finds none if a
    /// member of a group in which the partition is unsplit may be that client too.
    fn fresh_lookalike(&self, model: &Model, connection: Connection, tp: TopicPartition) -> Option<Holder> {
        let mut groups = model.slice_ids(tp).into_iter().flat_map(SliceIds::groups);
        let found = groups.find_map(|id| {
            let group = model.view(id);
            let (name, chain) = group.split_cursor(tp)?.chains().find(|(name, chain)| {
                chain.state() == ChainState::Held
                    && self.is_fresh(id, tp, *name, chain)
                    && self.is_like(connection, group, chain.member())
            })?;
            Some(Holder {
                group: id.to_owned(),
                member_id: chain.member().to_owned(),
                chain: name,
            })
        })?;
        (!self.is_like_whole_owner(model, connection, tp)).then_some(found)
    }

    /// Returns whether the client of a connection may be a member whose chain has ended and that has yet to revoke
    /// the partition. Several such members must not read the whole log side by side.
    fn has_revoking_lookalike(
        &self,
        model: &Model,
        ownership: &Ownership,
        connection: Connection,
        tp: TopicPartition,
    ) -> bool {
        let mut groups = ownership.groups_splitting(tp).map(|id| model.view(id));
        let is_revoking = groups.any(|group| {
            let mut owners = group.owners(tp).into_iter().flatten();
            owners.any(|id| group.held_chain(tp, id).is_none() && self.is_like(connection, group, id))
        });
        is_revoking && !self.is_like_whole_owner(model, connection, tp)
    }

    /// Returns whether the client of a connection may be the owner of the partition in a group that has not split it.
    fn is_like_whole_owner(&self, model: &Model, connection: Connection, tp: TopicPartition) -> bool {
        model.views().filter(|group| !group.is_split(tp)).any(|group| {
            let mut owners = group.owners(tp).into_iter().flatten();
            owners.any(|id| self.is_like(connection, group, id))
        })
    }

    fn is_like(&self, connection: Connection, group: GroupView<'_>, member_id: &str) -> bool {
        let state = group.member(member_id);
        state.is_some_and(|state| self.readers.is_like(connection, &state.member))
    }

    /// Returns whether the member of a chain has not fetched it yet.
    pub(super) fn is_fresh(&self, group: &str, tp: TopicPartition, name: SliceId, chain: &Chain) -> bool {
        let fetched = self
            .progress
            .get(group, tp, chain.member())
            .and_then(|progress| progress.fetched);
        !chain.was_read() && fetched.is_none_or(|(fetched, _)| fetched != name)
    }

    /// Does for the group what one of its members has asked for by a Fetch.
    pub(crate) fn follow(
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        steer: &Steer,
    ) -> Rebalance {
        let (tp, member_id, offset) = (steer.tp, &steer.holder.member_id, steer.offset);
        let name = name_of(group.topics(), tp);
        let lowest = ownership.positions(group.view()).lowest(tp);
        let mut rebalance = Rebalance::NotNeeded;
        match steer.kind {
            SteerKind::Skip => {
                undo_skip(group, ownership, tp, steer.holder.chain, member_id);
                return rebalance;
            }
            SteerKind::Seek => {}
            SteerKind::SeekToOwnOffset | SteerKind::OnAssignment => {
                let reason = format!("member {member_id} sets its own position in {name} by a seek");
                rebalance |= ownership.stop_splitting(group, &reason);
                // Kafka would not have made this assignment, so its seek must not skip anything.
                if steer.kind == SteerKind::OnAssignment && Some(offset) >= lowest {
                    return rebalance;
                }
            }
        }
        let Some(kept) = group.view().cursor(tp).map(|cursor| cursor.outside_view(None)) else {
            return rebalance;
        };
        group.notice(format!(
            "member {member_id} seeks to offset {offset} of {name}: the split ends, and one member reads on from there"
        ));
        rebalance |= ownership.restart_at(group, tp, Plain { offset, ..kept });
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
    let checks_start = member.is_some_and(|state| state.member.recognised().habits().checks_start);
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

/// Makes a member read the records that it has moved past after an assignment.
pub(super) fn undo_skip(
    group: &mut GroupEdit<'_, '_>,
    ownership: &mut Ownership,
    tp: TopicPartition,
    chain: SliceId,
    member_id: &str,
) {
    let outcome = match ownership.edit_cursor(group, tp, |edit| edit.undo_skip(chain)) {
        Some(Err(refusal)) => format!("it skips them, because {refusal}"),
        Some(Ok(_)) | None => {
            "it gets them all the same, because the broker caused the assignment".to_owned()
        }
    };
    let name = name_of(group.topics(), tp);
    group.notice(format!(
        "member {member_id} seeks past unread records of {name} on assignment; {outcome}"
    ));
}

/// Returns the slice in which a request would pass over records that were deleted unread. It is out of range, and the
/// request that follows it is the client's offset reset, not a seek by the application.
fn overtaken_slice(
    model: &Model,
    ownership: &Ownership,
    request: PartitionRequest,
    log_start: Offset,
) -> Option<SliceId> {
    let at = SliceOffset::from_wire(request.offset).filter(|_| log_start > 0)?;
    let id = at.slice()?;
    let (split, live) = ownership.split(model.group_of_slice(request.key, id)?, request.key)?;
    match split.locate(live, id, at.offset()) {
        Found::Read(plan) => split.is_overtaken(live, &plan, log_start).then_some(plan.slice),
        Found::Unknown | Found::Silent => None,
    }
}

fn held_chain_with(
    model: &Model,
    tp: TopicPartition,
    id: SliceId,
) -> Option<(GroupView<'_>, SliceId, &Chain)> {
    let group = model.group_of_slice(tp, id)?;
    let (name, chain) = group.split_cursor(tp)?.chain_with(id)?;
    (chain.state() == ChainState::Held).then_some((group, name, chain))
}
