//! The load of topics and shards, and the moves that even it out. Pure, like [`super::rules`].

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::rules::{Live, Move, bundles, plurality};
use super::table::{Bundle, Item, Names, Table};

/// What a topic weighs beside its traffic, in bytes per second. So idle topics are spread by number.
const TOPIC_WEIGHT: u64 = 2_000;

/// Below so many bytes per second, traffic is no reason to part a group from its topics, or to warn of ties.
pub(super) const SLIGHT_TRAFFIC: u64 = 100_000;

/// A shard gives work away if it has so many percent of the lightest one's load, until it has no more than the second.
const UNEVEN_PERCENT: u64 = 130;
const EVEN_PERCENT: u64 = 110;

/// A round of moves must shift so many percent of a shard's mean load.
const GAIN_PERCENT_MIN: u64 = 5;

/// The class of 1,024 bytes per second. From there on, eight classes double the traffic.
const FIRST_FINE_CLASS: u8 = 4;
const CLASS_MAX: u8 = 204;

/// Returns the class of a topic that clients use at this rate. Class 0 is that of a topic without clients.
pub(crate) fn class_of(bytes_per_second: u64) -> u8 {
    let fine = (FIRST_FINE_CLASS..=CLASS_MAX).take_while(|class| rate_of(*class) <= bytes_per_second);
    fine.last().unwrap_or(1)
}

/// Returns the bytes per second at which a class begins.
pub(crate) fn rate_of(class: u8) -> u64 {
    match class {
        0 | 1 => 0,
        // Only nodes of 0.3.0 write these two.
        2 => 100_000,
        3 => 10_000_000,
        _ => {
            let step = class.min(CLASS_MAX) - FIRST_FINE_CLASS;
            u64::from(8 + step % 8) << (7 + step / 8)
        }
    }
}

/// Returns the bytes per second of these placed topics.
pub(super) fn traffic<'a>(table: &Table, topics: impl IntoIterator<Item = &'a String>) -> u64 {
    topics
        .into_iter()
        .map(|name| rate_of(table.topics[name].class))
        .sum()
}

fn weight(table: &Table, bundle: &Bundle) -> u64 {
    traffic(table, &bundle.topics) + TOPIC_WEIGHT * bundle.topics.len() as u64
}

/// Returns whether clients use a topic of the bundle.
fn is_active(table: &Table, bundle: &Bundle) -> bool {
    bundle.topics.iter().any(|name| table.topics[name].class > 0)
}

/// Returns whether clients use a topic of the shard.
pub(crate) fn has_active_topic(table: &Table, shard: u16) -> bool {
    table
        .topics
        .values()
        .any(|one| one.shard == shard && one.class > 0)
}

/// Returns whether a group of the bundle has state that a move disturbs.
fn has_ties(table: &Table, bundle: &Bundle) -> bool {
    bundle.groups.iter().any(|id| table.tied_topics(id).is_some())
}

/// The load of each shard that gets work.
pub(super) struct Loads(BTreeMap<u16, u64>);

impl Loads {
    fn of(table: &Table, receivers: &Live, topic_weight: u64) -> Self {
        let mut loads = Self(receivers.iter().map(|shard| (*shard, 0)).collect());
        for topic in table.topics.values() {
            loads.add(topic.shard, topic_weight + rate_of(topic.class));
        }
        loads
    }

    /// Returns the loads by which new topics are placed, and what each adds. It may turn out as busy as the average one.
    pub(super) fn for_new_topics(table: &Table, receivers: &Live) -> (Self, u64) {
        let mean = traffic(table, table.topics.keys()) / table.topics.len().max(1) as u64;
        (
            Self::of(table, receivers, TOPIC_WEIGHT + mean),
            TOPIC_WEIGHT + 2 * mean,
        )
    }

    fn add(&mut self, shard: u16, weight: u64) {
        self.0.entry(shard).and_modify(|load| *load += weight);
    }

    fn lightest(&self) -> Option<(u16, u64)> {
        self.0
            .iter()
            .map(|(shard, load)| (*shard, *load))
            .min_by_key(|(_, load)| *load)
    }

    /// Adds to the lightest shard, and returns it.
    pub(super) fn fill(&mut self, weight: u64) -> Option<u16> {
        let (shard, _) = self.lightest()?;
        self.add(shard, weight);
        Some(shard)
    }
}

