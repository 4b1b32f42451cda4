//! The nodes and the model Kafka as the back end of `--share --upstream`. On fixed shards the group is at shard 0.

use std::ops::Range;
use std::time::Duration;

use anabranch_core::group::Caller;
use anabranch_core::ids::{LogId, Lsn, Now, Offset, TopicId};
use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::Node;
use anabranch_core::share::{Progress, Shares};
use anabranch_engine::share::{self, Done, ShareFetch};
use anabranch_engine::slices::{ScanCache, Source};
use anabranch_upstream::directory::Item;
use anabranch_upstream::kafka::Kafka as _;
use anabranch_upstream::shard::{Host, Shard, shares};
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;

use super::instance::{Instance, has_ended};
use super::kafka::{WaitingReader, show_commands};
use super::node::{Handle, Term};
use super::spread::{self, Stay};
use super::{Deployment, Layout, Trouble, lock};
use crate::message::{self, Answer};
use crate::plan::Backend as Mode;
use crate::rng::Rng;
use crate::workloads::share::Plan;
use crate::workloads::share::backend::{
    Backend, GROUP, LETTERS, LETTERS_NAME, Later, Life, Status, TOPIC, TOPIC_NAME, conditions, set_up,
};

/// Without faults, nodes come to rest within this time.
const SETTLE_MS: u64 = 120_000;

pub(crate) struct ShareNodes {
    deployment: Deployment,
    partitions: i32,
    /// The owner and the group's stay there, by [`Life`].
    lives: Vec<(Term, Stay)>,
    woken: Vec<LogId>,
    /// The last durable entry that the share group's oracles have seen.
    checked: u64,
}

impl ShareNodes {
    /// Returns the owner of a life, unless that has ended or the group has left it.
    fn instance(&self, life: Life) -> Option<&Instance> {
        let (term, stay) = &self.lives[life as usize];
        self.deployment
            .cluster
            .instances
            .get(term)
            .filter(|_| !has_ended(stay))
    }

    /// Begins a life if another owner serves the group. Before the group has state, the members ask any node.
    fn follow_group(&mut self) {
        let is_placed = self.deployment.cluster.journal_of(GROUP).is_some();
        if !is_placed && self.owner().is_some() {
            return;
        }
        let found = self.deployment.with(|cluster, ctx| {
            let owner = match cluster.journal_of(GROUP) {
                Some(journal) => cluster.owner(journal)?,
                None => cluster.ask_any_node(ctx, Item::Group(GROUP))?,
            };
            Some((
                owner.shard.host.term,
                spread::try_enter(&owner.shard, Some(GROUP))?,
            ))
        });
        let current = self.lives.last().filter(|(_, stay)| !has_ended(stay));
        let current = current.map(|(term, _)| *term);
        self.lives
            .extend(found.filter(|(term, _)| Some(*term) != current));
    }

    /// Starts the part of a request that waits for Kafka. It has no result if the group leaves first.
    fn later<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        life: Life,
        work: impl FnOnce(Shard<Handle>) -> F,
    ) -> Later<T> {
        let (shard, stay) = (self.shard(life), self.lives[life as usize].1.clone());
        let work = Box::pin(work(shard.clone()));
        shard.host.prepare(async move {
            match stay.run(work).await {
                Some(result) => result,
                None => std::future::pending().await,
            }
        })
    }

    /// Creates the topics in the journal of shard 0, where the model Kafka finds them.
    fn set_up_fixed(&mut self, commands: Vec<Command>) -> Result<()> {
        let shard = self.shard(self.owner().context("start: no owner")?);
        shard.host.with(|core| {
            core.outcomes
                .push(core.engine.update(core.now, |update| update.run(commands)).1);
            for topic in core.engine.node().topics() {
                for (index, log) in (0..).zip(&topic.logs) {
                    shard
                        .logs
                        .add(*log, (&topic.name.as_str().into(), topic.id.0), index, None);
                }
            }
        });
        self.settle("start: the topics are not stored", |nodes| {
            nodes.durable().topic_by_id(LETTERS).is_some()
        })
    }

    /// Creates the topics in Kafka, and has one node publish all settings.
    fn set_up_spread(&mut self, mut commands: Vec<Command>) -> Result<()> {
        self.deployment.with(|_, ctx| show_commands(ctx, &commands));
        for command in &mut commands {
            if let Command::CreateTopic { name, configs, .. } = command {
                *command = Command::SetConfigs {
                    resource: Resource::Topic(name.clone()),
                    configs: configs.clone(),
                };
            }
        }
        let mut done = self.later(self.owner().context("start: no owner")?, |shard| async move {
            let names = [TOPIC_NAME, LETTERS_NAME].map(str::to_owned);
            spread::describe_topics(&shard, &names).await.ok()?;
            spread::configure(&shard, |_| Ok(commands.clone())).await?.ok()
        });
        self.pass(3_000)?;
        done.try_recv()
            .ok()
            .flatten()
            .context("start: the settings are not stored")
    }

    fn shard(&self, life: Life) -> &Shard<Handle> {
        &self.instance(life).expect("only running owners are called").shard
    }

    fn settle(&mut self, violation: &str, is_settled: impl Fn(&Self) -> bool) -> Result<()> {
        for _ in 0..SETTLE_MS / 100 {
            if is_settled(self) {
                return Ok(());
            }
            self.pass(100)?;
        }
        bail!("{violation}")
    }

    /// Iterates over each partition's offset in Kafka and its durable start offset.
    fn mirrors(&self) -> impl Iterator<Item = (Option<Offset>, Option<Offset>)> {
        let group = self.durable().shares().groups().get(GROUP);
        (0..self.partitions).map(move |index| {
            let start = group
                .and_then(|group| group.position((TOPIC, index)))
                .map(Progress::start);
            (
                self.deployment
                    .cluster
                    .committed(&(GROUP.to_owned(), (TOPIC, index))),
                start,
            )
        })
    }
}

