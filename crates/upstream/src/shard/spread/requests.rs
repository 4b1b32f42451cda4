//! Places the topics and groups that clients name. Without a directory every function here lets its request pass.

use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::cursor::SliceOffset;
use anabranch_engine::fetch::{Fetch, Reads};
use anabranch_engine::rights::Denied;
use anabranch_wire::ErrorCode;

use super::tenure::WAIT_MAX;
use super::{Location, Tenure};
use crate::directory::table::{Bundle, Names, Table};
use crate::directory::{Item, rules};
use crate::shard::{Host, Shard};

/// How long Metadata waits for the directory. A topic without an entry is served all the same.
const PLACE_TIME: Duration = Duration::from_secs(1);

fn known<'a>(shard: &Shard<impl Host>, names: impl IntoIterator<Item = &'a String>) -> Names {
    shard.read(|node| {
        names
            .into_iter()
            .filter(|name| node.topic_by_name(name).is_some())
            .cloned()
            .collect()
    })
}

/// Gives those of these topics a shard that this one has adopted.
pub async fn place_topics(shard: &Shard<impl Host>, names: &[String]) {
    if let Some(Tenure { directory, .. }) = shard.tenure().map(|tenure| &**tenure) {
        let names = known(shard, names);
        let placed = directory.update(|table| rules::place_topics(table, &directory.live(table), &names));
        shard.runtime.within(PLACE_TIME, placed).await;
    }
}

/// Places a group that is about to get state and read these adopted topics, and waits briefly for those that belong with
/// it. If it `is_tied`, all do. Call it within the group's [`Stay`](super::Stay).
///
/// # Errors
/// NOT_COORDINATOR if the group is another shard's, and COORDINATOR_LOAD_IN_PROGRESS if it has no shard yet.
pub async fn admit(
    shard: &Shard<impl Host>,
    group: &str,
    topics: &[String],
    is_tied: bool,
) -> Result<(), Refused> {
    let Some(tenure) = shard.tenure() else {
        return Ok(());
    };
    let (directory, topics, item) = (&tenure.directory, known(shard, topics), Item::Group(group));
    let groups_max = shard.read(|node| node.groups().settings().groups_max);
    let is_full = |table: &Table| table.groups.len() >= groups_max.saturating_mul(2 * table.shards.len());
    if tenure.locate(item) == Location::Unplaced && is_full(&directory.table()) {
        let text = "the deployment has its maximum of groups: delete some, or raise groups.max";
        return Err(Refused::new(ErrorCode::GroupMaxSizeReached, text));
    }
    let place = |table: &Table| {
        rules::place_group(
            table,
            &directory.live(table),
            tenure.shard,
            group,
            &topics,
            is_tied,
        )
    };
    let is_placed = shard
        .runtime
        .within(WAIT_MAX, directory.update(place))
        .await
        .is_some();
    let is_here = |name: &String| tenure.has(Item::Topic(name));
    let mut awaited = Bundle::default();
    if is_placed && tenure.has(item) && !topics.iter().all(is_here) {
        awaited = rules::bundles(&directory.table())
            .into_iter()
            .find(|bundle| bundle.contains(item))
            .unwrap_or_default();
    }
    let is_settled = || match tenure.locate(item) {
        Location::Here => awaited.topics.iter().all(is_here),
        other => other != Location::Moving,
    };
    tenure.wait_until(is_settled).await;
    match tenure.locate(item) {
        Location::Here => Ok(()),
        Location::Elsewhere => Err(Refused::new(
            ErrorCode::NotCoordinator,
            "another node has the group's topics",
        )),
        Location::Unplaced | Location::Moving => Err(Refused::new(
            ErrorCode::CoordinatorLoadInProgress,
            "the group is being placed on a node",
        )),
    }
}

/// Brings a group together with all its topics, and with `more`. Returns whether they are in this shard now.
pub async fn gather(shard: &Shard<impl Host>, group: &str, more: Option<&str>) -> bool {
    let Some(tenure) = shard.tenure() else { return true };
    let mut topics = Vec::from_iter(shard.read(|node| node.topics_read_by(group)));
    topics.extend(more.map(str::to_owned));
    let is_gathered = || topics.iter().all(|name| tenure.has(Item::Topic(name)));
    is_gathered() || (admit(shard, group, &topics, true).await.is_ok() && is_gathered())
}

impl Location {
    /// Returns whether a Fetch at this offset is served. A slice of an unplaced topic shows that the table here lags.
    pub(in crate::shard) fn serves_offset(self, offset: i64) -> bool {
        self == Self::Here
            || (self == Self::Unplaced
                && SliceOffset::from_wire(offset)
                    .and_then(SliceOffset::slice)
                    .is_none())
    }
}

/// Counts the traffic of a Fetch that has taken its last step. Returns the partitions that have left the shard
/// meanwhile: what the step has found of them may be missing in their next shard, and must not be sent.
pub fn moved_during(shard: &Shard<impl Host>, fetch: &Fetch, reads: &Reads) -> Option<Denied> {
    let (tenure, mut moved, mut first) = (shard.tenure()?, Vec::new(), 0);
    shard.read(|node| {
        for wanted in &fetch.topics {
            let positions = first..first + wanted.partitions.len();
            first = positions.end;
            let Ok(topic) = node.find_topic(wanted.place.as_ref()) else {
                continue;
            };
            if tenure.locate(Item::Topic(&topic.name)).is_served() {
                let batches = reads
                    .get(positions)
                    .into_iter()
                    .flatten()
                    .flatten()
                    .flat_map(|read| &read.batches);
                tenure.note_traffic(&topic.name, batches.map(bytes::Bytes::len).sum());
            } else {
                moved.extend(positions.map(|position| (position, ErrorCode::NotLeaderOrFollower)));
            }
        }
    });
    Denied::with_errors(fetch, moved)
}
