//! What a Fetch gets, and what it means for a group.
//!
//! Fetch names no member. This module handles those that are a member's for [`Certain`]; `lookalikes` has the others.
//!
//! | a member fetches | it means | the broker |
//! |---|---|---|
//! | its slice, below the slice's start or at the earliest offset | a seek back for all keys | moves the group there |
//! | a log offset, after its slice | a seek to a time or to a stored offset | moves the group there |
//! | the log start, after OFFSET_OUT_OF_RANGE | an offset reset | serves its slice from there |
//! | its new slice, beyond the position | a seek forward on assignment | delivers the records all the same |

use super::Steering;
use super::lookalikes::lowest_offset;
use super::progress::SliceRequest;
use super::reassignment::Reassignment;
use super::seeks::{Steer, SteerKind, skips};
use super::slice_readers::SliceReader;
use crate::cursor::{Chain, Found, SliceId, SliceOffset};
use crate::elastic::clients::{Certain, Clients, END_OF_ANY_SLICE};
use crate::elastic::delivery::PartitionRequest;
use crate::elastic::ownership::Ownership;
use crate::group::model::{Model, TopicPartition};
use crate::group::{Caller, Connection};
use crate::ids::Offset;

/// What is to be done about one partition of a Fetch.
#[derive(Debug)]
pub(crate) enum Screened {
    Serve,
    /// Respond as if there were no records.
    Withhold,
    /// Call [`Steering::follow`] in the member's group, and screen the request again.
    Steer(Steer),
    /// Call [`Reassignment::start`] in its group, and respond as if there were no records.
    Reassign(Reassignment),
    /// Read at this offset instead.
    Redirect(SliceOffset),
    WholeLog(SliceOffset),
    Reject,
}

/// One look at one partition of a Fetch.
#[derive(Clone, Copy)]
pub(crate) struct FetchContext<'a> {
    pub(crate) model: &'a Model,
    pub(crate) ownership: &'a Ownership,
    pub(crate) caller: &'a Caller,
    pub(crate) request: PartitionRequest,
    pub(crate) at: SliceOffset,
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    pub(crate) now_ms: u64,
}

/// How a Fetch relates to the earlier requests of its connection.
#[derive(Clone, Copy)]
pub(super) struct History {
    /// This is the first look at it.
    pub(super) is_new: bool,
    /// It follows OFFSET_OUT_OF_RANGE in a slice.
    is_reset: bool,
    /// It goes back to the earliest offset, which was looked up.
    went_to_start: bool,
}

impl FetchContext<'_> {
    /// Returns the response for a reader outside the group.
    pub(super) fn whole_log(&self) -> Screened {
        match self.at.slice() {
            Some(_) => Screened::WholeLog(self.at),
            None => Screened::Serve,
        }
    }

    /// Returns the owner of the split partition that this connection belongs to, if its client can seek.
    fn seeking_owner(&self, clients: &Clients) -> Option<Certain> {
        let tp = self.request.key;
        clients.by_connection(self.caller.connection).find(|by| {
            let group = self.model.view(by.group());
            // Members of sarama cannot seek, and share their connection with the other consumers of their client.
            let member = group.member(by.member_id());
            let seeks = member.is_some_and(|state| !state.member.habits().checks_start);
            seeks && group.is_split(tp) && group.is_owner(tp, by.member_id())
        })
    }

    /// Returns the slice in which a Fetch at `offset` would pass over records that were deleted unread.
    fn overtaken_slice(&self, offset: Offset) -> Option<SliceId> {
        let at = SliceOffset::from_wire(offset).filter(|_| self.log_start > 0)?;
        let (id, tp) = (at.slice()?, self.request.key);
        let (split, live) = self.ownership.split(self.model.group_of_slice(tp, id)?, tp)?;
        match split.locate(live, id, at.offset()) {
            Found::Read(plan) => split
                .is_overtaken(live, &plan, self.log_start)
                .then_some(plan.slice),
            Found::Unknown | Found::Silent => None,
        }
    }
}