impl Backend for ShareNodes {
    fn start(seed: u64, plan: &Plan) -> Result<Self> {
        let Mode::Upstream(layout) = plan.mode else {
            bail!("the plan is for the embedded log")
        };
        let mut nodes = Self {
            deployment: Deployment::new(seed, layout, |upstream| upstream.start_ms.fill(Some(0)))?,
            lives: Vec::new(),
            partitions: plan.partitions,
            woken: Vec::new(),
            checked: 0,
        };
        // The oracle of mirrored consumer groups sees no delivery here. `pass` checks the share group's offsets.
        (0..plan.partitions).for_each(|index| {
            nodes
                .deployment
                .oracles
                .log_start
                .allow((TOPIC, index), Offset::MAX);
        });
        nodes.deployment.cluster.is_calm = true;
        nodes.deployment.start();
        nodes.pass(3_000)?;
        nodes.settle("start: the shards get no owners", |nodes| {
            nodes
                .deployment
                .cluster
                .is_steady(nodes.deployment.world.elapsed_ms())
        })?;
        let commands = set_up(nodes.deployment.world.now(), plan)?;
        match layout {
            Layout::Fixed => nodes.set_up_fixed(commands)?,
            Layout::Spread => nodes.set_up_spread(commands)?,
        }
        nodes.deployment.cluster.is_calm = false;
        Ok(nodes)
    }

    fn pass(&mut self, ms: u64) -> Result<(Now, Vec<LogId>)> {
        self.deployment.pass(ms)?;
        self.follow_group();
        for (mirrored, start) in self.mirrors() {
            ensure!(
                mirrored <= start,
                "mirror: Kafka has {mirrored:?} for the durable start offset {start:?}"
            );
        }
        Ok((self.deployment.world.now(), std::mem::take(&mut self.woken)))
    }

    fn has_news(&self) -> bool {
        self.checked < self.deployment.oracles.replay.upto()
    }

    fn commit(&mut self) {
        self.checked = self.deployment.oracles.replay.upto();
    }

    fn durable(&self) -> &Node {
        self.deployment.oracles.replay.node()
    }

    fn fail(&mut self, rng: &mut Rng, _: bool) -> Result<()> {
        let troubles = [
            Trouble::Takeover,
            Trouble::Handover,
            Trouble::Stall,
            Trouble::Leaderless,
        ];
        self.deployment
            .with(|cluster, ctx| match troubles.get(rng.index(troubles.len() + 1)) {
                Some(trouble) => cluster.trouble(ctx, *trouble),
                None => cluster.kill(ctx),
            });
        Ok(())
    }

    fn heal(&mut self) {
        self.deployment.cluster.is_calm = true;
    }

    fn check_delivery(&self) -> Result<()> {
        ensure!(
            !lock(&self.deployment.cluster.kafka).groups.is_free(GROUP),
            "placeholder: records are delivered while Kafka's group is empty"
        );
        Ok(())
    }

