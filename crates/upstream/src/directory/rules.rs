//! Decides where topics and groups belong. Every function is pure, so all nodes with one table reach one result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::load::{Loads, SLIGHT_TRAFFIC, traffic};
use super::table::{Bundle, Change, GroupEntry, Item, Names, Phase, ShardEntry, Table, TopicEntry};

/// Shards that serve, and whose node is alive.
pub(crate) type Live = BTreeSet<u16>;

/// Up to so many topics that are read together begin in one shard, and stay together unless they are busy.
const LOOSE_TOPICS_MAX: usize = 4;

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

/// What a request needs of the table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Wish {
    /// These topics have a shard.
    pub(crate) topics: Names,
    /// This group has one, and reads them.
    pub(crate) group: Option<String>,
    /// The group is tied to these of them.
    pub(crate) ties: Names,
    /// It is tied to all that it reads.
    pub(crate) is_tied: bool,
}

impl Wish {
    pub(crate) fn is_met(&self, table: &Table) -> bool {
        self.topics.iter().all(|name| table.topics.contains_key(name))
            && self.group.as_ref().is_none_or(|id| {
                table.groups.get(id).is_some_and(|entry| {
                    entry.is_tied >= self.is_tied
                        && entry.topics.is_superset(&self.topics)
                        && (self.ties.is_empty()
                            || table
                                .tied_topics(id)
                                .is_some_and(|tied| tied.is_superset(&self.ties)))
                })
            })
    }
}

/// Fulfils wishes in one write, of each group the first. A new group goes where most of its topics are, or else stays at
/// `asked`. So nothing has to move for it.
pub(crate) fn place<'a>(
    table: &Table,
    receivers: &Live,
    asked: u16,
    wishes: impl IntoIterator<Item = &'a Wish>,
) -> Vec<Change> {
    let Some(first) = receivers.first() else {
        return Vec::new();
    };
    let (mut changes, mut loads) = (Vec::new(), None);
    let (mut placed, mut groups) = (BTreeMap::<&String, u16>::new(), BTreeSet::new());
    for wish in wishes.into_iter().filter(|wish| !wish.is_met(table)) {
        let is_new = |name: &&String| !table.topics.contains_key(*name) && !placed.contains_key(name);
        let new = Vec::from_iter(wish.topics.iter().filter(is_new));
        let together = if new.len() <= LOOSE_TOPICS_MAX {
            LOOSE_TOPICS_MAX
        } else {
            1
        };
        for names in new.chunks(together) {
            let (loads, each) = loads.get_or_insert_with(|| Loads::for_new_topics(table, receivers));
            let shard = loads.fill(*each * names.len() as u64).unwrap_or(*first);
            placed.extend(names.iter().map(|name| (*name, shard)));
        }
        let Some(id) = wish.group.as_ref().filter(|id| groups.insert(*id)) else {
            continue;
        };
        let shard_of = |name: &String| placed.get(name).copied().or(table.shard_of(Item::Topic(name)));
        let mut entry = table.groups.get(id).cloned().unwrap_or_else(|| GroupEntry {
            shard: most_frequent(receivers, wish.topics.iter().filter_map(shard_of))
                .unwrap_or(*receivers.get(&asked).unwrap_or(first)),
            topics: Names::new(),
            is_tied: false,
        });
        entry.topics.extend(wish.topics.iter().cloned());
        entry.is_tied |= wish.is_tied;
        changes.push(Change::Group(id.clone(), Some(entry)));
        if !wish.ties.is_empty() {
            let ties = table
                .ties
                .get(id)
                .map_or_else(|| wish.ties.clone(), |old| old | &wish.ties);
            changes.push(Change::Ties(id.clone(), Some(ties)));
        }
    }
    let entry = |shard| Some(TopicEntry { shard, class: 0 });
    changes.extend(
        placed
            .into_iter()
            .map(|(name, shard)| Change::Topic(name.clone(), entry(shard))),
    );
    changes
}

/// Of equals it returns the lowest: all nodes must send a bundle to the same shard.
fn most_frequent(receivers: &Live, shards: impl Iterator<Item = u16>) -> Option<u16> {
    let mut counts = BTreeMap::<u16, usize>::new();
    for shard in shards.filter(|shard| receivers.contains(shard)) {
        *counts.entry(shard).or_default() += 1;
    }
    let (shard, _) = counts.into_iter().min_by_key(|(_, count)| Reverse(*count))?;
    Some(shard)
}

/// Returns the receiver that has most of these topics.
pub(super) fn plurality(table: &Table, receivers: &Live, topics: &Names) -> Option<u16> {
    most_frequent(
        receivers,
        topics.iter().filter_map(|name| table.shard_of(Item::Topic(name))),
    )
}

/// Disjoint sets of all placed topics.
struct Sets<'a> {
    index_of: BTreeMap<&'a String, usize>,
    sets: Vec<Vec<&'a String>>,
}

