//! `--placement`: up to five nodes share many topics and groups, while they start, stop, die, freeze, lose Kafka and
//! cannot write.
//!
//! A group's state is a counter that two clients raise, so every lost or forked copy shows.

mod clients;
mod operators;
mod policy;

use std::io::Write;
use std::ops::Range;

use anabranch_upstream::directory::Item;
use anabranch_upstream::kafka::Mutant;
use anabranch_upstream::shard::{Host, Shard};
use anyhow::{Context, Result, bail, ensure};

use self::clients::Clients;
use crate::broker::spread::{Location, is_hindered};
use crate::broker::{Deployment, Handle, Outage};
use crate::plan::Layout;
use crate::rng::Rng;
use crate::sights::Sight;

const KEPT: &str = "every acknowledged change of a group is in its later state, once";
const SETTLES: &str = "without faults every group is served, with its topics, and the load is even";
const SHARED: &str = "every node has every acknowledged setting";

const NODES: usize = 5;
const TOPICS: usize = 14;

/// The number of topics of the tied group.
const TIED_TOPICS: usize = 5;

const STEP_MS: u64 = 50;
const FAULTS_END_MS: u64 = 45_000;

/// When the faults must have been overcome, but for the hindrances that they have caused.
const SETTLED_MS: u64 = 85_000;

/// How long the load may be uneven after a hindrance has ended. A move between the other nodes waits 12 s, or 24 s
/// after an earlier one.
const BALANCE_MS: u64 = 30_000;

/// The longest hindrance after repeated crashes is 16 minutes.
const END_MS_MAX: u64 = SETTLED_MS + 16 * 60_000;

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

struct Run {
    nodes: Deployment,
    clients: Clients,
    groups: [Group; 5],
    /// [`SETTLED_MS`], or later in a run in which Kafka rejects writes.
    settled_ms: u64,
}

impl Run {
    fn new(seed: u64, mutant: Option<Mutant>) -> Result<Self> {
        let mut settled_ms = SETTLED_MS;
        let mut nodes = Deployment::new(seed, Layout::Spread, |upstream| {
            upstream.start_ms = vec![None; NODES];
            upstream.start_ms[0] = Some(0);
            upstream.restarts_nodes = false;
            upstream.has_drains = false;
            upstream.snapshot_after_bytes = 3_000;
            upstream.failing_percent = 2;
            upstream.mutant = mutant;
            upstream.draw_rejection(seed, 30_000..80_000);
            for rejection in &upstream.rejections {
                let healed_ms = rejection.healed_ms().next_multiple_of(STEP_MS);
                settled_ms = settled_ms.max(healed_ms + SETTLED_MS - FAULTS_END_MS);
            }
        })?;
        (0..TOPICS).for_each(|index| nodes.create_topic(&topic(index)));
        nodes.start();
        let (groups, rng) = (groups(), Rng::new(nodes.world.rng.bits()));
        Ok(Self {
            clients: Clients::start(&nodes.client_link(), rng, &groups),
            nodes,
            groups,
            settled_ms,
        })
    }

    fn serving(&self) -> Vec<Shard<Handle>> {
        let shards = (0..NODES).filter_map(|node| self.nodes.shard_at(node));
        shards.filter(|shard| shard.lease.holds()).collect()
    }

    /// Most faults hit a node while it moves something.
    fn inject(&mut self, now_ms: u64) {
        let is_moving = |shard: &Shard<Handle>| {
            let mut groups = self.groups.iter();
            groups.any(|group| shard.locate(Item::Group(&group.id)) == Location::Moving)
        };
        let moving = self.serving().into_iter().find(is_moving);
        let rng = &mut self.nodes.world.rng;
        if rng.between(0, if moving.is_some() { 12 } else { 50 }) > 0 {
            return;
        }
        let node = moving.map_or_else(|| rng.index(NODES), |shard| shard.host.link.node);
        let kind = rng.below(10);
        let for_ms = rng.between(500, 12_000).min(FAULTS_END_MS - now_ms);
        match kind {
            _ if !self.nodes.is_running(node) => self.nodes.start_node(node),
            0 | 1 => self.nodes.stop_node(node),
            2 => self.nodes.kill_node(node),
            3 => {
                self.nodes.kill_node(node);
                self.nodes.start_node(node);
            }
            4 => self.nodes.impair(node, Outage::Frozen, for_ms),
            5 => self.nodes.impair(node, Outage::CutOff, for_ms),
            6 => self.nodes.impair(node, Outage::Unacknowledged, for_ms),
            7 => self.nodes.impair(node, Outage::Uninformed, for_ms),
            _ => self.nodes.impair(node, Outage::Delayed, for_ms),
        }
    }

    fn step(&mut self) -> Result<()> {
        self.nodes.pass(STEP_MS)?;
        let mut seen = self.clients.seen();
        seen.now_ms = self.nodes.world.elapsed_ms();
        seen.shards = (0..NODES)
            .filter_map(|node| Some((node, self.nodes.shard_at(node)?)))
            .collect();
        seen.violation.take().map_or(Ok(()), |violation| bail!(violation))
    }

