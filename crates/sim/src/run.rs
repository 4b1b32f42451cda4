//! One run: a seed becomes a broker, clients and faults, and a verdict.
//!
//! ```text
//! chaos: everything happens, faults too   ->   calm: faults are healed, producers stop   ->   drained? last crash, audit
//! ```
//!
//! Every event of the queue is one step; after each, the oracles are asked whether they have seen a violation.

mod ctx;
mod drain;
mod tenants;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use anabranch_core::cursor::Fault;
use anabranch_core::elastic::SignKind;
use anabranch_core::node::Node;

pub use ctx::Ctx;

use crate::broker::brakes::Braking;
use crate::broker::tenants::Tenancy;
use crate::broker::{Broker, Cluster, Mutant, node_options};
use crate::calm::{NEVER_MIXING_MS, Patience};
use crate::client::Client;
use crate::faults::Faults;
use crate::fingerprint::Fingerprint;
use crate::net::Net;
use crate::oracle::deferrals::ENDS;
use crate::oracle::enabling::Enabling;
use crate::oracle::exemptions::{Exemption, Exemptions};
use crate::oracle::queues::SETTLED;
use crate::oracle::tenants::Phase;
use crate::oracle::{Oracles, Violation, delivery};
use crate::plan::{Backend, Group, Layout, Plan, splits_by_defaults};
use crate::sights::{Sight, Sights};
use crate::world::{Event, Keep, World};

/// The invariant behind all assertions.
const NO_PANIC: &str = "every assertion holds, and nothing else panics";

/// How long the broker may take to be there again after the last crash, milliseconds.
const RETURN_MS_MAX: u64 = 90_000;
/// A run of more steps than this is stuck in a circle.
const STEPS_MAX: u64 = 400_000;

/// What came of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// Steps.
    pub steps: u64,
    /// Records that were sent, and acknowledged.
    pub records: (usize, usize),
    /// Processes of the broker.
    pub lives: u64,
    /// What was seen.
    pub sights: Sights,
    /// The exemptions that oracles have used.
    pub exemptions: Exemptions,
    /// The hashes of its events and decisions.
    pub fingerprint: Fingerprint,
    /// Hash of the trace, if it was kept.
    pub hash: u64,
    /// The violation, if there was one.
    pub violation: Option<Violation>,
    /// What concerned the partition that the violation is about, if it was kept.
    pub story: Vec<String>,
    /// The whole trace, if it was kept.
    pub trace: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Chaos,
    Calm(Patience),
    /// The last crash; the audit comes with the start.
    Last {
        until_ms: u64,
    },
    Done,
}

/// A run under way.
pub struct Run {
    seed: u64,
    world: World,
    net: Net,
    oracle: Oracles,
    sights: Sights,
    broker: Broker,
    clients: Vec<Box<dyn Client>>,
    groups: Vec<Group>,
    faults: Faults,
    /// Clients that stand still, and until when.
    paused: BTreeMap<usize, u64>,
    stage: Stage,
    /// What the latest look after the faults found left to do.
    unfinished: Option<Violation>,
    chaos_ms: u64,
    never_mixes: bool,
    has_default_thresholds: bool,
    tenancy: Option<Tenancy>,
    fault: Option<Fault>,
}

impl Run {
    /// The run of a seed.
    pub fn new(seed: u64, keep: Keep) -> Self {
        Self::with_fault(seed, keep, None)
    }

    /// The same with a broker that breaks a rule.
    pub fn with_fault(seed: u64, keep: Keep, fault: Option<Fault>) -> Self {
        Self::arranged(seed, keep, |broker| broker.fault = fault)
    }

    /// The run of a seed in upstream mode, perhaps with nodes that break a rule.
    pub fn upstream(seed: u64, layout: Layout, keep: Keep, mutant: Option<Mutant>) -> Self {
        Self::on(Backend::Upstream(layout), seed, keep, |broker| {
            if let Some(upstream) = &mut broker.upstream {
                upstream.mutant = mutant;
                upstream.draw_rejection(seed, 25_000..60_000);
            }
        })
    }

    /// The run of a seed with other settings of the broker than were drawn.
    pub(crate) fn arranged(
        seed: u64,
        keep: Keep,
        arrange: impl FnOnce(&mut crate::broker::Settings),
    ) -> Self {
        Self::on(Backend::Embedded, seed, keep, arrange)
    }

