//! Requests that go to the leaders of partitions.

use std::collections::BTreeMap;

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::ListOffsetsRequest;
use anabranch_wire::msg::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};

use crate::client::Attempts;
use crate::router::{Limit, Target};
use crate::{Client, Error, ErrorKind, is_moved};

/// A topic's name and a partition's index.
pub type Partition = (String, i32);

/// An offset or an error code for each partition.
type Offsets = BTreeMap<Partition, Result<i64, i16>>;

const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

impl Client {
    /// Asks the leaders for the first offset at or after each time: -2 is the start of the log, -1 its high watermark.
    ///
    /// Returns an offset or an error code for each partition. Partitions whose leader moves are asked for again until the timeout.
    ///
    /// # Errors
    /// A leader cannot be reached until the timeout.
    pub async fn list_offsets(&mut self, times: &BTreeMap<Partition, i64>) -> Result<Offsets, Error> {
        self.list_isolated(times, READ_UNCOMMITTED).await
    }

    /// Asks the leaders for the last stable offsets, at which the oldest open transactions begin.
    ///
    /// # Errors
    /// A leader cannot be reached until the timeout.
    pub async fn last_stable_offsets(&mut self, partitions: &[Partition]) -> Result<Offsets, Error> {
        let times = partitions.iter().map(|at| (at.clone(), -1)).collect();
        self.list_isolated(&times, READ_COMMITTED).await
    }

    async fn list_isolated(
        &mut self,
        times: &BTreeMap<Partition, i64>,
        isolation_level: i8,
    ) -> Result<Offsets, Error> {
        let mut attempts = Attempts::new(&self.router.config);
        let unasked = |at: &Partition| (at.clone(), Err(ErrorCode::LeaderNotAvailable.code()));
        let mut offsets: Offsets = times.keys().map(unasked).collect();
        loop {
            let asked = self
                .ask_leaders(times, isolation_level, &mut offsets, attempts.limit())
                .await;
            let is_final = match &asked {
                Ok(()) => !offsets.values().any(|offset| offset.is_err_and(is_moved)),
                Err(error) => !error.kind.is_transient(),
            };
            if is_final || !attempts.pause().await {
                return asked.map(|()| offsets);
            }
        }
    }

    async fn ask_leaders(
        &mut self,
        times: &BTreeMap<Partition, i64>,
        isolation_level: i8,
        offsets: &mut Offsets,
        limit: Limit,
    ) -> Result<(), Error> {
        let is_open = |at: &&Partition| offsets[*at].is_err_and(is_moved);
        let open: Vec<&Partition> = times.keys().filter(is_open).collect();
        let names = Vec::from_iter(open.iter().map(|(topic, index)| (topic.as_str(), *index)));
        names
            .iter()
            .for_each(|(topic, _)| self.router.forget_leaders(topic));
        let leaders = self.router.leaders_within(&names, limit).await;
        let mut requests: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
        for (at @ (topic, partition), leader) in open.into_iter().zip(leaders) {
            match leader {
                Ok(leader) => requests
                    .entry(leader)
                    .or_default()
                    .entry(topic)
                    .or_default()
                    .push(ListOffsetsPartition {
                        partition_index: *partition,
                        timestamp: times[at],
                        ..Default::default()
                    }),
                Err(failed) => match failed.error.kind {
                    ErrorKind::Rejected { code, .. } => drop(offsets.insert(at.clone(), Err(code))),
                    _ => return Err(failed.error),
                },
            }
        }
        for (leader, topics) in requests {
            let topic = |(name, partitions): (&str, _)| ListOffsetsTopic {
                name: name.to_owned(),
                partitions,
            };
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level,
                topics: topics.into_iter().map(topic).collect(),
                ..Default::default()
            };
            for topic in self
                .call_once(Target::Broker(leader), &(1..=7), &request, limit)
                .await?
                .topics
            {
                for one in topic.partitions {
                    if let Some(offset) = offsets.get_mut(&(topic.name.clone(), one.partition_index)) {
                        *offset = if one.error_code == 0 {
                            Ok(one.offset)
                        } else {
                            Err(one.error_code)
                        };
                    }
                }
            }
        }
        Ok(())
    }
}
