//! Dead batches leave every file within two minutes, also where packing would not be worth the space.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::path::{Path, PathBuf};

use anabranch_ids::LogId;
use anabranch_store::sim_disk::{Fault, SimDisk};
use anabranch_store::{Disk, Durability, Options};

use crate::common::workload::FOLDER;
use crate::common::{Item, batch, stored};
use crate::full_disk::{Broker, UNIT, options};

const KEPT: u32 = 1;
const SECRET: u32 = 2;
const MARK: &[u8] = b"passport X1234567";
const LATER_MARK: &[u8] = b"passport Y7654321";
const BOUND_SECONDS: usize = 120;

impl Broker {
    /// Queues a batch of two records, and returns it as it is stored.
    fn write(&mut self, log: u32, body: &[u8]) -> Vec<u8> {
        let next = &mut self.next_offsets[log as usize];
        let entry = batch(log, *next, 2, *next, body);
        *next += 2;
        let bytes = stored(&entry);
        self.ledger.note(Item::Batch(entry.log, bytes.clone()));
        self.store.append_batch(entry);
        bytes
    }

    /// Fills segments with the kept log, and gives the other log one small batch in each group.
    fn mix(&mut self, groups: usize, mark: &[u8]) {
        for _ in 0..groups {
            self.write(KEPT, &[7; 11_900]);
            self.write(SECRET, mark);
            assert!(self.commit());
        }
    }

    fn set_start(&mut self, log: u32, offset: i64) {
        let command = [&b"s"[..], &i64::from(log).to_le_bytes(), &offset.to_le_bytes()];
        assert!(self.change(command.concat()));
        self.store.set_log_start(LogId(log), offset);
    }

    fn holders(&self, mark: &[u8]) -> Vec<PathBuf> {
        let has_mark = |path: &PathBuf| {
            let content = self.disk.content(path).unwrap();
            content
                .windows(mark.len())
                .any(|part| part[0] == mark[0] && part == mark)
        };
        self.disk.files().into_iter().filter(has_mark).collect()
    }

    #[track_caller]
    fn assert_erases(&mut self, mark: &[u8]) {
        self.idle(BOUND_SECONDS);
        assert_eq!(self.holders(mark), Vec::<PathBuf>::new());
    }
}

fn start() -> Broker {
    Broker::start(SimDisk::new(5), options())
}

#[test]
fn a_dropped_log_leaves_segments_that_are_mostly_live() {
    for durability in [Durability::Durable, Durability::Relaxed] {
        let mut broker = Broker::start(
            SimDisk::new(5),
            Options {
                durability,
                ..options()
            },
        );
        broker.mix(40, MARK);
        assert!(broker.delete(SECRET));
        broker.idle(20);
        assert!(broker.holders(MARK).len() > 2, "packing for space leaves them");
        assert!(broker.store.files_to_erase() > 2);
        broker.assert_erases(MARK);
        assert_eq!(broker.store.files_to_erase(), 0);
        broker.restart(1);
    }
}

#[test]
fn a_start_knows_of_a_log_that_was_dropped_before_its_segment_was_sealed() {
    let mut broker = start();
    broker.mix(1, MARK);
    assert!(broker.delete(SECRET));
    for _ in 0..20 {
        broker.write(KEPT, &[7; 11_900]);
        assert!(broker.commit());
    }
    broker.restart(1);
    broker.assert_erases(MARK);
}

#[test]
fn a_log_start_inside_a_run_erases_the_batches_before_it_once() {
    let mut broker = start();
    for body in [MARK, LATER_MARK, &[7; 9_000][..]] {
        broker.write(KEPT, body);
    }
    broker.mix(12, b"other");
    // The second batch has the offsets 2 and 3.
    broker.set_start(KEPT, 3);
    broker.assert_erases(MARK);
    assert_eq!(broker.holders(LATER_MARK).len(), 1);
    broker.restart(1);
    broker.idle(BOUND_SECONDS);
    assert_eq!(broker.store.files_to_erase(), 0);
}

#[test]
fn a_segment_that_erasing_has_written_waits_an_hour() {
    let mut broker = start();
    broker.write(SECRET, MARK);
    broker.write(SECRET, LATER_MARK);
    for _ in 0..20 {
        broker.write(KEPT, &[7; 11_900]);
        assert!(broker.commit());
    }
    broker.idle(20);
    broker.set_start(SECRET, 2);
    broker.assert_erases(MARK);
    assert!(broker.delete(SECRET));
    broker.idle(3_400);
    assert_eq!(broker.holders(LATER_MARK).len(), 1);
    broker.idle(BOUND_SECONDS);
    broker.assert_erases(LATER_MARK);
}

