//! What goes, and when.

use anabranch_store::Durability;
use anabranch_wire::batch::{BatchBuilder, BatchHeader};

use super::fixture::{EAGER, Rig};
use crate::log_stats;
use crate::tests::at;

const YEAR_MS: i64 = 365 * 86_400_000;

fn eager(more: &[(&'static str, &'static str)]) -> Rig {
    Rig::new(&[EAGER, more].concat())
}

#[test]
fn the_latest_record_of_each_key_stays_at_its_offset_and_keyless_ones_stay() {
    let mut rig = eager(&[]);
    rig.write(&["a=1 b=1 =x", "a=2", "c=1 b=2 c=2 =y", "a=3 a=4"]);
    assert_eq!(rig.clean_after(1), 1);
    assert_eq!(rig.text(), "2:=x 5:b=2 6:c=2 7:=y 9:a=4");
    assert_eq!((rig.work.removed_records, rig.work.uncompactable_records), (5, 2));
    rig.write(&["b=3"]);
    assert_eq!(rig.clean_after(1), 1);
    assert_eq!(rig.restarted().text(), "2:=x 6:c=2 7:=y 9:a=4 10:b=3");
}

#[test]
fn a_batch_that_cannot_be_read_stays_and_replaces_nothing() {
    let mut rig = eager(&[]);
    rig.write(&["a=1"]);
    let mut builder = BatchBuilder::new();
    builder.append(rig.now.wall_ms, Some(b"a"), Some(b"2"), &[]);
    let mut bytes = builder.finish().unwrap().to_vec();
    // Claims two records.
    (bytes[26], bytes[60]) = (1, 2);
    let header = BatchHeader::parse(&bytes).unwrap();
    rig.engine
        .append(rig.now, rig.log, &header, bytes.into())
        .unwrap();
    rig.commit();
    let before = rig.store().read(rig.log, 0, 3, 1 << 20, true).unwrap().concat();
    assert_eq!(rig.clean_after(1), 1);
    assert_eq!(
        rig.store().read(rig.log, 0, 3, 1 << 20, true).unwrap().concat(),
        before
    );
    assert_eq!(rig.work.uncompactable_records, 2);
}

#[test]
fn the_newest_part_is_left_until_it_has_the_age_or_the_size_of_a_segment() {
    let mut rig = Rig::new(&[("segment.ms", "1000")]);
    rig.write(&["a=1", "a=2"]);
    assert_eq!(rig.clean_after(999), 0);
    rig.write(&["a=3"]);
    rig.wait(1);
    rig.write(&["a=4", "a=5"]);
    assert_eq!(rig.clean_after(0), 1);
    assert_eq!(rig.text(), "2:a=3 3:a=4 4:a=5");

    // Each batch has 70 bytes.
    let mut rig = Rig::new(&[("segment.bytes", "210")]);
    rig.write(&["a=1", "a=2"]);
    assert_eq!(rig.clean_after(1), 0);
    rig.write(&["a=3", "a=4", "a=5"]);
    assert_eq!(rig.clean_after(1), 1);
    assert_eq!(rig.restarted().text(), "2:a=3 3:a=4 4:a=5");
}

#[test]
fn old_missing_and_future_timestamps_neither_hurry_nor_block_a_pass() {
    for timestamp in [5, -1, at(0).wall_ms + 3_000_000] {
        let mut rig = Rig::new(&[("segment.ms", "1000"), ("min.compaction.lag.ms", "500")]);
        rig.queue(BatchBuilder::new(), timestamp, "a=1 a=2");
        rig.commit();
        assert_eq!(rig.clean_after(0) + rig.clean_after(999), 0, "{timestamp}");
        assert_eq!(rig.clean_after(1), 1, "{timestamp}");
        assert_eq!(rig.text(), "1:a=2");
    }
}