impl Steering {
    /// Notes one partition of a Fetch, and decides whether it is served.
    pub(crate) fn screen(&mut self, clients: &mut Clients, fetch: &FetchContext<'_>) -> Screened {
        let (tp, connection) = (fetch.request.key, fetch.caller.connection);
        self.note_start(fetch);
        let Some(history) = self.note_fetch(clients, fetch) else {
            return Screened::Serve;
        };
        if let Some(screened) = self
            .redirect_again(fetch)
            .or_else(|| self.screen_bystander(clients, fetch))
            .or_else(|| self.screen_skip_after_split(clients, fetch))
        {
            return screened;
        }
        let Some(ids) = fetch.model.slice_ids(tp) else {
            return Screened::Serve;
        };
        match fetch.at.slice() {
            Some(END_OF_ANY_SLICE)
                if fetch.at.offset() <= fetch.log_end && ids.get(END_OF_ANY_SLICE).is_none() =>
            {
                return Screened::Reject;
            }
            // An offset that does not exist gets its error, and the client resets.
            Some(id) if Some(id) > ids.largest_used() => return Screened::Serve,
            None if !(fetch.log_start..=fetch.log_end).contains(&fetch.at.offset()) => {
                return self
                    .seek_to_deleted_time(clients, fetch, history)
                    .unwrap_or(Screened::Serve);
            }
            Some(_) | None => {}
        }
        match self.slice_reader(clients, fetch) {
            SliceReader::Holder(by) => {
                clients.slice_id_shown(connection, &by);
                clients.chain_fetched(fetch.model, tp, &by);
                return self
                    .proven_seek(&by, fetch)
                    .unwrap_or_else(|| self.screen_in_slice(by, fetch, history));
            }
            SliceReader::NotKnownYet => return Screened::Withhold,
            SliceReader::Undecidable(reassignment) => return Screened::Reassign(reassignment),
            SliceReader::Other => {}
        }
        match fetch.seeking_owner(clients) {
            Some(by) => {
                if let Some(watched) = self.readers.get_mut(connection, tp) {
                    watched.reconnect.seek = None;
                }
                self.screen_out_of_slice(by, fetch, history)
            }
            None if self.awaits_former_holder(clients, fetch) => Screened::Withhold,
            None => {
                let screened = self.screen_lookalike(clients, fetch, history);
                if matches!(screened, Screened::Serve) {
                    self.note_log_read(fetch, history);
                }
                screened
            }
        }
    }

    /// Finds a seek to a time whose offset has been deleted since its lookup. It takes effect before the error, because
    /// the client's offset reset may come on another connection, or after a restart.
    fn seek_to_deleted_time(
        &mut self,
        clients: &Clients,
        fetch: &FetchContext<'_>,
        history: History,
    ) -> Option<Screened> {
        let (tp, by) = (fetch.request.key, fetch.seeking_owner(clients)?);
        let group = fetch.model.view(by.group());
        let (name, _) = group.held_chain(tp, by.member_id())?;
        let watched = self.readers.get(fetch.caller.connection, tp)?;
        let is_seek = watched.has_listed_time
            && watched.chain == Some(name)
            && history.is_new
            && !history.is_reset
            && !self.was_redirected(&by, fetch);
        if is_seek && fetch.request.offset < fetch.log_start && by.may_end_splits(group) {
            return self.steer(by, fetch, SteerKind::Seek);
        }
        None
    }

    /// Returns whether a Fetch names the log offset for which its member was last served its slice.
    fn was_redirected(&self, by: &Certain, fetch: &FetchContext<'_>) -> bool {
        let progress = self.progress.get(by.group(), fetch.request.key, by.member_id());
        progress
            .and_then(|progress| progress.redirected)
            .is_some_and(|(from, _)| from == fetch.request.offset)
    }

