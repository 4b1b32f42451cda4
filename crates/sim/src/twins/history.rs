//! What the members of one twin saw. The oracles read nothing else of a run.

use std::collections::BTreeSet;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::ids::Offset;

use super::advice::GroupLog;
use super::failing::FailureLog;
use super::input::Record;
use super::time::{Micros, ORIGIN, seconds};

/// The first processing of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Processing {
    pub(super) began: Micros,
    pub(super) ended: Micros,
}

/// A revocation callback of a member that stays in the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Revocation {
    pub(super) at: Micros,
    pub(super) member: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct History {
    /// By record id.
    pub(super) processed: Vec<Option<Processing>>,
    pub(super) unprocessed: usize,
    /// By record id, when retention deleted the record or an offset reset skipped it. It may still be processed.
    expired: Vec<Option<Micros>>,
    /// The expired records that were unprocessed when a later one of their key was begun.
    overtaken: BTreeSet<u32>,
    /// Whether the log start has passed a committed log offset.
    pub(super) has_deleted_commit: bool,
    /// When the latest first processing ends.
    pub(super) last_progress: Micros,
    /// How often a record was processed again.
    pub(super) repeats: u64,
    /// The ids of records that were begun before their key's previous record had ended, or after a later one.
    pub(super) out_of_order: Vec<u32>,
    /// How often a member has exceeded `max.poll.interval.ms`.
    pub(super) timeouts: u64,
    /// The revocations since the start of the load.
    pub(super) revocations: Vec<Revocation>,
    /// When a member has left, hung or was killed, or has started during the load.
    pub(super) membership_changes: Vec<Micros>,
    /// When a member first got a record with a slice offset.
    pub(super) first_slice: Option<Micros>,
    /// How many members each partition is assigned to.
    holders: Vec<u32>,
    /// When each partition last ceased to be assigned to several members.
    last_unshared: Vec<Option<Micros>>,
    /// The longest heartbeat interval of a member.
    pub(super) heartbeat_interval: Micros,
    /// The numbers of members that the autoscaler was asked for.
    pub(super) desired_members: Vec<u64>,
    /// The slots of each member of a standing split at the end, as the broker describes them.
    pub(super) final_slots: Vec<usize>,
    /// The machines of the keepers, as the broker names them, from each of these times on.
    keepers: Vec<(Micros, BTreeSet<usize>)>,
    /// The ids of the records that keepers have processed.
    pub(super) kept: BTreeSet<u32>,
    /// The responses with records of a backlog's slice for a member that held a quiet partition.
    pub(super) mixed_responses: usize,
    pub(super) ended: Micros,
    pub(super) group_log: GroupLog,
    pub(super) failures: FailureLog,
}

impl History {
    pub(super) fn new(records: usize, partitions: i32) -> Self {
        Self {
            processed: vec![None; records],
            unprocessed: records,
            expired: vec![None; records],
            overtaken: BTreeSet::new(),
            has_deleted_commit: false,
            last_progress: ORIGIN,
            repeats: 0,
            out_of_order: Vec::new(),
            timeouts: 0,
            revocations: Vec::new(),
            membership_changes: Vec::new(),
            first_slice: None,
            holders: vec![0; partitions as usize],
            last_unshared: vec![None; partitions as usize],
            heartbeat_interval: 0,
            desired_members: Vec::new(),
            final_slots: Vec::new(),
            keepers: Vec::new(),
            kept: BTreeSet::new(),
            mixed_responses: 0,
            ended: ORIGIN,
            group_log: GroupLog::default(),
            failures: FailureLog::default(),
        }
    }

    pub(super) fn note_processing(&mut self, id: u32, records: &[Record], processing: Processing) {
        if self.processed[id as usize].is_some() {
            self.repeats += 1;
            return;
        }
        let mut previous = records[id as usize].previous;
        while let Some(lost) = previous.filter(|id| self.is_lost_to_retention(*id as usize)) {
            self.overtaken.insert(lost);
            previous = records[lost as usize].previous;
        }
        let has_ended = |id: u32| self.processed[id as usize].is_some_and(|it| it.ended <= processing.began);
        if !previous.is_none_or(has_ended) || self.overtaken.contains(&id) {
            self.out_of_order.push(id);
        }
        self.processed[id as usize] = Some(processing);
        self.unprocessed -= 1;
        self.last_progress = self.last_progress.max(processing.ended);
    }

    pub(super) fn note_expired(&mut self, ids: &[u32], now: Micros) {
        for id in ids {
            self.expired[*id as usize].get_or_insert(now);
        }
    }

