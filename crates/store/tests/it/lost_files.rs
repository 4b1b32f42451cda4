//! Missing files: a start is rejected, the loss can be accepted, `verify` finds what is wrong, and `backup` copies a
//! directory that is in use.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::common::workload::{FOLDER, Ledger, Owner, drain, open_checked, step};
use crate::common::{batch, small};
use anabranch_ids::{LogId, Lsn};
use anabranch_store::offline::{BackupError, Report, accept_loss, backup, verify};
use anabranch_store::sim_disk::{Fault, Rng, SimDisk};
use anabranch_store::{Disk, Loss, OpenError, Partition, Replay, ReplayError, Step, Store};

const LOG: LogId = LogId(1);
const BODY: [u8; 5000] = [7; 5000];

/// The owner of one partition whose batches have one record each. Its snapshot is the end offset.
#[derive(Default)]
struct Orders(i64);

impl Replay for Orders {
    fn snapshot(&mut self, bytes: &[u8]) -> Result<(), ReplayError> {
        self.0 = i64::from_be_bytes(bytes.try_into()?);
        Ok(())
    }

    fn state(&mut self, _lsn: Lsn, _bytes: &[u8]) -> Result<(), ReplayError> {
        Ok(())
    }

    fn batches(&mut self, _lsn: Lsn, _log: LogId, bytes: &[u8]) -> Result<(), ReplayError> {
        assert_eq!(bytes[..8], self.0.to_be_bytes(), "a gap was replayed");
        self.0 += 1;
        Ok(())
    }

    fn partitions(&self) -> Vec<Partition> {
        vec![Partition {
            log: LOG,
            topic: "orders".to_owned(),
            index: 0,
            offsets: 0..self.0,
        }]
    }
}

fn open(disk: &Arc<SimDisk>) -> Result<(Store, i64), OpenError> {
    let mut orders = Orders::default();
    let store = Store::open_manual(
        Path::new(FOLDER),
        Arc::<SimDisk>::clone(disk),
        small(),
        &mut orders,
    )?;
    Ok((store, orders.0))
}

fn append(store: &Store, offsets: std::ops::Range<i64>) {
    for offset in offsets {
        store.append_batch(batch(LOG.0, offset, 1, offset, &BODY));
        assert_eq!(store.commit_once(), Step::Committed);
    }
}

/// Returns the directory of a killed broker: 40 records, 6 or 7 in a segment, and a snapshot after `snapshot` of them.
fn killed(snapshot: i64) -> Arc<SimDisk> {
    let disk = Arc::new(SimDisk::new(3));
    let (store, _) = open(&disk).unwrap();
    append(&store, 0..snapshot);
    if snapshot > 0 {
        store
            .write_snapshot(store.committed(), &snapshot.to_be_bytes())
            .unwrap();
    }
    append(&store, snapshot..40);
    // Prepares the next segment.
    assert_eq!(store.commit_once(), Step::Idle);
    disk
}

fn segments(disk: &SimDisk) -> Vec<PathBuf> {
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "seg");
    disk.files().into_iter().filter(is_segment).collect()
}

fn without(disk: &SimDisk, files: &[PathBuf]) -> Arc<SimDisk> {
    let disk = Arc::new(disk.duplicate());
    assert!(files.iter().all(|file| disk.take_away(file)));
    disk
}

fn rejection(disk: &Arc<SimDisk>) -> Loss {
    match open(disk) {
        Err(OpenError::Lost(loss)) => *loss,
        other => panic!("{other:?}"),
    }
}

/// Verifies a directory, and checks that this changes nothing.
fn verified(disk: &SimDisk, directory: &str, replay: &mut dyn Replay) -> Report {
    let operations = disk.operations();
    let report = verify(Path::new(directory), disk, replay, &mut |done, total| {
        assert!(done <= total);
    })
    .unwrap();
    assert_eq!(disk.operations(), operations);
    report
}

/// Returns the offsets that a consumer gets.
fn consumed(store: &Store) -> Vec<i64> {
    let mut offsets: Vec<i64> = Vec::new();
    for _ in 0..200 {
        let from = offsets.last().map_or(0, |last| last + 1);
        let slices = store.read(LOG, from, i64::MAX, 1, true).unwrap();
        let Some(slice) = slices.first() else { break };
        offsets.push(i64::from_be_bytes(*slice.first_chunk().unwrap()));
    }
    offsets
}

