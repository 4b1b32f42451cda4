//! The tasks of an owner: they keep the table's entries of its shard true, and start the moves that the rules ask for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::group::Effects;
use anabranch_core::node::Node;
use tokio::time::Instant;

use super::{Location, Tenure, moves, publish_settings};
use crate::directory::Item;
use crate::directory::rules::{self, Live, Moves, Plan};
use crate::directory::table::{Bundle, Change, GroupEntry, Names, Phase, ShardEntry, Table, TopicEntry};
use crate::lock;
use crate::shard::{Host, Shard, topics};

const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// The load must be uneven for so long before anything moves: the shards report their traffic at different times.
const BALANCE_DELAY: Duration = Duration::from_millis(2_500);

/// A group's entry keeps topics, and its tie, for so long after the group has ceased to need them.
const GROUP_LINGER: Duration = Duration::from_secs(30);

/// A topic keeps its class for so long after its traffic has fallen. Its entry stays for as long after its last use.
const TOPIC_LINGER: Duration = Duration::from_secs(300);

/// Starts the tasks, if the shard has a directory. Call it just before the shard serves.
pub(in crate::shard) fn start(shard: &Shard<impl Host>) {
    let Some(tenure) = shard.tenure() else { return };
    shard.host.with(|core| moves::set_led_topics(tenure, core));
    shard.spawn(follow(shard.clone(), Arc::clone(tenure)));
    shard.spawn(watch_foreign_topics(shard.clone(), Arc::clone(tenure)));
    let upkeep = Upkeep {
        shard: shard.clone(),
        tenure: Arc::clone(tenure),
        reviewed_at: shard.now(),
        groups: BTreeMap::new(),
        topics: BTreeMap::new(),
        planned: Default::default(),
        uneven_since: None,
    };
    shard.spawn(upkeep.run());
}

/// Brings each new table to the engine, and ends the term when the table does.
async fn follow(shard: Shard<impl Host>, tenure: Arc<Tenure>) {
    let mut settings = Arc::default();
    loop {
        let table = tenure.directory.table();
        if !table.is_owned(tenure.shard, tenure.term) {
            return shard.lease.end();
        }
        if !Arc::ptr_eq(&settings, &table.settings) {
            settings = Arc::clone(&table.settings);
            shard.update(|update| tenure.merge_settings(update));
        }
        shard.host.with(|core| moves::set_led_topics(&tenure, core));
        tenure
            .directory
            .wait_for(|next| next.version > table.version)
            .await;
    }
}

/// Asks Kafka about the topics that the engine needs although no client names them here.
async fn watch_foreign_topics(shard: Shard<impl Host>, tenure: Arc<Tenure>) {
    let mut adopted = Names::new();
    loop {
        let table = tenure.directory.table();
        // A changelog topic shows the planner that its group keeps state by partition.
        let wanted = table
            .topics
            .iter()
            .filter(|(name, entry)| entry.shard == tenure.shard || name.contains("changelog"));
        let wanted = Names::from_iter(wanted.map(|(name, _)| name.clone()));
        let is_due = |name: &&String| !adopted.contains(*name) || table.topics[*name].shard != tenure.shard;
        let missing = topics::missing(&shard, wanted.iter().filter(is_due).map(String::as_str));
        if topics::adopt(&shard, &missing).await.is_ok() {
            adopted = wanted;
        }
        let read = table
            .groups
            .values()
            .filter(|group| group.shard == tenure.shard)
            .flat_map(|group| &group.topics);
        let foreign = Names::from_iter(
            read.filter(|name| !table.resides(Item::Topic(name), tenure.shard))
                .cloned(),
        );
        let logs = shard.read(|node| {
            Vec::from_iter(
                foreign
                    .iter()
                    .filter_map(|name| node.topic_by_name(name))
                    .flat_map(|topic| topic.logs.clone()),
            )
        });
        shard.logs.refresh(&logs).await;
        shard.runtime.wait(REVIEW_INTERVAL).await;
    }
}

/// The traffic of a topic since it last justified its entry.
struct Lull {
    since: Instant,
    /// The highest class since then; `None` if the topic was not in use.
    peak: Option<u8>,
}

struct Upkeep<H> {
    shard: Shard<H>,
    tenure: Arc<Tenure>,
    reviewed_at: Instant,
    /// Since when the entry of a group has had more than the group needs.
    groups: BTreeMap<String, Instant>,
    topics: BTreeMap<String, Lull>,
    /// The last plan, with the version and the shards that it was made for.
    planned: (u64, Live, Plan),
    uneven_since: Option<Instant>,
}

