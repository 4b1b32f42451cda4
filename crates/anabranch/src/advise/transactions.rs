//! Open transactions. A member that reads only committed records waits at the first offset of one, and looks stalled.

use std::collections::BTreeMap;

use anabranch_advice::{Backlog, GroupLoad, History, Partition, Samples};

use super::watch::{partition, topic_partition};
use crate::client::Admin;
use crate::failure::Outcome;

/// A transaction counts if it was open for so many seconds, or during the whole watch. Shorter ones come and go.
const OPEN_S_MIN: f64 = 10.0;

/// The oldest open transaction of a partition.
pub(super) struct OpenTransaction {
    pub(super) first_offset: u64,
    /// `None` if the user may not describe it, or its coordinator has forgotten it.
    pub(super) transactional_id: Option<String>,
}

/// The transactions that have been open for long at the end of a watch.
#[derive(Default)]
pub(super) struct OpenTransactions(pub(super) BTreeMap<Partition, OpenTransaction>);

/// An open transaction that a group has not passed.
pub(super) struct Barrier {
    /// The transaction and its place, in words.
    pub(super) text: String,
    /// Whether the group has committed all records before it.
    pub(super) is_reached: bool,
}

impl OpenTransactions {
    pub(super) fn read(admin: &Admin, history: &History) -> Outcome<Self> {
        let healthy = history.logs.iter().filter(|(_, log)| log.error.is_none());
        let partitions = Vec::from_iter(healthy.map(|(at, _)| topic_partition(at)));
        let mut open = BTreeMap::new();
        let mut listed = None;
        for stable in admin.last_stable_offsets(&partitions)? {
            let at = partition(stable.at);
            let Ok(first_offset) = u64::try_from(stable.offset) else {
                continue;
            };
            if history.seconds_with(&at, first_offset) < Some(OPEN_S_MIN.min(history.seconds())) {
                continue;
            }
            // The offset is worth reporting without the id, which needs Kafka 3.0 and further permissions.
            let listed = listed.get_or_insert_with(|| admin.list_transactions(false).unwrap_or_default());
            let writers = listed.iter().filter(|transaction| {
                transaction
                    .topics
                    .get(&at.topic)
                    .is_some_and(|indexes| indexes.contains(&at.index))
            });
            let oldest = writers.min_by_key(|transaction| transaction.start_time_ms);
            let transactional_id = oldest.map(|transaction| transaction.transactional_id.clone());
            open.insert(
                at,
                OpenTransaction {
                    first_offset,
                    transactional_id,
                },
            );
        }
        Ok(Self(open))
    }

    /// Returns a transaction that a group has not passed, preferring one that it has reached.
    pub(super) fn ahead_of(&self, load: &GroupLoad, samples: &Samples) -> Option<Barrier> {
        let barrier = |backlog: &Backlog| {
            let open = self.0.get(&backlog.at)?;
            let distance = open.first_offset.checked_sub(backlog.offsets.start)?;
            let before = backlog.offsets.start..open.first_offset;
            let producer = open.transactional_id.as_ref().map(|id| format!(" of {id:?}"));
            Some(Barrier {
                text: format!(
                    "an open transaction{} at offset {} of {}",
                    producer.unwrap_or_default(),
                    open.first_offset,
                    backlog.at
                ),
                // Many clients commit no transaction marker.
                is_reached: distance <= 1 || samples.records_in(&backlog.at, &before) < 1.0,
            })
        };
        let backlogs = load.readers.iter().flat_map(|reader| &reader.backlogs);
        backlogs
            .filter_map(barrier)
            .min_by_key(|barrier| !barrier.is_reached)
    }
}