    fn on(
        backend: Backend,
        seed: u64,
        keep: Keep,
        arrange: impl FnOnce(&mut crate::broker::Settings),
    ) -> Self {
        let mut world = World::new(seed, keep);
        let mut plan = Plan::draw(&mut world, backend);
        arrange(&mut plan.broker);
        let options = node_options(&plan.broker, world.now());
        let node = Node::new(options).expect("the configuration of the simulation is valid");
        let mut oracle = Oracles::new(node);
        oracle.callbacks.is_seamless_by_default = plan.broker.is_seamless();
        oracle.removals.modern_session_ms = plan.broker.session_ms;
        oracle.removals.rebalance_ms = plan.rebalance_ms.unsigned_abs().into();
        oracle.strangers.accepts_clients = plan.accepted.contains(&SignKind::Client);
        oracle.strangers.accepts_compacted = plan.accepted.contains(&SignKind::Compacted);
        oracle.enabling = Enabling {
            is_absent: !plan.broker.is_declared(),
            enables_movers: !plan.broker.is_elastic(),
            has_brakes: plan.broker.braking != Braking::Never
                || plan.broker.tenancy.is_some_and(|it| it.has_brakes),
        };
        let one_slice = ("elastic.slices.max", "1".to_owned());
        oracle.deferrals.allows_one_slice_by_default = plan.broker.elastic.contains(&one_slice);
        oracle.idle.goes_by_time = splits_by_defaults(&plan.broker);
        oracle.replay.ignore_keys(plan.broker.ignores_keys());
        oracle.batches.may_be_cut = plan.broker.is_declared() || oracle.enabling.has_brakes;
        oracle.callbacks.topics_are_joined = plan.groups.iter().any(|group| group.joins);
        oracle.replay.transactions.is_compacted = plan.compacts_output;
        crate::entity::arrange(seed, &mut plan, &mut oracle);
        oracle.expect_barriers(&plan);
        if plan.broker.deferring.is_some_and(|operator| operator.has_hot_key) {
            oracle.ledger.base |= crate::record::HOT_IDS;
        }
        if plan.broker.tenancy.is_some_and(|tenancy| tenancy.has_loud_keys) {
            oracle.ledger.base |= crate::record::LOUD_IDS;
        }
        if plan.broker.tenancy.is_some_and(|tenancy| tenancy.has_brakes) {
            oracle.ledger.base |= crate::record::NEIGHBOUR_IDS;
        }
        if keep == Keep::Whole {
            oracle.story.keep();
        }
        Self {
            seed,
            net: Net::default(),
            oracle,
            sights: Sights::default(),
            never_mixes: plan.broker.never_mixes(),
            has_default_thresholds: splits_by_defaults(&plan.broker),
            tenancy: plan.broker.tenancy,
            fault: plan.broker.fault,
            broker: Broker::new(world.rng.bits(), plan.broker),
            clients: plan.clients,
            groups: plan.groups,
            faults: plan.faults,
            paused: BTreeMap::new(),
            stage: Stage::Chaos,
            unfinished: None,
            chaos_ms: plan.chaos_ms,
            world,
        }
    }

    /// Whether groups divide partitions in it.
    pub fn is_elastic(&self) -> bool {
        self.broker.is_elastic()
    }