    fn hindered(&self) -> Vec<usize> {
        let is_node_hindered = |node: &usize| self.nodes.shard_at(*node).as_ref().is_some_and(is_hindered);
        (0..NODES).filter(is_node_hindered).collect()
    }

    fn check_served(&self, now_ms: u64) -> Result<()> {
        let (serving, seen) = (self.serving(), self.clients.seen());
        let running = (0..NODES).filter(|node| self.nodes.is_running(*node)).count();
        ensure!(
            serving.len() == running,
            "{SETTLES}: only {} of {running} nodes serve",
            serving.len()
        );
        for group in &self.groups {
            let id = &group.id;
            let served_ms = seen.positions.get(id).and_then(|all| all.values().max().copied());
            ensure!(
                served_ms > Some(now_ms - 5_000),
                "{SETTLES}: {id} was last served at {served_ms:?}"
            );
        }
        Ok(())
    }

    fn check_placed(&self) -> Result<()> {
        let (serving, seen) = (self.serving(), self.clients.seen());
        for group in &self.groups {
            let id = &group.id;
            let mut keeping = serving.iter().filter(|shard| {
                shard
                    .host
                    .with(|core| core.engine.node().group_ids().any(|one| one == id))
            });
            let (Some(home), None) = (keeping.next(), keeping.next()) else {
                bail!("{SETTLES}: not exactly one engine has {id}")
            };
            policy::check_topics(group, home)?;
        }
        policy::check_load(&serving)?;
        for shard in &serving {
            for expectation in &seen.expectations {
                let checked = shard.host.with(|core| expectation.check(core.engine.node()));
                checked.map_err(anyhow::Error::msg)?;
            }
            for (group, is_set) in &seen.settings {
                let found = shard
                    .host
                    .with(|core| core.engine.node().state().group_configs(group).is_some());
                ensure!(
                    found == *is_set,
                    "{SHARED}: node {} is wrong about {group}",
                    shard.host.link.node
                );
            }
        }
        Ok(())
    }

    /// Runs until no node has a hindrance. It checks after the faults, and again after each hindrance that outlasts them.
    fn settle(&mut self) -> Result<()> {
        let mut hindered = Vec::new();
        let mut check_ms = self.settled_ms;
        for now_ms in (STEP_MS..=END_MS_MAX).step_by(STEP_MS as usize) {
            self.step().with_context(|| format!("at {now_ms} ms"))?;
            if now_ms < FAULTS_END_MS {
                self.inject(now_ms);
            } else {
                self.nodes.set_calm(true);
                [1, 3].into_iter().for_each(|node| self.nodes.start_node(node));
            }
            if std::mem::replace(&mut hindered, self.hindered()) != hindered {
                check_ms = self.settled_ms.max(now_ms + BALANCE_MS);
            }
            if now_ms == self.settled_ms || now_ms == check_ms {
                self.check_served(now_ms)?;
            }
            if now_ms == check_ms {
                self.check_placed().with_context(|| format!("at {now_ms} ms"))?;
                if hindered.is_empty() {
                    return Ok(());
                }
            }
        }
        bail!("{SETTLES}: the nodes {hindered:?} still get no work")
    }

    /// Returns the counts of acknowledged changes, of a client's changes of node, of trims of the directory, and of failed commands.
    fn finish(mut self) -> Result<[u64; 4]> {
        self.settle()?;
        let seen = self.clients.seen();
        Ok([
            seen.positions.values().map(|all| all.len() as u64).sum(),
            seen.redirects,
            self.nodes.sights.count(Sight::DirectoryTrimmed),
            seen.failed_commands,
        ])
    }
}

/// Runs seeds, and returns whether no oracle has failed. With `has_mutants` it returns whether each broken rule is noticed.
///
/// # Errors
/// `out` cannot be written.
pub fn run(out: &mut impl Write, seeds: Range<u64>, has_mutants: bool) -> Result<bool> {
    let mut failures = 0;
    let mut totals = [0; 4];
    if has_mutants {
        for mutant in [
            Mutant::ServedWhileLeaving,
            Mutant::ArrivalNotDurable,
            Mutant::LeaseNotAwaited,
            Mutant::OvertakenChangeWritten,
            Mutant::RepetitionNotWritten,
        ] {
            match seeds
                .clone()
                .find_map(|seed| Some((seed, Run::new(seed, Some(mutant)).and_then(Run::finish).err()?)))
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
        match Run::new(seed, None).and_then(Run::finish) {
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
    let [changes, redirects, trims, failed] = totals;
    writeln!(
        out,
        "{} seeds of placement: {changes} changes, {redirects} changes of node, {trims} trims, {failed} failed commands, \
         {failures} violations",
        seeds.count()
    )?;
    Ok(failures == 0)
}