impl<H: Host> Upkeep<H> {
    async fn run(mut self) {
        let (shard, tenure) = (self.shard.clone(), Arc::clone(&self.tenure));
        let serving = |table: &Table| {
            let entry = table
                .shards
                .get(&tenure.shard)
                .filter(|entry| entry.phase == Phase::Starting);
            Vec::from_iter(entry.map(|entry| {
                Change::Shard(
                    tenure.shard,
                    Some(ShardEntry {
                        phase: Phase::Serving,
                        ..*entry
                    }),
                )
            }))
        };
        tenure.update(serving).await;
        loop {
            let version = tenure.directory.table().version;
            self.start_arrivals();
            if shard.now() >= self.reviewed_at + REVIEW_INTERVAL {
                self.review().await;
            }
            if shard.lease.holds() {
                self.start_departures().await;
            }
            shard
                .runtime
                .within(
                    REVIEW_INTERVAL / 4,
                    tenure.directory.wait_for(|table| table.version > version),
                )
                .await;
        }
    }

    fn start_arrivals(&self) {
        // In this order: an arrival is listed until the table no longer has its transfer.
        let (mut local, table) = (lock(&self.tenure.local), self.tenure.directory.table());
        let own = table
            .transfers
            .iter()
            .filter(|(_, one)| one.to == self.tenure.shard && table.is_owned(one.to, self.tenure.term));
        for (id, transfer) in own {
            if local.arriving.insert(*id, transfer.bundle.clone()).is_none() {
                self.shard.spawn(moves::arrive(
                    self.shard.clone(),
                    Arc::clone(&self.tenure),
                    *id,
                    transfer.clone(),
                ));
            }
        }
    }

    async fn start_departures(&mut self) {
        let (shard, tenure, table) = (&self.shard, &self.tenure, self.tenure.directory.table());
        let live = tenure.directory.live(&table);
        if (self.planned.0, &self.planned.1) != (table.version, &live) {
            self.planned = (
                table.version,
                live.clone(),
                rules::plan(&table, &live, tenure.shard),
            );
        }
        let (plan, now) = (&self.planned.2, shard.now());
        self.uneven_since = (!plan.balance.is_empty()).then(|| self.uneven_since.unwrap_or(now));
        let is_due = self
            .uneven_since
            .is_some_and(|since| now >= since + BALANCE_DELAY);
        let calm = plan
            .balance
            .iter()
            .filter(|(_, bundle)| is_due && bundle.groups.iter().all(|id| shard.locks.is_calm(id)));
        let mut all = Moves::new();
        for (to, bundle) in plan.gather.iter().chain(calm) {
            if bundle.items().all(|item| tenure.has(item)) {
                all.entry(*to).or_default().add(bundle);
            }
        }
        for (to, bundle) in all {
            // An earlier departure may have taken a part of it along.
            if bundle.items().all(|item| tenure.has(item)) {
                moves::depart(shard, tenure, to, bundle).await;
            }
        }
    }

    async fn review(&mut self) {
        let (tenure, before) = (Arc::clone(&self.tenure), self.tenure.directory.table());
        lock(&tenure.local).stays.retain(|_, stay| stay.is_in_use());
        let mut changes = self.review_groups(&before);
        changes.extend(self.review_topics(&before, &changes));
        // A request may change an entry meanwhile, and knows better.
        let is_current = |table: &Table, change: &Change| match change {
            Change::Group(id, _) => table.groups.get(id) == before.groups.get(id),
            Change::Topic(name, new) => {
                table.topics.get(name) == before.topics.get(name)
                    && match new {
                        Some(new) => table
                            .shards
                            .get(&new.shard)
                            .is_some_and(|one| one.phase == Phase::Serving),
                        None => table.groups.values().all(|group| !group.topics.contains(name)),
                    }
            }
            _ => false,
        };
        let decide = |table: &Table| {
            changes.retain(|change| is_current(table, change));
            changes.clone()
        };
        tenure.update(decide).await;
        lock(&tenure.local).leaving = Bundle::default();
        if tenure.has_unpublished_settings() {
            publish_settings(&self.shard).await;
        }
    }

    /// Returns the entry that a group needs now; `None` if the engine does not have the group.
    fn needed(&self, id: &str) -> Option<GroupEntry> {
        let is_held = self.shard.locks.is_held(id);
        self.shard.host.with(|core| {
            let node = core.node();
            let share_group = node.shares().groups().get(id);
            if share_group.is_none() && !node.groups().groups().contains_key(id) {
                return None;
            }
            let topics = node.topics_read_by(id);
            // The search for a failing record must see the group's fetches.
            let is_watched = share_group.is_none() && node.share_settings(id).dead_letter_topic.is_some();
            let mut is_tied = is_held
                || is_watched
                || node.groups().has_own_state(id)
                || share_group.is_some_and(|group| !group.members().is_empty());
            if !is_tied && !topics.iter().all(|name| self.tenure.has(Item::Topic(name))) {
                core.group(|groups, topics, now| {
                    is_tied = groups.would_split(now, topics, id);
                    Effects::default()
                });
            }
            Some(GroupEntry {
                shard: self.tenure.shard,
                topics,
                is_tied,
            })
        })
    }