    pub(super) fn is_lost_to_retention(&self, id: usize) -> bool {
        self.processed[id].is_none() && self.expired[id].is_some()
    }

    /// Returns a record's first processing. One that had none counts as done when it expired, or the run ended.
    pub(super) fn processing(&self, id: usize) -> Processing {
        self.processed[id].unwrap_or_else(|| {
            let ended = self.expired[id].unwrap_or(self.ended);
            Processing { began: ended, ended }
        })
    }

    pub(super) fn note_offset(&mut self, offset: Offset, now: Micros) {
        if self.first_slice.is_none() && SliceOffset::from_wire(offset).is_some_and(|at| at.slice().is_some())
        {
            self.first_slice = Some(now);
        }
    }

    pub(super) fn note_keepers(&mut self, now: Micros, machines: BTreeSet<usize>) {
        if self.keepers.last().is_none_or(|(_, before)| *before != machines) {
            self.keepers.push((now, machines));
        }
    }

    pub(super) fn is_keeper(&self, machine: usize, at: Micros) -> bool {
        let earlier = &self.keepers[..self.keepers.partition_point(|(from, _)| *from <= at)];
        earlier
            .last()
            .is_some_and(|(_, machines)| machines.contains(&machine))
    }

    pub(super) fn most_keepers(&self) -> usize {
        self.keepers
            .iter()
            .map(|(_, machines)| machines.len())
            .max()
            .unwrap_or(0)
    }

    /// Returns whether a partition is assigned to several members now.
    pub(super) fn is_shared(&self, partition: i32) -> bool {
        self.holders[partition as usize] > 1
    }

    pub(super) fn note_assigned(&mut self, partition: i32) {
        self.holders[partition as usize] += 1;
    }

    pub(super) fn note_unassigned(&mut self, partition: i32, now: Micros) {
        self.holders[partition as usize] -= 1;
        if self.holders[partition as usize] == 1 {
            self.last_unshared[partition as usize] = Some(now);
        }
    }

    /// Returns the last time at which a partition was assigned to several members, or `None` if none ever was.
    pub(super) fn shared_until(&self) -> Option<Micros> {
        let is_shared = self.holders.iter().any(|holders| *holders > 1);
        is_shared.then_some(self.ended).or(self.merges().max())
    }

    /// Returns when each partition that was assigned to several members ceased to be so for good.
    pub(super) fn merges(&self) -> impl Iterator<Item = Micros> {
        let partitions = self.last_unshared.iter().zip(&self.holders);
        partitions.filter_map(|(at, holders)| at.filter(|_| *holders <= 1))
    }

    /// Returns when none of the first `count` records was left to process.
    pub(super) fn drained(&self, count: usize) -> Micros {
        (0..count)
            .map(|id| self.processing(id).ended)
            .max()
            .unwrap_or(ORIGIN)
    }

    /// Returns when the group last processed one of the first `count` records.
    pub(super) fn last_processed(&self, count: usize) -> Micros {
        let processed = self.processed.iter().take(count).flatten();
        processed
            .map(|processing| processing.ended)
            .max()
            .unwrap_or(ORIGIN)
    }

    /// Returns, in ascending order, how long each record that had arrived by `until` had waited by then.
    pub(super) fn waits(&self, records: &[Record], until: Micros) -> Vec<Micros> {
        let arrived = records.iter().take_while(|record| record.arrival <= until);
        let wait = |(id, record): (usize, &Record)| self.processing(id).began.min(until) - record.arrival;
        let mut waits = Vec::from_iter(arrived.enumerate().map(wait));
        waits.sort_unstable();
        waits
    }

    /// Returns a record's wait in seconds. A record that is lost to retention waits for ever, or a twin would look
    /// faster for losing it.
    pub(super) fn wait_s(&self, id: usize, record: &Record) -> f64 {
        if self.is_lost_to_retention(id) {
            f64::INFINITY
        } else {
            seconds(self.processing(id).began - record.arrival)
        }
    }

    /// Returns the second at which the first `count` records were all processed: infinity if one is lost to retention.
    pub(super) fn completed_s(&self, count: usize) -> f64 {
        if (0..count).any(|id| self.is_lost_to_retention(id)) {
            f64::INFINITY
        } else {
            seconds(self.drained(count))
        }
    }
}

/// Returns a percentile of values in ascending order, or `None` if there is no value.
pub(super) fn percentile<T: Copy>(ascending: &[T], percent: usize) -> Option<T> {
    let index = (ascending.len() * percent / 100).min(ascending.len().checked_sub(1)?);
    Some(ascending[index])
}
