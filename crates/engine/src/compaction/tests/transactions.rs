//! Compaction of transactional records, as a `read_committed` consumer sees it.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::ids::Offset;
use anabranch_core::log::Log;
use anabranch_core::node::ProducerId;
use anabranch_core::txn::{Claim, Protocol};
use anabranch_store::sim_disk::Rng;
use anabranch_wire::batch::{BatchBuilder, BatchIter, DecompressLimits, records};

use super::fixture::{EAGER, Entry, Rig};
use crate::compaction::Progress;
use crate::isolation::Stability;

/// A transactional producer.
struct Writer {
    id: &'static str,
    producer: ProducerId,
    sequence: i32,
    /// The offsets of its open transaction.
    open: Vec<Offset>,
}

impl Writer {
    fn new(rig: &mut Rig, id: &'static str) -> Self {
        let (producer, _) = rig.engine.init_transactions(rig.now, id, 900_000, None);
        Self {
            id,
            producer: producer.unwrap(),
            sequence: 0,
            open: Vec::new(),
        }
    }

    fn claim(&self) -> Claim<'static> {
        Claim {
            id: self.id,
            producer: self.producer,
        }
    }

    fn write(&mut self, rig: &mut Rig, text: &str) {
        let (added, _) = rig
            .engine
            .add_to_transaction(rig.now, self.claim(), &[rig.log], None);
        added.unwrap();
        let mut builder = BatchBuilder::new();
        builder
            .producer(self.producer.id, self.producer.epoch, self.sequence)
            .transactional(true);
        let (first, count) = (
            rig.queue(builder, rig.now.wall_ms, text).base_offset,
            text.split(' ').count(),
        );
        self.open.extend((first..).take(count));
        self.sequence += i32::try_from(count).unwrap();
        rig.commit();
    }

    /// Ends the transaction, and takes aborted records out of the model.
    fn end(&mut self, rig: &mut Rig, is_commit: bool) {
        let (ended, _) = rig
            .engine
            .end_transaction(rig.now, self.claim(), is_commit, Protocol::V1);
        ended.unwrap();
        rig.commit();
        let open = std::mem::take(&mut self.open);
        rig.written.retain(|entry| is_commit || !open.contains(&entry.0));
    }
}

fn log(rig: &Rig) -> &Log {
    rig.engine.node().log(rig.log).unwrap()
}

/// Reads up to the last stable offset, and filters each response as Kafka's Java client does.
fn read_committed(rig: &Rig, mut from: Offset) -> Vec<Entry> {
    let (stability, mut entries) = (Stability::of(log(rig)), Vec::new());
    let (first, end) = (from, stability.last_stable_offset);
    while from < end {
        let response = rig.store().read(rig.log, from, end, 600, true).unwrap();
        assert!(!response.is_empty(), "a consumer at {from} does not get to {end}");
        let (mut listed, mut aborting) = (stability.aborted_among(&response), BTreeSet::new());
        let bytes = response.concat();
        for (at, header) in BatchIter::new(&bytes).map(Result::unwrap) {
            let begun = listed.extract_if(.., |(_, offset)| *offset <= header.last_offset());
            aborting.extend(begun.map(|(producer, _)| producer));
            let set = records(&bytes[at..], &DecompressLimits::of_size(1 << 20)).unwrap();
            for record in set.iter().map(Result::unwrap) {
                let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                if header.is_control() && record.key == Some(&[0, 0, 0, 0]) {
                    aborting.remove(&header.producer_id);
                } else if !header.is_control() && !aborting.contains(&header.producer_id) {
                    entries.push((
                        set.offset_of(&record),
                        text(record.key.unwrap()),
                        record.value.map(text),
                    ));
                }
            }
            from = header.next_offset();
        }
    }
    entries.retain(|entry| entry.0 >= first);
    entries
}

fn offsets(rig: &Rig) -> Vec<Offset> {
    read_committed(rig, 0).into_iter().map(|entry| entry.0).collect()
}

fn stored_batches(rig: &Rig) -> Vec<Offset> {
    let bytes = rig
        .store()
        .read(rig.log, 0, Offset::MAX, 1 << 20, true)
        .unwrap()
        .concat();
    BatchIter::new(&bytes)
        .map(|batch| batch.unwrap().1.base_offset)
        .collect()
}

