//! Transactions on a simulated disk. Here: a producer, and the topic `t` with two partitions.

mod offsets;
mod reads;
mod restore;
mod rules;

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::group::{CommitPartition, OffsetCommit, TopicRef};
use anabranch_core::ids::{LogId, Offset};
use anabranch_core::log::Log;
use anabranch_core::node::ProducerId;
use anabranch_core::txn::{Claim, Protocol};
use anabranch_store::sim_disk::SimDisk;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchBuilder, BatchHeader};

use crate::produce::Appended;
use crate::tests::{Tested, at, commit, create_partitions, open};

const TIMEOUT_MS: u64 = 60_000;

fn start(configs: &[(&str, &str)]) -> (Arc<SimDisk>, Tested, Vec<LogId>) {
    let disk = Arc::new(SimDisk::new(1));
    let mut engine = open(&disk);
    let logs = create_partitions(&mut engine, 2, configs);
    (disk, engine, logs)
}

/// Commits, perhaps writes a snapshot, and starts again after a power cut. The state must be the same.
fn restart(disk: &mut Arc<SimDisk>, mut engine: Tested, from_snapshot: bool) -> Tested {
    commit(&mut engine);
    let (lsn, draft) = engine.snapshot();
    let before = draft.finish();
    if from_snapshot {
        engine.store().write_snapshot(lsn, &before).unwrap();
    }
    drop(engine);
    *disk = Arc::new(disk.power_cycle(lsn.0));
    let engine = open(disk);
    assert_eq!(engine.node().snapshot(), before);
    engine
}

fn log(engine: &Tested, log: LogId) -> &Log {
    engine.node().log(log).unwrap()
}

fn committed(engine: &Tested) -> Option<Offset> {
    let topic = engine.node().topic_by_name("t")?.id;
    engine.node().groups().committed("g", (topic, 0))
}

/// A commit of partition 0 in group `g` that names no member.
fn offset_commit(offset: Offset) -> OffsetCommit {
    let partition = CommitPartition {
        offset,
        ..CommitPartition::default()
    };
    OffsetCommit {
        version: 9,
        group_id: "g".to_owned(),
        generation_or_epoch: -1,
        retention_ms: -1,
        topics: vec![(TopicRef::Name("t".to_owned()), vec![partition])],
        ..OffsetCommit::default()
    }
}

#[derive(Clone)]
struct Producer {
    id: &'static str,
    pair: ProducerId,
    protocol: Protocol,
    sequences: BTreeMap<LogId, i32>,
}

impl Producer {
    fn new(engine: &mut Tested, id: &'static str, protocol: Protocol) -> Self {
        let (pair, _) = engine.init_transactions(at(2), id, TIMEOUT_MS as i32, None);
        Self {
            id,
            pair: pair.unwrap(),
            protocol,
            sequences: BTreeMap::new(),
        }
    }

    fn claim(&self) -> Claim<'static> {
        Claim {
            id: self.id,
            producer: self.pair,
        }
    }

    /// Sends one batch, after AddPartitionsToTxn in the first protocol.
    fn send(&mut self, engine: &mut Tested, log: LogId, records: i32, bytes: usize) -> Offset {
        if self.protocol == Protocol::V1 {
            engine
                .add_to_transaction(at(3), self.claim(), &[log], None)
                .0
                .unwrap();
        }
        self.produce(engine, log, records, bytes).unwrap().base_offset
    }

    fn produce(
        &mut self,
        engine: &mut Tested,
        log: LogId,
        records: i32,
        bytes: usize,
    ) -> Result<Appended, ErrorCode> {
        let sequence = self.sequences.entry(log).or_default();
        let mut builder = BatchBuilder::new();
        builder
            .producer(self.pair.id, self.pair.epoch, *sequence)
            .transactional(true);
        for _ in 0..records {
            builder.append(5, None, Some(&vec![b'x'; bytes]), &[]);
        }
        let bytes = builder.finish().unwrap();
        let header = BatchHeader::parse(&bytes).unwrap();
        let (enlisted, _) = engine.enlist(at(3), (Some(self.id), self.protocol), log, &header);
        enlisted.map_err(|refused| refused.code())?;
        let appended = engine
            .append(at(3), log, &header, bytes)
            .map_err(|error| error.code())?;
        *sequence += records;
        Ok(appended)
    }

    fn stage(&self, engine: &mut Tested, offset: Offset) -> ErrorCode {
        if self.protocol == Protocol::V1 {
            let _ = engine.add_to_transaction(at(3), self.claim(), &[], Some("g"));
        }
        let (answer, _) = engine.stage_offsets(at(3), self.claim(), self.protocol, &offset_commit(offset));
        answer.map_or_else(|refused| refused.code(), |answer| answer[0].1[0].1)
    }

    fn end(&mut self, engine: &mut Tested, is_commit: bool) -> Result<(), ErrorCode> {
        let (next, _) = engine.end_transaction(at(4), self.claim(), is_commit, self.protocol);
        let next = next.map_err(|refused| refused.code())?;
        if std::mem::replace(&mut self.pair, next) != next {
            self.sequences.clear();
        }
        Ok(())
    }
}
