//! A Fetch outside all held slices, while a member that may have sent it is not reading its own.
//!
//! A member that seeks on assignment never shows its slice id, and looks like a script with its client id, address and
//! library. Such a request gives no [`Certain`], so it can move no position and mark no group. It waits:
//!
//! 1. until the member fetches its slice, which clears the sender, or for [`STRAY_FETCH_MS`];
//! 2. for a [`Reassignment`], which skips and repeats nothing, if reading the log would make the
//!    member skip records or share keys. A connection that seeks to the end again at that assignment gets the slice.
//!    Each connection causes at most one of each kind;
//! 3. for as long as the member lives and shares the partition. After [`LOOKALIKE_WAIT_MS_MAX`] one member gets all slots.
//!
//! Then it gets the whole log, unless a key is suspended. If it is the member's, the member's next commit proves that.

use super::Steering;
use super::fetches::{FetchContext, History, Screened};
use super::reassignment::Reassignment;
use super::seeks::SteerKind;
use crate::cursor::{Chain, Fault, SliceId};
use crate::elastic::clients::{Certain, Clients};
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::Sharing;
use crate::ids::Offset;
use crate::limits::{CONSUMING_SIGN_MS, LOOKALIKE_WAIT_MS_MAX, STRAY_FETCH_MS};

/// The wait of one connection for one partition. Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    since_ms: u64,
    /// The newest chain whose holder it waits for, and since when.
    chain: Option<SliceId>,
    chain_since_ms: u64,
    /// When its latest request ends.
    until_ms: u64,
    /// When a member that held the partition was last removed from its group.
    removal_ms: Option<u64>,
    pub(super) is_over: bool,
    /// It ended because no member was left to wait for.
    is_cleared: bool,
}

/// A member that holds a chain, as the possible sender of a Fetch.
#[derive(Clone, Copy)]
pub(super) struct Holder<'a> {
    pub(super) group: GroupView<'a>,
    pub(super) name: SliceId,
    pub(super) chain: &'a Chain,
    /// It has sent no offset of the chain yet.
    pub(super) is_unconfirmed: bool,
    /// The request is at the log start, where the member's offset reset leads if it loses its connection meanwhile.
    pub(super) may_reset: bool,
    /// The member has committed the log offset of the request.
    is_at_commit: bool,
    /// It may have looked that offset up as the end, perhaps before a restart of the broker.
    may_be_at_end: bool,
    /// The request is on a connection of the member.
    pub(super) is_sender: bool,
    /// See [`Steering::is_taken_for_dead`].
    is_presumed_dead: bool,
}

impl Holder<'_> {
    /// Returns whether the member may be at an offset outside its chain without having sought there from it.
    pub(super) fn may_be_elsewhere(&self) -> bool {
        self.is_unconfirmed || self.may_reset
    }

    /// Returns whether the member may have sought back from its chain before a restart of the broker, which has
    /// forgotten the member's connection and its lookup of a time.
    pub(super) fn may_have_sought_back(&self, fetch: &FetchContext<'_>) -> bool {
        let request = fetch.request;
        fetch
            .ownership
            .is_recovered(self.group.id, request.key, self.name)
            && !self.may_reset
            && request.offset < lowest_offset(self.chain)
    }

    fn is_revoking(&self, tp: TopicPartition) -> bool {
        let sharing = self
            .group
            .sharers(tp)
            .and_then(|sharers| sharers.get(self.chain.member()));
        sharing != Some(&Sharing::Holds)
    }

    /// Returns whether the Fetch would take the member past unread records after an assignment that the broker caused.
    /// A seek to an end that was the slice's position passes none, but would share the keys of later records.
    pub(super) fn would_skip(&self, fetch: &FetchContext<'_>) -> bool {
        let lowest = lowest_offset(self.chain);
        self.is_unconfirmed
            && fetch.at.slice().is_none()
            && (fetch.at.offset() > lowest
                || self.is_at_commit
                || (fetch.at.offset() == lowest && self.may_be_at_end))
            && fetch.ownership.was_revoked(self.group.id, fetch.request.key)
            && !fetch.ownership.is_planted(Fault::SkipNotUndone)
    }
}

