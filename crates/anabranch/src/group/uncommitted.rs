//! Finds the members that commit nothing after a release. Some frameworks commit only an offset above their last one, and a
//! log offset is below every slice offset.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::reset::bounds;
use super::{find, group_failure};
use crate::client::{Admin, OffsetSpec, TopicPartition};
use crate::failure::Outcome;

/// Enough to join again and to commit twice, with the defaults of clients.
pub(super) const WATCH_TIME: Duration = Duration::from_secs(20);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The owner of a partition that has records, and whose committed offset has not moved.
#[derive(Debug, Serialize)]
pub(super) struct Uncommitted {
    pub(super) member: String,
    pub(super) host: String,
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) lag: i64,
}

fn committed(admin: &Admin, group: &str) -> Outcome<BTreeMap<TopicPartition, i64>> {
    let offsets = admin
        .committed(group)?
        .map_err(|error| group_failure(&error, group, "describe"))?;
    Ok(offsets.into_iter().map(|one| (one.at, one.offset)).collect())
}

/// Waits until each partition has a new commit or no lag, for at most `time`. Returns the owners of the others.
pub(super) fn watch(
    admin: &Admin,
    group: &str,
    partitions: &[TopicPartition],
    time: Duration,
) -> Outcome<Vec<Uncommitted>> {
    let began = Instant::now();
    let first = committed(admin, group)?;
    let lags = loop {
        std::thread::sleep(POLL_INTERVAL);
        let current = committed(admin, group)?;
        let ends = bounds(admin, partitions, OffsetSpec::Latest)?.into_iter();
        let lags = BTreeMap::from_iter(ends.filter_map(|(at, end)| {
            let offset = *current.get(&at).filter(|offset| first.get(&at) == Some(offset))?;
            // The last offset may be a transaction's marker, which a member need not commit.
            (end - offset > 1).then_some((at, end - offset))
        }));
        if lags.is_empty() || began.elapsed() >= time {
            break lags;
        }
    };
    let mut found = Vec::new();
    for member in find(admin, group)?
        .into_iter()
        .flat_map(|described| described.members)
    {
        found.extend(member.assignment.into_iter().filter_map(|at| {
            Some(Uncommitted {
                member: member.consumer_id.clone(),
                host: member.host.clone(),
                lag: *lags.get(&at)?,
                topic: at.topic,
                partition: at.partition,
            })
        }));
    }
    Ok(found)
}