#[test]
fn an_open_or_aborted_write_does_not_replace_a_committed_value() {
    let mut rig = Rig::new(EAGER);
    let mut writer = Writer::new(&mut rig, "one");
    rig.write(&["a=1 b=1 b=2"]);
    writer.write(&mut rig, "a=2 b");
    rig.write(&["b=3"]);
    rig.clean_after(1);
    assert_eq!((offsets(&rig), rig.store().clean_point(rig.log)), (vec![0, 2], 3));
    writer.end(&mut rig, false);
    rig.clean_after(1);
    assert_eq!(offsets(&rig.restarted()), [0, 5]);
    assert_eq!(stored_batches(&rig), [0, 5, 6], "the marker is the last batch");
    assert!(log(&rig).aborted().is_empty() && log(&rig.restarted()).aborted().is_empty());
}

#[test]
fn markers_go_unless_they_are_last_and_hide_no_later_commit() {
    let mut rig = Rig::new(EAGER);
    let mut writer = Writer::new(&mut rig, "one");
    for (text, is_commit) in [("a=1", true), ("a=2", false), ("a=3", false), ("b=1", true)] {
        writer.write(&mut rig, text);
        writer.end(&mut rig, is_commit);
    }
    rig.clean_after(1);
    assert_eq!((offsets(&rig), stored_batches(&rig)), (vec![0, 6], vec![0, 6, 7]));
    rig.write(&["c=1"]);
    rig.clean_after(1);
    assert_eq!(stored_batches(&rig), [0, 6, 8]);
}

#[test]
fn aborted_data_that_ends_the_stable_part_stays_aborted_until_it_goes() {
    let mut rig = Rig::new(EAGER);
    let (mut one, mut two) = (Writer::new(&mut rig, "one"), Writer::new(&mut rig, "two"));
    rig.write(&["a=1"]);
    one.write(&mut rig, "a=2");
    two.write(&mut rig, "b=1");
    one.end(&mut rig, false);
    rig.clean_after(1);
    rig.maintain();
    let mut rig = rig.restarted();
    assert_eq!((offsets(&rig), stored_batches(&rig)), (vec![0], vec![0, 1]));
    two.end(&mut rig, true);
    rig.clean_after(1);
    assert_eq!((offsets(&rig), stored_batches(&rig)), (vec![0, 2], vec![0, 2, 4]));
}

#[test]
fn random_transactions_across_clean_points_keep_the_committed_values() {
    run_random_transactions(0..3);
}

#[test]
fn random_transactions_across_clean_points_keep_the_committed_values_in_depth() {
    run_random_transactions(3..30);
}

fn run_random_transactions(seeds: std::ops::Range<u64>) {
    let table = |entries: &mut dyn Iterator<Item = Entry>| {
        let mut table: BTreeMap<_, _> = entries
            .map(|(offset, key, value)| (key, (offset, value)))
            .collect();
        table.retain(|_, (_, value)| value.is_some());
        table
    };
    for seed in seeds {
        let mut rng = Rng::new(seed);
        let mut rig = Rig::new(&[EAGER, &[("segment.bytes", "400"), ("delete.retention.ms", "5")]].concat());
        rig.limits.map_bytes_max = 1 << rng.below(10);
        let mut writers = [Writer::new(&mut rig, "one"), Writer::new(&mut rig, "two")];
        let mut pass = None;
        for round in 0..300 {
            let writer = &mut writers[rng.below(2) as usize];
            let text = format!(
                "k{}={round} k{}{}",
                rng.below(12),
                rng.below(12),
                ["", "=x"][rng.below(2) as usize]
            );
            match rng.below(20) {
                0..3 => writer.write(&mut rig, &text),
                3..6 if !writer.open.is_empty() => writer.end(&mut rig, rng.chance(50)),
                6 => rig.write(&[&text]),
                7 if rng.chance(20) => {
                    rig.maintain();
                    (rig, pass) = (rig.restarted(), None);
                }
                _ => {
                    rig.wait(1);
                    pass = pass.or_else(|| rig.begin());
                    pass.take_if(|pass| rig.step(pass).unwrap() != Progress::More);
                }
            }
            let (read, stable) = (read_committed(&rig, 0), log(&rig).last_stable_offset());
            assert!(
                read.iter().all(|entry| rig.written.contains(entry)),
                "seed {seed}: {read:?}"
            );
            let from = rng.below(stable.unsigned_abs() + 1) as i64;
            assert_eq!(
                read_committed(&rig, from),
                read[read.partition_point(|entry| entry.0 < from)..]
            );
            let mut committed = rig.written.iter().filter(|entry| entry.0 < stable).cloned();
            assert_eq!(
                table(&mut read.into_iter()),
                table(&mut committed),
                "seed {seed}, round {round}"
            );
        }
        assert!(rig.work.removed_records > 0, "seed {seed}");
    }
}
