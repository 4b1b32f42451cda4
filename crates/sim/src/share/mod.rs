//! `--share`: one share group on the engine and the store, with power cuts, lost connections, failed reads and retention.
//!
//! A run has three phases: faults; one member that renews its records without end, while all other slots must finish; and the
//! rest. A violation begins with the name of its oracle.

mod broker;
mod member;
mod oracle;

use std::collections::VecDeque;
use std::io::Write;
use std::ops::Range;

use anabranch_core::group::Connection;
use anabranch_core::ids::{Lsn, Now};
use anabranch_core::share::{Letters, ShareFault};
use anabranch_engine::share::letter_batch;
use anabranch_engine::slices::FromDisk;
use anabranch_store::sim_disk::SimDisk;
use anabranch_wire::batch::{BatchBuilder, Compression};
use anyhow::{Result, bail, ensure};

use crate::rng::Rng;
use broker::{Broker, GROUP, LETTERS, TOPIC};
use member::{Member, Outgoing};
use oracle::Oracle;

/// Each mutant, with the oracle that must notice it.
const MUTANTS: [(ShareFault, &str); 8] = [
    (ShareFault::DisconnectUnlocks, "one holder"),
    (ShareFault::LocksNotJournaled, "one holder"),
    (ShareFault::ResumeDropped, "progress"),
    (ShareFault::RespondsEarly, "durability"),
    (ShareFault::HolderUnchecked, "no loss"),
    (ShareFault::LetterNotAwaited, "dead letter"),
    (ShareFault::ScanWaitsForQueue, "independence"),
    (ShareFault::BackoffIgnored, "retry"),
];

const FAULT_STEPS: usize = 1_500;

/// Steps within which the members must finish the records once the faults have ended.
const DRAIN_STEPS: usize = 200_000;

/// The settings that a seed draws.
#[derive(Clone, Copy, Debug)]
struct Plan {
    is_ordered: bool,
    has_letters: bool,
    partitions: i32,
    keys: u64,
    batch_max: u64,
    lock_ms: u64,
    backoff_ms: u64,
    delivery_limit: u64,
    locks: u64,
    cache_bytes: usize,
    #[cfg_attr(
        not(feature = "planted-faults"),
        expect(dead_code, reason = "nothing can be planted")
    )]
    fault: Option<ShareFault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Faults,
    /// The first member that gets records keeps them.
    Stuck(Option<usize>),
    Drain,
}

/// The state of the task that writes dead letters.
enum Writer {
    Idle,
    Due(Letters),
    Appended(Letters, usize, Lsn),
}

struct Run {
    plan: Plan,
    rng: Rng,
    now: Now,
    phase: Phase,
    broker: Broker,
    members: Vec<Member>,
    outgoing: VecDeque<Outgoing>,
    writer: Writer,
    oracle: Oracle,
    restarts: u64,
}

impl Run {
    fn new(seed: u64, fault: Option<ShareFault>) -> Result<Self> {
        let mut rng = Rng::new(seed);
        // Such a run has more records than there are slots.
        let is_large = rng.percent(5);
        let plan = Plan {
            is_ordered: rng.percent(65),
            has_letters: rng.percent(50),
            partitions: if is_large { 1 } else { rng.between(1, 3) as i32 },
            keys: if is_large { 3_000 } else { rng.between(2, 60) },
            batch_max: if is_large { 300 } else { rng.between(2, 16) },
            lock_ms: rng.between(300, 700),
            backoff_ms: rng.below(2) * rng.between(5, 60),
            delivery_limit: if rng.percent(50) { rng.between(2, 5) } else { 1_000 },
            locks: if is_large { 2_000 } else { rng.between(4, 100) },
            cache_bytes: 1 << rng.between(12, 22),
            fault,
        };
        let now = Now {
            mono_ms: 0,
            wall_ms: 1_700_000_000_000,
        };
        Ok(Self {
            broker: Broker::open(SimDisk::new(seed), now, &plan)?,
            members: (0..rng.between(3, 7)).map(|_| Member::default()).collect(),
            oracle: Oracle::new(plan),
            phase: Phase::Faults,
            outgoing: VecDeque::new(),
            writer: Writer::Idle,
            restarts: 0,
            plan,
            rng,
            now,
        })
    }

