//! What a member's latest requests were, for those who judge whether it consumes.

use std::ops::Range;

use super::{Steering, owners_in_other_groups};
use crate::cursor::SliceOffset;
use crate::elastic::delivery::{Limiter, Restriction};
use crate::elastic::ownership::Ownership;
use crate::group::Connection;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::Member;
use crate::ids::Offset;
use crate::limits::{COMMIT_INTERVAL_ASSUMED_MS, CONSUMING_SIGN_MS};

/// The reason of a verdict counts for so long after its Fetch has ended, in milliseconds.
const RESTRICTION_MS: u64 = 2 * COMMIT_INTERVAL_ASSUMED_MS;

/// What the requests of one member show about one partition.
pub(in crate::elastic) struct Signs {
    /// A Fetch is waiting or has just arrived.
    pub(in crate::elastic) is_fetching: bool,
    /// It has fetched before, and has committed all that was delivered.
    pub(in crate::elastic) is_drained: bool,
    /// Its connection fetches other partitions, and not this one.
    pub(in crate::elastic) is_left_out: bool,
    /// When it last committed a higher offset, in monotonic milliseconds.
    pub(in crate::elastic) advanced_ms: Option<u64>,
    /// When its latest Fetch arrived, or until when it may wait.
    pub(in crate::elastic) fetched_ms: Option<u64>,
    /// Until when its latest Fetch of a slice waits or is throttled.
    pub(in crate::elastic) slice_fetched_ms: u64,
    /// The log offset at which its latest Fetch got no records.
    pub(in crate::elastic) waits_at: Option<Offset>,
    /// The log offset of its latest Fetch. It has the records below that.
    pub(in crate::elastic) fetched_at: Option<Offset>,
    /// The end of the response to that Fetch if it was a long one, and otherwise the same.
    pub(in crate::elastic) delivered_to: Option<Offset>,
}

impl Steering {
    /// Notes that a member fetches its slice, and waits for records until `until_ms` (monotonic).
    pub(crate) fn slice_fetched(&mut self, group: &str, tp: TopicPartition, member_id: &str, until_ms: u64) {
        let progress = self.progress.get_or_default(group, tp, member_id);
        progress.slice_fetched_ms = progress.slice_fetched_ms.max(until_ms);
    }

    /// Notes a long response of an unsplit partition, from the requested offset to its end.
    pub(crate) fn log_delivered(
        &mut self,
        connection: Connection,
        tp: TopicPartition,
        offsets: Range<Offset>,
    ) {
        if let Some(watched) = self.readers.get_mut(connection, tp) {
            watched.response = Some((offsets.start, offsets.end));
        }
    }

    /// Returns whether a connection's latest Fetch of a partition may ask for records that it has been sent.
    pub(in crate::elastic) fn seems_to_go_back(&self, connection: Connection, tp: TopicPartition) -> bool {
        let watched = self.readers.get(connection, tp);
        watched.is_some_and(|watched| watched.seems_to_go_back)
    }

    /// Counts the connections that may be a member's, and have fetched a partition lately.
    pub(in crate::elastic) fn fetchers_like(
        &self,
        member: &Member,
        tp: TopicPartition,
        now_ms: u64,
    ) -> usize {
        let fetches = self
            .readers
            .like(member, tp)
            .filter_map(|(_, watched)| watched.fetch);
        let recent = fetches.filter(|(request, _)| now_ms < request.until_ms.saturating_add(RESTRICTION_MS));
        recent.count()
    }

    /// Notes the reason of the verdict on a connection's latest Fetch of a partition.
    pub(crate) fn restricted(
        &mut self,
        connection: Connection,
        tp: TopicPartition,
        restriction: Option<Restriction>,
    ) {
        if let Some(watched) = self.readers.get_mut(connection, tp) {
            watched.restriction = restriction;
        }
    }