    fn review_groups(&mut self, table: &Table) -> Vec<Change> {
        let (now, before, mut changes) = (self.shard.now(), std::mem::take(&mut self.groups), Vec::new());
        for (id, entry) in table
            .groups
            .iter()
            .filter(|(_, entry)| entry.shard == self.tenure.shard)
        {
            if !self.tenure.has(Item::Group(id)) {
                continue;
            }
            let since = before.get(id).copied().unwrap_or(now);
            match self.needed(id) {
                Some(needed) if needed == *entry => {}
                Some(mut needed)
                    if (needed.is_tied && !entry.is_tied) || !needed.topics.is_subset(&entry.topics) =>
                {
                    needed.topics.extend(entry.topics.iter().cloned());
                    needed.is_tied |= entry.is_tied;
                    changes.push(Change::Group(id.clone(), Some(needed)));
                }
                needed if now >= since + GROUP_LINGER && (needed.is_some() || self.close_unused(id)) => {
                    changes.push(Change::Group(id.clone(), needed));
                }
                _ => {
                    self.groups.insert(id.clone(), since);
                }
            }
        }
        changes
    }

    /// Holds back the requests of a group that has neither state nor work, so that its entry can go.
    fn close_unused(&self, id: &str) -> bool {
        let exists =
            |node: &Node| node.groups().groups().contains_key(id) || node.shares().groups().contains_key(id);
        // With the lease, the journal has the group's end by now.
        self.shard.lease.holds()
            && self.shard.read(|node| {
                let mut local = lock(&self.tenure.local);
                !exists(node)
                    && !local.stays.get(id).is_some_and(super::Stay::is_in_use)
                    && local.leaving.groups.insert(id.to_owned())
            })
    }

    fn review_topics(&mut self, table: &Table, of_groups: &[Change]) -> Vec<Change> {
        let (now, shard) = (self.shard.now(), self.tenure.shard);
        let seconds = (now - std::mem::replace(&mut self.reviewed_at, now)).as_secs_f64();
        let traffic = std::mem::take(&mut lock(&self.tenure.local).traffic);
        let class_of = |name: &str| {
            traffic
                .get(name)
                .map(|bytes| rules::traffic_class((*bytes as f64 / seconds).ceil() as u64))
        };
        let changed = of_groups.iter().filter_map(|change| {
            if let Change::Group(_, entry) = change {
                entry.as_ref()
            } else {
                None
            }
        });
        let read = table
            .groups
            .values()
            .chain(changed)
            .filter(|group| group.shard == shard)
            .flat_map(|group| &group.topics);
        let new = Names::from_iter(
            read.chain(traffic.keys())
                .filter(|name| !table.topics.contains_key(*name))
                .cloned(),
        );
        let live = self.tenure.directory.live(table);
        let mut changes = Vec::from_iter(new.into_iter().map(|name| {
            // Its clients are here already, or where Metadata has sent them.
            let (class, hashed) = (class_of(&name), rules::by_hash(&live, &name));
            let shard = hashed.filter(|_| class.is_none()).unwrap_or(shard);
            Change::Topic(
                name,
                Some(TopicEntry {
                    shard,
                    class: class.unwrap_or(0),
                }),
            )
        }));
        let mut before = std::mem::take(&mut self.topics);
        for (name, entry) in table.topics.iter().filter(|(_, entry)| entry.shard == shard) {
            let is_adopted = || self.shard.read(|node| node.topic_by_name(name).is_some());
            let class = class_of(name).or_else(|| is_adopted().then_some(0));
            if class == Some(entry.class) || self.tenure.locate(Item::Topic(name)) != Location::Here {
                continue;
            }
            let mut lull = before.remove(name).unwrap_or(Lull {
                since: now,
                peak: None,
            });
            lull.peak = lull.peak.max(class);
            if class > Some(entry.class) || now >= lull.since + TOPIC_LINGER {
                changes.push(Change::Topic(
                    name.clone(),
                    lull.peak.map(|class| TopicEntry { shard, class }),
                ));
            } else {
                self.topics.insert(name.clone(), lull);
            }
        }
        changes
    }
}
