//! A node that becomes the owner: it follows the journal, claims it, learns the ends of the logs, and recovers.

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::cursor::Cursor;
use anabranch_core::ids::Lsn;
use anabranch_core::log::ObservedBounds;
use anabranch_core::node::Node;
use anabranch_engine::Recovery;
use anabranch_store::sim_disk::SimDisk;
use anabranch_store::{Replay, Store};
use anabranch_upstream::journal::{Contents, Error, Follower, Medium, Writer};

use super::cache::Cache;
use super::link::{Link, Task};
use super::owner::Owner;
use super::{Happening, Mutant, Step, USABLE};
use crate::broker::journal::Watched;
use crate::broker::life::see_restart;
use crate::broker::{Broker, Process, node_options};
use crate::disk::FaultDisk;
use crate::oracle::Violation;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::{Chore, Event};

/// The pause after a failed attempt, in milliseconds.
const RETRY_MS: u64 = 250;

/// What the server shows groups of a log until its leader has reported.
const UNKNOWN_BOUNDS: ObservedBounds = ObservedBounds {
    start: 0,
    last_stable: 1,
    high_watermark: 1,
    end: 1,
};

type Claimed = (Contents, Writer<Link>);

enum Stage {
    Claiming(Task<Result<Claimed, Error>>),
    /// It waits for the leaders of the split logs.
    Recovered(Box<(Recovery, Store, Claimed)>),
}

pub(super) struct Claimant {
    pub(super) link: Link,
    stage: Stage,
}

/// Follows the journal until the shard is assigned to this node, and claims it.
async fn claim(link: Link, assigned_at: Duration) -> Result<Claimed, Error> {
    let mut follower = Follower::open_on(link.clone()).await?;
    while link.now() < assigned_at {
        follower.read(500).await?;
    }
    let writer = follower.claim(link.life as i32).await?;
    Ok((follower.contents().clone(), writer))
}

impl Broker {
    /// Starts a node that gets the shard in so many milliseconds, unless one owns or claims it.
    pub(in crate::broker) fn stand_by(&mut self, ctx: &mut Ctx<'_>, assigned_in_ms: u64) {
        if self.process.is_some() || self.cluster().claimant.is_some() {
            return;
        }
        self.life += 1;
        let (life, settings) = (self.life, &self.cluster().settings);
        let link = Link::new(life, settings.failing_percent, settings.mutant);
        let assigned_at = Duration::from_millis(ctx.world.elapsed_ms() + assigned_in_ms);
        ctx.world
            .trace(format_args!("** node {life} claims in {assigned_in_ms} ms"));
        let stage = Stage::Claiming(Box::pin(claim(link.clone(), assigned_at)));
        self.take_over(ctx, Claimant { link, stage });
    }

    /// Lets a takeover go on until it has to wait.
    pub(super) fn take_over(&mut self, ctx: &mut Ctx<'_>, Claimant { link, mut stage }: Claimant) {
        if let Stage::Claiming(task) = &mut stage {
            match link.poll(ctx, task, self.cluster().is_calm) {
                None => {}
                Some(Err(error)) if error.is_transient() => {
                    return ctx.world.after_ms(RETRY_MS, Event::Start);
                }
                Some(Err(error)) => return ctx.oracle.judge(Err(Violation::new(USABLE, error.to_string()))),
                Some(Ok(claimed)) => match self.replay(ctx, &claimed.0) {
                    Ok((recovery, store)) => stage = Stage::Recovered(Box::new((recovery, store, claimed))),
                    Err(error) => return ctx.oracle.judge(Err(Violation::new(USABLE, error.to_string()))),
                },
            }
        }
        match stage {
            Stage::Recovered(recovered) if self.knows_split_logs(ctx, recovered.0.node()) => {
                self.serve(ctx, link, *recovered);
            }
            stage => {
                if matches!(stage, Stage::Recovered(_)) {
                    ctx.saw(Sight::TakeoverAwaitedLeader);
                    ctx.world
                        .after_ms(RETRY_MS, Happening::event(link.life, Step::Tick));
                }
                self.cluster().claimant = Some(Claimant { link, stage });
            }
        }
    }