#[test]
fn any_missing_segments_are_named_and_can_be_done_without() {
    for snapshot in [0, 20, 40] {
        let whole = killed(snapshot);
        let all = segments(&whole);
        assert!(all.len() >= 6, "{all:?}");
        // The last one is only prepared.
        for first in 0..all.len() - 1 {
            for end in first + 1..=all.len() {
                let disk = without(&whole, &all[first..end]);
                let loss = rejection(&disk);
                let name = all[first].to_str().unwrap();
                assert!(loss.to_string().contains(name), "{name}: {loss}");
                assert!(loss.to_string().contains("orders-0: "), "{loss}");
                assert_eq!(
                    verified(&disk, FOLDER, &mut Orders::default()).loss.as_ref(),
                    Some(&loss)
                );

                let accepted = accept_loss(Path::new(FOLDER), &*disk, &mut Orders::default()).unwrap();
                assert_eq!(accepted.as_ref(), Some(&loss));
                let (store, next) = open(&disk).unwrap();
                assert_eq!(store.is_restoring().unwrap(), loss.cutoff.is_some());
                assert_eq!(
                    next,
                    loss.cutoff.map_or(40, |cutoff| cutoff.partitions[0].offsets.end)
                );
                append(&store, next..next + 20);
                drop(store);
                let (store, _) = open(&disk).unwrap();
                let is_kept = |offset: &i64| !loss.holes.iter().any(|(_, hole)| hole.contains(offset));
                assert_eq!(
                    consumed(&store),
                    (0..next + 20).filter(is_kept).collect::<Vec<_>>()
                );
                assert!(verified(&disk, FOLDER, &mut Orders::default()).is_intact());
            }
        }
    }
}

#[test]
fn a_missing_prepared_segment_is_no_loss() {
    let whole = killed(20);
    let all = segments(&whole);
    let disk = without(&whole, &all[all.len() - 1..]);
    assert_eq!(
        accept_loss(Path::new(FOLDER), &*disk, &mut Orders::default()).unwrap(),
        None
    );
    assert_eq!(consumed(&open(&disk).unwrap().0).len(), 40);
}

#[test]
fn an_accepted_loss_does_not_cover_the_next_one() {
    let whole = killed(40);
    let all = segments(&whole);
    let disk = without(&whole, &all[1..2]);
    let first = accept_loss(Path::new(FOLDER), &*disk, &mut Orders::default())
        .unwrap()
        .unwrap();
    let second = rejection(&without(&disk, &all[2..3]));
    assert_eq!(second.holes.len(), 1);
    assert_eq!(second.holes[0].1.start, first.holes[0].1.end);
}

#[test]
fn a_power_cut_while_a_loss_is_accepted_leaves_it_to_be_accepted_again() {
    let whole = killed(20);
    let all = segments(&whole);
    let lost = [all[0].clone(), all[4].clone()];
    let accept = |disk: &SimDisk| accept_loss(Path::new(FOLDER), disk, &mut Orders::default());
    let disk = without(&whole, &lost);
    let before = disk.operations();
    accept(&disk).unwrap();
    let operations = disk.operations() - before;
    let expected = consumed(&open(&disk).unwrap().0);
    for cut in 0..operations {
        for survivors in 0..4 {
            let disk = without(&whole, &lost);
            disk.fault_at(disk.operations() + cut, Fault::PowerCut);
            assert!(accept(&disk).is_err());
            let disk = Arc::new(disk.power_cycle(survivors));
            accept(&disk).unwrap();
            assert_eq!(consumed(&open(&disk).unwrap().0), expected, "cut at {cut}");
        }
    }
}

#[test]
fn verify_reports_the_offsets_that_a_reader_cannot_get() {
    let whole = killed(40);
    let file = &segments(&whole)[1];
    let len = whole.content(file).unwrap().len() as u64;
    // In a batch, and in the run entries.
    for (byte, is_one_batch) in [(4096 + 8192 + 500, true), (len - 4096 - 60 - 20, false)] {
        let disk = Arc::new(whole.duplicate());
        assert!(disk.flip_bit(file, byte, 0));
        let report = verified(&disk, FOLDER, &mut Orders::default());
        assert!(report.starts && !report.is_intact(), "{report:?}");
        assert!(report.corruption[0].contains(file.to_str().unwrap()));
        let (store, _) = open(&disk).unwrap();
        let unreadable = (0..40).filter(|offset| store.read(LOG, *offset, offset + 1, 1, true).is_err());
        let reported: Vec<i64> = report.partitions[0].corrupt.iter().cloned().flatten().collect();
        assert_eq!(reported, unreadable.collect::<Vec<_>>());
        assert_eq!(reported.len() == 1, is_one_batch);
    }
}

