//! Transactions, and the partitions in which one is open.

use std::collections::BTreeMap;

use anabranch_core::ids::{LogId, Now};
use anabranch_core::txn::Ending;

use super::row::{Family, Value, level, rows};
use crate::broker::Core;

rows! {
    IDS: Gauge "anabranch_transactional_ids" [] "Transactional ids that the broker remembers; see `transactional.ids.max`";
    OPEN: Gauge "anabranch_transactions_open" [] "Open transactions";
    ENDED: Counter "anabranch_transactions_total" ["outcome"] "Transactions that have ended: `committed` or `aborted` by their producer, `timed_out`, or `fenced` by InitProducerId";
    OLDEST: Gauge "anabranch_transaction_oldest_open_seconds" [] "Age of the oldest open transaction; 0 if there is none";
    RANGES: Gauge "anabranch_transaction_aborted_ranges" [] "Aborted transactions that are remembered, counted once per partition. Each takes 24 bytes of memory until its records are deleted";
    HELD_FOR: Gauge "anabranch_partition_open_transaction_seconds" ["topic", "partition"] "Age of the oldest open transaction with records in the partition; only while there is one";
    HELD_BACK: Gauge "anabranch_partition_unstable_offsets" ["topic", "partition"] "Offsets from the last stable offset to the high watermark, which `read_committed` consumers and slices wait for; only while a transaction is open there";
}

/// Looks at the transactions, under the lock.
pub(super) fn families(core: &Core, now: Now, aborted_ranges: usize) -> Vec<Family> {
    let (node, table) = (core.node(), core.node().transactions());
    let seconds = |started_ms: i64| Value::Real(now.wall_ms.saturating_sub(started_ms).max(0) as f64 / 1e3);
    let mut oldest: BTreeMap<LogId, i64> = BTreeMap::new();
    for (_, one) in table.open() {
        for log in &one.written {
            let started_ms = oldest.entry(*log).or_insert(one.started_ms);
            *started_ms = one.started_ms.min(*started_ms);
        }
    }
    let partitions = oldest.into_iter().filter_map(|(log, started_ms)| {
        let log = node.log(log)?;
        let labels = vec![
            node.topic_by_id(log.topic())?.name.clone(),
            log.partition().to_string(),
        ];
        let unstable = Value::Level(log.high_watermark() - log.last_stable_offset());
        Some(((labels.clone(), seconds(started_ms)), (labels, unstable)))
    });
    let (ages, unstable): (Vec<_>, Vec<_>) = partitions.unzip();
    let endings = [
        ("committed", Ending::Committed),
        ("aborted", Ending::Aborted),
        ("timed_out", Ending::TimedOut),
        ("fenced", Ending::Fenced),
    ];
    let ended = endings.map(|(name, ending)| {
        let count = core.engine.transaction_endings().get(&ending);
        (vec![name.to_owned()], Value::Count(count.copied().unwrap_or(0)))
    });
    let started_ms = table.open().map(|(_, one)| one.started_ms).min();
    vec![
        IDS.alone(level(table.iter().len())),
        OPEN.alone(level(table.open().count())),
        ENDED.with(ended),
        OLDEST.alone(seconds(started_ms.unwrap_or(now.wall_ms))),
        RANGES.alone(level(aborted_ranges)),
        HELD_FOR.with(ages),
        HELD_BACK.with(unstable),
    ]
}
