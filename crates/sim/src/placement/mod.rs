//! Up to five nodes that share topics and groups by a directory, while they start, stop, die, freeze and lose Kafka.
//!
//! The nodes run [`anabranch_upstream::shard::spread`] on real engines, from one owner on. A group's state is a counter
//! that two clients raise, so every lost or forked copy shows. The nodes' group and Kafka are models.

mod node;
mod world;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use anabranch_upstream::directory::Item;
use anabranch_upstream::kafka::{Kafka, Mutant};
use anabranch_upstream::nodes::{Node, Placement, SESSION, View};
use anabranch_upstream::shard::spread::Location;
use anabranch_upstream::shard::{Host, Shard};
use anyhow::{Context, Result, bail, ensure};
use tokio::sync::oneshot;

use self::node::{Handle, Process};
use self::world::{Link, Tasks, lock};

const ONE_SHARD: &str = "no two shards serve one topic or group";
const KEPT: &str = "every acknowledged change of a group is in its later state, once";
const SETTLES: &str = "without faults every group is served, with its topics, and the load is even";
const SHARED: &str = "every node has every acknowledged setting";

const NODES: u64 = 5;
const TOPICS: usize = 14;

/// The number of topics of the tied group: more than stay together without a tie.
const TIED_TOPICS: usize = 5;

const STEP_MS: u64 = 50;
const HEARTBEAT_MS: u64 = 250;
const FAULTS_END_MS: u64 = 45_000;
const END_MS: u64 = 85_000;

#[derive(Clone)]
struct Group {
    id: String,
    topics: Vec<String>,
    is_tied: bool,
}

fn topic(index: usize) -> String {
    format!("t{index}")
}

fn groups() -> [Group; 5] {
    let all = [
        ("tied", 0..TIED_TOPICS),
        ("beside", 1..2),
        ("pair", 5..7),
        ("single", 7..8),
        ("wide", 0..TOPICS),
    ];
    all.map(|(id, topics)| Group {
        id: id.to_owned(),
        topics: topics.map(topic).collect(),
        is_tied: id == "tied",
    })
}

/// What the clients see and have been told.
#[derive(Default)]
struct Clients {
    nodes: BTreeMap<i32, Process>,
    /// The acknowledged positions of each group, with their times.
    positions: BTreeMap<String, BTreeMap<i64, u64>>,
    /// Whether a group has its setting; no entry if a request's outcome is unknown.
    settings: BTreeMap<String, bool>,
    violation: Option<String>,
    redirects: u64,
}

type Shared = Arc<Mutex<Clients>>;

/// Runs a request as a task of a node.
async fn request<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
    link: &Link,
    clients: &Shared,
    node: i32,
    work: impl FnOnce(Shard<Handle>) -> F,
) -> Option<T> {
    let shard = lock(clients).nodes.get(&node)?.shard()?;
    let ((reply, response), work) = (oneshot::channel(), work(shard));
    link.of(node)
        .spawn(Box::pin(async move { drop(reply.send(work.await)) }));
    link.within(5_000, response).await?.ok()?
}

/// Raises a group's position again and again. It stays with a node until that fails.
async fn member(link: Link, clients: Shared, group: Group) {
    let (mut node, mut served_by) = (0, 0);
    link.pause(link.between(0, 15_000)).await;
    loop {
        link.pause(link.between(1, 400)).await;
        let before = lock(&clients)
            .positions
            .get(&group.id)
            .and_then(|all| all.keys().last().copied());
        let Some(position) =
            request(&link, &clients, node, |shard| node::advance(shard, group.clone())).await
        else {
            node = (node + 1) % NODES as i32;
            continue;
        };
        let (mut clients, now_ms) = (lock(&clients), link.world().now_ms);
        clients.redirects += u64::from(std::mem::replace(&mut served_by, node) != node);
        let is_repeated = clients
            .positions
            .entry(group.id.clone())
            .or_default()
            .insert(position, now_ms)
            .is_some();
        if is_repeated || Some(position) <= before {
            clients.violation.get_or_insert(format!(
                "{KEPT}: node {node} acknowledges {position} for {} after {before:?}",
                group.id
            ));
        }
    }
}

/// Sets a setting at any node, and takes some back.
async fn operator(link: Link, clients: Shared) {
    for index in 0..30 {
        link.pause(link.between(1, 2_000)).await;
        let (group, node) = (format!("configured-{index}"), link.between(0, NODES - 1) as i32);
        for is_set in [true, false].into_iter().take(1 + index % 2) {
            lock(&clients).settings.remove(&group);
            let done = request(&link, &clients, node, |shard| {
                node::configure(shard, group.clone(), is_set)
            })
            .await;
            if done.is_none() || link.world().now_ms > FAULTS_END_MS {
                break;
            }
            lock(&clients).settings.insert(group.clone(), is_set);
        }
    }
}

struct Run {
    link: Link,
    tasks: Tasks,
    clients: Shared,
    /// The nodes' group: when each member was last heard, and the owner that it names.
    heard_ms: BTreeMap<i32, u64>,
    owner: i32,
    /// When each impaired node recovers. Until then the nodes' group does not hear it.
    recovers_ms: BTreeMap<i32, u64>,
}