    /// Returns why a member's latest Fetch of a partition got less than it could read, unless that Fetch is long ago.
    pub(in crate::elastic) fn restriction(
        &self,
        group: GroupView<'_>,
        member: &Member,
        tp: TopicPartition,
        now_ms: u64,
    ) -> Option<Restriction> {
        let chain = group.held_chain(tp, &member.member_id).map(|(name, _)| name);
        let fetches = self.readers.like(member, tp).filter_map(|(_, watched)| {
            let (request, _) = watched.fetch?;
            let is_own = chain.is_none() || watched.chain == chain;
            // A Fetch outside the slice names no member. It counts for one that has not fetched its own.
            let is_outside = watched
                .restriction
                .is_some_and(|it| it.limiter == Limiter::Position);
            (is_own || is_outside).then_some((is_own, request, watched.restriction))
        });
        let (_, request, restriction) =
            fetches.max_by_key(|(is_own, request, _)| (*is_own, request.arrived_ms))?;
        restriction.filter(|_| now_ms < request.until_ms.saturating_add(RESTRICTION_MS))
    }

    /// Returns until when the broker withholds the latest Fetch of a log offset that may be a member's, in a split partition.
    pub(in crate::elastic) fn waits_outside_slice_ms(
        &self,
        member: &Member,
        tp: TopicPartition,
    ) -> Option<u64> {
        let waiting = self.readers.like(member, tp).filter_map(|(_, watched)| {
            let (request, _) = watched.fetch?;
            let is_withheld = watched.restriction?.limiter == Limiter::Position;
            (is_withheld && !SliceOffset::has_slice(request.offset)).then_some(request.until_ms)
        });
        waiting.max()
    }

    pub(in crate::elastic) fn signs(
        &self,
        group: GroupView<'_>,
        ownership: &Ownership,
        member: &Member,
        tp: TopicPartition,
        now_ms: u64,
    ) -> Signs {
        let chain = group.held_chain(tp, &member.member_id).map(|(name, _)| name);
        let positions = ownership.positions(group);
        let progress = self.progress.get(group.id, tp, &member.member_id);
        let mut signs = Signs {
            is_fetching: false,
            is_drained: false,
            is_left_out: false,
            advanced_ms: progress.and_then(|progress| progress.advanced_ms),
            slice_fetched_ms: progress.map_or(0, |progress| progress.slice_fetched_ms),
            fetched_ms: None,
            waits_at: None,
            fetched_at: None,
            delivered_to: None,
        };
        let fetches = self.readers.like(member, tp).filter_map(|(reader, watched)| {
            let (request, log_end) = watched.fetch?;
            let is_own = match chain {
                Some(_) => watched.chain == chain,
                None => request.offset <= log_end,
            };
            is_own.then_some((reader, watched, request, log_end))
        });
        let mut fetches = Vec::from_iter(fetches);
        if chain.is_none() && fetches.len() > 1 {
            // The latest may be those of other groups, and would hide the member's pause.
            let others = owners_in_other_groups(group, member, tp).min(fetches.len() - 1);
            fetches.sort_by_key(|(_, _, request, _)| request.arrived_ms);
            fetches.truncate(fetches.len() - others);
        }
        let mut latest_ms = None;
        for (reader, watched, request, log_end) in fetches {
            // A request for a log offset waits only at the end of the log. One for a slice may wait anywhere.
            let waits = chain.is_some() || request.offset >= log_end;
            signs.is_fetching |= now_ms <= request.arrived_ms.saturating_add(CONSUMING_SIGN_MS)
                || (waits && now_ms <= request.until_ms.saturating_add(CONSUMING_SIGN_MS / 4));
            if latest_ms < Some(request.arrived_ms) {
                latest_ms = Some(request.arrived_ms);
                signs.fetched_at = chain.is_none().then_some(request.offset);
                let response = watched
                    .response
                    .filter(|(from, _)| !waits && *from == request.offset);
                signs.delivered_to = response.map(|(_, end)| end).or(signs.fetched_at);
                signs.fetched_ms = Some(if waits {
                    request.until_ms
                } else {
                    request.arrived_ms
                });
                signs.waits_at = signs.fetched_at.filter(|_| waits);
                signs.is_left_out = reader.fetched_ms > request.arrived_ms;
                signs.is_drained = match chain {
                    Some(chain) => positions.uncommitted(tp, chain) == 0,
                    None => request.offset >= log_end || positions.lowest(tp) >= Some(log_end),
                };
            }
        }
        signs
    }
}
