//! Offsets and sizes of partitions, from their leaders.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_client::Route;
use anabranch_wire::msg::DescribeLogDirsRequest;
use anabranch_wire::msg::describe_log_dirs::DescribableLogDirTopic;

use super::{Admin, ApiError, TopicDescription};
use crate::failure::Outcome;

/// A partition of a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TopicPartition {
    pub(crate) topic: String,
    pub(crate) partition: i32,
}

/// What is known of one partition.
#[derive(Debug, Clone)]
pub(crate) struct PartitionOffset {
    pub(crate) at: TopicPartition,
    /// The offset; negative if there is none.
    pub(crate) offset: i64,
    /// The metadata of a committed offset.
    pub(crate) metadata: String,
    /// Why there is none.
    pub(crate) error: Option<ApiError>,
}

/// Which offset of a partition is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OffsetSpec {
    /// The first that is still there.
    Earliest,
    /// The one that the next message gets.
    Latest,
    /// The first whose message is not older than this time, in milliseconds since 1970.
    AtTime(i64),
}

impl OffsetSpec {
    /// Kafka's number for it.
    fn number(self) -> i64 {
        match self {
            OffsetSpec::Earliest => -2,
            OffsetSpec::Latest => -1,
            OffsetSpec::AtTime(ms) => ms.max(0),
        }
    }
}

impl PartitionOffset {
    pub(super) fn new(topic: &str, partition: i32, offset: i64, code: i16) -> PartitionOffset {
        let topic = topic.to_owned();
        PartitionOffset {
            at: TopicPartition { topic, partition },
            offset,
            metadata: String::new(),
            error: ApiError::check(code, None).err(),
        }
    }
}

impl Admin {
    /// Looks offsets up, each partition with a wish of its own. A time behind the last message gives a negative offset.
    pub(crate) fn list_offsets(
        &self,
        wishes: &[(TopicPartition, OffsetSpec)],
    ) -> Outcome<Vec<PartitionOffset>> {
        if wishes.is_empty() {
            return Ok(Vec::new());
        }
        let times = wishes
            .iter()
            .map(|(at, spec)| ((at.topic.clone(), at.partition), spec.number()));
        let times = times.collect();
        let offsets = self.whole(self.run(async |client| client.list_offsets(&times).await))?;
        let offsets = offsets.into_iter().map(|((topic, partition), offset)| {
            PartitionOffset::new(&topic, partition, offset.unwrap_or(-1), offset.err().unwrap_or(0))
        });
        Ok(offsets.collect())
    }

    /// Returns the last stable offsets of partitions. One whose leader responds with an error is left out.
    pub(crate) fn last_stable_offsets(&self, partitions: &[TopicPartition]) -> Outcome<Vec<PartitionOffset>> {
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let names = Vec::from_iter(partitions.iter().map(|at| (at.topic.clone(), at.partition)));
        let offsets = self.whole(self.run(async |client| client.last_stable_offsets(&names).await))?;
        let offsets = offsets.into_iter().filter_map(|((topic, partition), offset)| {
            Some(PartitionOffset::new(&topic, partition, offset.ok()?, 0))
        });
        Ok(offsets.collect())
    }

    /// Returns the bytes that each partition takes on its leader's disk. A leader that does not say is left out.
    pub(crate) fn sizes(&self, topics: &[TopicDescription]) -> BTreeMap<TopicPartition, i64> {
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let mut sizes = BTreeMap::new();
        for leader in partitions.filter_map(|one| one.leader).collect::<BTreeSet<_>>() {
            let led = |topic: &TopicDescription| {
                let partitions = topic.partitions.iter().filter(|one| one.leader == Some(leader));
                DescribableLogDirTopic {
                    topic: topic.name.clone(),
                    partitions: partitions.map(|one| one.partition).collect(),
                }
            };
            let request = DescribeLogDirsRequest {
                topics: Some(topics.iter().map(led).collect()),
            };
            let Ok(Ok(response)) = self.call(Route::Node(leader), 1..=4, &request, |_| 0) else {
                continue;
            };
            for topic in response
                .results
                .into_iter()
                .flat_map(|directory| directory.topics)
            {
                for one in topic.partitions.iter().filter(|one| !one.is_future_key) {
                    let (topic, partition) = (topic.name.clone(), one.partition_index);
                    sizes.insert(TopicPartition { topic, partition }, one.partition_size);
                }
            }
        }
        sizes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wishes_have_kafkas_numbers() {
        let numbers = [
            OffsetSpec::Earliest,
            OffsetSpec::Latest,
            OffsetSpec::AtTime(5),
            OffsetSpec::AtTime(-5),
        ];
        assert_eq!(numbers.map(OffsetSpec::number), [-2, -1, 5, 0]);
    }
}
