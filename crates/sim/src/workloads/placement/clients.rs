//! The clients: two members for each group, and operators. They are tasks on the nodes' executor.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anabranch_core::meta::{Command, Resource};
use anabranch_upstream::kafka::{Kafka, Task};
use anabranch_upstream::shard::{Host, Shard};
use tokio::sync::oneshot;

use super::operators::{Expectation, OPERATORS, operate};
use super::{FAULTS_END_MS, Group, KEPT, NODES};
use crate::broker::{Handle, Link, lock, spread};
use crate::rng::Rng;

/// A client gives a request up after so long, in milliseconds.
const TIMEOUT_MS: u64 = 5_000;

/// What the clients see and have been told.
pub(super) struct Seen {
    pub(super) rng: Rng,
    /// Milliseconds since the start of the run.
    pub(super) now_ms: u64,
    /// The shards that take connections, by node.
    pub(super) shards: BTreeMap<usize, Shard<Handle>>,
    /// The acknowledged positions of each group, with their times.
    pub(super) positions: BTreeMap<String, BTreeMap<i64, u64>>,
    /// Whether a group has its setting; no entry if a request's outcome is unknown.
    pub(super) settings: BTreeMap<String, bool>,
    pub(super) expectations: [Expectation; OPERATORS],
    /// The commands of those operators that have reached a node, and have not succeeded.
    pub(super) failed_commands: u64,
    pub(super) violation: Option<String>,
    pub(super) redirects: u64,
}

#[derive(Clone)]
pub(super) struct Clients {
    link: Link,
    seen: Arc<Mutex<Seen>>,
}

impl Clients {
    pub(super) fn start(link: &Link, rng: Rng, groups: &[Group]) -> Self {
        let seen = Seen {
            rng,
            now_ms: 0,
            shards: BTreeMap::new(),
            positions: BTreeMap::new(),
            settings: BTreeMap::new(),
            expectations: std::array::from_fn(Expectation::of),
            failed_commands: 0,
            violation: None,
            redirects: 0,
        };
        let clients = Self {
            link: link.clone(),
            seen: Arc::new(Mutex::new(seen)),
        };
        for group in groups.iter().chain(groups) {
            link.spawn(Box::pin(clients.clone().member(group.clone())));
        }
        link.spawn(Box::pin(clients.clone().operator()));
        for operator in 0..OPERATORS {
            link.spawn(Box::pin(operate(clients.clone(), operator)));
        }
        clients
    }

    pub(super) fn seen(&self) -> MutexGuard<'_, Seen> {
        lock(&self.seen)
    }

    pub(super) fn pause(&self, least_ms: u64, most_ms: u64) -> Task<()> {
        let time = Duration::from_millis(self.seen().rng.between(least_ms, most_ms));
        self.link.wait_until(self.link.now().0 + time)
    }

    /// Runs a request as a task of a node. Once begun, it goes on after its client has given up.
    pub(super) async fn request<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
        &self,
        node: usize,
        work: impl FnOnce(Shard<Handle>) -> F,
    ) -> Option<T> {
        let shard = self.seen().shards.get(&node).cloned();
        let shard = shard.filter(|shard| !shard.host.is_closed())?;
        let (reply, response) = oneshot::channel();
        let (link, work) = (shard.host.link.clone(), work(shard));
        link.spawn(Box::pin(async move {
            if !reply.is_closed() {
                drop(reply.send(work.await));
            }
        }));
        let timeout = self.pause(TIMEOUT_MS, TIMEOUT_MS);
        tokio::select! {
            biased;
            response = response => response.ok()?,
            () = timeout => None,
        }
    }

    /// Raises a group's position again and again. It stays with a node until that fails.
    async fn member(self, group: Group) {
        let (mut node, mut served_by) = (0, 0);
        self.pause(0, 15_000).await;
        loop {
            self.pause(1, 400).await;
            let before = self
                .seen()
                .positions
                .get(&group.id)
                .and_then(|all| all.keys().last().copied());
            let advanced = self.request(node, |shard| self.clone().advance(shard, group.clone()));
            let Some(position) = advanced.await else {
                node = (node + 1) % NODES;
                continue;
            };
            let seen = &mut *self.seen();
            seen.redirects += u64::from(std::mem::replace(&mut served_by, node) != node);
            let positions = seen.positions.entry(group.id.clone()).or_default();
            if positions.insert(position, seen.now_ms).is_some() || Some(position) <= before {
                seen.violation.get_or_insert(format!(
                    "{KEPT}: node {node} acknowledges {position} for {} after {before:?}",
                    group.id
                ));
            }
        }
    }

    /// Moves a share group's position on by one, and returns it.
    async fn advance(self, shard: Shard<Handle>, group: Group) -> Option<i64> {
        let stay = spread::enter(&shard, Some(&group.id)).await?;
        let work = async {
            spread::admit(&shard, &group.id, &group.topics, group.is_tied).await?;
            // A real request asks Kafka here.
            self.pause(0, 40).await;
            shard.host.with(|core| {
                let found = core.engine.node().shares().groups().get(&group.id);
                let next = 1 + found
                    .and_then(|found| found.positions().next())
                    .map_or(0, |(_, position)| position.start());
                let (reset, outcome) = core.engine.share(core.now, |shares| {
                    shares.prepare_reset(&group.id)?;
                    group
                        .topics
                        .iter()
                        .try_for_each(|topic| shares.reset(&group.id, topic, 0, next))
                });
                reset.ok().map(|()| (next, outcome.after))
            })
        };
        let (position, after) = stay.run(Box::pin(work)).await??;
        shard.host.durable(&shard.lease, after).await.map(|()| position)
    }

    /// Sets a setting at any node, and takes some back.
    async fn operator(self) {
        for index in 0..30 {
            self.pause(1, 2_000).await;
            let (group, node) = (format!("configured-{index}"), self.seen().rng.index(NODES));
            for is_set in [true, false].into_iter().take(1 + index % 2) {
                self.seen().settings.remove(&group);
                let done = self
                    .request(node, |shard| configure(shard, group.clone(), is_set))
                    .await;
                if done.is_none() || self.seen().now_ms > FAULTS_END_MS {
                    break;
                }
                self.seen().settings.insert(group.clone(), is_set);
            }
        }
    }
}

/// Gives a group a setting, or removes it.
async fn configure(shard: Shard<Handle>, group: String, is_set: bool) -> Option<()> {
    let setting = is_set.then(|| ("elastic.mode".to_owned(), "off".to_owned()));
    let command = Command::SetConfigs {
        resource: Resource::Group(group),
        configs: setting.into_iter().collect(),
    };
    spread::configure(&shard, |_| Ok(vec![command.clone()]))
        .await?
        .ok()
}
