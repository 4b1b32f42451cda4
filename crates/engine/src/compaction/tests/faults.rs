//! Passes against a model, while the disk fails and the log changes under them.

use std::collections::BTreeSet;

use anabranch_store::sim_disk::{Fault, Rng};
use anabranch_store::{CleanError, Durability};
use anabranch_wire::batch::Compression;

use super::fixture::{EAGER, Rig};
use crate::compaction::{PassError, Progress};

/// Writes batches of a few records over 24 keys, a fifth of them tombstones.
fn write_some(rig: &mut Rig, rng: &mut Rng, groups: usize) {
    for _ in 0..groups {
        let mut batch = || {
            let words = (0..=rng.below(4)).map(|_| match (rng.below(24), rng.below(5)) {
                (key, 0) => format!("k{key}"),
                (key, _) => format!("k{key}={}", rng.below(1_000)),
            });
            words.collect::<Vec<_>>().join(" ")
        };
        rig.write(&[&batch(), &batch()]);
    }
}

/// Returns a log with several clean files, expired tombstones in them, and a dirty part over several segments.
pub(super) fn dirty_again(durability: Durability, seed: u64) -> Rig {
    let configs = [EAGER, &[("segment.bytes", "600"), ("delete.retention.ms", "10")]].concat();
    let mut rig = Rig::with(durability, &configs, true);
    let mut rng = Rng::new(seed);
    write_some(&mut rig, &mut rng, 14);
    rig.clean_after(1);
    assert!(rig.clean_paths().len() > 1);
    write_some(&mut rig, &mut rng, 14);
    rig.wait(10);
    rig
}

fn assert_compacted(rig: &Rig, context: &str) {
    rig.check(context);
    let read = rig.read();
    let keys: BTreeSet<_> = read.iter().map(|(_, key, _)| key).collect();
    assert_eq!(keys.len(), read.len(), "{context}: {read:?}");
    assert_eq!(
        rig.clean_paths().len(),
        rig.store().clean_files(rig.log).len(),
        "{context}"
    );
}

#[test]
fn the_latest_values_survive_a_fault_at_every_disk_operation() {
    fail_disk_operations(|operation| operation % 11 == 0);
}

#[test]
fn the_latest_values_survive_a_fault_at_every_disk_operation_in_depth() {
    fail_disk_operations(|operation| operation % 11 != 0);
}

fn fail_disk_operations(is_chosen: fn(&u64) -> bool) {
    for durability in [Durability::Durable, Durability::Relaxed] {
        let prepare = || {
            let mut rig = dirty_again(durability, 7);
            // 18 keys, so that it takes several passes.
            rig.limits.map_bytes_max = 400;
            rig
        };
        let mut whole = prepare();
        let before = whole.disk.operations();
        assert!(whole.clean_after(0) > 1);
        whole.maintain();
        for operation in (before..whole.disk.operations()).filter(is_chosen) {
            for fault in [Fault::PowerCut, Fault::IoError, Fault::NoSpace] {
                let context = format!("{durability:?}, {fault:?} at {operation}");
                let mut rig = prepare();
                rig.disk.fault_at(operation, fault);
                let failed = rig.try_clean().is_err();
                if failed && fault != Fault::PowerCut && rig.store().poisoned().is_none() {
                    rig.check(&context);
                    // The same process goes on, with files of other ranges.
                    rig.limits.file_bytes_min = 900;
                    rig.try_clean().unwrap();
                }
                rig.maintain();
                let reopened = rig.reopen(rig.disk.power_cycle(operation), &[]);
                let mut after = reopened.unwrap_or_else(|error| panic!("{context}: {error}"));
                if durability == Durability::Durable {
                    assert_eq!(after.written, rig.written, "{context}");
                }
                after.check(&context);
                after.clean_after(20);
                assert_compacted(&after, &context);
            }
        }
    }
}

#[test]
fn random_histories_keep_the_latest_values_for_readers_at_every_offset() {
    run_random_histories(0..4);
}

#[test]
fn random_histories_keep_the_latest_values_for_readers_at_every_offset_in_depth() {
    run_random_histories(4..40);
}

fn run_random_histories(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let mut rng = Rng::new(seed);
        let mut rig = dirty_again(Durability::Durable, seed);
        rig.configure("cleanup.policy", "compact,delete");
        rig.limits.map_bytes_max = 1 << rng.below(12);
        let mut pass = None;
        for round in 0..150 {
            match rng.below(24) {
                0..4 => {
                    rig.codec = Compression::ALL[rng.below(5) as usize];
                    write_some(&mut rig, &mut rng, 1);
                }
                4 => rig.maintain(),
                5 if rng.chance(30) => (rig, pass) = (rig.restarted(), None),
                6 if rng.chance(30) => {
                    let (log, offset) = (rig.log, rng.below(rig.written.len() as u64) as i64);
                    rig.decide(|node| Ok(node.delete_records(log, offset)?.0));
                }
                7 => rig.wait(4),
                _ => {
                    pass = pass
                        .or_else(|| rig.begin())
                        .and_then(|mut pass| match rig.step(&mut pass) {
                            Ok(progress) => (progress == Progress::More).then_some(pass),
                            Err(error) if error.is_harmless() => None,
                            Err(error) => panic!("seed {seed}: {error}"),
                        });
                }
            }
            if round % 5 == 0 {
                rig.check(&format!("seed {seed}, round {round}"));
            }
        }
        drop(pass);
        rig.clean_after(20);
        rig.maintain();
        assert_compacted(&rig, &format!("seed {seed}"));
        let all = rig.read();
        for from in rig.engine.node().log(rig.log).unwrap().start()..rig.written.len() as i64 {
            assert_eq!(
                rig.read_from(from),
                all[all.partition_point(|entry| entry.0 < from)..]
            );
        }
    }
}