/// Returns the lowest offset at which a slice of a chain is still to be read.
pub(super) fn lowest_offset(chain: &Chain) -> Offset {
    let later = chain.slices().iter().skip(1).map(|slice| slice.start);
    later.fold(chain.position().offset, Offset::min)
}

/// Returns whether a chain has all slots of its partition, and no other member is about to get some.
pub(super) fn is_alone(group: GroupView<'_>, tp: TopicPartition, chain: &Chain) -> bool {
    chain.slots().is_all() && group.sharers(tp).is_none_or(|sharers| sharers.len() == 1)
}

impl Steering {
    /// Decides about a Fetch that is no member's for certain.
    pub(super) fn screen_lookalike(
        &mut self,
        clients: &Clients,
        fetch: &FetchContext<'_>,
        history: History,
    ) -> Screened {
        let (tp, connection) = (fetch.request.key, fetch.caller.connection);
        let is_of_log = fetch.at.slice().is_none();
        if is_of_log {
            self.note_other_members(fetch);
            if let Some(screened) = self.screen_reconnect(clients, fetch, history) {
                return screened;
            }
        }
        // A member that is cut off from the coordinator may still be the one that waits here for its reassignment.
        let watched = self.readers.get(connection, tp);
        let awaits_reassignment =
            watched.is_some_and(|watched| watched.reassigned.is_some() && watched.is_withheld());
        let is_like = |group: GroupView<'_>, id: &str| {
            group
                .member(id)
                .is_some_and(|state| self.readers.is_like(connection, &state.member))
                && !self.is_other_member(fetch, group.id, id)
                && (awaits_reassignment
                    || !self.is_taken_for_dead(clients, fetch, group, id)
                    || self.needs_proof(fetch, group, id))
        };
        let mut holders = Vec::new();
        let mut is_revoking = false;
        let mut needs_proof = false;
        for group in fetch
            .ownership
            .groups_splitting(tp)
            .map(|id| fetch.model.view(id))
        {
            for id in group
                .owners(tp)
                .into_iter()
                .flatten()
                .filter(|id| is_like(group, id))
            {
                match group.held_chain(tp, id) {
                    Some((name, chain)) => holders.push(Holder {
                        is_presumed_dead: self.is_taken_for_dead(clients, fetch, group, id),
                        ..self.holder(fetch, group, name, chain)
                    }),
                    None => {
                        is_revoking = true;
                        needs_proof |= is_of_log && self.needs_proof(fetch, group, id);
                    }
                }
            }
        }
        holders.retain(|holder| holder.may_be_elsewhere() && !self.is_redirected(holder, fetch));
        let awaits_revocation = needs_proof;
        needs_proof |= holders
            .iter()
            .any(|holder| self.needs_proof(fetch, holder.group, holder.chain.member()));
        let has_suspended_key = holders.iter().any(|holder| holder.group.brakes().suspends_keys());
        // A process that was killed and started again is in the group twice. Only the one that lives can revoke.
        let is_connected = |holder: &Holder<'_>| clients.is_connected(holder.group.id, holder.chain.member());
        if holders.iter().any(is_connected) {
            holders.retain(is_connected);
        }
        // The owner in a group that has not split the partition waits only where a member would do harm in its place.
        if is_of_log
            && !is_revoking
            && !holders.is_empty()
            && !needs_proof
            && !awaits_reassignment
            && self.fits_unsplit_group(fetch, &holders)
        {
            return Screened::Serve;
        }
        let Some(watched) = self.readers.get_mut(connection, tp) else {
            return fetch.whole_log();
        };
        // A member that was removed fetches its old slice, or where it has sought to, until it finds out.
        if watched
            .held_at
            .is_some_and(|last| last.slice() == fetch.at.slice() && last <= fetch.at)
            || watched.wait.is_some_and(|wait| wait.outlasts_removal(fetch))
        {
            return Screened::Withhold;
        }
        is_revoking |= fetch.at.slice().is_some() && watched.chain.is_some();
        if holders.is_empty() && !is_revoking {
            if let Some(wait) = &mut watched.wait {
                (wait.is_over, wait.is_cleared) = (true, true);
            }
            return fetch.whole_log();
        }
        if let Some(screened) = self.wait_for(&holders, is_revoking, fetch, history) {
            return screened;
        }
        // The log has the records of a suspended key, and this may be a member that has sought there.
        if has_suspended_key || awaits_revocation {
            return Screened::Withhold;
        }
        for holder in holders {
            let progress = self
                .progress
                .get_or_default(holder.group.id, tp, holder.chain.member());
            // Its next commit may be of these records, and must not pass for a late one from before the split.
            (progress.log_served, progress.owned_whole) = (Some(holder.name), false);
        }
        fetch.whole_log()
    }

    /// Notes that a connection is served the log beside the chains of members like it.
    pub(super) fn note_log_read(&mut self, fetch: &FetchContext<'_>, history: History) {
        let (tp, connection, offset) = (fetch.request.key, fetch.caller.connection, fetch.request.offset);
        let mut names = Vec::new();
        for (group, id) in self.owners_like(fetch.model, fetch.ownership, connection, tp) {
            names.extend(group.held_chain(tp, id).map(|(name, _)| name));
            let has_sought = group
                .member(id)
                .is_some_and(|state| self.is_found_time(group.id, &state.member, tp, offset));
            let progress = self.progress.get_or_default(group.id, tp, id);
            progress.log_read_from = Some(progress.log_read_from.map_or(offset, |from| from.min(offset)));
            progress.owned_whole &= !has_sought;
        }
        if let Some(watched) = self.readers.get_mut(connection, tp) {
            let before = std::mem::take(&mut watched.log_read_from);
            let lowest = |name| (name, before.get(&name).map_or(offset, |from| offset.min(*from)));
            watched.log_read_from = names.into_iter().map(lowest).collect();
            // A member that has revoked may have left a request behind.
            watched.is_unserved_since_merge &= !history.is_new;
        }
    }

    /// Decides about such a Fetch on a connection of the member. It waits too: it may be from before the assignment.
    pub(super) fn screen_waiting_member(
        &mut self,
        by: Certain,
        holder: Holder<'_>,
        fetch: &FetchContext<'_>,
        history: History,
    ) -> Screened {
        if holder.is_revoking(fetch.request.key) {
            return Screened::Withhold;
        }
        let holder = Holder {
            is_sender: true,
            ..holder
        };
        // A request that was parked before the assignment is no seek, and the client would discard its records.
        // One that the slice was made for is.
        let watched = self.readers.get(fetch.caller.connection, fetch.request.key);
        let is_cause = watched.is_some_and(|watched| watched.kept_unread_at == Some(fetch.request.offset));
        (history.is_new || is_cause)
            .then(|| self.undo_seek_to_end(&holder, fetch))
            .flatten()
            .or_else(|| self.wait_for(&[holder], false, fetch, history))
            .or_else(|| self.steer(by, fetch, SteerKind::OnAssignment))
            .unwrap_or_else(|| fetch.whole_log())
    }

    /// Returns the response to a Fetch that waits for some holders, or `None` once it has waited enough.
    /// `is_revoking`: it may also be of a member that has lost its chain and has yet to revoke the partition.
    fn wait_for(
        &mut self,
        holders: &[Holder<'_>],
        is_revoking: bool,
        fetch: &FetchContext<'_>,
        history: History,
    ) -> Option<Screened> {
        let (request, tp) = (fetch.request, fetch.request.key);
        let is_revoking = is_revoking || holders.iter().any(|holder| holder.is_revoking(tp));
        let newest = holders.iter().map(|holder| holder.name).max();
        let watched = self.readers.get_mut(fetch.caller.connection, tp)?;
        let mut wait = Wait::resume(watched.wait, newest, fetch);
        watched.wait = Some(wait);
        let reassigned = watched.reassigned;
        let next = Reassignment::before_log_read(holders, watched, fetch);
        // A member that reads the log would share the keys of the others, and never come to its slice.
        let beside_others = holders.iter().find(|holder| {
            ((fetch.at.slice().is_none() && !holder.is_presumed_dead)
                || watched.last_end == Some(request.offset))
                && holder.is_unconfirmed
                && !holder.is_sender
                && !holder.group.brakes().suspends_keys()
                && !is_alone(holder.group, tp, holder.chain)
        });
        let merge = beside_others.map(|holder| Reassignment::after_wait(holder, holders, watched, tp));
        let has_listed_end_again = watched.is_end(request.offset);
        let has_waited =
            |since_ms: u64, ms| history.is_new && request.arrived_ms >= since_ms.saturating_add(ms);
        // The limit cuts short the waiting, not the steps after it: the client may have stood still meanwhile.
        let is_overdue = has_waited(wait.since_ms, LOOKALIKE_WAIT_MS_MAX);
        if !(wait.is_over || (is_overdue && is_revoking && beside_others.is_none())) {
            let patience_ms = if reassigned.is_some() {
                CONSUMING_SIGN_MS
            } else {
                STRAY_FETCH_MS
            };
            if is_revoking || !(is_overdue || has_waited(wait.chain_since_ms, patience_ms)) {
                return Some(Screened::Withhold);
            }
            if let ([holder], Some(chain)) = (holders, reassigned)
                && chain != holder.name
                && let Some(screened) = self.undo_seek_to_end(holder, fetch)
            {
                return Some(screened);
            }
            let is_merge_due = has_listed_end_again || has_waited(wait.chain_since_ms, LOOKALIKE_WAIT_MS_MAX);
            let merge = merge.filter(|_| is_merge_due);
            let next = next
                .filter(|next| !is_overdue || reassigned.is_none() || next.is_merge())
                .or(merge);
            if let Some(reassignment) = next {
                for holder in holders {
                    // By now none of its commits is a late one from before the split.
                    self.progress
                        .get_or_default(holder.group.id, tp, holder.chain.member())
                        .owned_whole = false;
                }
                let watched = self.readers.get_mut(fetch.caller.connection, tp)?;
                (watched.reassigned, watched.ends) = (newest, None);
                watched.was_merged |= reassignment.is_merge();
                watched.is_unserved_since_merge |= reassignment.is_merge();
                watched.wait.take_if(|_| reassigned.is_none());
                return Some(Screened::Reassign(reassignment));
            }
            if beside_others.is_some() {
                return Some(Screened::Withhold);
            }
        }
        wait.is_over = true;
        self.readers.get_mut(fetch.caller.connection, tp)?.wait = Some(wait);
        None
    }

    /// Serves a member its slice from its position, if it fetches at the end offset that it has just looked up.
    fn undo_seek_to_end(&mut self, holder: &Holder<'_>, fetch: &FetchContext<'_>) -> Option<Screened> {
        let tp = fetch.request.key;
        let is_at_end = self
            .readers
            .get(fetch.caller.connection, tp)?
            .is_end(fetch.request.offset);
        let position = fetch
            .ownership
            .positions(holder.group)
            .slice_position(tp, holder.chain.member())?;
        (is_at_end && holder.is_unconfirmed && fetch.ownership.was_revoked(holder.group.id, tp))
            .then(|| self.redirect(fetch, position))
    }

    /// Returns whether a holder has been served its slice for a log offset since a connection began to wait for it.
    fn is_redirected(&self, holder: &Holder<'_>, fetch: &FetchContext<'_>) -> bool {
        let tp = fetch.request.key;
        let wait = self
            .readers
            .get(fetch.caller.connection, tp)
            .and_then(|watched| watched.wait);
        let progress = self.progress.get(holder.group.id, tp, holder.chain.member());
        let redirected = progress.and_then(|progress| progress.redirected);
        wait.zip(redirected)
            .is_some_and(|(wait, (_, at_ms))| wait.chain >= Some(holder.name) && at_ms > wait.chain_since_ms)
    }

    pub(super) fn holder<'a>(
        &self,
        fetch: &FetchContext<'_>,
        group: GroupView<'a>,
        name: SliceId,
        chain: &'a Chain,
    ) -> Holder<'a> {
        let tp = fetch.request.key;
        let last = self.progress.fetched(group.id, tp, chain.member(), name);
        let progress = self.progress.get(group.id, tp, chain.member());
        let ignored = progress.and_then(|progress| progress.ignored_commit.as_ref());
        let watched = self.readers.get(fetch.caller.connection, tp);
        Holder {
            may_be_at_end: fetch.ownership.is_recovered(group.id, tp, name)
                || progress.is_some_and(|progress| progress.has_listed_end)
                || watched.is_some_and(|watched| watched.last_end == Some(fetch.request.offset)),
            is_sender: false,
            is_presumed_dead: false,
            is_at_commit: ignored.is_some_and(|one| (one.chain, one.offset) == (name, fetch.request.offset)),
            group,
            name,
            chain,
            is_unconfirmed: self.is_unconfirmed(group.id, tp, name, chain),
            may_reset: fetch.request.offset == fetch.log_start
                && last.map_or(lowest_offset(chain) < fetch.log_start, |last| {
                    last.overtaken.is_some()
                }),
        }
    }

    /// Returns whether the member of a chain is not known to have fetched or committed any offset of it in this assignment.
    pub(super) fn is_unconfirmed(
        &self,
        group: &str,
        tp: TopicPartition,
        name: SliceId,
        chain: &Chain,
    ) -> bool {
        let position = chain.position();
        let has_moved = position.slice != name || position.offset > chain.front().start;
        let progress = self.progress.get(group, tp, chain.member());
        let has_rejoined = progress.is_some_and(|progress| progress.rejoined == Some(name));
        (has_rejoined || !(chain.was_read() && has_moved))
            && self.progress.fetched(group, tp, chain.member(), name).is_none()
    }
}