    /// Remembers a Fetch as the latest of its connection. Returns `None` if there is no room for that.
    fn note_fetch(&mut self, clients: &Clients, fetch: &FetchContext<'_>) -> Option<History> {
        let request = fetch.request;
        let watched = self.readers.watch(clients, fetch.caller, request.key)?;
        let earlier = watched.fetch.replace((request, fetch.log_end));
        let before = earlier.map(|(before, _)| before);
        watched.restriction = None;
        let is_new = before != Some(request);
        if is_new {
            let (offset_before, log_end) = earlier
                .map_or((request.offset, fetch.log_end), |(before, end)| {
                    (before.offset, end)
                });
            watched.seems_to_go_back = request.offset < offset_before
                || (request.offset == offset_before && fetch.at.offset() < log_end);
        }
        if let Some(before) = before.filter(|before| before.offset != request.offset) {
            watched.fetched_elsewhere_ms = Some(before.arrived_ms);
        }
        if before.is_none() && (request.offset == fetch.log_start || watched.is_end(request.offset)) {
            watched.first_fetch = Some(request);
        }
        // Another seek to the beginning would look it up again. A later Fetch there is a repetition, or a retry.
        let is_at_start = watched.start.take_if(|start| *start == request.offset).is_some();
        // A seek to a log offset that is deleted leads there too, by the client's offset reset.
        let went_to_start = is_at_start
            && before.is_some_and(|before| before.offset > request.offset || before.offset < fetch.log_start);
        // A parked request is older than the lookup, and so may be a repetition that was queued behind it.
        let is_withheld = watched.is_withheld();
        let is_waiting = is_withheld && before.is_some_and(|before| before.offset == request.offset);
        if is_new && !is_waiting {
            // If that end is deleted while the client waits there, its offset reset is a part of the same seek.
            let has_lost_end = request.offset <= fetch.log_start
                && before
                    .is_some_and(|before| before.offset < request.offset && watched.is_end(before.offset));
            watched.ends =
                (has_lost_end || watched.is_end(request.offset)).then_some(request.offset..=request.offset);
        }
        watched.redirect.take_if(|(from, _)| *from != request.offset);
        // The slice's position may pass the deleted records between the error and the client's reset.
        let is_overtaken = |request: PartitionRequest| fetch.overtaken_slice(request.offset).is_some();
        let is_reset = is_new && (watched.is_out_of_range || before.is_some_and(is_overtaken));
        watched.is_out_of_range = fetch.at.offset() != fetch.log_start && is_overtaken(request);
        // franz-go resets its offset by a time, which it looks up on another connection.
        watched.has_listed_time |= is_reset && fetch.at.slice().is_none();
        self.readers.fetched(fetch.caller.connection, request.arrived_ms);
        Some(History {
            is_new,
            is_reset,
            went_to_start,
        })
    }

