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
//! If it cannot be told which of several members asks, the range is that of all of them, for clients that can do with it. One
//! that cannot is told plain offsets; or to come again, if it will be known soon.

use anabranch_wire::ErrorCode;

use super::{Clients, is_same_client};
use crate::cursor::{Chain, ChainState, Divided, SliceId, SliceIds, SliceOffset};
use crate::group::Caller;
use crate::group::model::{Model, TopicPartition};
use crate::group::state::Member;
use crate::ids::{Offset, TopicId};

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

    /// What holds of both.
    fn widened(&self, other: &Self) -> Self {
        Self {
            first: self.first.min(other.first),
            last: self.last.max(other.last),
            slices: Vec::new(),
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

/// A member that holds a partition, with the id of its group.
type Holder<'a> = (&'a str, &'a Member);

/// In whose offsets a request that carries none is answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::elastic) enum Space<'a> {
    /// In those of the chain that contains this slice, which the connection has fetched.
    Slice(SliceId),
    /// In those of these members, by group id and member id. If there are several, the broker cannot tell which
    /// one asks, and answers with the lowest start and the highest end.
    Members(Vec<(&'a str, &'a str)>),
    /// In log offsets.
    Plain,
    /// The broker cannot tell until one of the candidates has sent a group request.
    NotYet,
}

impl Clients {
    /// Finds how to number the offsets of a partition for a caller. Fails with an error that makes every client
    /// retry if the caller cannot be identified yet.
    pub(crate) fn numbering(
        &self,
        model: &Model,
        caller: &Caller,
        tp: TopicPartition,
    ) -> Result<Numbering, ErrorCode> {
        let mut holders = slice_holders(model, tp);
        if holders.is_empty() {
            return Ok(Numbering::default());
        }
        let fetched = match self.space(caller, tp.0, tp.1, &holders) {
            Space::Plain => return Ok(Numbering::default()),
            Space::Members(_) | Space::NotYet => None,
            Space::Slice(id) => chain_with(model, tp, id),
        };
        if let Some(chain) = fetched.filter(|chain| chain.state() == ChainState::Held) {
            return Ok(Numbering::of_chain(chain));
        }
        // A member that reads the whole log can be mistaken for one of the others, too.
        holders.extend(whole_holders(model, tp));
        let candidates = self
            .candidates(caller, &holders)
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        let numberings = candidates.into_iter().map(|(group, member_id)| {
            let chain = model.view(group).held_chain(tp, member_id);
            chain.map_or_else(Numbering::default, |(_, chain)| Numbering::of_chain(chain))
        });
        let numbering = numberings.reduce(|all, other| all.widened(&other));
        // A member that lost its slice and does not know it yet still uses that slice's offsets.
        Ok(numbering
            .or_else(|| fetched.map(Numbering::of_chain))
            .unwrap_or_default())
    }

    /// Finds in whose offsets to answer a caller. `holders` hold a slice of the partition, in any group.
    pub(in crate::elastic) fn space<'a>(
        &self,
        caller: &Caller,
        topic: TopicId,
        partition: i32,
        holders: &[Holder<'a>],
    ) -> Space<'a> {
        let connection = self.connections.get(&caller.connection);
        if let Some(slice) = connection.and_then(|state| state.last_fetches.last(topic, partition)) {
            return Space::Slice(slice);
        }
        match self.candidates(caller, holders) {
            None => Space::NotYet,
            Some(members) if members.is_empty() => Space::Plain,
            Some(members) => Space::Members(members),
        }
    }

    /// Returns the holders that the caller may be, by group id and member id.
    ///
    /// The list is empty if it is none of them, or if it is one of several and its client cannot work with the
    /// range of all. Returns `None` if the broker will know soon: none of the candidates is connected yet, and
    /// one of them may be left over from a client that died. Members that are presumed dead are no candidates.
    fn candidates<'a>(&self, caller: &Caller, holders: &[Holder<'a>]) -> Option<Vec<(&'a str, &'a str)>> {
        let ids = |(group, member): &Holder<'a>| (*group, member.member_id.as_str());
        let is_bound = |(group, member): &&Holder<'_>| {
            self.bound(caller.connection, group)
                .any(|id| id == member.member_id)
        };
        if let Some(holder) = holders.iter().find(is_bound) {
            return Some(vec![ids(holder)]);
        }
        // A tool that was given a member's client id reports other software.
        let software = self.software(caller);
        let alike: Vec<_> = holders
            .iter()
            .filter(|(_, member)| is_same_client(member, caller) && member.client.software == software)
            .filter(|(group, member)| !self.absences.is_presumed_dead(group, &member.member_id))
            .collect();
        let takes_range = |(_, member): &&Holder<'_>| member.recognised().habits().checks_start;
        if alike.len() > 1 && !alike.iter().all(takes_range) {
            let mut connected = alike
                .iter()
                .filter(|(group, member)| self.is_connected(group, &member.member_id));
            return match (connected.next(), connected.next()) {
                (None, _) => None,
                (Some(only), None) => Some(vec![ids(only)]),
                (Some(_), Some(_)) => Some(Vec::new()),
            };
        }
        Some(alike.into_iter().map(ids).collect())
    }
}

/// Returns the members that hold a slice chain of the partition.
fn slice_holders(model: &Model, tp: TopicPartition) -> Vec<Holder<'_>> {
    let groups = model.slice_ids(tp).into_iter().flat_map(SliceIds::groups);
    let holders = groups.map(|id| model.view(id)).flat_map(|group| {
        let chains = group.split_cursor(tp).into_iter().flat_map(Divided::chains);
        let held = chains.filter(|(_, chain)| chain.state() == ChainState::Held);
        held.filter_map(move |(_, chain)| Some((group.id, &group.member(chain.member())?.member)))
    });
    holders.collect()
}

/// Iterates over the members that own the partition in groups in which it is unsplit.
fn whole_holders(model: &Model, tp: TopicPartition) -> impl Iterator<Item = Holder<'_>> {
    let unsplit = model.views().filter(move |group| !group.is_split(tp));
    unsplit.flat_map(move |group| {
        let owners = group.owners(tp).into_iter().flatten();
        owners.filter_map(move |owner| Some((group.id, &group.member(owner)?.member)))
    })
}

fn chain_with(model: &Model, tp: TopicPartition, id: SliceId) -> Option<&Chain> {
    let split = model.group_of_slice(tp, id)?.split_cursor(tp)?;
    split.chain_with(id).map(|(_, chain)| chain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_range_of_several_is_that_of_all_and_what_lies_between_is_plain() {
        let id = SliceId::new;
        let of = |first, last| Numbering {
            first: id(first),
            last: id(last),
            slices: id(last).map(|id| (id, None)).into_iter().collect(),
        };
        let number = |slice, offset| SliceOffset::new(id(slice), offset).unwrap().to_wire();
        let both = of(3, 9).widened(&of(5, 7));
        assert_eq!(
            (both.first(10), both.at(15), both.last(20)),
            (number(3, 10), 15, number(9, 20))
        );
        // Somebody who reads the whole log is among them.
        let all = both.widened(&Numbering::default());
        assert_eq!((all.first(10), all.last(20)), (10, number(9, 20)));
        assert!(!all.is_plain());
    }

    #[test]
    fn an_offset_that_does_not_fit_beside_an_id_is_told_as_it_is() {
        let end = SliceOffset::OFFSET_END;
        assert_eq!(number(SliceId::new(1), end), end);
        assert!(number(SliceId::new(1), end - 1) > end);
    }
}
