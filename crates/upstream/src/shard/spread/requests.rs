//! Places the topics and groups that clients name. Without a directory every function here lets its request pass.

use std::sync::{Arc, Weak};
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::cursor::SliceOffset;
use anabranch_engine::fetch::{Fetch, Reads};
use anabranch_engine::rights::Denied;
use anabranch_wire::ErrorCode;

use super::tenure::WAIT_MAX;
use super::{Location, Tenure, ties};
use crate::directory::Item;
use crate::directory::rules::{self, Wish};
use crate::directory::table::{Names, Table};
use crate::kafka::unless;
use crate::lock;
use crate::shard::{Host, RESERVED_PREFIX, Shard};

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

/// Waits until the table fulfils a wish, or cannot. One write serves all requests that wait.
async fn fulfil(tenure: &Tenure, wish: Wish) {
    let (directory, wish) = (&tenure.directory, Arc::new(wish));
    if wish.is_met(&directory.table()) {
        return;
    }
    {
        let mut wishes = lock(&tenure.wishes);
        wishes.retain(|one| one.strong_count() > 0);
        wishes.push(Arc::downgrade(&wish));
    }
    let place = |table: &Table, wishes: &[Arc<Wish>]| {
        rules::place(
            table,
            &directory.receivers(table),
            tenure.shard,
            wishes.iter().map(Arc::as_ref),
        )
    };
    let all = directory.update(|table| match wish.is_met(table) {
        true => Vec::new(),
        false => place(
            table,
            &Vec::from_iter(lock(&tenure.wishes).iter().filter_map(Weak::upgrade)),
        ),
    });
    unless(directory.wait_for(|table| wish.is_met(table)), all).await;
}

/// Gives these topics a shard. They must exist in Kafka.
pub async fn place_topics(shard: &Shard<impl Host>, names: &[String]) {
    if let Some(tenure) = shard.tenure() {
        let wish = Wish {
            topics: names
                .iter()
                .filter(|name| !name.starts_with(RESERVED_PREFIX))
                .cloned()
                .collect(),
            ..Wish::default()
        };
        shard.runtime.within(PLACE_TIME, fulfil(tenure, wish)).await;
    }
}

/// Places a group that is about to get state and read these adopted topics, and waits briefly for those that it is tied
/// to. If it `is_tied`, that is all. Call it within the group's [`Stay`](super::Stay).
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
    let wish = Wish {
        topics: known(shard, topics),
        group: Some(group.to_owned()),
        ties: Names::new(),
        is_tied,
    };
    admit_for(shard, tenure, group, wish).await
}

/// Does what [`admit`] does for a new group whose topics all have a shard, so that only the group's shard adopts them.
pub(in crate::shard) async fn admit_early(
    shard: &Shard<impl Host>,
    group: &str,
    topics: &[String],
) -> Result<(), Refused> {
    let Some(tenure) = shard.tenure() else {
        return Ok(());
    };
    let table = tenure.directory.table();
    if table.groups.contains_key(group)
        || topics.is_empty()
        || !topics.iter().all(|name| table.topics.contains_key(name))
    {
        return Ok(());
    }
    let wish = Wish {
        topics: topics.iter().cloned().collect(),
        group: Some(group.to_owned()),
        ..Wish::default()
    };
    admit_for(shard, tenure, group, wish).await
}

async fn admit_for(
    shard: &Shard<impl Host>,
    tenure: &Tenure,
    group: &str,
    wish: Wish,
) -> Result<(), Refused> {
    let (directory, item) = (&tenure.directory, Item::Group(group));
    let groups_max = shard.read(|node| node.groups().settings().groups_max);
    let is_full = |table: &Table| table.groups.len() >= groups_max.saturating_mul(2 * table.shards.len());
    if tenure.locate(item) == Location::Unplaced && is_full(&directory.table()) {
        let text = "the deployment has its maximum of groups: delete some, or raise groups.max";
        return Err(Refused::new(ErrorCode::GroupMaxSizeReached, text));
    }
    let is_placed = shard
        .runtime
        .within(WAIT_MAX, fulfil(tenure, wish))
        .await
        .is_some();
    let awaited = directory
        .table()
        .tied_topics(group)
        .filter(|_| is_placed)
        .cloned()
        .unwrap_or_default();
    let is_settled = || match tenure.locate(item) {
        Location::Here => awaited.iter().all(|name| tenure.has(Item::Topic(name))),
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

/// Brings a group together with the topics that it needs for a split, and with `more`. Returns whether they are in this
/// shard now.
pub async fn gather(shard: &Shard<impl Host>, group: &str, more: Option<&str>) -> bool {
    let Some(tenure) = shard.tenure() else { return true };
    let Some(wish) = ties::needs(shard, tenure, group, more) else {
        return more.is_none_or(|name| tenure.has(Item::Topic(name)));
    };
    let needed = if wish.is_tied { &wish.topics } else { &wish.ties }.clone();
    let is_gathered = || needed.iter().all(|name| tenure.has(Item::Topic(name)));
    is_gathered() || (admit_for(shard, tenure, group, wish).await.is_ok() && is_gathered())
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
