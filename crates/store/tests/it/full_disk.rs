//! The store under an owner that acts like the broker: disks that fill up at every point, and space that comes back.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::workload::{FOLDER, Ledger, open_checked, state};
use crate::common::{Item, batch, small, stored};
use anabranch_ids::{LogId, Lsn};
use anabranch_store::sim_disk::{Fault, SimDisk};
use anabranch_store::{Disk, Durability, Options, Step, Store};

pub(crate) const UNIT: u64 = 64 << 10;
const FREE_MIN: u64 = 2 * UNIT;
const LARGE: u32 = 1;
const KEPT: u32 = 2;
const BATCH_BYTES: usize = 7000;

/// Seven of the smallest segments, and some blocks for snapshots and for the footers of packed segments.
const FLOOR: u64 = 8 * UNIT;

pub(crate) fn options() -> Options {
    Options {
        segment_bytes: 8 * UNIT,
        segment_bytes_min: Some(UNIT),
        reserve: true,
        spare_segments: 4,
        free_bytes_min: Some(FREE_MIN),
        ..small()
    }
}

/// Every how many points a sweep tries one. `STORE_EVERY_POINT` asks for all of them.
fn stride(short: usize) -> usize {
    if std::env::var_os("STORE_EVERY_POINT").is_some() {
        1
    } else {
        short
    }
}

/// The owner of a store. One call of [`Broker::second`] is a second of its background tasks.
pub(crate) struct Broker {
    pub(crate) disk: Arc<SimDisk>,
    options: Options,
    pub(crate) store: Store,
    pub(crate) ledger: Ledger,
    pub(crate) next_offsets: [i64; 3],
    since_snapshot: Duration,
    /// The least free space at which a batch was accepted.
    least_free_bytes: u64,
}

impl Broker {
    pub(crate) fn start(disk: SimDisk, options: Options) -> Broker {
        let (disk, mut ledger) = (Arc::new(disk), Ledger::default());
        Broker {
            store: open_checked(&disk, &options, &mut ledger),
            disk,
            options,
            ledger,
            next_offsets: [0; 3],
            since_snapshot: Duration::ZERO,
            least_free_bytes: u64::MAX,
        }
    }

    /// Cuts the power, starts again, and checks that all that was acknowledged is there.
    pub(crate) fn restart(&mut self, seed: u64) {
        if self.options.durability == Durability::Relaxed {
            // Its newest entries may be lost; records are checked as far as the log goes.
            self.ledger.acked = 0;
        }
        self.disk = Arc::new(self.disk.power_cycle(seed));
        self.store = open_checked(&self.disk, &self.options, &mut self.ledger);
    }

    /// Commits what it can. Returns whether that was everything.
    pub(crate) fn commit(&mut self) -> bool {
        while self.store.commit_once() == Step::Committed {}
        self.ledger.acked = self.store.committed().0;
        self.store.committed() == self.store.last()
    }

    /// Queues a batch, unless it is rejected.
    fn queue(&mut self, log: u32, bytes: usize) -> bool {
        let next = &mut self.next_offsets[log as usize];
        let entry = batch(log, *next, 1, *next, &vec![*next as u8; bytes]);
        let has_room = self.store.has_room_for(entry.bytes.len());
        if has_room {
            *next += 1;
            let free_bytes = self.disk.free_bytes(Path::new(FOLDER)).unwrap();
            self.least_free_bytes = self.least_free_bytes.min(free_bytes);
            self.ledger.note(Item::Batch(entry.log, stored(&entry)));
            self.store.append_batch(entry);
        }
        has_room
    }

    /// Writes a state entry, as for an offset commit. Returns whether it became durable within a few seconds.
    pub(crate) fn change(&mut self, command: Vec<u8>) -> bool {
        state(&self.store, &mut self.ledger, command);
        for _ in 0..4 {
            if self.commit() {
                return true;
            }
            self.second();
        }
        false
    }

    pub(crate) fn delete(&mut self, log: u32) -> bool {
        let is_durable = self.change([&b"d"[..], &i64::from(log).to_le_bytes()].concat());
        if is_durable {
            self.store.drop_log(LogId(log));
        }
        is_durable
    }