    /// Decides about a member's Fetch in a slice that it holds.
    fn screen_in_slice(&mut self, by: Certain, fetch: &FetchContext<'_>, history: History) -> Screened {
        let (tp, at, group) = (fetch.request.key, fetch.at, fetch.model.view(by.group()));
        let Some((name, chain)) = group.held_chain(tp, by.member_id()) else {
            return Screened::Serve;
        };
        let is_fresh = self.is_fresh(group.id, tp, name, chain);
        let overtaken = fetch.overtaken_slice(fetch.request.offset);
        let progress = self.progress.get_or_default(group.id, tp, by.member_id());
        progress.log_read_from.take_if(|_| history.is_new);
        let was_out_of_range = progress
            .fetched
            .as_ref()
            .is_some_and(|last| last.chain == name && last.overtaken.is_some());
        progress.fetched = Some(SliceRequest {
            chain: name,
            connection: fetch.caller.connection,
            client_id: fetch.caller.client_id.clone(),
            request: fetch.request,
            overtaken,
        });
        let mut has_read_slice = false;
        if let Some(watched) = self.readers.get_mut(fetch.caller.connection, tp) {
            has_read_slice = watched.chain == Some(name);
            (watched.chain, watched.wait, watched.reassigned) = (Some(name), None, None);
            watched.held_at = Some(at);
            watched.log_read_from.clear();
        }
        // The log start may have moved on since the client looked it up.
        if at.slice() == Some(name) && at.offset() <= fetch.log_start && (history.is_reset || !history.is_new)
        {
            return Screened::Serve;
        }
        let positions = fetch.ownership.positions(group);
        if group.has_transactional_slices() {
            // An offset reset leads through all open slices of the chain, and would repeat the output of the older ones.
            if overtaken.is_some_and(|id| id != chain.front().id)
                && positions.may_have_uncommitted(tp, name, at)
            {
                return Screened::Withhold;
            }
            // After an abort a member goes back to its committed offset, and that may be the log start too.
            if positions.slice_position(tp, by.member_id()) == Some(at) {
                return Screened::Serve;
            }
        }
        let slice = chain.slices().iter().find(|slice| Some(slice.id) == at.slice());
        let is_below = slice.is_some_and(|slice| at.offset() < slice.start);
        let is_listed_end = self
            .readers
            .get(fetch.caller.connection, tp)
            .is_some_and(|watched| watched.last_end == Some(at.offset()));
        // A client that compares its position with the log start resets its offset without an error.
        let has_found_deletion = is_fresh
            && lowest_offset(chain) < fetch.log_start
            && group
                .member(by.member_id())
                .is_some_and(|state| state.member.habits().checks_start);
        let kind = match (is_fresh, is_below || (history.went_to_start && !is_fresh)) {
            (true, true) => SteerKind::OnAssignment,
            (false, true) => SteerKind::Seek,
            (true, false) if skips(fetch.ownership, group, tp, chain, at, fetch.log_start) => SteerKind::Skip,
            (_, false)
                if ((was_out_of_range && is_listed_end) || has_found_deletion)
                    && at.offset() > fetch.log_start
                    && overtaken.is_none() =>
            {
                SteerKind::Reset
            }
            (_, false) => return Screened::Serve,
        };
        let by = match kind {
            SteerKind::Seek if history.went_to_start && has_read_slice => by.seeking_start(),
            _ => by,
        };
        self.steer(by, fetch, kind).unwrap_or(Screened::Serve)
    }

    /// Decides about a Fetch that an owner of the split partition sends for anything but its slice.
    fn screen_out_of_slice(&mut self, by: Certain, fetch: &FetchContext<'_>, history: History) -> Screened {
        let (tp, offset, group) = (
            fetch.request.key,
            fetch.request.offset,
            fetch.model.view(by.group()),
        );
        let watched = self.readers.get(fetch.caller.connection, tp);
        let has_listed_time = watched.is_some_and(|watched| watched.has_listed_time);
        let Some((name, chain)) = group.held_chain(tp, by.member_id()) else {
            // Its chain has ended. Until it revokes, it may seek to a time below the offset at which the split ends.
            let ending = group
                .split_cursor(tp)
                .filter(|split| split.chains().next().is_none());
            if history.is_new && has_listed_time && ending.is_some_and(|split| offset < split.origin()) {
                return self
                    .steer(by, fetch, SteerKind::Seek)
                    .unwrap_or(Screened::Withhold);
            }
            return Screened::Withhold;
        };
        // Also where the member's position is deleted: the time asks for the records of all keys.
        if history.is_new
            && watched
                .is_some_and(|watched| watched.chain == Some(name) && watched.found_times.contains(offset))
        {
            return self.steer(by, fetch, SteerKind::Seek).unwrap_or(Screened::Serve);
        }
        // It may have looked the end up on a connection that is not known to be its own.
        let is_needless_skip = || {
            fetch.ownership.resumes_at_log_start(group.id, tp)
                && group
                    .member(by.member_id())
                    .is_some_and(|state| self.is_listed_end(&state.member, tp, offset))
        };
        if history.is_reset
            && (offset == fetch.log_start || is_needless_skip())
            && let Some(start) = SliceOffset::new(Some(name), fetch.log_start)
        {
            // A reset that has got this slice offset does not lead to a log offset.
            if watched.is_some_and(|watched| watched.start == Some(start.to_wire())) {
                return self.steer(by, fetch, SteerKind::Seek).unwrap_or(Screened::Serve);
            }
            return self.redirect(fetch, start);
        }
        let holder = self.holder(fetch, group, name, chain);
        if holder.may_be_elsewhere() || fetch.at.slice().is_some() {
            return self.screen_waiting_member(by.clone(), holder, fetch, history);
        }
        // The Java consumer may fetch once more at the position that it has just left.
        if !has_listed_time
            && self.was_redirected(&by, fetch)
            && let Some(position) = fetch
                .ownership
                .positions(group)
                .slice_position(tp, by.member_id())
        {
            return self.redirect(fetch, position);
        }
        let kind = if has_listed_time {
            SteerKind::Seek
        } else {
            SteerKind::SeekToOwnOffset
        };
        self.steer(by, fetch, kind).unwrap_or(Screened::Serve)
    }

