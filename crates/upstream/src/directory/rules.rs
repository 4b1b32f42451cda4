//! Decides where topics and groups belong. Every function is pure, so all nodes with one table reach one result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::table::{Bundle, Change, GroupEntry, Item, Names, Phase, ShardEntry, Table, TopicEntry};

/// Shards that serve, and whose node is alive.
pub(crate) type Live = BTreeSet<u16>;

/// A group that is not tied keeps its topics together only in a bundle of at most so many.
const LOOSE_TOPICS_MAX: usize = 4;

/// The bytes per second at which the classes above 0 begin.
const CLASSES: [u64; 3] = [1, 100_000, 10_000_000];

/// Returns the class of a topic with this traffic. Topics of one class count as equally busy.
pub(crate) fn traffic_class(bytes_per_second: u64) -> u8 {
    CLASSES.partition_point(|least| *least <= bytes_per_second) as u8
}

/// Gives a node a shard unless it has one: the lowest free one below `shards`, or else one whose node is gone.
pub(crate) fn take_shard(table: &Table, node: i32, nodes: &BTreeSet<i32>, shards: u16) -> Option<Change> {
    let free = (0..shards).find(|shard| !table.shards.contains_key(shard));
    let fresh = free.map(|shard| {
        (
            shard,
            ShardEntry {
                node,
                term: -1,
                phase: Phase::Starting,
            },
        )
    });
    let mut open = table.shards.iter().filter(|(_, one)| one.phase != Phase::Closing);
    let orphan = open
        .find(|(_, one)| !nodes.contains(&one.node))
        .map(|(shard, one)| (*shard, ShardEntry { node, ..*one }));
    let (shard, entry) = fresh.or(orphan).filter(|_| table.shard_at(node).is_none())?;
    Some(Change::Shard(shard, Some(entry)))
}

/// Returns the live shard whose node is the standby of `shard`: the next one, in a ring.
pub(crate) fn standby(live: &Live, shard: u16) -> Option<u16> {
    live.range(shard + 1..).chain(live.range(..shard)).next().copied()
}

/// Returns the shard that clients are sent to for a name without an entry. A change of `live` moves few names.
pub(crate) fn by_hash(live: &Live, name: &str) -> Option<u16> {
    let of_name = u64::from(crc32c::crc32c(name.as_bytes()));
    let mix = |x: u64| (x ^ (x >> 29)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    live.iter()
        .copied()
        .max_by_key(|shard| mix(mix(mix((of_name << 16) | u64::from(*shard)))))
}

/// The number of topics in each live shard.
struct Loads(BTreeMap<u16, usize>);

impl Loads {
    fn of(table: &Table, live: &Live) -> Self {
        let mut loads = Self::empty(live);
        table.topics.values().for_each(|topic| loads.add(topic.shard, 1));
        loads
    }

    fn empty(live: &Live) -> Self {
        Self(live.iter().map(|shard| (*shard, 0)).collect())
    }

    fn add(&mut self, shard: u16, topics: usize) {
        self.0.entry(shard).and_modify(|load| *load += topics);
    }

    fn lightest(&self) -> Option<u16> {
        self.0
            .iter()
            .min_by_key(|(_, load)| **load)
            .map(|(shard, _)| *shard)
    }

    /// Adds topics to the shard with the fewest, and returns it.
    fn fill(&mut self, topics: usize) -> Option<u16> {
        self.lightest().inspect(|shard| self.add(*shard, topics))
    }
}

/// Gives each of these topics that has no entry to the shard with the fewest.
pub(crate) fn place_topics(table: &Table, live: &Live, names: &Names) -> Vec<Change> {
    let (new, mut loads) = (
        names.iter().filter(|name| !table.topics.contains_key(*name)),
        None,
    );
    Vec::from_iter(new.filter_map(|name| {
        let shard = loads.get_or_insert_with(|| Loads::of(table, live)).fill(1)?;
        Some(Change::Topic(name.clone(), Some(TopicEntry { shard, class: 0 })))
    }))
}

/// Returns the live shard that has most of these topics.
fn plurality(table: &Table, live: &Live, topics: &Names) -> Option<u16> {
    let mut counts = Loads::empty(live);
    topics
        .iter()
        .filter_map(|name| table.topics.get(name))
        .for_each(|topic| counts.add(topic.shard, 1));
    let used = counts.0.into_iter().filter(|(_, count)| *count > 0);
    used.min_by_key(|(_, count)| Reverse(*count))
        .map(|(shard, _)| shard)
}

/// Notes that a group reads these topics too. A new group goes where most of them are, or else stays at `asked`.
pub(crate) fn place_group(
    table: &Table,
    live: &Live,
    asked: u16,
    id: &str,
    topics: &Names,
    is_tied: bool,
) -> Vec<Change> {
    let changes = place_topics(table, live, topics);
    if !changes.is_empty() {
        return changes;
    }
    let entry = match table.groups.get(id) {
        Some(old) if old.is_tied >= is_tied && old.topics.is_superset(topics) => return Vec::new(),
        Some(old) => GroupEntry {
            shard: old.shard,
            topics: &old.topics | topics,
            is_tied: old.is_tied || is_tied,
        },
        None => match plurality(table, live, topics).or(live.get(&asked).copied()) {
            Some(shard) => GroupEntry {
                shard,
                topics: topics.clone(),
                is_tied,
            },
            None => return Vec::new(),
        },
    };
    vec![Change::Group(id.to_owned(), Some(entry))]
}

/// Divides all topics and groups into the bundles that belong in one shard each.
pub(crate) fn bundles(table: &Table) -> Vec<Bundle> {
    let mut index_of: BTreeMap<&String, usize> = table.topics.keys().zip(0..).collect();
    let mut sets = Vec::from_iter(table.topics.keys().map(|name| vec![name]));
    for is_tied in [true, false] {
        for group in table.groups.values().filter(|group| group.is_tied == is_tied) {
            let joined =
                BTreeSet::from_iter(group.topics.iter().filter_map(|name| index_of.get(name).copied()));
            let fits = is_tied || joined.iter().map(|at| sets[*at].len()).sum::<usize>() <= LOOSE_TOPICS_MAX;
            let Some(largest) = joined
                .iter()
                .copied()
                .max_by_key(|at| sets[*at].len())
                .filter(|_| fits)
            else {
                continue;
            };
            for other in joined.into_iter().filter(|at| *at != largest) {
                for name in std::mem::take(&mut sets[other]) {
                    index_of.insert(name, largest);
                    sets[largest].push(name);
                }
            }
        }
    }
    let mut all = Vec::from_iter(sets.into_iter().map(|set| Bundle {
        topics: set.into_iter().cloned().collect(),
        groups: Names::new(),
    }));
    for (id, group) in &table.groups {
        // A group that spans bundles goes with one of its own shard, if it can.
        let placed = group.topics.iter().filter(|name| index_of.contains_key(name));
        let anchor = placed.min_by_key(|name| table.topics[*name].shard != group.shard);
        let at = anchor.map_or(all.len(), |name| index_of[name]);
        if at == all.len() {
            all.push(Bundle::default());
        }
        all[at].groups.insert(id.clone());
    }
    all.retain(|bundle| !bundle.is_empty());
    all
}

/// What one shard is to give away, by receiver.
pub(crate) type Moves = BTreeMap<u16, Bundle>;

/// The moves of one shard.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Its parts of bundles that are mostly elsewhere.
    pub(crate) gather: Vec<(u16, Bundle)>,
    /// Bundles that even out the load.
    pub(crate) balance: Vec<(u16, Bundle)>,
}