    fn finish(mut self) -> Result<Self> {
        for _ in 0..FAULT_STEPS {
            self.step()?;
            self.disturb()?;
        }
        self.phase = Phase::Stuck(None);
        for _ in 0..2 {
            (0..self.plan.partitions).try_for_each(|index| self.produce(index))?;
            self.drain("independence")?;
        }
        self.phase = Phase::Drain;
        self.drain("completion")?;
        Ok(self)
    }

    fn drain(&mut self, oracle: &str) -> Result<()> {
        let mut unfinished = None;
        for _ in 0..DRAIN_STEPS / 50 {
            (0..50).try_for_each(|_| self.step())?;
            unfinished = self
                .oracle
                .unfinished(if let Phase::Stuck(Some(id)) = self.phase {
                    &self.members[id].held
                } else {
                    &[]
                });
            if unfinished.is_none() {
                return Ok(());
            }
        }
        bail!("{oracle}: the record {unfinished:?} is never finished")
    }

    fn step(&mut self) -> Result<()> {
        self.now.mono_ms += self.rng.between(1, 5);
        self.broker.now = self.now;
        if self
            .broker
            .engine
            .next_deadline()
            .is_some_and(|at_ms| at_ms <= self.now.mono_ms)
        {
            self.broker
                .woken
                .extend(self.broker.engine.on_time(self.now).look_again);
        }
        let woken = std::mem::take(&mut self.broker.woken);
        for id in 0..self.members.len() {
            let member = &self.members[id];
            if member.due_ms <= self.now.mono_ms
                || member
                    .request
                    .iter()
                    .flat_map(|request| &request.parked_on)
                    .any(|log| woken.contains(log))
            {
                self.step_member(id);
            }
        }
        if self.rng.percent(30) {
            self.write_letters()?;
        }
        let store = self.broker.engine.store();
        if store.committed() < store.last() && self.rng.percent(25) {
            self.commit()
        } else {
            self.send()
        }
    }

    fn send(&mut self) -> Result<()> {
        while self
            .outgoing
            .front()
            .is_some_and(|response| response.after <= self.broker.engine.store().committed())
            && let Some(response) = self.outgoing.pop_front()
        {
            self.receive(response)?;
        }
        Ok(())
    }

    fn commit(&mut self) -> Result<()> {
        self.broker.commit();
        self.send()?;
        self.oracle.check_state(&self.broker)
    }

    fn disturb(&mut self) -> Result<()> {
        let index = self.rng.below(self.plan.partitions as u64) as i32;
        match self.rng.below(1_000) {
            0..35 => self.produce(index)?,
            35..42 => {
                let id = self.rng.index(self.members.len());
                self.disconnect(id);
                self.broker
                    .share(|shares| shares.connection_closed(Connection(id as u64)));
            }
            42..44 => self.restart()?,
            44..46 => {
                self.commit()?;
                let (lsn, before) = self.broker.engine.snapshot();
                if self.rng.percent(50) {
                    self.broker.engine.store().write_snapshot(lsn, &before)?;
                }
                self.restart()?;
                ensure!(
                    self.broker.engine.node().snapshot() == before,
                    "replay: the state differs after a restart"
                );
            }
            46 => {
                let log = self.broker.log(TOPIC, index);
                let below = self.rng.between(log.start() as u64, log.high_watermark() as u64) as i64;
                let (commands, _) = self.broker.engine.node().delete_records(log.id(), below)?;
                let _ = self.broker.engine.update(self.now, |update| update.run(commands));
                self.oracle.deleted(index, below);
            }
            _ => {}
        }
        Ok(())
    }

    /// Cuts the power.
    fn restart(&mut self) -> Result<()> {
        (0..self.members.len()).for_each(|id| self.disconnect(id));
        self.broker = Broker::open(
            self.broker.disk.power_cycle(self.rng.bits()),
            self.now,
            &self.plan,
        )?;
        self.writer = Writer::Idle;
        self.restarts += 1;
        self.oracle.check_state(&self.broker)
    }

