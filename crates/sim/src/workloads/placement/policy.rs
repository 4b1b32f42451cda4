//! The oracles about where the rules put topics and groups. They are not about safety, and change with the rules.

use anabranch_upstream::directory::Item;
use anabranch_upstream::shard::Shard;
use anyhow::{Result, ensure};

use super::{Group, SETTLES, TIED_TOPICS, TOPICS, topic};
use crate::broker::Handle;
use crate::broker::spread::{Location, is_hindered};

fn has(shard: &Shard<Handle>, topic: &str) -> bool {
    shard.locate(Item::Topic(topic)) == Location::Here
}

/// Checks that a group's shard has the group's topics: all of them if it is tied, and else one.
pub(super) fn check_topics(group: &Group, home: &Shard<Handle>) -> Result<()> {
    let needed = if group.is_tied { group.topics.len() } else { 1 };
    ensure!(
        group.topics.iter().filter(|name| has(home, name)).count() >= needed,
        "{SETTLES}: {} is not with its topics",
        group.id
    );
    Ok(())
}

/// Checks that every topic has a shard, and that the shards have as evenly many as the tied group allows. A node that has
/// crashed repeatedly gets none yet.
pub(super) fn check_load(serving: &[Shard<Handle>]) -> Result<()> {
    let count = |shard: &Shard<Handle>| (0..TOPICS).filter(|index| has(shard, &topic(*index))).count();
    let mut loads = Vec::from_iter(
        serving
            .iter()
            .filter(|shard| !is_hindered(shard) || count(shard) > 0)
            .map(count),
    );
    loads.sort_unstable();
    let is_even = loads[loads.len() - 1] <= TIED_TOPICS.max(loads[0] + 2);
    ensure!(
        is_even && loads.iter().sum::<usize>() == TOPICS,
        "{SETTLES}: the shards have {loads:?} topics"
    );
    Ok(())
}