impl Run {
    fn new(seed: u64, mutant: Option<Mutant>) -> Self {
        let (link, clients) = (Link::new(seed, mutant), Shared::default());
        (0..TOPICS).for_each(|index| link.world().create(&topic(index), 1));
        for group in [groups(), groups()].concat() {
            link.spawn(Box::pin(member(link.clone(), Arc::clone(&clients), group)));
        }
        link.spawn(Box::pin(operator(link.clone(), Arc::clone(&clients))));
        Self {
            link,
            tasks: Tasks::default(),
            clients,
            heard_ms: BTreeMap::new(),
            owner: 0,
            recovers_ms: BTreeMap::new(),
        }
    }

    fn start(&self, node: i32) {
        lock(&self.clients)
            .nodes
            .entry(node)
            .or_insert_with(|| Process::start(self.link.of(node)));
    }

    fn kill(&mut self, node: i32) {
        lock(&self.clients).nodes.remove(&node);
        self.tasks.kill(node);
    }

    fn serving(&self) -> Vec<Shard<Handle>> {
        lock(&self.clients)
            .nodes
            .values()
            .filter_map(Process::shard)
            .filter(|shard| shard.lease.holds())
            .collect()
    }

    /// Most faults hit a node while it moves something.
    fn inject(&mut self, now_ms: u64) {
        let is_moving = |shard: &Shard<Handle>| {
            groups()
                .iter()
                .any(|group| shard.locate(Item::Group(&group.id)) == Location::Moving)
        };
        let moving = self
            .serving()
            .into_iter()
            .find(is_moving)
            .map(|shard| shard.host.link.node);
        if self.link.between(0, if moving.is_some() { 12 } else { 50 }) > 0 {
            return;
        }
        let node = moving.unwrap_or_else(|| self.link.between(0, NODES - 1) as i32);
        let Some(process) = lock(&self.clients).nodes.get(&node).cloned() else {
            return self.start(node);
        };
        match self.link.between(0, 6) {
            0 | 1 => {
                process.stop.send_replace(true);
            }
            2 => self.kill(node),
            3 => {
                self.kill(node);
                self.start(node);
            }
            kind => {
                self.recovers_ms
                    .insert(node, now_ms + self.link.between(500, 12_000));
                let world = &mut *self.link.world();
                let impaired = match kind {
                    4 => &mut world.frozen,
                    5 => &mut world.cut_off,
                    _ => &mut world.uninformed,
                };
                impaired.insert(node);
            }
        }
    }

    fn heartbeats(&mut self, now_ms: u64) -> Result<()> {
        for (node, _) in self
            .recovers_ms
            .extract_if(.., |_, at_ms| now_ms >= FAULTS_END_MS.min(*at_ms))
        {
            self.link.world().frozen.remove(&node);
            self.link.world().cut_off.remove(&node);
            self.link.world().uninformed.remove(&node);
        }
        let (all, mut heard) = (lock(&self.clients).nodes.clone(), Vec::new());
        for (node, process) in all {
            let exit = lock(&process.exit).clone();
            match exit {
                Some(Err(why)) => bail!("{SETTLES}: node {node} ends: {why}"),
                Some(Ok(())) => {
                    self.kill(node);
                    self.heard_ms.remove(&node);
                }
                // So the views of the nodes differ at times.
                None if self.recovers_ms.contains_key(&node) || self.link.between(0, 3) == 0 => {}
                None => {
                    self.heard_ms.insert(node, now_ms);
                    heard.push(process);
                }
            }
        }
        self.heard_ms
            .retain(|_, at_ms| u128::from(now_ms - *at_ms) < SESSION.as_millis());
        let members = BTreeSet::from_iter(self.heard_ms.keys().copied());
        self.owner = *members.get(&self.owner).or(members.first()).unwrap_or(&0);
        for process in heard {
            let nodes = members
                .iter()
                .map(|&id| Node {
                    id,
                    listeners: Vec::new(),
                    http: None,
                    shards: 1,
                })
                .collect();
            process.spreading.send_replace(members.clone());
            process.view.send_replace(View {
                placement: Placement {
                    nodes,
                    owners: vec![self.owner],
                },
                confirmed_at: Some(self.link.now().0),
                has_older_node: false,
            });
        }
        Ok(())
    }

    fn check(&self) -> Result<()> {
        if let Some(violation) = lock(&self.clients).violation.take() {
            bail!(violation);
        }
        let (serving, groups, topics) = (self.serving(), groups(), Vec::from_iter((0..TOPICS).map(topic)));
        let items = topics
            .iter()
            .map(|name| Item::Topic(name))
            .chain(groups.iter().map(|group| Item::Group(&group.id)));
        for item in items {
            let count = serving
                .iter()
                .filter(|shard| shard.locate(item) == Location::Here)
                .count();
            ensure!(count < 2, "{ONE_SHARD}: {count} serve {item:?}");
        }
        Ok(())
    }

