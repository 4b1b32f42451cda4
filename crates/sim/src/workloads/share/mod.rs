//! `--share`: one share group on either back end, with failing brokers, lost connections, failed reads and retention.
//!
//! A run has these phases: faults; one member that renews its records without end, while all other slots must finish; the
//! rest; and, with dead letters, an outage in which every delivery fails. A violation begins with the name of its oracle.

pub(crate) mod backend;
mod embedded;
mod member;
mod oracle;
mod seeds;

use std::collections::VecDeque;

use anabranch_core::ids::{Lsn, Now};
use anabranch_core::share::{Letters, ShareFault};
use anabranch_engine::share::letter_batch;
use anabranch_wire::batch::{BatchBuilder, Compression};
use anabranch_wire::slot::{SLOTS, slot_of_key};
use anyhow::{Result, bail, ensure};

use crate::entity::{self, Envelope};
use crate::plan::Backend as Mode;
use crate::rng::Rng;
use backend::{Backend, GROUP, Later, Life, Status, TOPIC};
use member::{Member, Outgoing};
use oracle::Oracle;
pub use seeds::{mutants, run};

const FAULT_STEPS: usize = 1_500;
const OUTAGE_STEPS: usize = 500;

/// The default of `elastic.share.outage.letters.max`.
const OUTAGE_LETTERS: u64 = 3;

/// After so long without a delivery, as during a takeover, a step takes so many times longer.
const IDLE_MS: u64 = 1_000;
const IDLE_FACTOR: u64 = 15;

/// The time within which the members must finish the records once the faults have ended.
const DRAIN_MS: u64 = 600_000;

/// The settings that a seed draws.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) mode: Mode,
    is_ordered: bool,
    has_ordering_key: bool,
    has_letters: bool,
    /// At the start.
    pub(crate) partitions: i32,
    /// Whether a partition is added. The group then has `share.auto.offset.reset=latest`.
    grows: bool,
    keys: u64,
    /// The keys are those of so many slots.
    slots: u16,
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
    /// Members release every record.
    Outage,
}

/// The state of the task that writes dead letters.
enum Writer {
    Idle,
    Due(Letters),
    Sent(Letters, usize, Later<Option<Lsn>>),
    Appended(Letters, usize, Lsn),
}

struct Run<B> {
    plan: Plan,
    rng: Rng,
    now: Now,
    phase: Phase,
    broker: B,
    /// The latest owner, which has the `writer`.
    owner: Option<Life>,
    /// The time of the last delivery.
    active_ms: u64,
    members: Vec<Member>,
    outgoing: VecDeque<Outgoing>,
    writer: Writer,
    oracle: Oracle,
    /// The topic's partitions by now.
    partitions: i32,
    keys: Vec<[u8; 8]>,
    restarts: u64,
}

impl<B: Backend> Run<B> {
    fn new(seed: u64, mode: Mode, fault: Option<ShareFault>) -> Result<Self> {
        let mut rng = Rng::new(seed);
        // Such a run has more records than there are slots.
        let is_large = rng.percent(5);
        let has_ordering_key = seed >= entity::FIRST_SEED;
        let plan = Plan {
            mode,
            is_ordered: rng.percent(65) || has_ordering_key,
            has_ordering_key,
            has_letters: rng.percent(50),
            partitions: if is_large { 1 } else { rng.between(1, 3) as i32 },
            grows: B::CAN_GROW && rng.percent(30),
            slots: if !is_large && rng.percent(50) {
                6
            } else {
                SLOTS as u16
            },
            keys: if is_large { 3_000 } else { rng.between(2, 60) },
            batch_max: if is_large { 300 } else { rng.between(2, 16) },
            lock_ms: rng.between(300, 700),
            backoff_ms: rng.below(2) * rng.between(5, 60),
            delivery_limit: if rng.percent(50) { rng.between(2, 5) } else { 1_000 },
            locks: if is_large { 2_000 } else { rng.between(4, 100) },
            cache_bytes: 1 << rng.between(12, 22),
            fault,
        };
        let keys = (0..)
            .map(u64::to_be_bytes)
            .filter(|key| slot_of_key(key).get() < plan.slots);
        Ok(Self {
            keys: keys.take(plan.keys as usize).collect(),
            partitions: plan.partitions,
            broker: B::start(seed, &plan)?,
            owner: None,
            active_ms: 0,
            members: (0..rng.between(3, 7)).map(|_| Member::default()).collect(),
            oracle: Oracle::new(plan),
            phase: Phase::Faults,
            outgoing: VecDeque::new(),
            writer: Writer::Idle,
            restarts: 0,
            plan,
            rng,
            now: Now::default(),
        })
    }

