//! The cleaner and its files.

use super::row::{Family, Value, rows};
use crate::broker::Broker;
use crate::broker::backend::Statistics;

rows! {
    PASSES: Counter "anabranch_compaction_passes_total" [] "Compaction passes over a partition that were completed";
    FULL_MAPS: Counter "anabranch_compaction_full_maps_total" [] "Of them, those that ended early because `log.cleaner.dedupe.buffer.size` held no more keys";
    FAILURES: Counter "anabranch_compaction_failures_total" [] "Compaction passes that failed";
    BEHIND: Gauge "anabranch_compaction_behind_seconds" [] "The longest time that a partition has been due for compaction without a pass that took all it could; 0 if none is due";
    READ: Counter "anabranch_compaction_read_bytes_total" [] "Bytes of batches that compaction read";
    WRITTEN: Counter "anabranch_compaction_written_bytes_total" [] "Bytes of batches that compaction wrote";
    REMOVED: Counter "anabranch_compaction_removed_records_total" [] "Records that compaction left out of the files that it wrote";
    UNCOMPACTABLE: Counter "anabranch_compaction_uncompactable_records_total" [] "Records that compaction met and kept because they have no key or cannot be read";
    FILES: Gauge "anabranch_clean_files" [] "Files that hold the compacted parts of partitions";
    FILE_BYTES: Gauge "anabranch_clean_file_bytes" [] "Length of the files that hold the compacted parts of partitions";
    FAILING: Gauge "anabranch_compaction_failing" ["topic", "partition"] "1 for a partition whose last compaction pass failed";
    HELD: Gauge "anabranch_compaction_held" ["topic"] "1 for a compacted topic from an older version that keeps all its records until a start has `log.cleaner.enable=true`";
}

pub(super) fn families(broker: &Broker, statistics: &Statistics) -> Vec<Family> {
    let totals = &statistics.cleaner;
    let behind = totals.due_since.values().min().map(tokio::time::Instant::elapsed);
    let usage = statistics.clean_files;
    let (failing, held) = broker.with(|core| {
        let node = core.node();
        let failing = totals.failing.iter().filter_map(|log| {
            let log = node.log(*log)?;
            let topic = node.topic_by_id(log.topic())?.name.clone();
            Some((vec![topic, log.partition().to_string()], Value::Level(1)))
        });
        let held = node
            .held_topics()
            .map(|topic| (vec![topic.name.clone()], Value::Level(1)));
        (FAILING.with(failing), HELD.with(held))
    });
    vec![
        PASSES.alone(totals.passes),
        FULL_MAPS.alone(totals.full_maps),
        FAILURES.alone(totals.failures),
        BEHIND.alone(behind.unwrap_or_default().as_secs_f64()),
        READ.alone(totals.work.read_bytes),
        WRITTEN.alone(totals.work.written_bytes),
        REMOVED.alone(totals.work.removed_records),
        UNCOMPACTABLE.alone(totals.work.uncompactable_records),
        FILES.alone(usage.files),
        FILE_BYTES.alone(usage.bytes),
        failing,
        held,
    ]
}
