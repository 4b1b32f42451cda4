//! Loads topic metadata and log bounds from Kafka before a Fetch is served.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::ids::{LogId, Lsn, Offset};
use anabranch_core::security::ResourceType;
use anabranch_engine::fetch::{Fetch, Place};
use anabranch_engine::rights::Denied;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::metadata::MetadataRequestTopic;
use tokio::time::Instant;

use super::spread::Location;
use super::{Host, Shard, topics};
use crate::cluster::metadata_request;
use crate::directory::Item;

/// Partitions of one Fetch that are probed. The client asks again for the others.
const PROBES_MAX: usize = 8;

/// How long a Fetch waits for leaders if it has no partition that can be served without them.
const CONFIRM_WAIT: Duration = Duration::from_secs(3);

/// A leader that has owed its response for so long no longer holds up other partitions.
const SILENT_AFTER: Duration = Duration::from_secs(1);

/// The least wait before an error for such a leader, since some clients ask again at once.
const ERROR_PAUSE: Duration = Duration::from_millis(20);

/// Makes every client refresh its metadata and ask again at the same offset.
const ASK_AGAIN: ErrorCode = ErrorCode::NotLeaderOrFollower;

/// What stands in the way of a Fetch. Partitions are named by their position in it.
#[derive(Default)]
struct Obstacles {
    unknown: Vec<MetadataRequestTopic>,
    errors: Vec<(usize, ErrorCode)>,
    /// Above the known bounds, or without any.
    beyond: Vec<(usize, LogId, Offset)>,
    /// Not served before their leader has confirmed them. A slice is served even if its leader stays silent: its
    /// high watermark is its own, and a loss of records ends its split.
    unconfirmed: Vec<usize>,
    /// The latest time since which a leader owes a confirmation, of a slice too.
    owed_since: Option<Instant>,
    resources: BTreeSet<(ResourceType, String)>,
    /// The partitions that are leaving the shard, or arriving.
    moving: usize,
}

impl Obstacles {
    /// Returns until when a Fetch of so many partitions waits for leaders; `None` if it need not.
    fn confirm_deadline(&self, arrived: Instant, partitions: usize) -> Option<Instant> {
        let (silent_at, latest) = (self.owed_since? + SILENT_AFTER, arrived + CONFIRM_WAIT);
        Some(match self.unconfirmed.len() {
            0 => silent_at.min(latest),
            count if count < partitions => silent_at.clamp(arrived + ERROR_PAUSE, latest),
            _ => latest,
        })
    }
}

fn find_obstacles(
    shard: &Shard<impl Host>,
    fetch: &Fetch,
    arrived: Instant,
    lists_resources: bool,
) -> Obstacles {
    let (mut found, mut position) = (Obstacles::default(), 0);
    let distrusts_slices = shard
        .distrusts_slices_until
        .is_some_and(|until| shard.now() < until);
    shard.host.with(|core| {
        let (node, mut outdated) = (core.node(), Vec::new());
        for wanted in &fetch.topics {
            let topic = node.find_topic(wanted.place.as_ref()).ok();
            let name = match &wanted.place {
                Place::Name(name) => Some(name),
                Place::Id(_) => topic.map(|topic| &topic.name),
            };
            if topic.is_none_or(|topic| {
                wanted
                    .partitions
                    .iter()
                    .any(|want| want.partition >= topic.partitions())
            }) {
                let topic_id = match (&wanted.place, name) {
                    (Place::Id(id), None) => id.0,
                    _ => Default::default(),
                };
                found.unknown.push(MetadataRequestTopic {
                    topic_id,
                    name: name.cloned(),
                });
            }
            found.resources.extend(
                name.filter(|_| lists_resources)
                    .map(|name| (ResourceType::Topic, name.clone())),
            );
            let location = topic.map_or(Location::Unplaced, |topic| shard.locate(Item::Topic(&topic.name)));
            for want in &wanted.partitions {
                position += 1;
                let Some(log) = topic.and_then(|topic| node.log(topic.log(want.partition)?)) else {
                    continue;
                };
                let slice = SliceOffset::from_wire(want.offset).and_then(SliceOffset::slice);
                let group = slice
                    .and_then(|slice| node.groups().group_of_slice((log.topic(), want.partition), slice));
                found.resources.extend(
                    group
                        .filter(|_| lists_resources)
                        .map(|group| (ResourceType::Group, group.to_owned())),
                );
                if !location.serves_offset(want.offset) {
                    found.moving += usize::from(location == Location::Moving);
                    found.errors.push((position - 1, ASK_AGAIN));
                    continue;
                }
                let owed_since =
                    shard
                        .logs
                        .unconfirmed_since(log.id(), slice.is_none().then_some(want.offset), arrived);
                let fetched = shard.logs.fetched(log.id(), slice.is_some());
                found.owed_since = found.owed_since.max(owed_since.filter(|_| fetched.is_ok()));
                match fetched {
                    Err(error) => found.errors.push((position - 1, error)),
                    // OFFSET_OUT_OF_RANGE would make a member of a lost journal skip records.
                    Ok(_) if slice.is_some() && group.is_none() && distrusts_slices => {
                        found.errors.push((position - 1, ASK_AGAIN));
                    }
                    Ok(_) if slice.is_none() && owed_since.is_some() => found.unconfirmed.push(position - 1),
                    Ok(Some(bounds)) if slice.is_some() || want.offset <= bounds.end => {
                        if (log.start(), log.next_offset(), log.last_stable_offset())
                            != (bounds.start, bounds.end, bounds.last_stable)
                            || log.high_watermark() != bounds.high_watermark
                        {
                            outdated.push(log.id());
                        }
                    }
                    Ok(_) => found.beyond.push((position - 1, log.id(), want.offset)),
                }
            }
        }
        topics::publish(shard, core, &outdated);
    });
    found
}

