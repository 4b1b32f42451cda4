//! Which topics must be in a group's shard, because the shard has to see the group's fetches of them.
//!
//! A share group needs all its topics, and so does a group that has a rate limit, a deferral, a brake on a key or keepers.
//! A consumer group needs those that it has split or that a split would help, and those
//! in which it has a record to skip, to [find](super::suspects) or to replay after a reset. Signs against a split can show in any topic, so a
//! group that is not declared needs all topics while it needs one for a split. A group that the node may rebalance also
//! needs the topics in which it has a partition without a commit, whose next owner looks up where to begin.

use anabranch_core::elastic::{self, MemberState};
use anabranch_core::group::Effects;
use anabranch_core::node::Node;
use anabranch_engine::journal::Appender;

use super::Tenure;
use crate::directory::Item;
use crate::directory::rules::Wish;
use crate::directory::table::Names;
use crate::lock;
use crate::shard::{Host, Locked, Shard};

/// Returns the topics in which the planner would consider a split if they were here, and it saw the members fetch.
fn worth_splitting(core: &mut Locked<'_, impl Appender>, tenure: &Tenure, id: &str, is_held: bool) -> Names {
    let mut found = None;
    core.group(|groups, topics, now| {
        if is_held || groups.is_wanted(id) || groups.would_split(now, topics, id) {
            found = groups.snapshot_for_placement(now, topics, id);
        }
        Effects::default()
    });
    let Some(mut snapshot) = found else {
        return Names::new();
    };
    snapshot.unrevocable.clear();
    for member in snapshot
        .members
        .values_mut()
        .filter(|one| one.state == MemberState::Paused)
    {
        member.state = MemberState::Drained;
    }
    // The topics of a held group are excluded while they are elsewhere.
    for (id, topic) in &snapshot.topics {
        if is_held && !tenure.has(Item::Topic(&topic.name)) {
            snapshot.limits.lift_topic(*id);
        }
    }
    let candidates = elastic::plan(&snapshot).uncounted.into_iter();
    candidates
        .filter_map(|one| Some(snapshot.topics.get(&one.topic)?.name.clone()))
        .collect()
}

/// Returns the topics in which a group has a record that it has yet to skip, or searches for one.
fn with_failing_records(node: &Node, id: &str) -> Names {
    let groups = node.groups();
    let skipped = groups
        .groups()
        .get(id)
        .into_iter()
        .flat_map(|group| &group.skipped);
    let ahead = skipped.filter(|(key, offsets)| groups.committed(id, **key).as_ref() <= offsets.last());
    let sought = groups.failing_records(id).into_iter().map(|record| record.key.0);
    let topics = ahead.map(|(key, _)| key.0).chain(sought);
    topics
        .filter_map(|topic| Some(node.topic_by_id(topic)?.name.clone()))
        .collect()
}

/// Returns what a group needs now, if it is about to split or skip in `more`; `None` if the engine does not have the group.
pub(super) fn needs(shard: &Shard<impl Host>, tenure: &Tenure, id: &str, more: Option<&str>) -> Option<Wish> {
    let is_held = shard.locks.is_held(id);
    shard.host.with(|core| {
        let node = core.node();
        let mut wish = Wish {
            group: Some(id.to_owned()),
            topics: node.topics_read_by(id),
            ..Wish::default()
        };
        if let Some(group) = node.shares().groups().get(id) {
            wish.is_tied = !group.members().is_empty();
            return Some(wish);
        }
        // The entry of a group that has expired still leads to its history.
        if !node.groups().groups().contains_key(id) && !node.groups().histories().contains_key(id) {
            return None;
        }
        wish.ties = node.topics_split_by(id);
        wish.ties.extend(more.map(str::to_owned));
        if !wish.topics.iter().all(|name| tenure.has(Item::Topic(name))) {
            wish.ties.extend(worth_splitting(core, tenure, id, is_held));
        }
        // One bucket has to see all its fetches.
        let node = core.node();
        let brakes = node.groups().brakes(id);
        wish.is_tied = brakes.limits_any();
        // A layout moves all its partitions, and must see which members consume.
        wish.is_tied |= node.groups().is_deferring(id)
            || brakes.has_keys()
            || node.groups().key_layout(&node.partitions(), id).is_some();
        // Loud keys are found by counting records, which only the node of their topic does.
        wish.is_tied |= node.has_keepers(id);
        wish.ties.extend(with_failing_records(core.node(), id));
        let node = core.node();
        if is_held || node.groups().is_wanted(id) || !wish.ties.is_empty() {
            let topics = node.groups().topics_without_commit(&node.partitions(), id);
            let found = topics.into_iter().filter_map(|topic| node.topic_by_id(topic));
            wish.ties.extend(found.map(|topic| topic.name.clone()));
        }
        let replayed = node.groups().replayed_topics(id).into_iter();
        wish.ties
            .extend(replayed.filter_map(|topic| Some(node.topic_by_id(topic)?.name.clone())));
        wish.ties.extend(lock(&tenure.local).suspects.topics_of(id));
        wish.topics.extend(wish.ties.iter().cloned());
        Some(wish)
    })
}