/// Does `interfere` after each number of steps of a pass, and lets the pass run to its end.
fn during_a_pass(interfere: impl Fn(&mut Rig), check: impl Fn(&mut Rig, Result<bool, PassError>)) {
    for steps in 0.. {
        let mut rig = dirty_again(Durability::Durable, 3);
        rig.limits.step_bytes = 700;
        let mut pass = rig.begin().unwrap();
        if !(0..steps).all(|_| rig.step(&mut pass).unwrap() == Progress::More) {
            return assert!(steps > 10);
        }
        interfere(&mut rig);
        let result = rig.finish(pass);
        check(&mut rig, result);
    }
}

#[test]
fn a_topic_that_is_deleted_during_a_pass_leaves_no_file() {
    let delete = |rig: &mut Rig| {
        let (now, name) = (rig.now, anabranch_core::node::TopicRef::Name("t"));
        rig.decide(|node| node.delete_topic(now, name));
    };
    during_a_pass(delete, |rig, result| {
        assert!(
            result.as_ref().err().is_none_or(PassError::is_harmless),
            "{result:?}"
        );
        let mut crashed = rig.restarted();
        for rig in [rig, &mut crashed] {
            rig.maintain();
            assert_eq!((rig.clean_paths(), rig.store().logs()), (Vec::new(), Vec::new()));
            assert_eq!(rig.engine.node().state().compaction().clean_points().count(), 0);
        }
    });
}

#[test]
fn records_that_are_deleted_during_a_pass_do_not_come_back() {
    let delete = |rig: &mut Rig| {
        let log = rig.log;
        rig.configure("cleanup.policy", "compact,delete");
        rig.decide(|node| Ok(node.delete_records(log, -1)?.0));
        rig.maintain();
    };
    during_a_pass(delete, |rig, result| {
        assert!(
            result.as_ref().err().is_none_or(PassError::is_harmless),
            "{result:?}"
        );
        rig.maintain();
        assert_eq!(
            (rig.clean_paths(), rig.store().log_stats(rig.log).bytes),
            (Vec::new(), 0)
        );
        rig.write(&["a=1 a=2"]);
        let mut rig = rig.restarted();
        rig.clean_after(1);
        assert_eq!(rig.read().len(), 1);
    });
}

#[test]
fn segments_that_are_packed_during_a_pass_are_freed_after_it() {
    let pack = |rig: &mut Rig| {
        (0..30).for_each(|_| rig.write(&["x=1"]));
        let before = rig.store().usage().segments;
        rig.maintain();
        assert!(rig.store().usage().segments < before);
    };
    during_a_pass(pack, |rig, result| {
        assert!(result.unwrap());
        rig.check("after the pass");
        rig.clean_after(1);
        rig.maintain();
        assert_compacted(&rig.restarted(), "after a restart");
        let usage = rig.store().usage();
        assert_eq!((usage.live_bytes, usage.segments), (0, 2));
    });
}

#[test]
fn a_disk_that_fills_up_during_a_pass_pauses_it_and_keeps_no_unfinished_file() {
    let fill = |rig: &mut Rig| {
        rig.disk.fill_at(rig.disk.operations());
        rig.store().tick();
    };
    during_a_pass(fill, |rig, result| {
        let is_about_space = matches!(
            result,
            Ok(_) | Err(PassError::Write(CleanError::LowSpace | CleanError::Io(_)))
        );
        assert!(is_about_space, "{result:?}");
        assert_eq!(rig.clean_paths().len(), rig.store().clean_files(rig.log).len());
        rig.check("on the full disk");
        rig.disk.set_capacity(u64::MAX);
        rig.store().tick();
        rig.commit();
        rig.clean_after(1);
        assert_compacted(rig, "with space again");
    });
}

#[test]
fn a_pass_whose_output_fits_frees_a_disk_that_is_low_on_space() {
    let mut rig = Rig::new(EAGER);
    write_some(&mut rig, &mut Rng::new(1), 100);
    rig.disk.set_capacity(1 << 30);
    rig.store().tick();
    let used = (1 << 30) - rig.store().space().free_bytes;
    rig.disk.set_capacity(used + (56 << 10));
    rig.store().tick();
    assert!(rig.store().space().low);
    rig.clean_after(1);
    assert_compacted(&rig, "with little space");
    rig.maintain();
    rig.store().tick();
    assert!(!rig.store().space().low);
}
