//! Finds the topics in which the members of a group with a dead-letter topic may be failing at a record.
//!
//! The search for that record must see the group's fetches, so such a topic is tied to the group. The sign needs no fetch:
//! two owners of a partition have left while it had unread records, and its committed offset has not changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::group::{InheritedOffsets, Topics};
use anabranch_core::ids::Offset;
use anabranch_core::node::Node;
use tokio::time::Instant;

use super::Tenure;
use crate::directory::Item;
use crate::directory::table::Names;
use crate::shard::{Host, Shard};
use crate::{lock, placeholder};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How often Kafka is asked whether a group has got on.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A partition is forgotten if no owner has left it for so long. Kubernetes restarts a pod within five minutes.
const MEMORY: Duration = Duration::from_secs(900);

const DEPARTURES_MIN: u32 = 2;

/// The search goes by all that a member has fetched, and takes more failures if it sees only a part. So after a further
/// departure a group with at most so many topics is tied to all of them, for so long.
const WHOLE_TOPICS_MAX: usize = 16;
const WHOLE_TIME: Duration = Duration::from_secs(120);

type Partition = (String, i32);

/// A partition whose committed offset stands before unread records.
struct Stand {
    offset: Offset,
    departures: u32,
    left_at: Instant,
}

#[derive(Default)]
struct Watch {
    /// The partitions of each member, when it was last seen.
    members: BTreeMap<String, BTreeSet<Partition>>,
    stands: BTreeMap<Partition, Stand>,
    polled_at: Option<Instant>,
}

/// The groups of a shard that have a dead-letter topic.
#[derive(Default)]
pub(super) struct Suspects(BTreeMap<String, Watch>);

impl Suspects {
    /// Returns whether a group with so many topics needs them all.
    pub(super) fn needs_all(&self, now: Instant, group: &str, topics: usize) -> bool {
        let mut stands = self
            .0
            .get(group)
            .into_iter()
            .flat_map(|watch| watch.stands.values());
        topics <= WHOLE_TOPICS_MAX
            && stands.any(|stand| stand.departures > DEPARTURES_MIN && now < stand.left_at + WHOLE_TIME)
    }

    pub(super) fn topics_of(&self, group: &str) -> Names {
        let stands = self.0.get(group).into_iter().flat_map(|watch| &watch.stands);
        let suspect = stands.filter(|(_, stand)| stand.departures >= DEPARTURES_MIN);
        suspect.map(|((topic, _), _)| topic.clone()).collect()
    }
}

impl Watch {
    /// Takes the partitions that members have left, each with a count, and where the group stands before unread records.
    fn update(
        &mut self,
        now: Instant,
        left: BTreeMap<Partition, u32>,
        stands_at: impl Fn(&Partition) -> Option<Offset>,
    ) {
        self.stands
            .retain(|at, stand| stands_at(at) == Some(stand.offset) && now < stand.left_at + MEMORY);
        for (at, count) in left {
            if let Some(offset) = stands_at(&at) {
                let departures = count + self.stands.get(&at).map_or(0, |stand| stand.departures);
                self.stands.insert(
                    at,
                    Stand {
                        offset,
                        departures,
                        left_at: now,
                    },
                );
            }
        }
        self.polled_at = Some(now);
    }
}

fn is_watched(node: &Node, group: &str) -> bool {
    node.partitions().dead_letter_topic(group).is_some() && !node.shares().groups().contains_key(group)
}

/// Notes what the members of a group own. Call it before one is removed that may have lived only for a moment.
pub(in crate::shard) fn note_members(shard: &Shard<impl Host>, group: &str) {
    let Some(tenure) = shard.tenure() else { return };
    shard.read(|node| {
        let found = node
            .groups()
            .groups()
            .get(group)
            .filter(|_| is_watched(node, group));
        let members = found
            .and_then(|found| found.consumer())
            .into_iter()
            .flat_map(|one| &one.members);
        for (id, state) in members.filter(|(_, state)| !state.current.assigned.is_empty()) {
            let assigned = state.current.assigned.iter();
            let named = assigned.filter_map(|(topic, all)| Some((&node.topic_by_id(*topic)?.name, all)));
            let owned = named.flat_map(|(name, all)| all.keys().map(move |index| (name.clone(), *index)));
            let mut local = lock(&tenure.local);
            let watch = local.suspects.0.entry(group.to_owned()).or_default();
            watch.members.insert(id.clone(), owned.collect());
        }
    });
}

