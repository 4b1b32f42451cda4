//! The tasks of an owner: they keep the table's entries of its shard true, and start the moves that the rules ask for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::config::shown_value;
use anabranch_core::node::Node;
use tokio::time::Instant;

use super::departures::{self, Departures};
use super::traffic::Traffic;
use super::{Location, Tenure, fitness, moves, suspects, ties};
use crate::directory::table::{Bundle, Change, GroupEntry, Names, Phase, Table, TopicEntry};
use crate::directory::{Item, rules, standing};
use crate::lock;
use crate::shard::{Host, Shard, topics};

const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// A group's entry keeps a topic, or a tie, for so long after the group has ceased to need it.
const GROUP_LINGER: Duration = Duration::from_secs(30);

/// A topic's entry stays for so long after the shard has dropped the topic.
const TOPIC_LINGER: Duration = Duration::from_secs(300);

/// Starts the tasks, if the shard has a directory. Call it just before the shard serves.
pub(in crate::shard) fn start(shard: &Shard<impl Host>) {
    let Some(tenure) = shard.tenure() else { return };
    shard.host.with(|core| moves::set_led_topics(tenure, core));
    shard.update(|update| {
        tenure.note_first_settings(update.node());
        tenure.merge_settings(update);
    });
    shard.spawn(follow(shard.clone(), Arc::clone(tenure)));
    shard.spawn(fitness::run(shard.clone(), Arc::clone(tenure)));
    shard.spawn(suspects::run(shard.clone(), Arc::clone(tenure)));
    shard.spawn(watch_foreign_topics(shard.clone(), Arc::clone(tenure)));
    let upkeep = Upkeep {
        shard: shard.clone(),
        tenure: Arc::clone(tenure),
        groups: BTreeMap::new(),
        ties: BTreeMap::new(),
        unused_since: BTreeMap::new(),
        traffic: Traffic::new(shard.now()),
    };
    shard.spawn(upkeep.run());
}

/// Brings each new table to the engine, and ends the term when the table does.
async fn follow(shard: Shard<impl Host>, tenure: Arc<Tenure>) {
    let mut settings = Arc::default();
    let mut cautious = BTreeMap::<&str, &str>::new();
    loop {
        let table = tenure.directory.table();
        if !table.is_owned(tenure.shard, tenure.term) {
            return shard.lease.end();
        }
        crate::shard::data_format::adopt(&shard, table.data_format());
        let values = standing::cautious_values(&table, &tenure.process.profile);
        for (name, value) in values
            .iter()
            .filter(|(name, value)| cautious.get(*name) != Some(*value))
        {
            let value = shown_value(name, value);
            tracing::warn!(
                "another node was started with {name}={value}, which is more cautious, and holds here too until that node returns \
                 with another value or has been gone for 30 minutes; `anabranch cluster config {name}=VALUE` overrides it"
            );
        }
        for (name, value) in cautious.iter().filter(|(name, _)| !values.contains_key(*name)) {
            let value = shown_value(name, value);
            tracing::warn!("another node's {name}={value} no longer holds here");
        }
        if !Arc::ptr_eq(&settings, &table.settings) || values != cautious {
            (settings, cautious) = (Arc::clone(&table.settings), values);
            shard.update(|update| tenure.merge_settings(update));
        }
        start_arrivals(&shard, &tenure);
        shard.host.with(|core| moves::set_led_topics(&tenure, core));
        tenure
            .directory
            .wait_for(|next| next.version > table.version)
            .await;
    }
}