impl Wait {
    /// Notes that a member which the connection may belong to has been removed.
    pub(super) fn member_removed(&mut self, now_ms: u64) {
        if !self.is_over {
            self.removal_ms = Some(now_ms);
        }
    }

    /// Returns whether that member may not know of its removal yet, which a crash can still undo.
    fn outlasts_removal(self, fetch: &FetchContext<'_>) -> bool {
        let arrived_ms = fetch.request.arrived_ms;
        arrived_ms < self.since_ms.saturating_add(LOOKALIKE_WAIT_MS_MAX)
            && self
                .removal_ms
                .is_some_and(|at_ms| arrived_ms < at_ms.saturating_add(STRAY_FETCH_MS))
    }

    /// Continues the wait of a connection, or begins one if it is about another assignment and the last one has ended.
    fn resume(before: Option<Self>, chain: Option<SliceId>, fetch: &FetchContext<'_>) -> Self {
        let new = Self {
            since_ms: fetch.now_ms,
            chain,
            chain_since_ms: fetch.now_ms,
            until_ms: fetch.request.until_ms,
            removal_ms: None,
            is_over: false,
            is_cleared: false,
        };
        match before {
            // No chain tells one revocation from the next.
            Some(before) if before.is_cleared && chain.is_none() => new,
            Some(before) if before.chain == chain => Self {
                until_ms: new.until_ms,
                ..before
            },
            Some(before)
                if !before.is_over && fetch.now_ms <= before.until_ms.saturating_add(STRAY_FETCH_MS) =>
            {
                Self {
                    since_ms: before.since_ms,
                    ..new
                }
            }
            Some(_) | None => new,
        }
    }
}
