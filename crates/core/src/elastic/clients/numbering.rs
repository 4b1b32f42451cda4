//! The offsets in responses to requests that carry none: ListOffsets and OffsetForLeaderEpoch.
//!
//! A member that reads a slice compares what it is told with its position, so it must be told numbers of its own chain:
//!
//! ```text
//! asked for        answered
//! the first        oldest id of the chain | start of the log      no larger than any position of the member
//! the last         newest id of the chain | end of the log        no smaller than any position of the member
//! that of a time   id of the slice that is open there | offset    whoever goes on from there misses nothing of its chain
//! ```
//!
//! The oldest id, not the newest, for the first: a member begins in the oldest slice that is not done (OffsetFetch), and
//! sarama and segmentio/kafka-go refuse, or move to the start, what lies before the first offset that they are told.
//!
//! Only a connection that is a member's for [`Certain`](super::Certain) gets such numbers; all others get log offsets.
//! But sarama and kafka-go check a position against both ends before their first Fetch, kafka-go always on a new
//! connection. While such a member may be about to, clients like it get an end that lies above all slices. It is no
//! member's offset, and a Fetch there is rejected.

use super::{Clients, is_same_client};
use crate::cursor::{Chain, ChainState, SliceId, SliceOffset};
use crate::elastic::ownership::Ownership;
use crate::group::Caller;
use crate::group::model::{Model, TopicPartition};
use crate::ids::Offset;
use crate::limits::STRAY_FETCH_MS;

/// The slice id of an end offset that holds for every member.
pub(in crate::elastic) const END_OF_ANY_SLICE: SliceId = SliceId::LAST;

/// How offsets of a log are numbered for whoever asks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Numbering {
    /// The ids for the first offset and for the last; `None` is the plain log.
    first: Option<SliceId>,
    last: Option<SliceId>,
    /// The slices of the chain, oldest first, each with its end if it has one. None in the plain log, and if it is not
    /// known whose chain it is.
    slices: Vec<(SliceId, Option<Offset>)>,
}

impl Numbering {
    fn of_chain(chain: &Chain) -> Self {
        let slices = chain.slices().iter().map(|slice| (slice.id, slice.to));
        Self {
            first: chain.ids().next(),
            last: Some(chain.tail().id),
            slices: slices.collect(),
        }
    }

    /// Whether offsets are those of the log. Leader epochs are told, and checked, only then (see KIP-320).
    pub fn is_plain(&self) -> bool {
        self.last.is_none()
    }

    /// The number for the first offset of the log.
    pub fn first(&self, start: Offset) -> Offset {
        number(self.first, start)
    }

    /// The number for the end of the log.
    pub fn last(&self, end: Offset) -> Offset {
        number(self.last, end)
    }

    /// The number for an offset between the two. Plain if the chain is not known: an id of somebody else's chain would
    /// lead to other records.
    pub fn at(&self, offset: Offset) -> Offset {
        let is_open = |(_, to): &&(SliceId, Option<Offset>)| to.is_none_or(|to| offset < to);
        number(self.slices.iter().find(is_open).map(|(id, _)| *id), offset)
    }
}

/// A log that has grown out of what fits beside an id is numbered plainly; it is not divided (any more).
fn number(id: Option<SliceId>, offset: Offset) -> Offset {
    SliceOffset::new(id, offset).map_or(offset, SliceOffset::to_wire)
}

impl Clients {
    /// Finds how to number the offsets of a partition for a caller. `fetches_until_ms` takes a group id, a member id
    /// and a chain, and returns when the latest Fetch of that chain ends if its connection is open.
    pub(crate) fn numbering(
        &self,
        (model, ownership): (&Model, &Ownership),
        caller: &Caller,
        tp: TopicPartition,
        fetches_until_ms: impl Fn(&str, &str, SliceId) -> Option<u64>,
    ) -> Numbering {
        let connection = self.connections.get(&caller.connection);
        let fetched =
            connection.and_then(|state| chain_with(model, tp, state.last_fetches.last(tp.0, tp.1)?));
        if let Some(chain) = fetched.filter(|chain| chain.state() == ChainState::Held) {
            return Numbering::of_chain(chain);
        }
        let mut is_owner = false;
        for by in self.by_connection(caller.connection) {
            let group = model.view(by.group());
            if let Some((_, chain)) = group.held_chain(tp, by.member_id()) {
                return Numbering::of_chain(chain);
            }
            is_owner |= !group.is_split(tp) && group.is_owner(tp, by.member_id());
        }
        let software = self.software(caller);
        let was_split = model.slice_ids(tp).into_iter();
        let groups = was_split.flat_map(|_| ownership.groups_splitting(tp));
        let may_check_start = groups.map(|id| model.view(id)).any(|group| {
            group.members().map(|state| &state.member).any(|member| {
                let id = &member.member_id;
                is_same_client(member, caller)
                    && member.client.software == software
                    && member.habits().checks_start
                    && !self.is_presumed_dead(group.id, id)
                    && match group.held_chain(tp, id) {
                        Some((name, _)) => fetches_until_ms(group.id, id, name)
                            .is_none_or(|ms| ms.saturating_add(STRAY_FETCH_MS) < self.planned_ms),
                        // Another member's seek has ended its chain, perhaps just after it was told its position.
                        None => group.is_owner(tp, id) && group.is_split(tp),
                    }
            })
        });
        if may_check_start && !is_owner {
            return Numbering {
                last: Some(END_OF_ANY_SLICE),
                ..Numbering::default()
            };
        }
        // A member that lost its slice and does not know it yet still uses that slice's offsets.
        fetched.map(Numbering::of_chain).unwrap_or_default()
    }
}

fn chain_with(model: &Model, tp: TopicPartition, id: SliceId) -> Option<&Chain> {
    let split = model.group_of_slice(tp, id)?.split_cursor(tp)?;
    split.chain_with(id).map(|(_, chain)| chain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_that_does_not_fit_beside_an_id_is_told_as_it_is() {
        let end = SliceOffset::OFFSET_END;
        assert_eq!(number(SliceId::new(1), end), end);
        assert!(number(SliceId::new(1), end - 1) > end);
    }
}