    /// Appends a batch in which each record's value is its offset. Low keys are hot.
    fn produce(&mut self, index: i32) -> Result<()> {
        let (mut batch, first) = (BatchBuilder::new(), self.broker.log(TOPIC, index).next_offset());
        if self.rng.percent(20) {
            batch.compression(Compression::Snappy, None);
        }
        for offset in first..first + self.rng.between(1, self.plan.batch_max) as i64 {
            let keys = self.rng.between(1, self.plan.keys);
            let key = self.rng.below(keys).to_be_bytes();
            let key = self.rng.percent(90).then_some(&key[..]);
            batch.append(self.now.wall_ms, key, Some(&offset.to_be_bytes()), &[]);
            self.oracle.produced(index, offset, key);
        }
        self.broker.append(TOPIC, index, batch.finish()?).map(drop)
    }

    fn write_letters(&mut self) -> Result<()> {
        let broker = &mut self.broker;
        self.writer = match std::mem::replace(&mut self.writer, Writer::Idle) {
            Writer::Idle if broker.engine.node().shares().may_have_letters() => {
                let due = broker.share(|shares| {
                    shares
                        .parking()
                        .into_iter()
                        .find_map(|(_, key)| shares.letters_due(GROUP, key))
                });
                due.map_or(Writer::Idle, Writer::Due)
            }
            Writer::Due(letters) => match letter_batch(
                &FromDisk(broker.engine.store()),
                &broker.cache,
                &letters,
                self.now.wall_ms,
            ) {
                Ok((batch, count)) if self.rng.percent(95) => {
                    let after = broker.append(LETTERS, letters.view.key.1, batch)?;
                    Writer::Appended(letters, count, after)
                }
                _ => {
                    broker.share(|shares| shares.letters_failed(&letters, "the topic is unavailable"));
                    Writer::Idle
                }
            },
            Writer::Appended(letters, count, after) if after <= broker.engine.store().committed() => {
                broker.share(|shares| shares.letters_written(&letters, count));
                Writer::Idle
            }
            waiting => waiting,
        };
        Ok(())
    }
}

/// Runs seeds, prints each violation, and returns whether there was none.
pub fn run(out: &mut impl Write, seeds: Range<u64>) -> Result<bool> {
    let (mut deliveries, mut restarts, mut violations) = (0, 0, 0);
    for seed in seeds.clone() {
        let run = Run::new(seed, None)?;
        let plan = run.plan;
        match run.finish() {
            Ok(run) => (deliveries, restarts) = (deliveries + run.oracle.deliveries, restarts + run.restarts),
            Err(violation) => {
                violations += 1;
                writeln!(
                    out,
                    "--- seed {seed}: VIOLATED: {violation}\n    {plan:?}\n    replay: cargo xtask sim --share --first {seed} --seeds 1"
                )?;
            }
        }
    }
    let verdict = if violations == 0 { "ok" } else { "FAILED" };
    writeln!(
        out,
        "{verdict}: {} seeds, {deliveries} deliveries, {restarts} power cuts, {violations} violations",
        seeds.count()
    )?;
    Ok(violations == 0)
}

/// Plants each mutant, and returns whether its oracle notices it in one of these seeds.
pub fn mutants(out: &mut impl Write, seeds: &Range<u64>) -> Result<bool> {
    if !cfg!(feature = "planted-faults") {
        bail!("the program was built without the feature planted-faults");
    }
    let mut are_caught = true;
    for (fault, oracle) in MUTANTS {
        let notices = |seed: &u64| {
            Run::new(*seed, Some(fault))
                .and_then(Run::finish)
                .is_err_and(|violation| violation.to_string().starts_with(oracle))
        };
        let found = seeds.clone().find(notices);
        are_caught &= found.is_some();
        writeln!(
            out,
            "{fault:?}: {}",
            found.map_or("MISSED".to_owned(), |seed| format!("{oracle}, seed {seed}"))
        )?;
    }
    Ok(are_caught)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_first_seeds_keep_all_invariants() {
        let mut out = Vec::new();
        assert!(
            super::run(&mut out, 1..11).unwrap(),
            "{}",
            String::from_utf8_lossy(&out)
        );
    }
}
