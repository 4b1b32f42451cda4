//! Tells the holder of a slice from a reader that has found one of its offsets in a log line or a dead letter.
//!
//! A slice id proves its holder, unless the request contradicts that: it has another client id, or asks for a record
//! that the holder has passed on a connection that is still open. In doubt it is the holder's, because a member that
//! is taken for another reader would get the keys of all members.
//!
//! The exception is an offset that a former holder of the id may have: taken for the holder's, it would move the group
//! back. That request waits until the holder fetches elsewhere. If the holder does not, it gets another id.

use super::Steering;
use super::fetches::FetchContext;
use super::lookalikes::Reassignment;
use crate::cursor::{Chain, Position, SliceId};
use crate::elastic::clients::{Certain, Clients};
use crate::group::model::GroupView;
use crate::limits::{CONSUMING_SIGN_MS, LOOKALIKE_WAIT_MS_MAX, STRAY_FETCH_MS};

/// Who sent a Fetch.
pub(super) enum SliceReader {
    /// The holder of the slice that it names.
    Holder(Certain),
    /// Perhaps the holder, on a new connection.
    NotKnownYet,
    /// The holder that seeks back on a new connection, or a former holder of the id. A rebalance is right for both.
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
        });
        let is_outside = self.is_outside(fetch, visit, group, name, chain);
        visit.is_outside = is_outside == Some(true);
        if let Some(watched) = self.readers.get_mut(connection, tp) {
            watched.visit = Some(visit);
        }
        match is_outside {
            Some(true) => SliceReader::Other,
            Some(false) if may_be_former => {
                let has_waited =
                    fetch.request.arrived_ms >= visit.since_ms.saturating_add(LOOKALIKE_WAIT_MS_MAX);
                let reassignment = Reassignment::of_holder(group, tp, by.member_id()).filter(|_| has_waited);
                reassignment.map_or(SliceReader::NotKnownYet, SliceReader::Undecidable)
            }
            Some(false) => SliceReader::Holder(by),
            None => SliceReader::NotKnownYet,
        }
    }

    /// Returns whether a Fetch in a chain is not its holder's, or `None` until the holder has had time to show that.
    fn is_outside(
        &self,
        fetch: &FetchContext<'_>,
        visit: Visit,
        group: GroupView<'_>,
        name: SliceId,
        chain: &Chain,
    ) -> Option<bool> {
        let (tp, caller) = (fetch.request.key, fetch.caller);
        let Some(state) = group.member(chain.member()).filter(|_| !visit.is_outside) else {
            return Some(true);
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
            return match last {
                Some(last) => Some(last.client_id != caller.client_id),
                None if is_committed => Some(true),
                None => (waited_ms >= LOOKALIKE_WAIT_MS_MAX).then_some(false),
            };
        }
        let ahead = last.filter(|last| {
            fetch.request.offset < last.request.offset && self.readers.get(last.connection, tp).is_some()
        });
        let Some(ahead) = ahead else {
            return Some(false);
        };
        if ahead.request.arrived_ms >= visit.since_ms.saturating_add(CONSUMING_SIGN_MS) {
            return Some(true);
        }
        (waited_ms >= STRAY_FETCH_MS).then_some(is_committed)
    }
}