fn start_arrivals(shard: &Shard<impl Host>, tenure: &Arc<Tenure>) {
    // In this order: an arrival is listed until the table no longer has its transfer.
    let (mut local, table) = (lock(&tenure.local), tenure.directory.table());
    let own = table
        .transfers
        .iter()
        .filter(|(_, one)| one.to == tenure.shard && table.is_owned(one.to, tenure.term));
    for (id, transfer) in own {
        if local.arriving.insert(*id, transfer.bundle.clone()).is_none() {
            shard.spawn(moves::arrive(
                shard.clone(),
                Arc::clone(tenure),
                *id,
                transfer.clone(),
            ));
        }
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

struct Upkeep<H> {
    shard: Shard<H>,
    tenure: Arc<Tenure>,
    /// Since when the entry of a group has had more than the group needs.
    groups: BTreeMap<String, Instant>,
    /// Since when a group has not needed its tie to a topic.
    ties: BTreeMap<(String, String), Instant>,
    /// Since when a topic with an entry has been neither adopted nor used.
    unused_since: BTreeMap<String, Instant>,
    traffic: Traffic,
}

impl<H: Host> Upkeep<H> {
    async fn run(mut self) {
        let (shard, tenure) = (self.shard.clone(), Arc::clone(&self.tenure));
        let (mut reviewed_at, mut departures) = (shard.now(), Departures::new(shard.now()));
        loop {
            let version = tenure.directory.table().version;
            if shard.now() >= reviewed_at + REVIEW_INTERVAL {
                reviewed_at = shard.now();
                self.review().await;
            }
            if shard.lease.holds() {
                let due = departures.due(&shard, &tenure, &self.traffic);
                departures::carry_out(&shard, &tenure, due).await;
            }
            let changed = tenure.directory.wait_for(|table| table.version > version);
            shard.runtime.within(REVIEW_INTERVAL / 4, changed).await;
        }
    }

    async fn review(&mut self) {
        let (tenure, before) = (Arc::clone(&self.tenure), self.tenure.directory.table());
        lock(&tenure.local).stays.retain(|_, stay| stay.is_in_use());
        let mut changes = self.review_groups(&before);
        changes.extend(self.review_topics(&before, &changes));
        // A request may change an entry meanwhile, and knows better.
        let is_current = |table: &Table, change: &Change| match change {
            Change::Group(id, _) | Change::Ties(id, _) => {
                table.groups.get(id) == before.groups.get(id) && table.ties.get(id) == before.ties.get(id)
            }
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
        tenure.publish_settings(&self.shard).await;
    }

    fn review_groups(&mut self, table: &Table) -> Vec<Change> {
        let (now, shard, mut changes) = (self.shard.now(), self.tenure.shard, Vec::new());
        let (before, ties_before) = (std::mem::take(&mut self.groups), std::mem::take(&mut self.ties));
        for (id, entry) in table.groups.iter().filter(|(_, entry)| entry.shard == shard) {
            if !self.tenure.has(Item::Group(id)) {
                continue;
            }
            let needs = ties::needs(&self.shard, &self.tenure, id, None);
            let (needed, mut tied) = match needs {
                Some(rules::Wish {
                    topics,
                    ties,
                    is_tied,
                    ..
                }) => (
                    Some(GroupEntry {
                        shard,
                        topics,
                        is_tied,
                    }),
                    ties,
                ),
                // A member that fails at a record may take minutes to return.
                None => (None, lock(&self.tenure.local).suspects.topics_of(id)),
            };
            if lock(&self.tenure.local)
                .suspects
                .needs_all(now, id, entry.topics.len())
            {
                tied.extend(entry.topics.iter().cloned());
            }
            for name in table.ties.get(id).map(|all| all - &tied).unwrap_or_default() {
                let key = (id.clone(), name.clone());
                let since = ties_before.get(&key).copied().unwrap_or(now);
                if now < since + GROUP_LINGER {
                    self.ties.insert(key, since);
                    tied.insert(name);
                }
            }
            let tied = Some(tied).filter(|tied| !tied.is_empty());
            let since = before.get(id).copied().unwrap_or(now);
            match needed {
                Some(needed) if needed == *entry => {}
                Some(mut needed)
                    if (needed.is_tied && !entry.is_tied) || !needed.topics.is_subset(&entry.topics) =>
                {
                    needed.topics.extend(entry.topics.iter().cloned());
                    needed.is_tied |= entry.is_tied;
                    changes.push(Change::Group(id.clone(), Some(needed)));
                }
                needed
                    if now >= since + GROUP_LINGER
                        && (needed.is_some() || (tied.is_none() && self.close_unused(id))) =>
                {
                    changes.push(Change::Group(id.clone(), needed));
                }
                _ => {
                    self.groups.insert(id.clone(), since);
                }
            }
            if tied.as_ref() != table.ties.get(id) {
                changes.push(Change::Ties(id.clone(), tied));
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
        let traffic = std::mem::take(&mut lock(&self.tenure.local).traffic);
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
            let (is_used, hashed) = (traffic.contains_key(&name), rules::by_hash(&live, &name));
            let shard = hashed
                .filter(|_| !is_used || !live.contains(&shard))
                .unwrap_or(shard);
            Change::Topic(
                name,
                Some(TopicEntry {
                    shard,
                    class: is_used.into(),
                }),
            )
        }));
        let own = || table.topics.iter().filter(|(_, entry)| entry.shard == shard);
        self.traffic
            .add(now, own().map(|(name, entry)| (name, entry.class)), &traffic);
        let before = std::mem::take(&mut self.unused_since);
        for (name, entry) in own() {
            let class = self.traffic.class(name).unwrap_or(entry.class);
            let is_unused = class == 0 && self.shard.read(|node| node.topic_by_name(name).is_none());
            let since = before.get(name).copied().unwrap_or(now);
            if is_unused {
                self.unused_since.insert(name.clone(), since);
            }
            let wanted = (!is_unused || now < since + TOPIC_LINGER).then_some(TopicEntry { shard, class });
            if wanted != Some(*entry) && self.tenure.locate(Item::Topic(name)) == Location::Here {
                changes.push(Change::Topic(name.clone(), wanted));
            }
        }
        changes
    }
}