#[test]
fn the_dirty_ratio_delays_a_pass_until_the_maximum_lag() {
    let mut rig = Rig::new(&[("segment.ms", "1"), ("max.compaction.lag.ms", "5000")]);
    rig.write(&["a=1", "b=1", "c=1"]);
    assert_eq!(rig.clean_after(1), 1);
    rig.write(&["a=2"]);
    assert_eq!(rig.clean_after(4_999), 0);
    assert_eq!(rig.clean_after(1), 1);
    rig.write(&["a=3", "a=4", "a=5"]);
    assert_eq!(rig.clean_after(1), 0, "exactly half is not enough");
    rig.write(&["a=6"]);
    assert_eq!(rig.clean_after(1), 1);
    assert_eq!(rig.text(), "1:b=1 2:c=1 7:a=6");
}

#[test]
fn a_record_within_the_minimum_lag_neither_goes_nor_replaces() {
    let mut rig = eager(&[("min.compaction.lag.ms", "1000")]);
    rig.write(&["a=1", "a=2"]);
    rig.wait(500);
    rig.write(&["a=3", "a=4"]);
    assert_eq!(rig.clean_after(499), 0);
    assert_eq!(rig.clean_after(1), 1);
    assert_eq!(rig.text(), "1:a=2 2:a=3 3:a=4");
    assert_eq!(rig.clean_after(500), 1);
    assert_eq!(rig.text(), "3:a=4");
}

#[test]
fn a_record_that_is_not_committed_replaces_nothing() {
    let mut rig = eager(&[]);
    rig.write(&["a=1"]);
    rig.queue(BatchBuilder::new(), rig.now.wall_ms, "a=2");
    rig.wait(1);
    let mut pass = rig.begin().unwrap();
    while rig.store().clean_point(rig.log) == 0 {
        rig.step(&mut pass).unwrap();
    }
    assert_eq!(rig.restarted().text(), "0:a=1");
}

#[test]
fn a_tombstone_of_an_idle_log_goes_on_time_once_a_batch_follows_it() {
    let mut rig = eager(&[("delete.retention.ms", "1000")]);
    rig.write(&["a=1 b=1 c=1", "a b"]);
    assert_eq!(rig.clean_after(5_000), 1);
    let mut rig = rig.restarted();
    assert_eq!(rig.clean_after(999), 0, "its time counts from the pass");
    assert_eq!(rig.clean_after(1), 1);
    assert_eq!(rig.text(), "2:c=1 4:b", "the last record stays");
    assert_eq!(rig.clean_after(100_000), 0);
    for from in 0..5 {
        assert_eq!(rig.read_from(from).last().unwrap().0, 4);
    }
    rig.write(&["d=1"]);
    assert_eq!(rig.clean_after(0), 1);
    assert_eq!(rig.read_from(3), [(5, "d".to_owned(), Some("1".to_owned()))]);
}

#[test]
fn a_jump_of_the_wall_clock_does_not_expire_a_tombstone() {
    let mut rig = eager(&[("delete.retention.ms", "86400000")]);
    rig.write(&["a=1", "a", "b=1"]);
    assert_eq!(rig.clean_after(1), 1);
    rig.now.wall_ms += YEAR_MS;
    assert_eq!(rig.clean_after(60_000), 0);

    // The pass happens while the clock is set back.
    let mut rig = eager(&[("delete.retention.ms", "86400000")]);
    rig.clean_after(3_600_000);
    rig.now.wall_ms -= YEAR_MS;
    rig.write(&["a=1", "a", "b=1"]);
    assert_eq!(rig.clean_after(0) + rig.clean_after(1), 1);
    rig.now.wall_ms += YEAR_MS;
    assert_eq!(rig.clean_after(86_000_000), 0);
    assert_eq!(rig.text(), "1:a 2:b=1");
    assert_eq!(rig.clean_after(500_000), 1);
    assert_eq!(rig.text(), "2:b=1");
}