    /// Serves a slice to a Fetch of a log offset, and to its repetitions. The first record takes the client there.
    pub(super) fn redirect(&mut self, fetch: &FetchContext<'_>, to: SliceOffset) -> Screened {
        if let Some(watched) = self.readers.get_mut(fetch.caller.connection, fetch.request.key) {
            (watched.redirect, watched.wait) = (Some((fetch.request.offset, to)), None);
        }
        self.redirect_again(fetch).unwrap_or(Screened::Withhold)
    }

    fn redirect_again(&mut self, fetch: &FetchContext<'_>) -> Option<Screened> {
        let tp = fetch.request.key;
        let watched = self.readers.get_mut(fetch.caller.connection, tp)?;
        let (from, to) = watched.redirect?;
        let by = Certain::by_slice_id(fetch.model, tp, to.slice()?)?;
        let (name, _) = fetch.model.view(by.group()).held_chain(tp, by.member_id())?;
        watched.chain = Some(name);
        watched.is_out_of_range =
            to.offset() != fetch.log_start && fetch.overtaken_slice(to.to_wire()).is_some();
        let progress = self.progress.get_or_default(by.group(), tp, by.member_id());
        progress.redirected = Some((from, fetch.request.arrived_ms));
        Some(Screened::Redirect(to))
    }

    /// Returns whether a connection is served a slice for a log offset, and its member has yet to show that it has got there.
    /// The request may be from before the assignment, so a seek to the end must still lead to a log offset.
    pub(crate) fn is_redirect_unconfirmed(
        &self,
        model: &Model,
        connection: Connection,
        tp: TopicPartition,
    ) -> bool {
        let redirect = self
            .readers
            .get(connection, tp)
            .and_then(|watched| watched.redirect);
        let by = redirect.and_then(|(_, to)| Certain::by_slice_id(model, tp, to.slice()?));
        by.is_some_and(|by| {
            let group = model.view(by.group());
            let member = group.member(by.member_id());
            member.is_some_and(|state| !state.member.habits().checks_start)
                && group
                    .held_chain(tp, by.member_id())
                    .is_some_and(|(name, chain)| self.is_unconfirmed(group.id, tp, name, chain))
        })
    }

    /// Returns whether the member of a chain has not fetched it yet.
    pub(super) fn is_fresh(&self, group: &str, tp: TopicPartition, name: SliceId, chain: &Chain) -> bool {
        !chain.was_read() && self.progress.fetched(group, tp, chain.member(), name).is_none()
    }
}
