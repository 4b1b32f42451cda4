//! A new assignment at the same positions, which shows whether a member reads its slice or the log.

use super::fetches::FetchContext;
use super::lookalikes::{Holder, is_alone, lowest_offset};
use super::readers::Watched;
use super::{Steering, name_of};
use crate::elastic::gate::{self, Permitted};
use crate::elastic::ownership::Ownership;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::Sharing;

/// Slots whose members have not read them, to be assigned again at the same positions.
#[derive(Debug)]
pub(crate) struct Reassignment {
    pub(crate) group: String,
    pub(super) tp: TopicPartition,
    receiver: Receiver,
}

/// Who gets the slots of a [`Reassignment`].
#[derive(Debug)]
enum Receiver {
    /// This member gets its own slots again.
    OwnSlots(String),
    /// This member, or any one, gets all slots.
    AllSlots(Option<String>),
}

impl Reassignment {
    /// Gives a member its own slots again, under another id. Returns `None` if it is asked to revoke already.
    pub(super) fn of_holder(group: GroupView<'_>, tp: TopicPartition, member_id: &str) -> Option<Self> {
        let sharing = group.sharers(tp)?.get(member_id)?;
        (*sharing == Sharing::Holds).then(|| Self {
            group: group.id.to_owned(),
            tp,
            receiver: Receiver::OwnSlots(member_id.to_owned()),
        })
    }

    /// Gives a member, or any one, all slots.
    fn to_one(group: GroupView<'_>, tp: TopicPartition, member_id: Option<&str>) -> Self {
        Self {
            group: group.id.to_owned(),
            tp,
            receiver: Receiver::AllSlots(member_id.map(str::to_owned)),
        }
    }

    /// Gives one member all slots, because a Fetch has waited too long for `holder`, which is one of the `awaited`.
    ///
    /// That holder may have paused, so another member gets them. If the connection has not read on after such a merge, it
    /// fetches only while the holder owns the partition. The holder then gets them, so that its commit ends the splits.
    pub(super) fn after_wait(
        holder: &Holder<'_>,
        awaited: &[Holder<'_>],
        watched: &Watched,
        tp: TopicPartition,
    ) -> Self {
        let receiver = if watched.is_unserved_since_merge {
            Some(holder.chain.member())
        } else {
            let mut owners = holder.group.owners(tp).into_iter().flatten().map(String::as_str);
            owners.find(|id| awaited.iter().all(|one| one.chain.member() != *id))
        };
        Self::to_one(holder.group, tp, receiver)
    }

    /// Returns whether one member gets all slots.
    pub(super) fn is_merge(&self) -> bool {
        matches!(self.receiver, Receiver::AllSlots(_))
    }

    /// Returns what has to be assigned again before a Fetch that may be a holder's gets the log.
    pub(super) fn before_log_read(
        holders: &[Holder<'_>],
        watched: &Watched,
        fetch: &FetchContext<'_>,
    ) -> Option<Self> {
        let tp = fetch.request.key;
        let first = holders.first()?;
        let group = first.group;
        let is_first = watched.reassigned.is_none();
        // A seek on an assignment that Kafka would have made too takes effect.
        let was_revoked = fetch.ownership.was_revoked(group.id, tp);
        let mut chains = group.split_cursor(tp)?.chains();
        let is_unread = chains.all(|(_, chain)| !chain.was_read());
        // A member's own replay ends the split anyway.
        let offset = fetch.request.offset;
        let is_replay = first.is_sender && offset == fetch.log_start && offset < lowest_offset(first.chain);
        let holder = if is_first && was_revoked && watched.is_end(offset) && holders.len() == 1 {
            first
        } else if is_unread && !watched.was_merged && !is_replay && !is_alone(group, tp, first.chain) {
            return Some(Self::to_one(group, tp, None));
        } else {
            holders
                .iter()
                .find(|holder| is_first && (holder.may_reset || holder.would_skip(fetch)))?
        };
        Some(Self {
            group: holder.group.id.to_owned(),
            tp,
            receiver: Receiver::OwnSlots(holder.chain.member().to_owned()),
        })
    }

    /// Revokes the partition.
    pub(crate) fn start(&self, group: &mut GroupEdit<'_, '_>, ownership: &mut Ownership) -> Rebalance {
        let name = name_of(group.topics(), self.tp);
        group.notice(format!(
            "{name} is assigned again at the same positions: a member does not fetch its slice, and a client with its \
             client id and address fetches the log"
        ));
        match &self.receiver {
            Receiver::OwnSlots(member_id) => {
                let slice = gate::Reassignment {
                    tp: self.tp,
                    member_id: member_id.clone(),
                };
                ownership.assign_again(group, &Permitted::for_stuck_member(slice))
            }
            Receiver::AllSlots(member_id) => {
                ownership.await_reader(group.id, self.tp);
                ownership.assign_to_one(group, &Permitted::for_stuck_member(self.tp), member_id.as_deref())
            }
        }
    }
}

impl Steering {
    /// Returns the partitions that were assigned to one member for a Fetch of the log, until that member
    /// fetches its slice. If the Fetch was the member's, a second one would read the same keys beside it.
    pub(crate) fn unread_slices(&self, group: GroupView<'_>, ownership: &Ownership) -> Vec<TopicPartition> {
        let is_read = |tp| {
            let mut sharers = group.sharers(tp).into_iter().flatten();
            !group.is_split(tp)
                || sharers.any(|(id, sharing)| {
                    let chain = group.held_chain(tp, id).filter(|_| *sharing == Sharing::Holds);
                    chain.is_some_and(|(name, chain)| !self.is_fresh(group.id, tp, name, chain))
                })
        };
        Vec::from_iter(ownership.awaiting_readers(group.id).filter(|tp| !is_read(*tp)))
    }
}
