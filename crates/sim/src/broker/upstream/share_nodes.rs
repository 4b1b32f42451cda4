//! The nodes and the model Kafka as the back end of `--share --upstream`. The share group is at shard 0.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anabranch_core::group::Caller;
use anabranch_core::ids::{LogId, Lsn, Now, Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_core::share::{Progress, Shares};
use anabranch_engine::share::{self, Done, ShareFetch};
use anabranch_engine::slices::{ScanCache, Source};
use anabranch_upstream::kafka::Kafka as _;
use anabranch_upstream::shard::{Host, Shard, shares};
use anabranch_wire::msg::{ProduceRequest, ProduceResponse, produce};
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;

use super::instance::Instance;
use super::kafka::{Request, Ticket, WaitingReader};
use super::node::Handle;
use super::{Cluster, Happening, Step, Trouble, lock};
use crate::broker::node_options;
use crate::message::{self, Answer};
use crate::net::Net;
use crate::oracle::Oracles;
use crate::rng::Rng;
use crate::run::Ctx;
use crate::share::Plan;
use crate::share::backend::{
    Backend, GROUP, LETTERS, LETTERS_NAME, Later, Life, Status, TOPIC, TOPIC_NAME, conditions, set_up,
};
use crate::sights::Sights;
use crate::world::{Event, Keep, World};

/// Without faults, nodes come to rest within this time.
const SETTLE_MS: u64 = 120_000;

pub(crate) struct ShareNodes {
    cluster: Box<Cluster>,
    world: World,
    /// They check the journal and the lease, and replay the writes that count.
    oracles: Oracles,
    sights: Sights,
    partitions: i32,
    /// The stored batches of dead letters, by partition and first offset.
    letters: BTreeMap<(i32, Offset), Bytes>,
    woken: Vec<LogId>,
    /// The last durable entry that the share group's oracles have seen.
    checked: u64,
}

impl ShareNodes {
    fn with<T>(&mut self, work: impl FnOnce(&mut Cluster, &mut Ctx<'_>) -> T) -> T {
        let (mut net, mut cut) = (Net::default(), Vec::new());
        let mut ctx = Ctx {
            world: &mut self.world,
            net: &mut net,
            oracle: &mut self.oracles,
            sights: &mut self.sights,
            cut: &mut cut,
        };
        work(&mut self.cluster, &mut ctx)
    }

    fn instance(&self, life: Life) -> Option<&Instance> {
        self.cluster.instances.values().find(|one| one.life == Some(life))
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

    fn happen(&mut self, Happening(step): Happening) {
        match step {
            // Without the consumer group that moves between Kafka and shard 1.
            Step::Tick => self.with(|cluster, ctx| {
                lock(&cluster.kafka).groups.expire(ctx);
                Step::Tick.after_us(ctx.world, 200_000);
            }),
            Step::Arrive(Request::Produce(request), ticket) if request.topic_data[0].name == LETTERS_NAME => {
                self.store_letters(request, ticket);
            }
            other => self.with(|cluster, ctx| cluster.happen(ctx, Happening(other))),
        }
    }

    fn store_letters(&mut self, mut request: ProduceRequest, ticket: Ticket) {
        let data = request.topic_data[0].partition_data.remove(0);
        let (first, batch) = (
            self.offsets(LETTERS, data.index).end,
            data.records.unwrap_or_default().into_bytes(),
        );
        let topic = produce::TopicProduceResponse {
            partition_responses: vec![Default::default()],
            ..Default::default()
        };
        let stored = self.with(|cluster, ctx| {
            ticket.respond(
                &ProduceResponse {
                    responses: vec![topic],
                    ..Default::default()
                },
                ctx,
            );
            lock(&cluster.kafka)
                .logs
                .append(ctx, (LETTERS, data.index), &batch)
        });
        self.letters.insert((data.index, first), stored);
    }

    /// Iterates over each partition's offset in Kafka and its durable start offset.
    fn mirrors(&self) -> impl Iterator<Item = (Option<Offset>, Option<Offset>)> {
        let group = self.durable().shares().groups().get(GROUP);
        (0..self.partitions).map(move |index| {
            let start = group
                .and_then(|group| group.position((TOPIC, index)))
                .map(Progress::start);
            (self.cluster.committed(&(GROUP.to_owned(), (TOPIC, index))), start)
        })
    }
}

impl Backend for ShareNodes {
    const FLAGS: &str = "--share --upstream";

    fn start(seed: u64, plan: &Plan) -> Result<Self> {
        let mut world = World::new(seed, Keep::Nothing);
        let mut settings = crate::plan::Plan::draw(&mut world.rng, crate::plan::Backend::Upstream).broker;
        (settings.operator_ms_max, settings.intrusion) = (None, None);
        let mut nodes = Self {
            cluster: Cluster::new(&settings).context("the settings are for upstream mode")?,
            oracles: Oracles::new(Node::new(node_options(&settings, world.now()))?),
            world,
            sights: Sights::default(),
            partitions: plan.partitions,
            letters: BTreeMap::new(),
            woken: Vec::new(),
            checked: 0,
        };
        // The oracle of mirrored consumer groups sees no delivery here. `pass` checks the share group's offsets.
        (0..plan.partitions).for_each(|index| nodes.oracles.log_start.allow((TOPIC, index), Offset::MAX));
        nodes.cluster.is_calm = true;
        nodes.with(Cluster::start);
        nodes.pass(3_000)?;
        nodes.settle("start: the shards get no owners", |nodes| {
            nodes.cluster.is_steady(nodes.world.elapsed_ms())
        })?;
        // The model Kafka has the topics that are created in the journal.
        let shard = nodes.shard(nodes.owner().context("start: no owner")?);
        shard.host.with(|core| {
            let (result, outcome) = core.engine.update(core.now, |update| set_up(update, plan));
            core.outcomes.push(outcome);
            for topic in core.engine.node().topics() {
                for (index, log) in (0..).zip(&topic.logs) {
                    shard
                        .logs
                        .add(*log, (&topic.name.as_str().into(), topic.id.0), index, None);
                }
            }
            result
        })?;
        nodes.settle("start: the topics are not stored", |nodes| {
            nodes.durable().topic_by_id(LETTERS).is_some()
        })?;
        nodes.cluster.is_calm = false;
        Ok(nodes)
    }

    fn pass(&mut self, ms: u64) -> Result<(Now, Vec<LogId>)> {
        self.with(Cluster::run);
        self.world.after_ms(ms, Event::Fault);
        while let Some(event) = self.world.advance() {
            match event {
                Event::Upstream(happening) => self.happen(*happening),
                Event::Broker(life, chore) => self.with(|cluster, ctx| cluster.chore(ctx, life, chore)),
                _ => break,
            }
        }
        self.with(Cluster::run);
        if let Some(violation) = self.oracles.violation() {
            bail!("{}: {}", violation.invariant, violation.detail);
        }
        for (mirrored, start) in self.mirrors() {
            ensure!(
                mirrored <= start,
                "mirror: Kafka has {mirrored:?} for the durable start offset {start:?}"
            );
        }
        Ok((self.world.now(), std::mem::take(&mut self.woken)))
    }

    fn has_news(&self) -> bool {
        self.checked < self.oracles.replay.upto()
    }

    fn commit(&mut self) {
        self.checked = self.oracles.replay.upto();
    }

    fn durable(&self) -> &Node {
        self.oracles.replay.node()
    }

    fn fail(&mut self, rng: &mut Rng, _: bool) -> Result<()> {
        let troubles = [
            Trouble::Takeover,
            Trouble::Handover,
            Trouble::Stall,
            Trouble::Leaderless,
        ];
        self.with(|cluster, ctx| match troubles.get(rng.index(troubles.len() + 1)) {
            Some(trouble) => cluster.trouble(ctx, *trouble),
            None => cluster.kill(ctx),
        });
        Ok(())
    }

    fn heal(&mut self) {
        self.cluster.is_calm = true;
    }

    fn check_delivery(&self) -> Result<()> {
        ensure!(
            !lock(&self.cluster.kafka).groups.is_free(GROUP),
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
        self.cluster.owner(0)?.life
    }

    fn status(&self, life: Life) -> Status {
        match self
            .instance(life)
            .map(|one| &self.cluster.machines[one.shard.host.link.node])
        {
            Some(machine) if self.world.elapsed_ms() < machine.frozen_until_ms => Status::Frozen,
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
        let shard = self.shard(life).clone();
        self.shard(life).host.prepare(async move {
            shares::admit(&shard, GROUP, &[TOPIC_NAME.to_owned()])
                .await
                .is_ok()
        })
    }

    fn prepare(&mut self, life: Life, mut fetch: ShareFetch) -> Later<ShareFetch> {
        let shard = self.shard(life).clone();
        self.shard(life).host.prepare(async move {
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
                    kafka: &self.cluster.kafka,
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
        let shard = self.shard(life).clone();
        self.shard(life).host.prepare(async move {
            shares::write_letters(&shard, LETTERS_NAME, index, batch)
                .await
                .is_ok()
                .then_some(Lsn(0))
        })
    }

    fn offsets(&self, topic: TopicId, index: i32) -> Range<Offset> {
        lock(&self.cluster.kafka).logs.offsets((topic, index))
    }

    fn next_offset(&self, index: i32) -> Offset {
        self.offsets(TOPIC, index).end
    }

    fn produce(&mut self, index: i32, batch: Bytes) -> Result<()> {
        self.with(|cluster, ctx| lock(&cluster.kafka).logs.append(ctx, (TOPIC, index), &batch));
        Ok(())
    }

    fn delete_below(&mut self, index: i32, offset: Offset) -> Result<bool> {
        let request = message::Request::DeleteRecords {
            tp: (TOPIC, index),
            offset,
        };
        let response = self.with(|cluster, ctx| lock(&cluster.kafka).serve_client(ctx, &request, false));
        Ok(matches!(response, Some(Answer::Done { .. })))
    }

    fn letters(&self, index: i32, from: Offset) -> Result<Vec<Bytes>> {
        Ok(Vec::from_iter(self.letters.get(&(index, from)).cloned()))
    }
}