/// Plans the moves of all shards. Each narrows the gap between its two shards, so they come to an end.
pub(crate) fn balance(table: &Table, receivers: &Live) -> Vec<Move> {
    let mut loads = Loads::of(table, receivers, TOPIC_WEIGHT);
    let least = loads.lightest().map_or(0, |(_, load)| load);
    let uneven = loads
        .0
        .iter()
        .filter(|(_, load)| 100 * **load > UNEVEN_PERCENT * least);
    let mut donors: BTreeMap<u16, Vec<(u64, u64, Bundle)>> =
        uneven.map(|(shard, _)| (*shard, Vec::new())).collect();
    if donors.is_empty() {
        return Vec::new();
    }
    for bundle in bundles(table) {
        if let Some(home) = bundle.topics.first().map(|name| table.topics[name].shard)
            && let Some(movable) = donors.get_mut(&home)
            && bundle.items().all(|item| table.resides(item, home))
        {
            let cost = 1 + u64::from(has_ties(table, &bundle));
            movable.push((weight(table, &bundle), cost, bundle));
        }
    }
    let (mut moves, mut shifted) = (Vec::new(), 0);
    while let Some((to, low)) = loads.lightest()
        && let Some((&from, movable)) = donors.iter_mut().max_by_key(|(shard, _)| loads.0[*shard])
    {
        let high = loads.0[&from];
        let gain =
            |(size, cost, _): &(u64, u64, Bundle)| (high - low).saturating_sub(*size).min(*size) / cost;
        let best = (0..movable.len()).max_by_key(|at| gain(&movable[*at]));
        let Some(at) = best.filter(|at| gain(&movable[*at]) > 0 && 100 * high > EVEN_PERCENT * low) else {
            donors.remove(&from);
            continue;
        };
        let (size, _, bundle) = movable.remove(at);
        loads.0.insert(from, high - size);
        loads.add(to, size);
        shifted += size;
        moves.push(Move { from, to, bundle });
    }
    let mean = loads.0.values().sum::<u64>() / loads.0.len() as u64;
    if 100 * shifted < GAIN_PERCENT_MIN * mean {
        moves.clear();
    }
    moves
}

/// Returns the planned moves of a shard that may begin. A node that no client has reached yet gets only one bundle with
/// clients: the one that loses least if they cannot follow, of those that are in use now.
pub(crate) fn try_first(
    table: &Table,
    planned: &[Move],
    own: u16,
    is_in_use: impl Fn(&Bundle) -> bool,
) -> Vec<Move> {
    let mut moves = Vec::from_iter(planned.iter().filter(|one| one.from == own).cloned());
    let untried = moves
        .iter()
        .map(|one| one.to)
        .filter(|to| table.is_reached(own) && !table.is_reached(*to));
    let mut candidates = None;
    for to in Live::from_iter(untried) {
        let first = planned
            .iter()
            .find(|one| one.to == to && is_active(table, &one.bundle));
        let is_on_trial = has_active_topic(table, to);
        if is_on_trial || first.is_some() {
            moves.retain(|one| one.to != to);
        }
        if !is_on_trial && first.is_some_and(|first| first.from == own) {
            let candidates = candidates.get_or_insert_with(|| {
                let mut all = bundles(table);
                all.retain(|one| {
                    one.items().all(|item| table.resides(item, own))
                        && is_active(table, one)
                        && is_in_use(one)
                });
                // The members of a group are sure to follow, while a producer may have nothing more to write.
                all.sort_by_cached_key(|one| {
                    Reverse((one.groups.is_empty(), has_ties(table, one), weight(table, one)))
                });
                all
            });
            moves.extend(candidates.pop().map(|bundle| Move {
                from: own,
                to,
                bundle,
            }));
        }
    }
    // A bundle that is on trial stays out of the other moves.
    let mut seen = Bundle::default();
    moves.reverse();
    moves.retain(|one| {
        let is_new = !one.bundle.items().any(|item| seen.contains(item));
        seen.add(&one.bundle);
        is_new
    });
    moves
}

/// Spreads what resides in a shard over the receivers, the heaviest first.
pub(crate) fn evacuate(table: &Table, receivers: &Live, from: u16) -> Vec<Move> {
    let (mut loads, mut parts) = (Loads::of(table, receivers, TOPIC_WEIGHT), Vec::new());
    for mut bundle in bundles(table) {
        let home = match bundle.groups.first() {
            Some(id) if bundle.topics.is_empty() => plurality(table, receivers, &table.groups[id].topics),
            _ => plurality(table, receivers, &bundle.topics),
        };
        bundle.retain(|item| table.resides(item, from));
        if !bundle.is_empty() {
            parts.push((home, weight(table, &bundle), bundle));
        }
    }
    parts.sort_by_key(|(home, size, _)| Reverse((home.is_some(), *size)));
    Vec::from_iter(parts.into_iter().filter_map(|(home, size, bundle)| {
        let to = home
            .inspect(|home| loads.add(*home, size))
            .or_else(|| loads.fill(size))?;
        Some(Move { from, to, bundle })
    }))
}

/// Topics that groups tie to one node, which then has over one and a half times its part of the traffic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Knot {
    /// The node that has most of the topics.
    pub node: i32,
    /// Their part of all traffic, in percent.
    pub percent: u8,
    /// The topics.
    pub topics: Names,
    /// The groups that are tied to several of them.
    pub groups: Names,
}

/// Returns the heaviest knot, if there is one.
pub(super) fn knot(table: &Table, receivers: &Live) -> Option<Knot> {
    let total = Some(traffic(table, table.topics.keys())).filter(|total| *total >= SLIGHT_TRAFFIC)?;
    let joins_topics = |item: Item<'_>| match item {
        Item::Group(id) => table.tied_topics(id).is_some_and(|tied| tied.len() > 1),
        Item::Topic(_) => true,
    };
    let mut all = bundles(table);
    all.iter_mut().for_each(|bundle| bundle.retain(joins_topics));
    let tied = all.into_iter().filter(|bundle| !bundle.groups.is_empty());
    let Bundle { topics, groups } = tied.max_by_key(|bundle| traffic(table, &bundle.topics))?;
    let (bytes, shard) = (traffic(table, &topics), plurality(table, receivers, &topics)?);
    (2 * receivers.len() as u64 * bytes > 3 * total).then(|| Knot {
        node: table.shards[&shard].node,
        percent: (100 * bytes / total) as u8,
        topics,
        groups,
    })
}
