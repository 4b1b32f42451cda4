//! Reads given offsets of one partition at a time, outside any group.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::{Message, Offset, TopicPartitionList};

use super::permissions;
use crate::client::{Connection, TopicPartition, received, setup_error, tunnel};
use crate::failure::{Failure, Outcome};
use crate::record::Received;

/// Offsets that are closer together are read in one pass.
const GAP_MAX: i64 = 1_000;

pub(super) struct Reader {
    consumer: BaseConsumer,
    timeout: Duration,
}

fn unreadable(at: &TopicPartition, why: &dyn Display) -> Failure {
    Failure::failed(format!("cannot read {}-{}: {why}", at.topic, at.partition))
}

impl Reader {
    /// Creates a reader with an `isolation.level`. librdkafka needs a group id, under which nothing is committed.
    pub(super) fn new(connection: &Connection, group: &str, isolation: &str) -> Outcome<Self> {
        let mut config = connection.config()?;
        let needed = [
            ("group.id", group),
            ("enable.auto.commit", "false"),
            ("enable.partition.eof", "true"),
            ("auto.offset.reset", "earliest"),
            ("isolation.level", isolation),
            ("fetch.wait.max.ms", "10"),
            ("fetch.queue.backoff.ms", "20"),
        ];
        for (name, value) in needed {
            connection.insist(&mut config, name, value);
        }
        let consumer: BaseConsumer = config
            .create()
            .map_err(|error| Failure::usage(setup_error(&error)))?;
        tunnel::attach(consumer.client());
        Ok(Self {
            consumer,
            timeout: connection.timeout(),
        })
    }

    /// Returns the offset below which it can read: the high watermark, or under `read_committed` the last stable offset.
    pub(super) fn end(&self, at: &TopicPartition) -> Outcome<i64> {
        let watermarks = self
            .consumer
            .fetch_watermarks(&at.topic, at.partition, self.timeout);
        Ok(watermarks.map_err(|error| unreadable(at, &error))?.1)
    }

    /// Visits the records that still exist at these offsets.
    pub(super) fn read(
        &self,
        at: &TopicPartition,
        offsets: Range<i64>,
        mut visit: impl FnMut(&Received<'_>),
    ) -> Outcome {
        if offsets.is_empty() {
            return Ok(());
        }
        let mut assignment = TopicPartitionList::new();
        let added = assignment.add_partition_offset(&at.topic, at.partition, Offset::Offset(offsets.start));
        added
            .and_then(|()| self.consumer.assign(&assignment))
            .map_err(|error| unreadable(at, &error))?;
        let read = loop {
            match self.consumer.poll(self.timeout) {
                Some(Ok(message)) if offsets.contains(&message.offset()) => visit(&received(&message)),
                Some(Ok(_) | Err(KafkaError::PartitionEOF(_))) => break Ok(()),
                Some(Err(KafkaError::MessageConsumption(
                    code @ RDKafkaErrorCode::TopicAuthorizationFailed,
                ))) => {
                    break Err(unreadable(at, &code).hint(permissions::hint("Read", "topic", &at.topic)));
                }
                Some(Err(error)) => break Err(unreadable(at, &error)),
                None => break Err(unreadable(at, &"no response in time")),
            }
        };
        read.and_then(|()| self.consumer.unassign().map_err(|error| unreadable(at, &error)))
    }

    /// Returns what `keep` makes of the records that still exist at these offsets.
    pub(super) fn pick<T>(
        &self,
        at: &TopicPartition,
        offsets: &BTreeSet<i64>,
        keep: impl Fn(&Received<'_>) -> T,
    ) -> Outcome<BTreeMap<i64, T>> {
        let mut found = BTreeMap::new();
        let ascending = Vec::from_iter(offsets.iter().copied());
        for run in ascending.chunk_by(|a, b| b - a < GAP_MAX) {
            self.read(at, run[0]..run[run.len() - 1] + 1, |record| {
                if offsets.contains(&record.offset) {
                    found.insert(record.offset, keep(record));
                }
            })?;
        }
        Ok(found)
    }
}