fn class_of(table: &Table, bundle: &Bundle) -> u8 {
    bundle
        .topics
        .iter()
        .map(|name| table.topics[name].class)
        .max()
        .unwrap_or(0)
}

/// Plans for all shards, and returns the moves of `own`.
///
/// The busiest class is spread first, and each further one fills up. A bundle moves only if its receiver then has fewer
/// topics than its shard had, so the moves come to an end.
pub(crate) fn plan(table: &Table, live: &Live, own: u16) -> Plan {
    let (mut plan, mut loads) = (Plan::default(), Loads::empty(live));
    let mut by_class = BTreeMap::<u8, Vec<(u16, Bundle)>>::new();
    for bundle in bundles(table) {
        let Some(home) = plurality(table, live, &bundle.topics) else {
            continue;
        };
        if home != own && bundle.items().any(|item| table.resides(item, own)) {
            let mut part = bundle.clone();
            part.retain(|item| table.resides(item, own));
            plan.gather.push((home, part));
        }
        by_class
            .entry(class_of(table, &bundle))
            .or_default()
            .push((home, bundle));
    }
    for mut all in by_class.into_values().rev() {
        // Moves take from the end: large bundles first, and of those the ones whose groups are disturbed least.
        let tied = |bundle: &Bundle| {
            bundle
                .groups
                .iter()
                .filter(|id| table.groups[*id].is_tied)
                .count()
        };
        all.sort_by_cached_key(|(_, bundle)| {
            (bundle.topics.len(), Reverse((tied(bundle), bundle.groups.len())))
        });
        let mut movable = BTreeMap::<u16, Vec<Bundle>>::new();
        for (home, bundle) in all {
            loads.add(home, bundle.topics.len());
            if bundle.items().all(|item| table.resides(item, home)) {
                movable.entry(home).or_default().push(bundle);
            }
        }
        while let Some(to) = loads.lightest()
            && let Some((&from, left)) = movable
                .iter_mut()
                .filter(|(_, left)| !left.is_empty())
                .max_by_key(|(shard, _)| loads.0[*shard])
            && let Some(bundle) = left.pop()
        {
            let size = bundle.topics.len();
            if loads.0[&to] + size < loads.0[&from] {
                loads.add(to, size);
                loads.0.entry(from).and_modify(|load| *load -= size);
                plan.balance.extend((from == own).then_some((to, bundle)));
            }
        }
    }
    plan
}

/// Spreads what resides in a closing shard over the live ones.
pub(crate) fn evacuate(table: &Table, live: &Live, closing: u16) -> Moves {
    let (mut moves, mut loads, mut all) = (Moves::new(), Loads::empty(live), bundles(table));
    let leaves = |item: Item<'_>| table.resides(item, closing);
    let home_of = |bundle: &Bundle| plurality(table, live, &bundle.topics);
    all.sort_by_cached_key(|bundle| {
        Reverse((
            class_of(table, bundle),
            home_of(bundle).is_some(),
            bundle.topics.len(),
        ))
    });
    for mut bundle in all {
        let Some(to) = home_of(&bundle).or(loads.lightest()) else {
            break;
        };
        loads.add(to, bundle.topics.len());
        bundle.retain(leaves);
        if !bundle.is_empty() {
            moves.entry(to).or_default().add(&bundle);
        }
    }
    moves
}