    fn snapshot(&mut self, lsn: u64) {
        let bytes = self.ledger.after[lsn as usize].encode();
        // The broker's thread would wait here while the commit thread goes on.
        if self.store.write_snapshot(Lsn(lsn), &bytes).is_err() && self.commit() {
            let _ = self.store.write_snapshot(Lsn(lsn), &bytes);
        }
        self.since_snapshot = Duration::ZERO;
    }

    fn maintain(&mut self) {
        for _ in 0..64 {
            // The broker prepares segments on a thread of its own.
            self.commit();
            if !self.store.maintain().is_ok_and(|done| done.more) {
                return;
            }
        }
        panic!("maintenance does not end");
    }

    fn second(&mut self) {
        self.store.tick();
        self.since_snapshot += Duration::from_secs(1);
        self.maintain();
        if self.store.is_snapshot_pair_due(self.since_snapshot) {
            state(&self.store, &mut self.ledger, b"x".to_vec());
            self.snapshot(self.store.last().0);
            self.snapshot(self.store.last().0 - 1);
        } else if self.store.is_snapshot_due(self.since_snapshot) {
            self.snapshot(self.store.last().0);
        }
        self.maintain();
    }

    pub(crate) fn idle(&mut self, seconds: usize) {
        for _ in 0..seconds {
            self.second();
        }
    }

    /// Offers batches to the large log, with a small one for the kept log and a state entry now and then.
    fn load(&mut self, batches: usize) {
        for n in 0..batches {
            self.queue(LARGE, BATCH_BYTES);
            if n % 9 == 0 {
                self.queue(KEPT, 100);
            }
            if n % 3 == 0 {
                assert!(self.change(b"x".to_vec()), "{:?}", self.store.space());
            }
            if n % 40 == 39 {
                self.second();
            }
        }
        assert!(self.commit());
    }

    fn used_bytes(&self) -> u64 {
        let bytes = |name: &str| {
            let entries = self.disk.list(&Path::new(FOLDER).join(name)).unwrap();
            entries.iter().map(|entry| entry.bytes).sum::<u64>()
        };
        bytes("wal") + bytes("snapshots")
    }

    fn assert_small(&self, live_bytes: u64) {
        let (used, files) = (self.used_bytes(), self.disk.files());
        assert!(
            used <= 2 * live_bytes + FLOOR,
            "{used} bytes for {live_bytes}: {files:?}"
        );
    }

    /// On a disk that may be full: state entries go on, also after a power cut, and a deletion lets records in again.
    fn recover_by_deletion(mut self, point: u64) {
        // More than the reserve holds. At odd points the log outruns maintenance, which then runs only once it has stopped.
        for n in 0..130 {
            assert!(self.change(b"x".to_vec()), "{point}: {:?}", self.store.space());
            if point.is_multiple_of(2) && n % 10 == 0 {
                self.second();
            }
        }
        if point.is_multiple_of(3) {
            self.restart(point);
        }
        let deleted_bytes = self.store.log_stats(LogId(LARGE)).bytes;
        assert!(self.delete(LARGE), "{point}: {:?}", self.store.space());
        if deleted_bytes < FREE_MIN + 4 * UNIT {
            // The space that records need was never the broker's.
            self.disk.set_capacity(u64::MAX);
        }
        self.idle(3);
        assert!(self.queue(KEPT, 100), "{point}: {:?}", self.store.space());
        assert!(self.commit());
        self.ledger.check_reads(&self.store);
        self.restart(point);
    }
}

#[test]
fn another_program_fills_the_disk_at_any_operation() {
    let mut whole = Broker::start(SimDisk::new(1), options());
    let opened = whole.disk.operations();
    whole.load(240);
    for point in (opened..whole.disk.operations()).step_by(stride(5)) {
        let disk = SimDisk::new(1);
        disk.fill_at(point);
        let mut broker = Broker::start(disk, options());
        broker.load(240);
        broker.recover_by_deletion(point);
    }
}