/// Returns the entry that the response to a Fetch waits for at least. Whatever is said of a slice needs the lease, even
/// an error. Kafka's own records do not.
pub fn waits_for(fetch: &Fetch) -> Lsn {
    let is_slice = |offset| SliceOffset::from_wire(offset).is_some_and(|at| at.slice().is_some());
    if fetch.wants().any(|want| is_slice(want.offset)) {
        super::FIRST_WRITE
    } else {
        Lsn(0)
    }
}

/// Returns the partitions that get an error without a look at the state. With `lists_resources` it also returns
/// the topics and groups that the client must be allowed to read.
pub async fn prepare(
    shard: &Shard<impl Host>,
    fetch: &Fetch,
    lists_resources: bool,
) -> (Option<Denied>, BTreeSet<(ResourceType, String)>) {
    let logs = &shard.logs;
    let (arrived, mut confirmations) = (shard.now(), logs.confirmations());
    // A successor may have split a partition, and must see where its members fetch.
    if !shard.lease.was_sole_owner(arrived) && waits_for(fetch) == Lsn(0) {
        let confirmed = shard.lease.confirm_sole_owner(arrived);
        if shard.runtime.within(CONFIRM_WAIT, confirmed).await.is_none() {
            let errors = (0..fetch.wants().count()).map(|position| (position, ASK_AGAIN));
            return (Denied::with_errors(fetch, errors.collect()), BTreeSet::new());
        }
    }
    let find = || find_obstacles(shard, fetch, arrived, lists_resources);
    let mut found = find();
    // Kafka ignores the names in a request that has ids.
    let (by_name, by_id): (Vec<_>, Vec<_>) = found.unknown.drain(..).partition(|topic| topic.name.is_some());
    for unknown in [by_name, by_id].into_iter().filter(|unknown| !unknown.is_empty()) {
        let mut request = metadata_request(&[]);
        request.topics = Some(unknown);
        // The topic stays unknown otherwise, and the client asks again.
        let _ = topics::adopt_requested(shard, &request).await;
        found = find();
    }
    if let Some(tenure) = shard.tenure().filter(|_| found.moving > 0) {
        // An error would make the client back off for longer than a move takes.
        let time = if found.moving < fetch.wants().count() {
            5 * ERROR_PAUSE
        } else {
            CONFIRM_WAIT
        };
        shard
            .runtime
            .within(time, tenure.wait_until(|| find().moving == 0))
            .await;
        found = find();
    }
    while let Some(deadline) = found.confirm_deadline(arrived, fetch.wants().count())
        && shard.now() < deadline
    {
        shard
            .runtime
            .within(deadline - shard.now(), confirmations.changed())
            .await;
        found = find();
    }
    if !found.beyond.is_empty() {
        logs.refresh(&Vec::from_iter(found.beyond.iter().map(|(_, log, _)| *log)))
            .await;
        found = find();
    }
    found
        .errors
        .extend(found.unconfirmed.iter().map(|position| (*position, ASK_AGAIN)));
    for (count, (position, log, offset)) in found.beyond.iter().enumerate() {
        let is_probed =
            count < PROBES_MAX && logs.bounds(*log).is_some() && logs.probe(*log, *offset).await.is_ok();
        match is_probed {
            true => shard.host.with(|core| topics::publish(shard, core, &[*log])),
            false => found.errors.push((*position, ASK_AGAIN)),
        }
    }
    (Denied::with_errors(fetch, found.errors), found.resources)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_leader_holds_up_other_partitions_only_once() {
        let since = crate::kafka::Runtime::default().now();
        let found = Obstacles {
            unconfirmed: vec![0],
            owed_since: Some(since),
            ..Obstacles::default()
        };
        let later = since + 2 * SILENT_AFTER;
        assert_eq!(found.confirm_deadline(since, 2), Some(since + SILENT_AFTER));
        assert_eq!(found.confirm_deadline(later, 2), Some(later + ERROR_PAUSE));
        assert_eq!(found.confirm_deadline(later, 1), Some(later + CONFIRM_WAIT));
        assert_eq!(Obstacles::default().confirm_deadline(since, 1), None);
    }
}
