//! *Others keep flowing*: a partition that is healthy without a split does not wait for the help that another gets.

use crate::twins::history::History;
use crate::twins::input::Record;
use crate::twins::time::seconds;

/// Its records may wait so many seconds longer, beyond one handover.
const EXTRA_WAIT_S: f64 = 3.0;

/// A wait is long if it is so many seconds longer, whatever a handover takes.
const LONG_WAIT_S: f64 = 35.0;

/// The longest wait of one partition in both twins, in seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::twins) struct PartitionWait {
    pub(in crate::twins) partition: usize,
    pub(in crate::twins) off_s: f64,
    pub(in crate::twins) elastic_s: f64,
    /// When the record arrived that waits longest in the elastic twin.
    pub(in crate::twins) arrival_s: f64,
}

/// Returns the longest wait of each partition, and when its record arrived; `None` for one without records.
fn longest_waits_s(partitions: i32, records: &[Record], history: &History) -> Vec<Option<(f64, f64)>> {
    let mut longest: Vec<Option<(f64, f64)>> = vec![None; partitions as usize];
    for (id, record) in records.iter().enumerate() {
        let of_partition = &mut longest[record.partition as usize];
        let wait_s = history.wait_s(id, record);
        if of_partition.is_none_or(|(longest_s, _)| wait_s >= longest_s) {
            *of_partition = Some((wait_s, seconds(record.arrival)));
        }
    }
    longest
}

impl PartitionWait {
    /// Returns the partition that loses most, of those that wait at most `healthy_s` in the off twin.
    pub(super) fn most_delayed(
        partitions: i32,
        records: &[Record],
        [off, elastic]: [&History; 2],
        healthy_s: f64,
    ) -> Option<Self> {
        let both = longest_waits_s(partitions, records, off)
            .into_iter()
            .zip(longest_waits_s(partitions, records, elastic));
        let waits = both.enumerate().filter_map(|(partition, (off, elastic))| {
            let (off_s, _) = off.filter(|(wait_s, _)| *wait_s <= healthy_s)?;
            let (elastic_s, arrival_s) = elastic?;
            Some(Self {
                partition,
                off_s,
                elastic_s,
                arrival_s,
            })
        });
        waits.max_by(|a, b| (a.elastic_s - a.off_s).total_cmp(&(b.elastic_s - b.off_s)))
    }

    pub(super) fn violation(self, handover_s: f64) -> Option<String> {
        self.exceeds(self.off_s + handover_s + EXTRA_WAIT_S)
    }

    pub(super) fn long_wait(self) -> Option<String> {
        self.exceeds(self.off_s + LONG_WAIT_S)
    }

    fn exceeds(self, limit_s: f64) -> Option<String> {
        (self.elastic_s > limit_s).then(|| {
            format!(
                "partition {} waits {:.1} s from {:.0} s on, against {:.1} s; the limit is {limit_s:.1} s",
                self.partition, self.elastic_s, self.arrival_s, self.off_s
            )
        })
    }
}