    /// The claim holds and the former owner's lease is over: replays what the journal's own code has read.
    fn replay(
        &mut self,
        ctx: &mut Ctx<'_>,
        contents: &Contents,
    ) -> Result<(Recovery, Store), Box<dyn std::error::Error + Send + Sync>> {
        let mut recovery = Recovery::new(node_options(&self.settings, ctx.world.now()))?;
        let options = self.settings.store(ctx.world.now().wall_ms);
        let store = Store::open_manual(
            Path::new("/empty"),
            Arc::new(SimDisk::new(0)),
            options,
            &mut recovery,
        )?;
        if let Some(snapshot) = &contents.snapshot {
            ctx.saw(Sight::SnapshotUsed);
            recovery.snapshot(snapshot)?;
        }
        for entry in &contents.entries {
            recovery.state(Lsn(0), entry)?;
        }
        let verdict = ctx.oracle.replay.compare_state(recovery.node());
        ctx.oracle.judge(verdict);
        let cluster = self.cluster();
        if let Some(former) = &mut cluster.former {
            former.owner().is_superseded = true;
        }
        if !cluster.is_calm && ctx.world.rng.percent(40) {
            cluster.kafka.borrow_mut().lose_leaders(ctx, 3_000);
        }
        Ok((recovery, store))
    }

    /// Returns whether all split logs have leaders. A split cursor cannot be recovered without the end of its log.
    fn knows_split_logs(&mut self, ctx: &Ctx<'_>, node: &Node) -> bool {
        let cluster = self.cluster();
        let cursors = node.groups().groups().values().flat_map(|group| &group.cursors);
        let mut split = cursors.filter(|(_, cursor)| matches!(cursor, Cursor::Divided(_)));
        let kafka = cluster.kafka.borrow();
        split.all(|(tp, _)| kafka.report(*tp, ctx.world.elapsed_ms()).is_some())
            || cluster.settings.mutant == Some(Mutant::UnknownEndIsZero)
    }

    fn serve(
        &mut self,
        ctx: &mut Ctx<'_>,
        link: Link,
        (recovery, store, (contents, writer)): (Recovery, Store, Claimed),
    ) {
        let (life, now) = (link.life, ctx.world.now());
        ctx.world.trace(format_args!("** node {life} is the owner"));
        ctx.oracle
            .story
            .add(ctx.world.step(), None, || format!("node {life} has taken over"));
        ctx.net.broker_started();
        ctx.oracle.steering.disconnected(None);
        ctx.oracle.jobs.forget(None);
        ctx.oracle.replays.restarted();
        see_restart(ctx);
        let cluster = self.cluster();
        let (mut cache, mutant) = (Cache::new(Rc::clone(&cluster.kafka)), cluster.settings.mutant);
        let mut engine = recovery.finish(now, Watched::unstored(store));
        let logs = engine
            .node()
            .logs()
            .map(|log| (log.id(), (log.topic(), log.partition())));
        for (log, tp) in Vec::from_iter(logs) {
            let bounds = match cluster.kafka.borrow().report(tp, ctx.world.elapsed_ms()) {
                Some(bounds) => cache.merge(log, tp, bounds),
                None if mutant == Some(Mutant::UnknownEndIsZero) => ObservedBounds::default(),
                None => {
                    ctx.saw(Sight::TakeoverWithUnknownBounds);
                    UNKNOWN_BOUNDS
                }
            };
            engine.observe_at_start(log, bounds);
        }
        let mut owner = Owner::new(link, writer, cache, contents.stored_bytes, mutant);
        owner.is_calm = cluster.is_calm;
        if cluster.former.is_some() {
            ctx.saw(Sight::TwoOwners);
            ctx.world.after_ms(0, Happening::event(life, Step::Abandon));
        }
        let mut process = Process::new(ctx, engine, FaultDisk::new(Arc::clone(&self.sim)), &self.settings);
        process.owner = Some(Box::new(owner));
        let operator = self.settings.operator_ms_max.map(|ms| (Chore::Operate, ms));
        for (chore, ms) in [(Chore::Plan, 0)].into_iter().chain(operator) {
            ctx.world.after_ms(ms, Event::Broker(life, chore));
        }
        ctx.world.after_ms(0, Happening::event(life, Step::Tick));
        self.process = Some(process);
        self.with_node(ctx, life, |process, ctx, _| process.resume(ctx));
        ctx.observe_topics();
    }
}