    fn check_end(&mut self) -> Result<()> {
        self.settle("mirror: Kafka never gets the last start offsets", |nodes| {
            nodes.mirrors().all(|(mirrored, start)| mirrored == start)
        })
    }

    fn owner(&self) -> Option<Life> {
        let life = self.lives.len().checked_sub(1)? as Life;
        let term = self.instance(life)?.shard.host.term;
        (!self.deployment.cluster.is_superseded(term)).then_some(life)
    }

    fn status(&self, life: Life) -> Status {
        match self
            .instance(life)
            .map(|one| &self.deployment.cluster.machines[one.shard.host.link.node])
        {
            Some(machine) if self.deployment.world.elapsed_ms() < machine.frozen_until_ms => Status::Frozen,
            Some(_) => Status::Running,
            None => Status::Ended,
        }
    }

    fn may_send(&self, life: Life, after: Lsn) -> bool {
        let shard = self.shard(life);
        after == Lsn(0) || (shard.lease.holds() && after <= lock(&shard.host.process).committed())
    }

    fn share<T>(&mut self, life: Life, work: impl FnOnce(&mut Shares<'_>) -> T) -> T {
        self.shard(life).host.with(|core| {
            let (result, outcome) = core.engine.share(core.group_clock.now(core.now), work);
            core.outcomes.push(outcome);
            result
        })
    }

    fn admit(&mut self, life: Life) -> Later<bool> {
        self.later(life, |shard| async move {
            shares::admit(&shard, GROUP, &[TOPIC_NAME.to_owned()])
                .await
                .is_ok()
        })
    }

    fn prepare(&mut self, life: Life, mut fetch: ShareFetch) -> Later<ShareFetch> {
        self.later(life, |shard| async move {
            shares::prepare(&shard, &mut fetch).await;
            fetch
        })
    }

    fn advance(&mut self, life: Life, fetch: &mut ShareFetch, done: Done) -> (share::Step, Lsn) {
        let (shard, caller) = (self.shard(life).clone(), Caller::default());
        let (step, after) = shard.host.with(|core| {
            let (step, outcome) = fetch.advance(
                core.engine,
                &conditions(core.now, core.group_clock, &caller),
                done,
            );
            let after = outcome.after;
            self.woken.extend(&outcome.look_again);
            core.outcomes.push(outcome);
            (step, after)
        });
        if let share::Step::Park(logs, _) = &step {
            shard.logs.follow(
                logs.iter().copied(),
                shard.host.link.now().0 + Duration::from_secs(1),
            );
        }
        (step, after)
    }

    fn read<T>(&self, life: Life, may_wait: bool, work: impl FnOnce(&dyn Source, &ScanCache) -> T) -> T {
        let shard = self.shard(life);
        let process = lock(&shard.host.process);
        if may_wait {
            work(
                &WaitingReader {
                    kafka: &self.deployment.cluster.kafka,
                    logs: &shard.logs,
                    node: process.node(),
                },
                &process.scans,
            )
        } else {
            work(&shard.logs.in_memory(), &process.scans)
        }
    }

    fn write_letters(&mut self, life: Life, index: i32, batch: Bytes) -> Later<Option<Lsn>> {
        self.later(life, |shard| async move {
            shares::write_letters(&shard, LETTERS_NAME, index, batch)
                .await
                .is_ok()
                .then_some(Lsn(0))
        })
    }

    fn offsets(&self, topic: TopicId, index: i32) -> Range<Offset> {
        lock(&self.deployment.cluster.kafka).logs.offsets((topic, index))
    }

    fn next_offset(&self, index: i32) -> Offset {
        self.offsets(TOPIC, index).end
    }

    fn produce(&mut self, index: i32, batch: Bytes) -> Result<()> {
        self.deployment
            .with(|cluster, ctx| lock(&cluster.kafka).logs.append(ctx, (TOPIC, index), &batch));
        Ok(())
    }

    fn delete_below(&mut self, index: i32, offset: Offset) -> Result<bool> {
        let request = message::Request::DeleteRecords {
            tp: (TOPIC, index),
            offset,
        };
        let response = self
            .deployment
            .with(|cluster, ctx| lock(&cluster.kafka).serve_client(ctx, &request, false));
        Ok(matches!(response, Some(Answer::Done { .. })))
    }

    fn letters(&self, index: i32, from: Offset) -> Result<Vec<Bytes>> {
        Ok(Vec::from_iter(
            lock(&self.deployment.cluster.kafka)
                .logs
                .batch_at((LETTERS, index), from),
        ))
    }
}
