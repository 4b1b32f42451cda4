//! The searches for slow records in all split partitions, and what fetches and the planner learn from them.

use anabranch_wire::slot::Slot;

use super::Delivery;
use super::flow_control::FlowControl;
use super::slow_record_search::{Departure, Suspects};
use crate::cursor::{ChainState, Divided, Live, Record, SliceId};
use crate::elastic::ownership::Ownership;
use crate::elastic::partition_map::PartitionMap;
use crate::elastic::{SetAside, Stuck};
use crate::group::model::{GroupView, TopicPartition};

/// The suspect records of each split partition.
#[derive(Debug, Default)]
pub(super) struct SlowRecords {
    suspects: PartitionMap<Suspects>,
}

impl SlowRecords {
    /// Returns the suspects of a partition, or `None` if it has none.
    pub(super) fn get(&self, group: &str, tp: TopicPartition) -> Option<&Suspects> {
        self.suspects
            .get(group, tp)
            .filter(|suspects| !suspects.is_empty())
    }

    /// Starts or narrows a search after a member has left. Returns the record whose slot is set aside now.
    pub(super) fn member_left(
        &mut self,
        now_ms: u64,
        group: &str,
        tp: TopicPartition,
        departure: Departure,
    ) -> Option<Record> {
        self.suspects
            .get_or_default(group, tp)
            .member_left(now_ms, departure)
    }

    /// Notes that these records, in offset order, were delivered.
    pub(super) fn delivered(&mut self, now_ms: u64, group: &str, tp: TopicPartition, records: &[Record]) {
        if let Some(suspects) = self.suspects.get_mut(group, tp) {
            suspects.delivered(now_ms, records);
        }
    }

    /// Narrows the searches of a partition to the records of stalled members. Returns whether a member may read
    /// further now.
    pub(super) fn review(
        &mut self,
        now_ms: u64,
        group: &str,
        tp: TopicPartition,
        (split, live): (&Divided, &Live),
        flows: &FlowControl,
    ) -> bool {
        let Some(suspects) = self
            .suspects
            .get_mut(group, tp)
            .filter(|suspects| !suspects.is_empty())
        else {
            return false;
        };
        let names = split.chains().map(|(name, _)| name);
        let stalled: Vec<SliceId> = names
            .filter(|name| stalled_ms(flows, now_ms, group, tp, split, *name).is_some())
            .collect();
        let is_stalled_at = |offset| stalled.iter().any(|name| split.is_in_hand(live, *name, offset));
        suspects.review(now_ms, split.outside_offset(live), is_stalled_at)
    }

    pub(super) fn forget_split(&mut self, group: &str, tp: TopicPartition) {
        self.suspects.remove(group, tp);
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.suspects.remove_group(group);
    }
}

/// The searches of one split partition, to read.
pub(in crate::elastic) struct Searches<'a> {
    group: &'a str,
    tp: TopicPartition,
    split: &'a Divided,
    live: &'a Live,
    suspects: &'a Suspects,
    flows: &'a FlowControl,
}

impl Delivery {
    /// Returns the searches of a partition, or `None` if no record of it is suspect.
    pub(in crate::elastic) fn searches<'a>(
        &'a self,
        group: GroupView<'a>,
        ownership: &'a Ownership,
        tp: TopicPartition,
    ) -> Option<Searches<'a>> {
        let suspects = self.slow_records.get(group.id, tp)?;
        let (split, live) = ownership.split(group, tp)?;
        Some(Searches {
            group: group.id,
            tp,
            split,
            live,
            suspects,
            flows: &self.flows,
        })
    }

    /// Describes the departure of a member from a partition. Returns `None` unless it has read a slice of it.
    pub(super) fn departure(
        &self,
        group: GroupView<'_>,
        ownership: &Ownership,
        now_ms: u64,
        tp: TopicPartition,
        member_id: &str,
        session_expired: bool,
    ) -> Option<Departure> {
        let (name, _) = group.held_chain(tp, member_id)?;
        let (split, live) = ownership.split(group, tp)?;
        let flow = self.flows.get(group.id, tp, member_id)?;
        Some(Departure {
            stalled_ms: flow.stalled_ms(now_ms),
            records: split.in_hand(live, name).take(flow.reach()).collect(),
            session_expired,
        })
    }
}

impl Searches<'_> {
    /// Returns the slow record at which the member of a chain is stalled.
    pub(in crate::elastic) fn stuck(&self, now_ms: u64, chain: SliceId) -> Option<Stuck> {
        let stalled_ms = stalled_ms(self.flows, now_ms, self.group, self.tp, self.split, chain)?;
        let is_uncommitted = |offset| self.split.is_in_hand(self.live, chain, offset);
        Some(Stuck {
            record: self.suspects.stuck_at(stalled_ms, is_uncommitted)?,
            not_in_work: self.split.not_in_work(self.live, chain),
        })
    }

    /// Returns whether a portion of suspects is delivered to the member of a chain and uncommitted.
    pub(in crate::elastic) fn holds_suspect(&self, chain: SliceId) -> bool {
        self.suspects
            .has_portion(|offset| self.split.is_in_hand(self.live, chain, offset))
    }

    /// Returns the slots that have no owner and contain an unprocessed slow record.
    pub(in crate::elastic) fn set_aside(&self, now_ms: u64) -> Vec<(Slot, SetAside)> {
        let unowned = self.split.grantable(self.live);
        let is_waiting = |(slot, aside): &(Slot, SetAside)| {
            unowned
                .from_of(*slot)
                .is_some_and(|from| from <= aside.record.offset)
        };
        self.suspects.set_aside(now_ms).filter(is_waiting).collect()
    }
}

/// Returns for how many milliseconds the member that holds a chain has been stalled, if it is.
fn stalled_ms(
    flows: &FlowControl,
    now_ms: u64,
    group: &str,
    tp: TopicPartition,
    split: &Divided,
    chain: SliceId,
) -> Option<u64> {
    let chain = split
        .chain(chain)
        .filter(|chain| chain.state() == ChainState::Held)?;
    flows.get(group, tp, chain.member())?.stalled_ms(now_ms)
}