#[test]
fn the_broker_fills_a_disk_of_any_size() {
    for blocks in (20 * UNIT / 4096..36 * UNIT / 4096).step_by(stride(7)) {
        let disk = SimDisk::new(2);
        disk.set_capacity(blocks * 4096);
        let mut broker = Broker::start(disk, options());
        broker.load(300);
        let accepted = (0..1000).take_while(|_| broker.queue(LARGE, BATCH_BYTES) && broker.commit());
        assert!(accepted.count() < 1000);
        let space = broker.store.space();
        assert!(
            space.low && broker.least_free_bytes >= FREE_MIN,
            "{blocks}: {space:?}"
        );
        broker.recover_by_deletion(blocks);
    }
}

#[test]
fn a_long_queue_is_rejected_before_it_needs_the_reserve() {
    let disk = SimDisk::new(3);
    disk.set_capacity(40 * UNIT);
    let mut broker = Broker::start(disk, options());
    broker.commit();
    let queued = (0..1000).take_while(|_| broker.queue(LARGE, BATCH_BYTES)).count();
    assert!((100..1000).contains(&queued), "{queued}");
    assert!(broker.commit());
    let space = broker.store.space();
    assert!(space.reserve_bytes >= 4 * UNIT, "{space:?}");
}

#[test]
fn a_deletion_of_half_of_every_segment_frees_a_disk_without_a_free_byte() {
    let mut broker = Broker::start(SimDisk::new(4), options());
    for _ in 0..120 {
        broker.queue(LARGE, 2 * BATCH_BYTES);
        broker.queue(KEPT, BATCH_BYTES);
        broker.commit();
    }
    broker.idle(30);
    broker.disk.set_capacity(broker.used_bytes());
    broker.idle(3);
    broker.disk.set_capacity(broker.used_bytes());
    broker.recover_by_deletion(2);
}

#[test]
fn space_comes_back_within_a_minute_on_an_idle_store() {
    let mut broker = Broker::start(SimDisk::new(5), options());
    broker.commit();
    broker.assert_small(0);
    broker.load(600);
    let largest = broker.disk.list(&Path::new(FOLDER).join("wal")).unwrap();
    assert!(
        largest.iter().any(|entry| entry.bytes == 8 * UNIT),
        "segments grow"
    );
    assert!(broker.delete(LARGE));
    broker.idle(40);
    broker.assert_small(broker.store.log_stats(LogId(KEPT)).bytes);
    let operations = broker.disk.operations();
    broker.idle(60);
    assert_eq!(
        broker.disk.operations(),
        operations,
        "an idle store writes nothing"
    );
    broker.restart(0);
}

#[test]
fn one_live_batch_does_not_keep_a_segment_of_its_log() {
    let mut broker = Broker::start(SimDisk::new(6), options());
    broker.load(300);
    broker.idle(40);
    let start = broker.next_offsets[LARGE as usize] - 1;
    let command = [&b"s"[..], &i64::from(LARGE).to_le_bytes(), &start.to_le_bytes()];
    assert!(broker.change(command.concat()));
    broker.store.set_log_start(LogId(LARGE), start);
    broker.idle(40);
    broker.assert_small(3 * BATCH_BYTES as u64 + broker.store.log_stats(LogId(KEPT)).bytes);
    broker.restart(0);
}

#[test]
fn a_power_cut_or_a_failure_while_space_comes_back_loses_nothing() {
    for (is_full, durability) in [
        (false, Durability::Durable),
        (true, Durability::Durable),
        (true, Durability::Relaxed),
    ] {
        let deleted = || {
            let mut broker = Broker::start(
                SimDisk::new(7),
                Options {
                    durability,
                    ..options()
                },
            );
            broker.load(130);
            if is_full {
                broker.disk.set_capacity(broker.used_bytes());
            }
            assert!(broker.delete(LARGE));
            broker
        };
        let mut whole = deleted();
        let first = whole.disk.operations();
        whole.idle(40);
        for point in (first..whole.disk.operations()).step_by(stride(7)) {
            for fault in [Fault::PowerCut, Fault::NoSpace] {
                let mut broker = deleted();
                broker.disk.fault_at(point, fault);
                broker.idle(40);
                broker.restart(point);
                assert!(broker.change(b"x".to_vec()));
                broker.restart(point);
            }
        }
    }
}
