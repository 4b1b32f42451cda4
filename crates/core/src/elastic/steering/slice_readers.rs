//! Tells the holder of a slice from a reader that has found one of its offsets in a log line or a dead letter.
//!
//! A slice id proves its holder, unless the request contradicts that: it has another client id, or comes while the
//! connection on which the holder fetches is still open. A reader that is taken for the holder would get only some keys,
//! and a holder that is taken for a reader would get those of all members. So such a request waits until the holder
//! fetches on its own connection. If it does not, and the request may be its own, it gets another id.
//!
//! So does an offset that a former holder of the id may have: taken for the holder's, it would move the group back.

use super::Steering;
use super::fetches::FetchContext;
use super::reassignment::Reassignment;
use crate::cursor::{Chain, Fault, Position, SliceId};
use crate::elastic::clients::{Certain, Clients};
use crate::group::model::GroupView;
use crate::limits::{CONSUMING_SIGN_MS, LOOKALIKE_WAIT_MS_MAX, STRAY_FETCH_MS};

/// Who sent a Fetch.
pub(super) enum SliceReader {
    /// The holder of the slice that it names.
    Holder(Certain),
    /// Perhaps the holder, on a new connection.
    NotKnownYet,
    /// The holder on a new connection, a former holder of the id, or a reader like the holder. A rebalance is right for all.
    Undecidable(Reassignment),
    /// Another client, or the request names no slice that is held.
    Other,
}

/// What is known of a connection that fetches a slice without being its holder's for certain.
#[derive(Clone, Copy, Debug)]
pub(super) struct Visit {
    slice: SliceId,
    since_ms: u64,
    is_outside: bool,
    /// Whether the holder's connection has stayed open beside it for longer than a reconnect takes.
    is_beside_holder: bool,
}

/// What a visit has shown so far.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Finding {
    Holder,
    Outside,
    /// The holder has yet to show which it is.
    Open,
    /// Only another slice id can show it.
    Undecidable,
}

impl Steering {
    /// Finds who sent a Fetch.
    pub(super) fn slice_reader(&mut self, clients: &Clients, fetch: &FetchContext<'_>) -> SliceReader {
        let (tp, connection) = (fetch.request.key, fetch.caller.connection);
        let held = fetch
            .at
            .slice()
            .and_then(|id| Some((id, Certain::by_slice_id(fetch.model, tp, id)?)));
        let Some((slice, by)) = held else {
            return SliceReader::Other;
        };
        let group = fetch.model.view(by.group());
        let held = group.held_chain(tp, by.member_id());
        let Some((name, chain)) = held.filter(|_| clients.by_connection(connection).all(|shown| shown != by))
        else {
            return SliceReader::Holder(by);
        };
        // An offset below the slice may be one of an earlier slice with that id.
        let is_below = chain
            .slices()
            .iter()
            .any(|one| one.id == slice && fetch.at.offset() < one.start);
        let at = Position {
            slice,
            offset: fetch.at.offset(),
        };
        let may_be_former = is_below
            && fetch
                .ownership
                .early_ids(tp)
                .is_some_and(|ids| ids.may_be_former(at));
        let is_like = group
            .member(by.member_id())
            .is_some_and(|state| state.member.client_id == fetch.caller.client_id);
        if !chain.was_read() {
            // No other offset of an unread chain can have left its member.
            return match is_below && (!is_like || may_be_former || fetch.ownership.has_reused_ids(tp)) {
                true => SliceReader::Other,
                false => SliceReader::Holder(by),
            };
        }
        let before = self.readers.get(connection, tp).and_then(|watched| watched.visit);
        let mut visit = before.filter(|visit| visit.slice == slice).unwrap_or(Visit {
            slice,
            since_ms: fetch.now_ms,
            is_outside: false,
            is_beside_holder: false,
        });
        let mut finding = self.judge_visit(fetch, &mut visit, group, name, chain);
        visit.is_outside = finding == Finding::Outside;
        if let Some(watched) = self.readers.get_mut(connection, tp) {
            watched.visit = Some(visit);
        }
        if finding == Finding::Holder && may_be_former {
            finding = visit.undecidable_after(fetch, LOOKALIKE_WAIT_MS_MAX);
        }
        match finding {
            Finding::Outside => SliceReader::Other,
            Finding::Holder => SliceReader::Holder(by),
            Finding::Open => SliceReader::NotKnownYet,
            Finding::Undecidable => Reassignment::of_holder(group, tp, by.member_id())
                .map_or(SliceReader::NotKnownYet, SliceReader::Undecidable),
        }
    }

    /// Finds whether a Fetch in a chain is its holder's.
    fn judge_visit(
        &self,
        fetch: &FetchContext<'_>,
        visit: &mut Visit,
        group: GroupView<'_>,
        name: SliceId,
        chain: &Chain,
    ) -> Finding {
        let (tp, caller) = (fetch.request.key, fetch.caller);
        let Some(state) = group.member(chain.member()).filter(|_| !visit.is_outside) else {
            return Finding::Outside;
        };
        let last = self.progress.fetched(group.id, tp, chain.member(), name);
        let waited_ms = fetch.now_ms.saturating_sub(visit.since_ms);
        let at = Position {
            slice: visit.slice,
            offset: fetch.at.offset(),
        };
        let is_committed = at < chain.position();
        if caller.client_id != state.member.client_id {
            // An application may fetch with a second client. After a restart the broker does not know which.
            match last {
                Some(last) if last.client_id != caller.client_id => return Finding::Outside,
                Some(_) => {}
                None if is_committed => return Finding::Outside,
                None if waited_ms < LOOKALIKE_WAIT_MS_MAX => return Finding::Open,
                None => return Finding::Holder,
            }
        }
        let own = last.filter(|last| {
            last.connection != caller.connection && self.readers.get(last.connection, tp).is_some()
        });
        let Some(own) = own.filter(|_| !fetch.ownership.is_planted(Fault::ReaderTakenForHolder)) else {
            // A member that has paused closes its idle connection too.
            return match visit.is_beside_holder {
                true => Finding::Undecidable,
                false => Finding::Holder,
            };
        };
        visit.is_beside_holder |= waited_ms >= STRAY_FETCH_MS;
        if own.request.arrived_ms >= visit.since_ms.saturating_add(CONSUMING_SIGN_MS) {
            return Finding::Outside;
        }
        // A holder whose connection has broken unnoticed repeats its request, or goes on after the response.
        let positions = fetch.ownership.positions(group);
        let may_continue = fetch.request.offset == own.request.offset
            || (fetch.request.offset > own.request.offset && !positions.has_delivered_from(tp, name, at));
        if may_continue {
            let parked_ms = own.request.until_ms.saturating_sub(visit.since_ms);
            return visit.undecidable_after(fetch, STRAY_FETCH_MS + parked_ms.min(LOOKALIKE_WAIT_MS_MAX));
        }
        // Otherwise the holder has paused, and a new slice id would cancel that. Keepalive finds a broken connection.
        Finding::Open
    }
}

impl Visit {
    fn undecidable_after(self, fetch: &FetchContext<'_>, wait_ms: u64) -> Finding {
        match fetch.request.arrived_ms >= self.since_ms.saturating_add(wait_ms) {
            true => Finding::Undecidable,
            false => Finding::Open,
        }
    }
}