/// Returns a partition's committed offset, or -1, if records follow it.
fn stands_at(node: &Node, offsets: &InheritedOffsets, (name, index): &Partition) -> Option<Offset> {
    let (topic, logs) = (node.topic_by_name(name)?.id, node.partitions());
    let offset = offsets
        .get(name)
        .and_then(|all| all.get(index))
        .map_or(-1, |one| one.offset);
    (offset.max(logs.log_start(topic, *index)) < logs.high_watermark(topic, *index)).then_some(offset)
}

/// Follows the groups of the shard.
pub(super) async fn run(shard: Shard<impl Host>, tenure: Arc<Tenure>) {
    let mut known = Names::new();
    loop {
        let table = tenure.directory.table();
        let own = table.groups.iter().filter(|(_, one)| one.shard == tenure.shard);
        let mut watched = shard
            .read(|node| Names::from_iter(own.map(|(id, _)| id).filter(|id| is_watched(node, id)).cloned()));
        watched.retain(|id| tenure.has(Item::Group(id)));
        lock(&tenure.local)
            .suspects
            .0
            .retain(|id, _| watched.contains(id));
        for id in &watched {
            // The former shard of the group has had its reasons for these ties.
            let inherited = table.ties.get(id).filter(|_| !known.contains(id));
            check(&shard, &tenure, id, inherited).await;
        }
        known = watched;
        shard.runtime.wait(CHECK_INTERVAL).await;
    }
}

async fn check(shard: &Shard<impl Host>, tenure: &Tenure, id: &str, inherited: Option<&Names>) {
    note_members(shard, id);
    let (mut left, now) = (BTreeMap::<Partition, u32>::new(), shard.now());
    let is_due = shard.read(|node| {
        for topic in inherited
            .into_iter()
            .flatten()
            .filter_map(|name| node.topic_by_name(name))
        {
            left.extend((0..topic.partitions()).map(|index| ((topic.name.clone(), index), DEPARTURES_MIN)));
        }
        let mut local = lock(&tenure.local);
        let watch = local.suspects.0.entry(id.to_owned()).or_default();
        let gone = watch
            .members
            .extract_if(.., |member, _| !node.groups().is_member(id, member));
        for at in gone.flat_map(|(_, owned)| owned) {
            *left.entry(at).or_default() += 1;
        }
        !watch.stands.is_empty() && watch.polled_at.is_none_or(|at| now >= at + POLL_INTERVAL)
    });
    if (is_due || !left.is_empty())
        && let Ok(offsets) = placeholder::committed(&shard.locks.cluster, id, None, false).await
    {
        shard.read(|node| {
            let mut local = lock(&tenure.local);
            let watch = local.suspects.0.entry(id.to_owned()).or_default();
            watch.update(now, left, |at| stands_at(node, &offsets, at));
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_suspect_from_the_second_departure_at_one_offset_until_the_group_gets_on() {
        let (now, mut all) = (crate::kafka::Runtime::default().now(), Suspects::default());
        // Whether a member has left, the offset before unread records, and whether the topic is suspect then.
        for (step, (has_left, offset, expected)) in [
            (true, Some(5), false),
            (true, Some(9), false),
            (false, Some(9), false),
            (true, Some(9), true),
            (false, Some(9), true),
            (false, Some(10), false),
            (true, None, false),
            (true, None, false),
        ]
        .into_iter()
        .enumerate()
        {
            let left = has_left.then(|| (("t".to_owned(), 0), 1)).into_iter().collect();
            all.0
                .entry("g".to_owned())
                .or_default()
                .update(now, left, |_| offset);
            assert_eq!(all.topics_of("g").contains("t"), expected, "step {step}");
        }
    }
}