#[test]
fn a_producer_whose_batches_are_all_gone_keeps_its_sequence_over_a_restart() {
    let mut rig = eager(&[]);
    let send = |rig: &mut Rig, sequence| {
        let mut builder = BatchBuilder::new();
        builder.producer(9, 0, sequence);
        let appended = rig.queue(builder, rig.now.wall_ms, "a=1");
        rig.commit();
        (appended.base_offset, appended.is_duplicate)
    };
    send(&mut rig, 0);
    send(&mut rig, 1);
    (0..40).for_each(|_| rig.write(&["a=2"]));
    rig.clean_after(1);
    assert_eq!(rig.text(), "41:a=2");
    let replayed = rig.restarted();
    rig.maintain();
    assert!(
        rig.disk
            .content("/data/wal/0000000000000001.seg".as_ref())
            .is_none()
    );
    for mut rig in [replayed, rig.restarted()] {
        assert_eq!((send(&mut rig, 1), send(&mut rig, 2)), ((1, true), (42, false)));
    }
}

#[test]
fn with_both_policies_retention_deletes_clean_files() {
    let mut rig = eager(&[
        ("cleanup.policy", "compact,delete"),
        ("retention.ms", "10000"),
        ("segment.bytes", "100"),
    ]);
    rig.write(&["a=1 b=1 b=2"]);
    rig.clean_after(5_000);
    rig.write(&["c=1 c=2"]);
    rig.clean_after(5_001);
    assert_eq!(
        (rig.text().as_str(), rig.clean_paths().len()),
        ("0:a=1 2:b=2 4:c=2", 2)
    );
    let stats = log_stats(rig.store(), [rig.log]);
    let _ = rig.engine.retain(rig.now, &stats);
    rig.maintain();
    assert_eq!(
        (rig.restarted().text().as_str(), rig.clean_paths().len()),
        ("4:c=2", 1)
    );
}

#[test]
fn a_topic_of_an_older_format_is_held_until_a_start_enables_the_cleaner() {
    let mut old = Rig::with(Durability::Durable, EAGER, false);
    old.write(&["a=1", "a=2"]);
    let mut held = old.restarted();
    held.maintain();
    let mut held = held.restarted();
    assert_eq!(
        (held.clean_after(1_000), held.engine.node().held_topics().count()),
        (0, 1)
    );

    let with = |rig: &Rig, value| {
        rig.reopen(rig.disk.duplicate(), &[("log.cleaner.enable", value)])
            .unwrap()
    };
    let released = with(&held, "true");
    assert_eq!(with(&released, "false").clean_after(1), 0);
    assert_eq!(released.restarted().clean_after(1), 1, "once is enough");

    // A topic that becomes compacted after the upgrade is not held.
    old.configure("cleanup.policy", "delete");
    let mut later = old.restarted();
    assert_eq!(later.clean_after(1), 0);
    later.configure("cleanup.policy", "compact");
    assert_eq!(later.clean_after(1), 1);
}

#[test]
fn lookups_by_time_see_only_survivors_on_both_sides_of_the_clean_point() {
    // One run of the shared log, of which the first three batches are compacted.
    let mut rig = Rig::new(&[("segment.bytes", "210")]);
    for (timestamp, text) in [(90, "a=1"), (20, "b=1"), (10, "a=2"), (30, "c=1"), (40, "c=2")] {
        rig.queue(BatchBuilder::new(), timestamp, text);
    }
    rig.commit();
    rig.clean_after(1);
    assert_eq!(rig.text(), "1:b=1 2:a=2 3:c=1 4:c=2");
    assert_eq!(rig.store().surviving_max_timestamp(rig.log).unwrap(), Some(40));
    let find = |timestamp| {
        let batch = rig
            .store()
            .first_batch_at_or_after_time(rig.log, timestamp, 0, 5)
            .unwrap();
        batch.map(|batch| BatchHeader::parse(&batch).unwrap().base_offset)
    };
    assert_eq!([0, 21, 31, 41].map(find), [Some(1), Some(3), Some(4), None]);
    assert_eq!(rig.store().log_stats(rig.log).bytes, 4 * 70);
}
