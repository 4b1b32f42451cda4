//! The topics of an application. Members and records number its partitions through, over both topics.

use std::ops::Range;

use anabranch_core::ids::TopicId;

pub(super) const TOPIC: TopicId = TopicId([1; 16]);
pub(super) const TOPIC_NAME: &str = "t";

const SECOND_TOPIC: TopicId = TopicId([2; 16]);
const SECOND_TOPIC_NAME: &str = "u";

/// One topic, with the numbers that its partitions have in the application.
#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) id: TopicId,
    pub(super) name: &'static str,
    pub(super) partitions: Range<i32>,
}

/// How many partitions there are, and how many of them the first topic has.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicLayout {
    pub(super) partitions: i32,
    pub(super) in_first: i32,
}

impl TopicLayout {
    pub(super) fn single(partitions: i32) -> Self {
        Self {
            partitions,
            in_first: partitions,
        }
    }

    pub(super) fn topics(self) -> impl Iterator<Item = Topic> {
        let first = Topic {
            id: TOPIC,
            name: TOPIC_NAME,
            partitions: 0..self.in_first,
        };
        let second = Topic {
            id: SECOND_TOPIC,
            name: SECOND_TOPIC_NAME,
            partitions: self.in_first..self.partitions,
        };
        [first, second].into_iter().filter(|it| !it.partitions.is_empty())
    }

    /// Returns the topic of a partition, and its index there.
    pub(super) fn locate(self, partition: i32) -> (TopicId, i32) {
        if partition < self.in_first {
            (TOPIC, partition)
        } else {
            (SECOND_TOPIC, partition - self.in_first)
        }
    }

    /// Returns the application's number for a partition of a topic.
    pub(super) fn number(self, topic: TopicId, index: i32) -> i32 {
        if topic == TOPIC {
            index
        } else {
            self.in_first + index
        }
    }

    /// Does [`Self::number`] for a topic's name.
    pub(super) fn number_by_name(self, name: &str, index: i32) -> i32 {
        self.number(if name == TOPIC_NAME { TOPIC } else { SECOND_TOPIC }, index)
    }

    /// Sorts partitions into their topics, as a request lists them. `item` gets each one's index in its topic.
    pub(super) fn by_topic<V, T>(
        self,
        partitions: impl Iterator<Item = (i32, V)> + Clone,
        item: impl Fn(i32, V) -> T,
    ) -> impl Iterator<Item = (Topic, Vec<T>)> {
        self.topics().filter_map(move |topic| {
            let own = partitions.clone().filter(|(it, _)| topic.partitions.contains(it));
            let items = Vec::from_iter(own.map(|(it, value)| item(it - topic.partitions.start, value)));
            (!items.is_empty()).then_some((topic, items))
        })
    }

    /// Does [`Self::by_topic`] for bare partitions.
    pub(super) fn indexes<'a>(
        self,
        partitions: impl Iterator<Item = &'a i32> + Clone,
    ) -> impl Iterator<Item = (Topic, Vec<i32>)> {
        self.by_topic(partitions.map(|it| (*it, ())), |index, ()| index)
    }
}
