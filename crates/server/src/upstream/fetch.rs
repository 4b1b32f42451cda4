//! What a Fetch must know of Kafka before it looks at the state: its topics, its client's rights, and current bounds.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::ids::{LogId, Offset};
use anabranch_core::security::ResourceType;
use anabranch_engine::fetch::{Fetch, Place};
use anabranch_engine::rights::Denied;
use anabranch_upstream::cluster::metadata_request;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::metadata::MetadataRequestTopic;
use tokio::time::Instant;

use super::relay::Resource;
use super::{Relay, shard, topics};
use crate::broker::Broker;
use crate::connection::Close;

/// Partitions of one Fetch that are probed. The client asks again for the others.
const PROBES_MAX: usize = 8;

const REFRESH_WAIT_MAX: Duration = Duration::from_secs(1);

/// Makes every client refresh its metadata and ask again at the same offset.
const ASK_AGAIN: ErrorCode = ErrorCode::NotLeaderOrFollower;

/// What stands in the way of a Fetch. Partitions are named by their position in it.
#[derive(Default)]
struct Obstacles {
    unknown: Vec<MetadataRequestTopic>,
    errors: Vec<(usize, ErrorCode)>,
    /// Above the known bounds, or without any.
    beyond: Vec<(usize, LogId, Offset)>,
    /// Read at an end that may be seconds old. The client would take it for the end of the partition.
    unwatched: Vec<LogId>,
    resources: BTreeSet<Resource>,
}

fn find_obstacles(broker: &Broker, fetch: &Fetch, lists_resources: bool) -> Obstacles {
    let (shard, mut found, mut position) = (shard(broker), Obstacles::default(), 0);
    let distrusts_slices = shard
        .distrusts_slices_until
        .is_some_and(|until| Instant::now() < until);
    broker.with(|core| {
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
                match shard.logs.fetched(log.id(), slice.is_some()) {
                    Err(error) => found.errors.push((position - 1, error)),
                    // OFFSET_OUT_OF_RANGE would make a member of a lost journal skip records.
                    Ok(_) if slice.is_some() && group.is_none() && distrusts_slices => {
                        found.errors.push((position - 1, ASK_AGAIN));
                    }
                    Ok(Some(bounds)) if slice.is_some() || want.offset <= bounds.end => {
                        if slice.is_none()
                            && want.offset >= bounds.last_stable
                            && !shard.logs.is_watched(log.id())
                        {
                            found.unwatched.push(log.id());
                        }
                        if (log.start(), log.next_offset(), log.last_stable_offset())
                            != (bounds.start, bounds.end, bounds.last_stable)
                        {
                            outdated.push(log.id());
                        }
                    }
                    Ok(_) => found.beyond.push((position - 1, log.id(), want.offset)),
                }
            }
        }
        topics::publish(broker, core, &outdated);
    });
    found
}

/// Returns the partitions that get an error without a look at the state.
///
/// # Errors
/// Kafka did not say what the client may read.
pub(crate) async fn prepare(
    broker: &Broker,
    fetch: &Fetch,
    relay: Option<&Relay>,
) -> Result<Option<Denied>, Close> {
    let logs = &shard(broker).logs;
    let mut found = find_obstacles(broker, fetch, relay.is_some());
    // Kafka ignores the names in a request that has ids.
    let (by_name, by_id): (Vec<_>, Vec<_>) = found.unknown.drain(..).partition(|topic| topic.name.is_some());
    for unknown in [by_name, by_id].into_iter().filter(|unknown| !unknown.is_empty()) {
        let mut request = metadata_request(&[]);
        request.topics = Some(unknown);
        // The topic stays unknown otherwise, and the client asks again.
        let _ = topics::adopt_requested(broker, &request).await;
        found = find_obstacles(broker, fetch, relay.is_some());
    }
    if !found.beyond.is_empty() {
        logs.refresh(&Vec::from_iter(found.beyond.iter().map(|(_, log, _)| *log)))
            .await;
        found = find_obstacles(broker, fetch, relay.is_some());
    }
    if !found.unwatched.is_empty() {
        // A leader that does not respond must not hold up the other partitions for long.
        let _ = tokio::time::timeout(REFRESH_WAIT_MAX, logs.refresh(&found.unwatched)).await;
        broker.with(|core| topics::publish(broker, core, &found.unwatched));
    }
    if let Some(relay) = relay {
        relay.learn(std::mem::take(&mut found.resources)).await?;
    }
    for (count, (position, log, offset)) in found.beyond.iter().enumerate() {
        let is_probed =
            count < PROBES_MAX && logs.bounds(*log).is_some() && logs.probe(*log, *offset).await.is_ok();
        match is_probed {
            true => broker.with(|core| topics::publish(broker, core, &[*log])),
            false => found.errors.push((*position, ASK_AGAIN)),
        }
    }
    Ok(Denied::with_errors(fetch, found.errors))
}