    /// Runs it to its end. A panic is a violation like any other: it has a seed, and other runs go on.
    pub fn finish(mut self) -> Outcome {
        // Of what a panic leaves half done, only the counts and the story are looked at.
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| self.play())) {
            let words = panic.downcast_ref::<String>().map(String::as_str);
            let words = words
                .or(panic.downcast_ref::<&str>().copied())
                .unwrap_or_default();
            self.oracle.judge(Err(Violation::new(NO_PANIC, words.to_owned())));
        }
        let (answers, requests) = self.net.losses();
        if answers > 0 {
            self.sights.note(Sight::AnswerLost);
        }
        if requests > 0 {
            self.sights.note(Sight::RequestLost);
        }
        if self.sights.count(Sight::Divided) > 0 {
            self.sights.note(Sight::RunWithSplit);
            if self.has_default_thresholds {
                self.sights.note(Sight::RunWithSplitByDefaults);
            }
            if self.oracle.strangers.accepts_compacted {
                self.sights.note(Sight::RunWithSplitBesideCompacted);
            }
        }
        for sight in &self.oracle.deferrals.sights {
            self.sights.note(*sight);
        }
        Outcome {
            seed: self.seed,
            steps: self.world.step(),
            records: (self.oracle.ledger.len(), self.oracle.durability.count()),
            lives: self.broker.lives(),
            sights: self.sights,
            exemptions: self.oracle.exemptions.clone(),
            fingerprint: Fingerprint {
                course: self.world.course(),
                decisions: self.oracle.decisions,
            },
            hash: self.world.trace_hash(),
            violation: self.oracle.violation().cloned(),
            story: self
                .oracle
                .violation()
                .and_then(|violation| violation.about.as_ref())
                .map(|key| self.oracle.story.of(key))
                .unwrap_or_default(),
            trace: self.world.trace_whole().to_owned(),
        }
    }

    /// Handles events until all is done or something is wrong.
    fn play(&mut self) {
        if self.tenancy.is_some_and(|tenancy| tenancy.has_twins) {
            self.oracle
                .judge(crate::twins::check_same_without_loud_key(self.seed, self.fault));
        }
        self.begin();
        while self.step() {}
    }

    fn begin(&mut self) {
        self.world.after_us(0, Event::Start);
        self.world.after_ms(300, Event::Fault);
        self.with(|ctx, _, clients| clients.iter_mut().for_each(|client| client.start(ctx)));
    }

    /// Handles the next event. Says whether the run goes on.
    fn step(&mut self) -> bool {
        let Some(event) = self.world.advance() else {
            return false;
        };
        if self.world.step() > STEPS_MAX {
            let detail = format!("{STEPS_MAX} steps have not brought the run to its end");
            self.oracle.judge(Err(Violation::new(delivery::DRAINED, detail)));
        }
        self.oracle.begin_step(self.world.step(), self.world.elapsed_ms());
        self.oracle.slices.rested.clock(self.world.now().wall_ms);
        self.oracle.commits.retention.clock(&self.world);
        self.handle(event);
        self.stage != Stage::Done && self.oracle.violation().is_none()
    }

    /// Lends out everything at once.
    fn with<T>(&mut self, work: impl FnOnce(&mut Ctx<'_>, &mut Broker, &mut Vec<Box<dyn Client>>) -> T) -> T {
        let mut cut = Vec::new();
        let mut ctx = Ctx {
            world: &mut self.world,
            net: &mut self.net,
            oracle: &mut self.oracle,
            sights: &mut self.sights,
            cut: &mut cut,
        };
        let result = work(&mut ctx, &mut self.broker, &mut self.clients);
        while let Some(lane) = ctx.cut.pop() {
            self.broker.disconnected(&mut ctx, lane);
        }
        result
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Arrive(lane, call, request) => {
                if self.net.arrive(lane, call) {
                    self.with(|ctx, broker, _| broker.handle(ctx, lane, call, *request));
                }
            }
            Event::Answer((client, line), call, answer) => {
                if self.is_paused(client) {
                    return self.later(client, Event::Answer((client, line), call, answer));
                }
                match answer {
                    Some(_) if !self.net.received((client, line), call) => return,
                    Some(_) => {}
                    None => self.net.seen((client, line)),
                }
                if self.world.keep() > Keep::Nothing {
                    let brief = answer.as_ref().map(|answer| answer.brief());
                    let brief = brief.as_deref().unwrap_or("lost");
                    self.world
                        .trace(format_args!("-> ({client}, {line:?}) #{call} {brief}"));
                }
                self.with(|ctx, _, clients| {
                    if let Some(client) = clients.get_mut(client) {
                        client.answer(ctx, line, call, answer.map(|answer| *answer));
                    }
                });
            }
            Event::Wake(client, life, what) => {
                if self.is_paused(client) {
                    return self.later(client, Event::Wake(client, life, what));
                }
                self.with(|ctx, _, clients| {
                    if let Some(client) = clients
                        .get_mut(client)
                        .filter(|client| client.seat().life == life)
                    {
                        client.wake(ctx, what);
                    }
                });
            }
            Event::Broker(life, chore) => self.with(|ctx, broker, _| broker.chore(ctx, life, chore)),
            Event::Upstream(happening) => self.with(|ctx, broker, _| {
                if let Some(cluster) = &mut broker.cluster {
                    cluster.happen(ctx, *happening);
                }
            }),
            Event::Start => self.with(|ctx, broker, _| broker.start(ctx)),
            Event::Fault => self.tick(),
        }
        if matches!(self.stage, Stage::Last { .. }) && self.broker.is_up(&self.oracle) {
            self.stage = Stage::Done;
        }
    }

    fn is_paused(&self, client: usize) -> bool {
        self.paused
            .get(&client)
            .is_some_and(|until_us| self.world.now_us() < *until_us)
    }

    fn later(&mut self, client: usize, event: Event) {
        let until_us = self.paused.get(&client).copied().unwrap_or(0);
        self.world.at_us(until_us, event);
    }

    /// The turn of the fault driver; once all has healed, a look at how far things are.
    fn tick(&mut self) {
        let now_ms = self.world.elapsed_ms();
        match self.stage {
            Stage::Chaos if now_ms < self.chaos_ms => {
                let mut faults = std::mem::take(&mut self.faults);
                let mut paused = std::mem::take(&mut self.paused);
                self.oracle.deferrals.fault();
                let pause_ms =
                    self.with(|ctx, broker, clients| faults.strike(ctx, broker, clients, &mut paused));
                (self.faults, self.paused) = (faults, paused);
                self.world.after_ms(pause_ms, Event::Fault);
            }
            Stage::Chaos => {
                self.world.trace(format_args!("== calm"));
                let mut faults = std::mem::take(&mut self.faults);
                self.paused.clear();
                self.with(|ctx, broker, clients| {
                    faults.heal(ctx, broker);
                    clients.iter_mut().for_each(|client| client.settle(ctx));
                });
                self.oracle.tenants.restart();
                self.oracle.tenants.phase = if self.tenancy.is_some_and(|it| it.holds_suspensions) {
                    Phase::Holding
                } else {
                    Phase::Lifting
                };
                self.stage = Stage::Calm(self.patience(now_ms));
                self.world.after_ms(1_000, Event::Fault);
            }
            Stage::Calm(mut patience) => {
                let has_healed = self
                    .broker
                    .cluster
                    .as_ref()
                    .is_none_or(|cluster| cluster.has_healed(now_ms));
                if !has_healed {
                    patience = self.patience(now_ms);
                    self.oracle.idle.restart();
                    self.oracle.tenants.restart();
                }
                self.watch_backlogs(now_ms);
                if self.oracle.tenants.phase == Phase::Holding {
                    self.stage = Stage::Calm(self.await_other_tenants(patience, now_ms));
                    return self.world.after_ms(500, Event::Fault);
                }
                let was_due = self.oracle.commits.retention.is_due();
                match self.check_drained() {
                    // Everything else may have taken all the time.
                    Err(_) if !was_due && self.oracle.commits.retention.is_due() => {
                        self.stage = Stage::Calm(self.patience(now_ms));
                    }
                    // The groups have drained in time, but a lapse of the moving group may yet kill a node.
                    Ok(()) if !self.broker.cluster.as_deref().is_none_or(Cluster::has_moved_back) => {
                        self.stage = Stage::Calm(self.patience(now_ms));
                    }
                    Ok(()) => {
                        self.world.trace(format_args!("== drained"));
                        self.with(|ctx, broker, _| {
                            broker.audit(ctx);
                            broker.kill(ctx);
                        });
                        self.stage = Stage::Last {
                            until_ms: now_ms + RETURN_MS_MAX,
                        };
                    }
                    Err(violation) => {
                        let left = self.broker.with_node(&self.oracle, |node| self.left(node));
                        let is_over = patience.is_over(now_ms, left);
                        if is_over && (violation.invariant != ENDS || patience.is_boundary_overdue(now_ms)) {
                            // No record waits for these two, so their moves wait for the budget of revocations.
                            // So do records, if the operator has forbidden to mix them with quiet partitions.
                            let may_wait = self.has_default_thresholds
                                && ([ENDS, SETTLED].contains(&violation.invariant)
                                    || (self.never_mixes && violation.invariant == delivery::DRAINED));
                            if may_wait && !patience.has_outlasted_budget(now_ms) {
                                self.oracle.exemptions.note(Exemption::WaitForBudget);
                            } else if self.oracle.has_waited_at_barrier(&violation)
                                && !patience.has_outlasted_budget(now_ms)
                            {
                                self.oracle.exemptions.note(Exemption::WaitAtBarrier);
                            } else {
                                self.oracle.judge(Err(violation));
                            }
                        }
                        self.stage = Stage::Calm(patience);
                    }
                }
                self.world.after_ms(500, Event::Fault);
            }
            Stage::Last { until_ms } if now_ms > until_ms => {
                let detail = "the broker does not come up again".to_owned();
                self.oracle.judge(Err(Violation::new(delivery::DRAINED, detail)));
            }
            Stage::Last { .. } | Stage::Done => self.world.after_ms(500, Event::Fault),
        }
    }

    fn patience(&self, now_ms: u64) -> Patience {
        Patience::from(now_ms).beside_withholding(if self.never_mixes { NEVER_MIXING_MS } else { 0 })
    }
}

#[cfg(test)]
#[path = "run_test.rs"]
mod tests;
