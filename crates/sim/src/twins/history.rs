//! What the members of one twin saw. The oracles read nothing else of a run.

use anabranch_core::cursor::SliceOffset;
use anabranch_core::ids::Offset;

use super::advice::GroupLog;
use super::input::Record;
use super::time::{Micros, ORIGIN};

/// The first processing of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Processing {
    pub(super) began: Micros,
    pub(super) ended: Micros,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct History {
    /// By record id.
    pub(super) processed: Vec<Option<Processing>>,
    pub(super) unprocessed: usize,
    /// When the latest first processing ends.
    pub(super) last_progress: Micros,
    /// How often a record was processed again.
    pub(super) repeats: u64,
    /// The ids of records that were begun before their key's previous record had ended.
    pub(super) out_of_order: Vec<u32>,
    /// The times of the revocation callbacks since the start of the load.
    pub(super) revocations: Vec<Micros>,
    /// When a member first got a record with a slice offset.
    pub(super) first_slice: Option<Micros>,
    /// How many members each partition is assigned to.
    holders: Vec<u32>,
    /// When a partition last ceased to be assigned to several members.
    last_unshared: Option<Micros>,
    /// The longest heartbeat interval of a member.
    pub(super) heartbeat_interval: Micros,
    /// The numbers of members that the autoscaler was asked for.
    pub(super) desired_members: Vec<u64>,
    pub(super) ended: Micros,
    pub(super) group_log: GroupLog,
}

impl History {
    pub(super) fn new(records: usize, partitions: i32) -> Self {
        Self {
            processed: vec![None; records],
            unprocessed: records,
            last_progress: ORIGIN,
            repeats: 0,
            out_of_order: Vec::new(),
            revocations: Vec::new(),
            first_slice: None,
            holders: vec![0; partitions as usize],
            last_unshared: None,
            heartbeat_interval: 0,
            desired_members: Vec::new(),
            ended: ORIGIN,
            group_log: GroupLog::default(),
        }
    }

    pub(super) fn note_processing(&mut self, id: u32, record: &Record, processing: Processing) {
        if self.processed[id as usize].is_some() {
            self.repeats += 1;
            return;
        }
        let has_ended = |id: u32| self.processed[id as usize].is_some_and(|it| it.ended <= processing.began);
        if !record.previous.is_none_or(has_ended) {
            self.out_of_order.push(id);
        }
        self.processed[id as usize] = Some(processing);
        self.unprocessed -= 1;
        self.last_progress = self.last_progress.max(processing.ended);
    }

    pub(super) fn note_offset(&mut self, offset: Offset, now: Micros) {
        if self.first_slice.is_none() && SliceOffset::from_wire(offset).is_some_and(|at| at.slice().is_some())
        {
            self.first_slice = Some(now);
        }
    }

    pub(super) fn note_assigned(&mut self, partition: i32) {
        self.holders[partition as usize] += 1;
    }

    pub(super) fn note_unassigned(&mut self, partition: i32, now: Micros) {
        self.holders[partition as usize] -= 1;
        if self.holders[partition as usize] == 1 {
            self.last_unshared = Some(now);
        }
    }

    /// Returns the last time at which a partition was assigned to several members, or `None` if none ever was.
    pub(super) fn shared_until(&self) -> Option<Micros> {
        let is_shared = self.holders.iter().any(|holders| *holders > 1);
        is_shared.then_some(self.ended).or(self.last_unshared)
    }

    /// Returns when the first `count` records were all processed; the end of the run if one never was.
    pub(super) fn drained(&self, count: usize) -> Micros {
        let ended = |processing: &Option<Processing>| processing.map_or(self.ended, |it| it.ended);
        self.processed[..count].iter().map(ended).max().unwrap_or(ORIGIN)
    }

    /// Returns, in ascending order, how long each record that had arrived by `until` had waited by then.
    pub(super) fn waits(&self, records: &[Record], until: Micros) -> Vec<Micros> {
        let arrived = records.iter().take_while(|record| record.arrival <= until);
        let mut waits =
            Vec::from_iter(arrived.zip(&self.processed).map(|(record, processing)| {
                processing.map_or(until, |it| it.began.min(until)) - record.arrival
            }));
        waits.sort_unstable();
        waits
    }
}

/// Returns a percentile of values in ascending order, or `None` if there is no value.
pub(super) fn percentile<T: Copy>(ascending: &[T], percent: usize) -> Option<T> {
    let index = (ascending.len() * percent / 100).min(ascending.len().checked_sub(1)?);
    Some(ascending[index])
}
