//! How many dead letters a consumer group may still get. An outage, in which every record fails, must not empty a topic.

use std::collections::BTreeMap;

use crate::group::model::TopicPartition;
use crate::limits::{DEAD_LETTERS_IN_A_ROW_MAX, DEAD_LETTERS_PER_SUCCESS_MAX, DEAD_LETTERS_SAVED_MAX};

/// The letters that committed records have earned: in the group, and in each partition.
#[derive(Debug, Default)]
pub(super) struct Allowance {
    of_group: Left,
    of_partitions: BTreeMap<TopicPartition, Left>,
    /// The letters since a member last committed a record.
    in_a_row: usize,
}

#[derive(Clone, Copy, Debug)]
struct Left(usize);

impl Default for Left {
    fn default() -> Self {
        Self(DEAD_LETTERS_IN_A_ROW_MAX)
    }
}

impl Allowance {
    pub(super) fn is_spent(&self, tp: TopicPartition) -> bool {
        self.of_group.0 == 0 || self.of_partitions.get(&tp).is_some_and(|left| left.0 == 0)
    }

    fn both(&mut self, tp: TopicPartition) -> [&mut Left; 2] {
        [&mut self.of_group, self.of_partitions.entry(tp).or_default()]
    }

    /// Takes one letter.
    pub(super) fn spend(&mut self, tp: TopicPartition) {
        self.in_a_row += 1;
        for left in self.both(tp) {
            left.0 = left.0.saturating_sub(1);
        }
    }

    /// Notes committed records. Returns whether they end a run of letters, which may have been an outage.
    pub(super) fn earn(&mut self, tp: TopicPartition, records: u64) -> bool {
        let earned = records.min(DEAD_LETTERS_SAVED_MAX as u64) as usize * DEAD_LETTERS_PER_SUCCESS_MAX;
        for left in self.both(tp) {
            left.0 = DEAD_LETTERS_SAVED_MAX.min(left.0 + earned);
        }
        std::mem::take(&mut self.in_a_row) > 1
    }
}
