//! Large groups are built while the one before them is synced. A fault at any operation loses nothing that was committed.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::path::Path;
use std::sync::{Arc, Mutex};

use crate::common::{Item, batch, open, open_manual, small, stored};
use anabranch_store::Options;
use anabranch_store::sim_disk::{Fault, SimDisk};
use anabranch_testkit::Wait;

const FOLDER: &str = "/d";
const BATCHES: i64 = 60;

/// A group has two batches, and a segment about three groups.
fn body(number: i64) -> Vec<u8> {
    vec![number as u8; 7_000]
}

/// Appends all batches at once. Returns the commits that the listener heard of, and the operations that they took.
fn write(disk: &Arc<SimDisk>, fault: Option<(u64, Fault)>) -> (Vec<u64>, u64) {
    let options = Options {
        preformat: false,
        ..small()
    };
    let (store, _) = open(Path::new(FOLDER), Arc::<SimDisk>::clone(disk), options).unwrap();
    let commits = Arc::new(Mutex::new(Vec::new()));
    let heard = Arc::clone(&commits);
    store.on_commit(Box::new(move |commit| heard.lock().unwrap().push(commit.upto.0)));
    let before = disk.operations();
    if let Some((after, fault)) = fault {
        disk.fault_at(before + after, fault);
    }
    for number in 0..BATCHES {
        store.append_batch(batch(number as u32 % 3, number / 3, 1, 0, &body(number)));
    }
    // After a power cut the store may wait for a next segment, which is no failure.
    let wait = Wait::begin("the store to commit all batches or to fail");
    while store.committed() < store.last() && store.poisoned().is_none() && !disk.is_off() {
        wait.check();
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    let operations = disk.operations() - before;
    drop(store);
    let commits = commits.lock().unwrap().clone();
    (commits, operations)
}

#[test]
fn a_fault_among_overlapping_groups_loses_no_commit() {
    let (commits, operations) = write(&Arc::new(SimDisk::new(0)), None);
    assert_eq!(commits.last(), Some(&(BATCHES as u64)));
    for operation in 1..operations {
        for fault in [Fault::PowerCut, Fault::IoError] {
            let disk = Arc::new(SimDisk::new(operation));
            let (commits, _) = write(&disk, Some((operation, fault)));
            assert!(commits.is_sorted_by(|a, b| a < b), "{commits:?}");
            let after = Arc::new(disk.power_cycle(operation));
            let (_, replayed) = open_manual(Path::new(FOLDER), after, small()).unwrap();
            let committed = commits.last().copied().unwrap_or(0);
            assert!(
                replayed.items.len() as u64 >= committed,
                "{fault:?} at {operation}"
            );
            for (number, (_, item)) in (0..).zip(replayed.items) {
                let sent = batch(number as u32 % 3, number / 3, 1, 0, &body(number));
                assert_eq!(
                    item,
                    Item::Batch(sent.log, stored(&sent)),
                    "{fault:?} at {operation}"
                );
            }
        }
    }
}