    fn finish(mut self) -> Result<Self> {
        for _ in 0..FAULT_STEPS {
            self.step()?;
            self.disturb()?;
        }
        self.broker.heal();
        self.phase = Phase::Stuck(None);
        for _ in 0..2 {
            (0..self.partitions).try_for_each(|index| self.produce(index))?;
            self.drain("independence")?;
        }
        self.phase = Phase::Drain;
        self.drain("completion")?;
        if self.plan.has_letters && self.plan.delivery_limit < 10 {
            self.outage()?;
        }
        self.broker.check_end()?;
        Ok(self)
    }

    fn outage(&mut self) -> Result<()> {
        let (first, restarts) = (self.broker.next_offset(0), self.restarts);
        self.phase = Phase::Outage;
        (0..3).try_for_each(|_| self.produce(0))?;
        (0..OUTAGE_STEPS).try_for_each(|_| self.step())?;
        let (letters, owners) = (self.oracle.letters_from(0, first), 1 + self.restarts - restarts);
        ensure!(
            letters <= OUTAGE_LETTERS * owners,
            "outage: {letters} records become letters while none is accepted"
        );
        self.phase = Phase::Drain;
        self.drain("completion")
    }

    fn drain(&mut self, oracle: &str) -> Result<()> {
        let (mut unfinished, until_ms) = (None, self.now.mono_ms + DRAIN_MS);
        while self.now.mono_ms < until_ms {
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
        let woken;
        let factor = if self.now.mono_ms > self.active_ms + IDLE_MS {
            IDLE_FACTOR
        } else {
            1
        };
        (self.now, woken) = self.broker.pass(factor * self.rng.between(1, 5))?;
        self.follow_owner();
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
        if let Some(life) = self
            .owner
            .filter(|life| self.broker.status(*life) == Status::Running && self.rng.percent(30))
        {
            self.write_letters(life);
        }
        if self.broker.has_news() && self.rng.percent(25) {
            self.commit()
        } else {
            self.send()
        }
    }

    /// Ends the connections to brokers that have ended. Members leave a former owner that still runs only by and by.
    fn follow_owner(&mut self) {
        if let Some(life) = self.broker.owner().filter(|life| Some(*life) != self.owner) {
            self.restarts += u64::from(self.owner.replace(life).is_some());
            self.writer = Writer::Idle;
            #[cfg(feature = "planted-faults")]
            if let Some(fault) = self.plan.fault {
                self.broker.share(life, |shares| shares.plant(fault));
            }
            // Without key order, locks are volatile.
            (0..self.members.len())
                .filter(|_| !self.plan.is_ordered)
                .for_each(|id| self.oracle.gave_back(id));
        }
        for id in 0..self.members.len() {
            if self.members[id].life.is_some_and(|life| {
                self.broker.status(life) == Status::Ended || (Some(life) != self.owner && self.rng.percent(2))
            }) {
                self.disconnect(id);
            }
        }
    }

    fn send(&mut self) -> Result<()> {
        while let Some(at) = self.outgoing.iter().position(|one| {
            self.broker.status(one.life) == Status::Running && self.broker.may_send(one.life, one.after)
        }) && let Some(response) = self.outgoing.remove(at)
        {
            self.oracle.open_fetches = self.open_fetches();
            self.receive(response)?;
        }
        Ok(())
    }

    fn commit(&mut self) -> Result<()> {
        self.broker.commit();
        self.send()?;
        self.check_state()
    }

    fn check_state(&mut self) -> Result<()> {
        self.oracle.open_fetches = self.open_fetches();
        self.oracle.check_state(&self.broker)
    }

    fn disturb(&mut self) -> Result<()> {
        let index = self.rng.below(self.partitions as u64) as i32;
        match self.rng.below(1_000) {
            0..35 => self.produce(index)?,
            35..42 => {
                let id = self.rng.index(self.members.len());
                self.disconnect(id);
            }
            draw @ 42..46 => {
                let is_committed = draw >= 44;
                if is_committed {
                    self.commit()?;
                }
                self.broker.fail(&mut self.rng, is_committed)?;
                self.follow_owner();
                self.check_state()?;
            }
            46 => {
                let offsets = self.broker.offsets(TOPIC, index);
                let below = self.rng.between(offsets.start as u64, offsets.end as u64) as i64;
                if self.broker.delete_below(index, below)? {
                    self.oracle.deleted(index, below);
                }
            }
            47..50 if self.plan.grows && self.partitions == self.plan.partitions => {
                self.broker.grow(self.partitions + 1)?;
                self.oracle.add_partition();
                self.partitions += 1;
                self.produce(self.plan.partitions)?;
                self.commit()?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Appends a batch in which each record's value is its offset. Low keys are hot.
    fn produce(&mut self, index: i32) -> Result<()> {
        let (mut batch, first) = (BatchBuilder::new(), self.broker.next_offset(index));
        if self.rng.percent(20) {
            batch.compression(Compression::Snappy, None);
        }
        for offset in first..first + self.rng.between(1, self.plan.batch_max) as i64 {
            let keys = self.rng.between(1, self.plan.keys);
            let key = self.keys[self.rng.below(keys) as usize];
            let key = self.rng.percent(90).then_some(&key[..]);
            let envelope = if self.plan.has_ordering_key {
                Envelope::of(key, offset as u64)
            } else {
                Envelope::plain(key)
            };
            envelope.append(&mut batch, self.now.wall_ms, &offset.to_be_bytes());
            self.oracle.produced(index, offset, key);
        }
        self.broker.produce(index, batch.finish()?)
    }

    fn write_letters(&mut self, life: Life) {
        let broker = &mut self.broker;
        let fail = |broker: &mut B, letters: &Letters| {
            broker.share(life, |shares| {
                shares.letters_failed(letters, "the topic is unavailable")
            });
            Writer::Idle
        };
        self.writer = match std::mem::replace(&mut self.writer, Writer::Idle) {
            Writer::Idle if self.plan.has_letters => {
                let due = broker.share(life, |shares| {
                    shares
                        .parking()
                        .into_iter()
                        .find_map(|(_, key)| shares.letters_due(GROUP, key))
                });
                due.map_or(Writer::Idle, Writer::Due)
            }
            Writer::Due(letters) => match broker.read(life, true, |source, cache| {
                letter_batch(source, cache, &letters, self.now.wall_ms)
            }) {
                Ok((batch, count)) if self.rng.percent(95) => {
                    let result = broker.write_letters(life, letters.view.key.1, batch);
                    Writer::Sent(letters, count, result)
                }
                _ => fail(broker, &letters),
            },
            Writer::Sent(letters, count, mut result) => match result.try_recv() {
                Ok(Some(after)) => Writer::Appended(letters, count, after),
                Ok(None) => fail(broker, &letters),
                Err(_) => Writer::Sent(letters, count, result),
            },
            Writer::Appended(letters, count, after) if broker.may_send(life, after) => {
                broker.share(life, |shares| shares.letters_written(&letters, count));
                Writer::Idle
            }
            waiting => waiting,
        };
    }
}
