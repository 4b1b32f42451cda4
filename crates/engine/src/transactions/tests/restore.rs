//! The first start from a backup.

use std::collections::BTreeSet;
use std::path::Path;

use anabranch_core::txn::Protocol::{V1, V2};
use anabranch_store::offline::backup;
use anabranch_store::sim_disk::Fault;
use anabranch_store::{Access, Disk, Step};

use super::*;
use crate::tests::batch;

/// Returns a disk whose data directory is a backup.
fn back_up(disk: &SimDisk, engine: &mut Tested) -> Arc<SimDisk> {
    commit(engine);
    let (data, other) = (Path::new("/data"), SimDisk::new(2));
    for directory in ["/source/wal", "/source/snapshots"] {
        other.create_dir_all(Path::new(directory)).unwrap();
    }
    for file in disk.files() {
        let copy = other.create(
            &Path::new("/source").join(file.strip_prefix(data).unwrap()),
            Access::Write,
        );
        copy.unwrap().write_at(&disk.content(&file).unwrap(), 0).unwrap();
    }
    backup(Path::new("/source"), data, &other, &mut |_, _| {}).unwrap();
    Arc::new(other)
}

fn start_at(disk: &Arc<SimDisk>, ms: u64) -> Tested {
    let mut engine = open(disk);
    if engine.store().is_restoring().unwrap() {
        let _ = engine.restore(at(ms));
        commit(&mut engine);
        engine.store().finish_restore().unwrap();
    }
    engine
}

fn send(engine: &mut Tested, log: LogId, sequence: i32) -> Option<Offset> {
    let (header, bytes) = batch(1, 1, Some((77, sequence)));
    Some(engine.append(at(3), log, &header, bytes).ok()?.base_offset)
}

#[test]
fn each_restore_of_a_backup_has_its_own_producer_ids_and_leader_epoch() {
    let (disk, mut engine, logs) = start(&[]);
    send(&mut engine, logs[0], 0);
    let copy = back_up(&disk, &mut engine);
    let mut ids = BTreeSet::from([Producer::new(&mut engine, "a", V1).pair.id]);
    let mut seen = 0;
    for (ms, from_snapshot) in [(1_000, false), (2_000, true)] {
        let mut disk = Arc::new(copy.duplicate());
        let mut engine = start_at(&disk, ms);
        assert!(ids.insert(Producer::new(&mut engine, "a", V1).pair.id));
        let mut engine = restart(&mut disk, engine, from_snapshot);
        assert!(!engine.store().is_restoring().unwrap());
        let sent = [0, 9, 11].map(|sequence| send(&mut engine, logs[0], sequence));
        assert_eq!(sent, [Some(0), Some(1), None]);
        let log = log(&engine, logs[0]);
        assert_eq!(log.end_of_earlier_epoch(seen), Some((0, 1)));
        seen = engine.node().leader_epoch();
        assert_eq!([0, 1].map(|offset| log.leader_epochs().at(offset)), [0, seen]);
        assert_eq!(log.end_of_earlier_epoch(seen), None);
    }
}

#[test]
fn a_transaction_that_has_lost_records_cannot_be_committed() {
    for protocol in [V1, V2] {
        let (disk, mut engine, logs) = start(&[]);
        let mut producers = ["open", "between"].map(|id| Producer::new(&mut engine, id, protocol));
        producers[1].send(&mut engine, logs[1], 1, 1);
        producers[1].end(&mut engine, true).unwrap();
        producers[0].send(&mut engine, logs[0], 1, 1);
        producers[0].stage(&mut engine, 1);
        let mut restored = start_at(&back_up(&disk, &mut engine), 1_000);
        for producer in &mut producers {
            producer.send(&mut engine, logs[1], 1, 1);
            assert_eq!(
                producer.end(&mut restored, true),
                Err(ErrorCode::InvalidProducerIdMapping)
            );
            let (next, _) = restored.init_transactions(at(5), producer.id, 1_000, Some(producer.pair));
            assert!(next.unwrap().id > producer.pair.id);
        }
        let log = log(&restored, logs[0]);
        assert_eq!((log.last_stable_offset(), log.records_between(0, 2)), (2, 0));
        assert_eq!(committed(&restored), None);
    }
}

#[test]
fn a_restore_that_a_power_cut_interrupts_is_repeated() {
    let (disk, mut engine, logs) = start(&[]);
    Producer::new(&mut engine, "a", V1).send(&mut engine, logs[0], 1, 1);
    let copy = back_up(&disk, &mut engine);
    let has_finished = |operations| {
        let disk = Arc::new(copy.duplicate());
        let mut engine = open(&disk);
        disk.fault_at(disk.operations() + operations, Fault::PowerCut);
        let _ = engine.restore(at(1_000));
        while engine.store().commit_once() == Step::Committed {}
        let has_finished = engine.store().finish_restore().is_ok();
        let engine = start_at(&Arc::new(disk.power_cycle(operations)), 2_000);
        let log = log(&engine, logs[0]);
        assert_eq!(
            (log.end_of_earlier_epoch(0), log.last_stable_offset()),
            (Some((0, 1)), 2)
        );
        has_finished
    };
    assert!((0..200).position(has_finished) > Some(3));
}
