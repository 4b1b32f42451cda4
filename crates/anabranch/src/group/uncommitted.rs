//! Finds the members that commit nothing after a release. Some frameworks commit only an offset above their last one, and a
//! log offset is below every slice offset.

use std::collections::{BTreeMap, BTreeSet};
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
    /// Why that may be no fault of the member.
    #[serde(skip)]
    pub(super) doubt: Option<Doubt>,
}

/// Why an offset that has not moved does not show that its owner ignores fallen offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    /// The command's wait has ended before [`WATCH_TIME`].
    ShortWatch,
    /// It has committed another partition that was split. A Java consumer works off one response after the other.
    CommitsOthers,
}

/// What a watch has seen of the partitions that were split.
struct Watch {
    /// The lag of each partition that has records and no new commit.
    lags: BTreeMap<TopicPartition, i64>,
    /// The partitions with a new commit.
    committed: BTreeSet<TopicPartition>,
    duration: Duration,
}

impl Watch {
    /// Returns the doubt about a member with these partitions, if there is one.
    fn doubt(&self, assignment: &[TopicPartition]) -> Option<Doubt> {
        if assignment.iter().any(|at| self.committed.contains(at)) {
            return Some(Doubt::CommitsOthers);
        }
        (self.duration < WATCH_TIME).then_some(Doubt::ShortWatch)
    }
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
    let watch = loop {
        std::thread::sleep(POLL_INTERVAL);
        let current = committed(admin, group)?;
        let ends = bounds(admin, partitions, OffsetSpec::Latest)?.into_iter();
        let lags = BTreeMap::from_iter(ends.filter_map(|(at, end)| {
            let offset = *current.get(&at).filter(|offset| first.get(&at) == Some(offset))?;
            // The last offset may be a transaction's marker, which a member need not commit.
            (end - offset > 1).then_some((at, end - offset))
        }));
        let duration = began.elapsed();
        if lags.is_empty() || duration >= time {
            let moved = partitions.iter().filter(|at| current.get(at) != first.get(at));
            break Watch {
                lags,
                committed: moved.cloned().collect(),
                duration,
            };
        }
    };
    let mut found = Vec::new();
    for member in find(admin, group)?
        .into_iter()
        .flat_map(|described| described.members)
    {
        let doubt = watch.doubt(&member.assignment);
        found.extend(member.assignment.into_iter().filter_map(|at| {
            Some(Uncommitted {
                member: member.consumer_id.clone(),
                host: member.host.clone(),
                lag: *watch.lags.get(&at)?,
                topic: at.topic,
                partition: at.partition,
                doubt,
            })
        }));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_named_for_certain_only_after_a_whole_watch_without_any_commit() {
        let [still, moved] = [0, 1].map(|partition| TopicPartition {
            topic: "orders".to_owned(),
            partition,
        });
        let watch = |duration| Watch {
            lags: [(still.clone(), 100)].into(),
            committed: [moved.clone()].into(),
            duration,
        };
        let both = [still.clone(), moved.clone()];
        assert_eq!(watch(WATCH_TIME).doubt(&both[..1]), None);
        assert_eq!(watch(POLL_INTERVAL).doubt(&both[..1]), Some(Doubt::ShortWatch));
        assert_eq!(watch(WATCH_TIME).doubt(&both), Some(Doubt::CommitsOthers));
    }
}