#[test]
fn what_compaction_leaves_out_is_erased_and_so_is_the_expired_part_of_a_clean_file() {
    let mut broker = start();
    broker.write(SECRET, MARK);
    let survivors = [LATER_MARK, b"last"].map(|body| broker.write(SECRET, body));
    broker.mix(20, b"other");
    let log = LogId(SECRET);
    let mut writer = broker.store.begin_clean_file(log, 0).unwrap();
    for survivor in &survivors {
        writer.push(survivor).unwrap();
    }
    broker.store.install_clean_file(writer, 6).unwrap();
    broker.assert_erases(MARK);

    broker.set_start(SECRET, 4);
    let compaction = broker.store.begin_clean_file(log, 6).unwrap();
    broker.idle(BOUND_SECONDS);
    assert_eq!(broker.holders(LATER_MARK).len(), 1, "compaction goes first");
    drop(compaction);
    broker.assert_erases(LATER_MARK);
    assert_eq!(broker.store.clean_files(log)[0].offsets, 0..6);
    broker.restart(1);
}

/// Leaves the dropped log in spares, and writes on into them. The load is in `groups` of `bytes`.
fn reuse(options: Options, groups: usize, bytes: usize) -> Broker {
    let mut broker = Broker::start(SimDisk::new(5), options);
    let body = MARK.repeat(bytes / MARK.len());
    for _ in 0..groups {
        broker.write(SECRET, &body);
        assert!(broker.commit());
    }
    assert!(broker.delete(SECRET));
    for _ in 0..40 {
        if broker.store.usage().spare_segments > 0 {
            break;
        }
        for _ in 0..groups / 12 {
            broker.write(KEPT, &vec![7; bytes]);
            assert!(broker.commit());
        }
        broker.idle(1);
    }
    let spares = broker.store.usage().spare_segments;
    assert!(spares > 1, "{spares} spares");
    while broker.store.usage().spare_segments + 2 > spares {
        broker.write(KEPT, &vec![7; bytes]);
        assert!(broker.commit());
    }
    broker
}

#[test]
fn files_that_are_used_again_keep_nothing_of_their_earlier_use() {
    for restarts in [false, true] {
        let mut broker = reuse(options(), 72, 60_000);
        if restarts {
            broker.restart(1);
        }
        broker.assert_erases(MARK);
        broker.restart(2);
    }
}

#[test]
fn a_power_cut_at_any_operation_of_erasing_loses_nothing_and_erasing_goes_on() {
    let prepare = || {
        let mut broker = start();
        broker.mix(10, MARK);
        assert!(broker.delete(SECRET));
        broker.idle(44);
        broker
    };
    let mut whole = prepare();
    let first = whole.disk.operations();
    whole.assert_erases(MARK);
    assert!(whole.disk.operations() > first + 30);
    for cut in first..whole.disk.operations() {
        let mut broker = prepare();
        broker.disk.fault_at(cut, Fault::PowerCut);
        broker.idle(BOUND_SECONDS);
        broker.restart(cut);
        broker.assert_erases(MARK);
        broker.ledger.check_reads(&broker.store);
    }
}

#[test]
fn erasing_waits_for_space_that_records_could_take() {
    let mut broker = start();
    broker.mix(20, MARK);
    broker.idle(30);
    let capacity = 1 << 30;
    broker.disk.set_capacity(capacity);
    let used = capacity - broker.disk.free_bytes(Path::new(FOLDER)).unwrap();
    broker.disk.set_capacity(used + 2 * UNIT + 8_192);
    assert!(broker.delete(SECRET));
    for _ in 0..BOUND_SECONDS {
        broker.idle(1);
        assert!(!broker.store.space().low);
    }
    assert_ne!(broker.store.files_to_erase(), 0);
    broker.disk.set_capacity(capacity);
    broker.assert_erases(MARK);
}

#[test]
fn frequent_deletions_leave_few_files() {
    let mut broker = start();
    for round in 1..=32 {
        broker.write(KEPT, &[7; 15_000]);
        broker.write(SECRET, MARK);
        broker.set_start(SECRET, 2 * round);
        broker.assert_erases(MARK);
    }
    let usage = broker.store.usage();
    assert!(usage.segments <= 9, "{usage:?}");
    broker.restart(1);
}
