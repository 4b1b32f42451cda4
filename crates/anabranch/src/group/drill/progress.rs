//! Finds the members that have records and commit none.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_server::admin::model::Partition;

/// A member's part of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Holding {
    pub(super) member: String,
    /// As in `orders-0`.
    pub(super) partition: String,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    /// The committed log offset.
    pub(super) position: i64,
    pub(super) records: u64,
    log_end: i64,
    /// How often the position was seen to move.
    commits: u32,
}

pub(super) fn name(partition: &Partition) -> String {
    format!("{}-{}", partition.topic, partition.partition)
}

fn backlogs(partitions: &[Partition]) -> BTreeMap<Holding, Backlog> {
    let mut all = BTreeMap::new();
    for partition in partitions {
        for slice in &partition.shares {
            let holding = Holding {
                member: slice.member.clone(),
                partition: name(partition),
            };
            let first = Backlog {
                position: slice.position,
                records: 0,
                log_end: partition.log_end,
                commits: 0,
            };
            all.entry(holding).or_insert(first).records += slice.remaining;
        }
    }
    // Some applications commit the offset of their last record, which leaves one.
    all.retain(|_, backlog| backlog.records > 1);
    all
}

/// The holdings that had uncommitted records at one moment, and still have some.
pub(super) struct AwaitedCommits(BTreeMap<Holding, Backlog>);

impl AwaitedCommits {
    pub(super) fn new(partitions: &[Partition]) -> Self {
        Self(backlogs(partitions))
    }

    /// Returns the holdings without a commit since that moment. A member that keeps committing older records
    /// of another partition is only busy.
    pub(super) fn missing(&mut self, partitions: &[Partition]) -> Vec<(Holding, Backlog)> {
        let current = backlogs(partitions);
        let mut busy = BTreeSet::new();
        self.0.retain(|holding, backlog| {
            let Some(now) = current.get(holding) else {
                return false;
            };
            backlog.commits += u32::from(now.position != backlog.position);
            backlog.position = now.position;
            backlog.records = now.records;
            if backlog.commits > 1 && backlog.position < backlog.log_end {
                busy.insert(holding.member.clone());
            }
            true
        });
        let missing = self
            .0
            .iter()
            .filter(|(holding, backlog)| backlog.commits == 0 && !busy.contains(&holding.member));
        Vec::from_iter(missing.map(|(holding, backlog)| (holding.clone(), *backlog)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns two partitions of one member, with these committed offsets.
    fn at(positions: [i64; 2], end: i64) -> Vec<Partition> {
        let partition = |(position, index): (i64, i32)| {
            let slice = json!({"member": "m", "slice": 1, "position": position, "slots": 1, "slot_runs": [],
                "remaining": end - position, "remaining_exact": true, "handed_out": 0});
            let partition = json!({"topic": "t", "partition": index, "form": "divided", "log_start": 0, "log_end": end,
                "committed": position, "lag": 0, "shares": [slice], "transits": [], "loose": []});
            serde_json::from_value(partition).unwrap()
        };
        positions.into_iter().zip(0..).map(partition).collect()
    }

    #[test]
    fn a_partition_without_commits_is_stalled_unless_its_member_is_busy_with_older_records() {
        for (positions, stalled) in [([20, 30], vec![]), ([110, 120], vec!["t-1"])] {
            let mut awaited = AwaitedCommits::new(&at([10, 10], 100));
            assert_eq!(awaited.missing(&at([positions[0], 10], 200)).len(), 1);
            let missing = awaited.missing(&at([positions[1], 10], 200));
            assert_eq!(
                Vec::from_iter(missing.iter().map(|one| one.0.partition.as_str())),
                stalled
            );
        }
    }

    #[test]
    fn the_last_record_need_not_be_committed() {
        let partitions = at([99, 100], 100);
        assert!(AwaitedCommits::new(&partitions).missing(&partitions).is_empty());
    }
}