    fn check_end(&self) -> Result<()> {
        let (serving, clients) = (self.serving(), lock(&self.clients));
        ensure!(
            serving.len() == clients.nodes.len(),
            "{SETTLES}: only {} of {} nodes serve",
            serving.len(),
            clients.nodes.len()
        );
        let has = |shard: &Shard<Handle>, name: &String| shard.locate(Item::Topic(name)) == Location::Here;
        for Group { id, topics, is_tied } in groups() {
            let served_ms = clients
                .positions
                .get(&id)
                .and_then(|all| all.values().max().copied());
            ensure!(
                served_ms > Some(END_MS - 5_000),
                "{SETTLES}: {id} was last served at {served_ms:?}"
            );
            let mut keeping = serving.iter().filter(|shard| {
                shard
                    .host
                    .with(|core| core.engine.node().group_ids().any(|one| *one == id))
            });
            let (Some(home), None) = (keeping.next(), keeping.next()) else {
                bail!("{SETTLES}: not exactly one engine has {id}")
            };
            let needed = if is_tied { topics.len() } else { 1 };
            ensure!(
                topics.iter().filter(|name| has(home, name)).count() >= needed,
                "{SETTLES}: {id} is not with its topics"
            );
        }
        // A node that has crashed repeatedly gets no work yet.
        let is_hindered = |shard: &Shard<Handle>| {
            let routes = shard.tenure().map(|tenure| tenure.directory().routes());
            routes.is_some_and(|routes| routes.hindrance(shard.host.link.node).is_some())
        };
        let has_any = |shard: &Shard<Handle>| (0..TOPICS).any(|index| has(shard, &topic(index)));
        let mut loads = Vec::from_iter(
            serving
                .iter()
                .filter(|shard| !is_hindered(shard) || has_any(shard))
                .map(|shard| (0..TOPICS).filter(|index| has(shard, &topic(*index))).count()),
        );
        loads.sort_unstable();
        let is_even =
            loads[loads.len() - 1] <= TIED_TOPICS.max(loads[0] + 2) && loads.iter().sum::<usize>() == TOPICS;
        ensure!(is_even, "{SETTLES}: the shards have {loads:?} topics");
        for (shard, (group, is_set)) in serving
            .iter()
            .flat_map(|shard| clients.settings.iter().map(move |one| (shard, one)))
        {
            let found = shard
                .host
                .with(|core| core.engine.node().state().group_configs(group).is_some());
            ensure!(
                found == *is_set,
                "{SHARED}: node {} is wrong about {group}",
                shard.host.link.node
            );
        }
        Ok(())
    }

    /// Returns the counts of acknowledged changes, of a client's changes of node, and of trims of a first partition.
    fn finish(mut self) -> Result<[u64; 3]> {
        for now_ms in (0..=END_MS).step_by(STEP_MS as usize) {
            self.tasks.run_until(&self.link, now_ms);
            self.check().with_context(|| format!("at {now_ms} ms"))?;
            if now_ms % HEARTBEAT_MS == 0 {
                self.heartbeats(now_ms)?;
            }
            match now_ms {
                0 => self.start(0),
                1..FAULTS_END_MS => self.inject(now_ms),
                END_MS => self.check_end()?,
                _ => {
                    self.link.world().is_lossy = false;
                    [1, 3].into_iter().for_each(|node| self.start(node));
                }
            }
        }
        let clients = lock(&self.clients);
        Ok([
            clients.positions.values().map(|all| all.len() as u64).sum(),
            clients.redirects,
            self.link.world().trims,
        ])
    }
}

/// Runs seeds, and returns whether no oracle has failed. With `has_mutants` it returns whether each broken rule is noticed.
///
/// # Errors
/// `out` cannot be written.
pub fn run(out: &mut impl Write, seeds: Range<u64>, has_mutants: bool) -> Result<bool> {
    let (mut failures, mut totals) = (0, [0; 3]);
    if has_mutants {
        for mutant in [
            Mutant::ServedWhileLeaving,
            Mutant::ArrivalNotDurable,
            Mutant::LeaseNotAwaited,
        ] {
            match seeds
                .clone()
                .find_map(|seed| Some((seed, Run::new(seed, Some(mutant)).finish().err()?)))
            {
                Some((seed, violation)) => {
                    writeln!(out, "{mutant:?}: noticed in seed {seed}, {violation:#}")?;
                }
                None => {
                    failures += 1;
                    writeln!(out, "{mutant:?}: NOT NOTICED")?;
                }
            }
        }
        return Ok(failures == 0);
    }
    for seed in seeds.clone() {
        match Run::new(seed, None).finish() {
            Ok(counts) => totals
                .iter_mut()
                .zip(counts)
                .for_each(|(total, count)| *total += count),
            Err(violation) => {
                failures += 1;
                writeln!(
                    out,
                    "--- seed {seed}: VIOLATED: {violation:#}\n    replay: cargo xtask sim --placement --first {seed} --seeds 1"
                )?;
            }
        }
    }
    let [changes, redirects, trims] = totals;
    writeln!(
        out,
        "{} seeds of placement: {changes} changes, {redirects} changes of node, {trims} trims, {failures} violations",
        seeds.count()
    )?;
    Ok(failures == 0)
}