#[test]
fn verify_finds_nothing_wrong_after_any_power_cut() {
    for cut in 20..260 {
        let disk = Arc::new(SimDisk::new(1));
        let (mut ledger, mut rng) = (Ledger::default(), Rng::new(34));
        let store = open_checked(&disk, &small(), &mut ledger);
        disk.fault_at(disk.operations() + cut, Fault::PowerCut);
        let _ = (0..240).all(|_| step(&store, &disk, &mut ledger, &mut rng));
        let report = verified(&disk.power_cycle(cut), FOLDER, &mut Owner::default());
        assert!(report.is_intact(), "cut at {cut}: {report:?}");
    }
}

#[test]
fn a_backup_is_consistent_while_segments_are_written_freed_packed_and_reused() {
    for seed in 0..30 {
        let disk = Arc::new(SimDisk::new(seed));
        let (mut ledger, mut rng) = (Ledger::default(), Rng::new(seed));
        let store = open_checked(&disk, &small(), &mut ledger);
        assert!((0..200).all(|_| step(&store, &disk, &mut ledger, &mut rng)));
        drain(&store, &mut ledger);
        let acknowledged = store.committed().0;
        let mut bursts = 0..12;
        let mut work = |_, _| {
            if bursts.next().is_some() {
                assert!((0..25).all(|_| step(&store, &disk, &mut ledger, &mut rng)));
            }
        };
        backup(Path::new(FOLDER), Path::new("/copy"), &*disk, &mut work).unwrap();
        let again = backup(Path::new(FOLDER), Path::new("/copy"), &*disk, &mut work);
        assert!(matches!(again, Err(BackupError::NotEmpty(_))));

        // The copy is durable. Put it where the ledger expects a directory.
        let survivors = disk.power_cycle(seed);
        assert!(verified(&survivors, "/copy", &mut Owner::default()).is_intact());
        let restored = Arc::new(SimDisk::new(seed));
        restore(&survivors, &restored);
        ledger.acked = acknowledged;
        let store = open_checked(&restored, &small(), &mut ledger);
        ledger.check_reads(&store);
    }
}

#[test]
fn a_backup_that_has_lost_its_end_is_rejected_until_the_loss_is_accepted() {
    let (source, copy) = (killed(20), SimDisk::new(1));
    backup(Path::new(FOLDER), Path::new("/copy"), &*source, &mut |_, _| {}).unwrap();
    restore(&source, &copy);
    let newest = segments(&copy).pop().unwrap();
    let whole = copy.content(&newest).unwrap();
    for kept in (4096..whole.iter().rposition(|byte| *byte == BODY[0]).unwrap()).step_by(2048) {
        let (disk, mut content) = (Arc::new(copy.duplicate()), whole[..kept].to_vec());
        for bytes in [kept, whole.len()] {
            content.resize(bytes, 0);
            disk.replace(&newest, &content);
            assert!(!verified(&disk, FOLDER, &mut Orders::default()).is_intact());
            assert!(matches!(open(&disk), Err(OpenError::Damaged { .. })));
            assert_eq!(disk.content(&newest).unwrap(), content);
        }
        backup(Path::new(FOLDER), Path::new("/copy"), &*disk, &mut |_, _| {}).unwrap();
        assert!(!verified(&disk, "/copy", &mut Orders::default()).is_intact());
        let loss = accept_loss(Path::new(FOLDER), &*disk, &mut Orders::default()).unwrap();
        let (store, next) = open(&disk).unwrap();
        assert!(next < 40 && store.is_restoring().unwrap());
        assert_eq!(
            loss.unwrap().offsets(),
            [format!("orders-0: any offsets from {next} on")]
        );
    }
}

/// Copies the files below `/copy` to the data directory of another disk.
fn restore(from: &SimDisk, to: &SimDisk) {
    for directory in ["wal", "snapshots"] {
        to.create_dir_all(&Path::new(FOLDER).join(directory)).unwrap();
    }
    for file in from.files() {
        if let Ok(name) = file.strip_prefix("/copy") {
            let copy = to.create(&Path::new(FOLDER).join(name), anabranch_store::Access::Write);
            copy.unwrap().write_at(&from.content(&file).unwrap(), 0).unwrap();
        }
    }
}