impl<'a> Sets<'a> {
    fn indexes(&self, topics: &Names) -> BTreeSet<usize> {
        topics
            .iter()
            .filter_map(|name| self.index_of.get(name).copied())
            .collect()
    }

    fn members<'b>(&'b self, indexes: &'b BTreeSet<usize>) -> impl Iterator<Item = &'a String> + 'b {
        indexes.iter().flat_map(|at| &self.sets[*at]).copied()
    }

    fn join(&mut self, indexes: &BTreeSet<usize>) {
        let Some(largest) = indexes.iter().copied().max_by_key(|at| self.sets[*at].len()) else {
            return;
        };
        for other in indexes.iter().filter(|at| **at != largest) {
            for name in std::mem::take(&mut self.sets[*other]) {
                self.index_of.insert(name, largest);
                self.sets[largest].push(name);
            }
        }
    }
}

/// Divides all topics and groups into the bundles that move as one. Only one that ties have made can span shards.
pub(crate) fn bundles(table: &Table) -> Vec<Bundle> {
    let mut sets = Sets {
        index_of: table.topics.keys().zip(0..).collect(),
        sets: table.topics.keys().map(|name| vec![name]).collect(),
    };
    for tied in table.groups.keys().filter_map(|id| table.tied_topics(id)) {
        sets.join(&sets.indexes(tied));
    }
    let part = traffic(table, table.topics.keys()) / table.shards.len().max(1) as u64;
    for group in table
        .groups
        .values()
        .filter(|group| group.topics.len() <= LOOSE_TOPICS_MAX)
    {
        let indexes = sets.indexes(&group.topics);
        let fits = sets.members(&indexes).nth(LOOSE_TOPICS_MAX).is_none()
            && sets
                .members(&indexes)
                .all(|name| table.topics[name].shard == group.shard)
            && traffic(table, sets.members(&indexes)) <= SLIGHT_TRAFFIC.max(part / 4);
        if fits {
            sets.join(&indexes);
        }
    }
    let Sets { index_of, sets } = sets;
    let mut all = Vec::from_iter(sets.into_iter().map(|set| Bundle {
        topics: set.into_iter().cloned().collect(),
        groups: Names::new(),
    }));
    for (id, group) in &table.groups {
        let tied = table.tied_topics(id).into_iter().flatten();
        let near = group
            .topics
            .iter()
            .filter(|name| table.shard_of(Item::Topic(name)) == Some(group.shard));
        let at = tied
            .chain(near)
            .find_map(|name| index_of.get(name).copied())
            .unwrap_or(all.len());
        if at == all.len() {
            all.push(Bundle::default());
        }
        all[at].groups.insert(id.clone());
    }
    all.retain(|bundle| !bundle.is_empty());
    all
}

/// Topics and groups that are to change shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) from: u16,
    pub(crate) to: u16,
    pub(crate) bundle: Bundle,
}

/// Joins the bundles of moves by receiver.
pub(crate) fn by_receiver(moves: impl IntoIterator<Item = Move>) -> BTreeMap<u16, Bundle> {
    let mut all = BTreeMap::<u16, Bundle>::new();
    for one in moves {
        all.entry(one.to).or_default().add(&one.bundle);
    }
    all
}

/// Returns the moves of a shard that bring groups together with the topics that they are tied to.
pub(crate) fn gather(table: &Table, receivers: &Live, from: u16) -> Vec<Move> {
    let is_apart = |(id, group): (&String, &GroupEntry)| {
        let mut tied = table.tied_topics(id).into_iter().flatten();
        tied.any(|name| {
            table
                .topics
                .get(name)
                .is_some_and(|topic| topic.shard != group.shard)
        })
    };
    if !table.groups.iter().any(is_apart) {
        return Vec::new();
    }
    Vec::from_iter(bundles(table).into_iter().filter_map(|mut bundle| {
        let to = plurality(table, receivers, &bundle.topics).filter(|home| *home != from)?;
        bundle.retain(|item| table.resides(item, from));
        (!bundle.is_empty()).then_some(Move { from, to, bundle })
    }))
}

/// Returns the moves of a shard's groups that read none of its topics. The planner judges a group by its fetches.
pub(crate) fn follow_topics(table: &Table, receivers: &Live, from: u16) -> Vec<Move> {
    let is_near = |name: &String| table.shard_of(Item::Topic(name)) == Some(from);
    let apart = table.groups.iter().filter(|(id, group)| {
        group.shard == from && table.tied_topics(id).is_none() && !group.topics.iter().any(is_near)
    });
    Vec::from_iter(apart.filter_map(|(id, group)| {
        let bundle = Bundle {
            topics: Names::new(),
            groups: [id.clone()].into(),
        };
        Some(Move {
            from,
            to: plurality(table, receivers, &group.topics)?,
            bundle,
        })
    }))
}
