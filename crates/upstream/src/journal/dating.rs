//! The timestamps of the records in the topics of the state. No reader needs them, but Kafka's retention goes by them.
//!
//! Kafka accepts a record without a timestamp under any setting, and takes the age of a segment of such records from its own
//! clock. So records have none. The exception is a partition that has dated records already: Kafka deletes a segment by its
//! newest timestamp, and with it the undated records that came later. There a record gets this machine's time, unless that is
//! before the newest timestamp or Kafka rejects it.
//!
//! A dated record still counts for its segment after it was trimmed, when no reader sees it. So a writer also asks Kafka for
//! the newest timestamp ([`super::retention`]).

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use anabranch_wire::prim::Uuid;
use tokio::time::Instant;

use crate::lock;

pub(super) const NO_TIMESTAMP: i64 = -1;

/// How long no record is dated after Kafka has rejected this machine's time.
const REJECTION_PAUSE: Duration = Duration::from_secs(60);

/// A topic's id and a partition's index.
type Key = (Uuid, i32);

#[derive(Default)]
pub(crate) struct Dating {
    /// The newest timestamp that this node has read or written in each partition that has any.
    newest_ms: Mutex<BTreeMap<Key, i64>>,
    rejected_at: Mutex<Option<Instant>>,
}

impl Dating {
    /// Notes the timestamp of a stored record.
    pub(super) fn note_stored(&self, key: Key, timestamp_ms: i64) {
        if timestamp_ms != NO_TIMESTAMP {
            let mut all = lock(&self.newest_ms);
            let newest_ms = all.entry(key).or_insert(timestamp_ms);
            *newest_ms = timestamp_ms.max(*newest_ms);
        }
    }

    /// Returns whether a partition is known to have a dated record.
    pub(super) fn is_dated(&self, key: Key) -> bool {
        lock(&self.newest_ms).contains_key(&key)
    }

    /// Notes that Kafka has rejected this machine's time. Returns whether it has not done so lately.
    pub(super) fn note_rejected(&self, now: Instant) -> bool {
        let before = lock(&self.rejected_at).replace(now);
        before.is_none_or(|at| now >= at + 2 * REJECTION_PAUSE)
    }

    /// Returns the timestamp for the next record, and the one to send if Kafka rejects it.
    pub(super) fn choose(&self, key: Key, now: Instant, wall_ms: i64) -> [i64; 2] {
        let is_newest = lock(&self.newest_ms)
            .get(&key)
            .is_some_and(|newest_ms| wall_ms >= *newest_ms);
        let is_rejected = lock(&self.rejected_at).is_some_and(|at| now < at + REJECTION_PAUSE);
        if is_newest && !is_rejected {
            [wall_ms, NO_TIMESTAMP]
        } else {
            [NO_TIMESTAMP, wall_ms]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_dated_partition_gets_a_time_and_only_a_later_one_that_kafka_accepts() {
        let dating = Dating::default();
        let now = Instant::now();
        let key = (Uuid::default(), 0);
        let first = |now, wall_ms| dating.choose(key, now, wall_ms)[0];
        dating.note_stored(key, NO_TIMESTAMP);
        assert_eq!(first(now, 900), NO_TIMESTAMP);
        dating.note_stored(key, 800);
        dating.note_stored(key, 700);
        assert_eq!([first(now, 900), first(now, 799)], [900, NO_TIMESTAMP]);
        assert_eq!(dating.choose((key.0, 1), now, 900), [NO_TIMESTAMP, 900]);
        assert!(dating.note_rejected(now));
        assert_eq!(first(now, 900), NO_TIMESTAMP);
        assert_eq!(first(now + REJECTION_PAUSE, 900), 900);
        assert!(!dating.note_rejected(now + REJECTION_PAUSE));
    }
}
