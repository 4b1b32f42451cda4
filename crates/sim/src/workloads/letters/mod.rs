//! `--letters`: a consumer group with a dead-letter topic, whose members close, crash or stall at some records.
//!
//! A violation begins with the name of its oracle; the README lists them.

mod member;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::ops::Range;

use anabranch_core::group::elastic::FailingState;
use anabranch_core::group::{Caller, Effects};
use anabranch_core::ids::Offset;
use anabranch_engine::share::letter_batch;
use anabranch_engine::slices::FromDisk;
use anabranch_wire::batch::BatchBuilder;
use anyhow::{Context, Result, bail, ensure};

use crate::broker::SteppedBroker;
use crate::rng::Rng;
use member::{Member, POLL_INTERVAL_MS, caller};
use topics::{GROUP, LETTERS, TOPIC};

const STEP_MS: u64 = 250;
const RUN_MS_MAX: u64 = 7_200_000;
const OUTAGE_MS: Range<u64> = 10_000..900_000;
const FAILURES_MAX: u64 = 10;
const KEYS: Offset = 97;

/// The letters that an outage may cause, after a group has committed many records.
const OUTAGE_LETTERS_MAX: usize = 8;

/// The records of one run of a job.
const JOB_RECORDS: u64 = 40;

/// Until then the records of a delay topic are not due, in milliseconds.
const DUE_MS: u64 = 280_000;

/// A member that has paused is closed no sooner than after so many milliseconds.
const PAUSED_MS_MIN: u64 = 2_000;

/// A partition and a log offset.
type Id = (i32, Offset);

/// What a member does at a record that it cannot process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    Close,
    Crash,
    Stall,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    /// So many records always fail.
    Poison(u64),
    /// One does, and the broker loses power, mostly while it writes the letter.
    PowerCuts,
    /// All records fail for a while.
    Outage,
    /// No record fails, but members are closed and replaced.
    Deployments,
    /// The same, while members pause partition 0 at its first record, as for a retry topic.
    DelayTopic,
    /// No record fails. Each member takes a few, commits them and closes.
    Jobs,
}

/// The settings that a seed draws.
#[derive(Clone, Copy, Debug)]
struct Plan {
    trouble: Trouble,
    exit: Exit,
    partitions: i32,
    members: usize,
    records: Offset,
    records_per_step: u64,
    commit_interval_ms: u64,
    is_classic: bool,
    is_static: bool,
    may_split: bool,
}

struct Run {
    plan: Plan,
    rng: Rng,
    broker: SteppedBroker,
    members: Vec<Member>,
    connections: u64,
    /// How often a member has failed at each poison record since the broker started.
    poison: BTreeMap<Id, u64>,
    /// The records that are neither processed nor in a durable letter.
    open: BTreeSet<Id>,
    letters: BTreeSet<Id>,
    /// The positions of a consumer outside the group that looks like a member.
    outsider: BTreeMap<i32, Offset>,
    power_cuts: u64,
    was_split: bool,
}

impl Run {
    fn new(seed: u64) -> Result<Self> {
        let mut rng = Rng::new(seed);
        let (is_classic, records) = (rng.percent(60), rng.between(50, 1_500));
        let troubles = [
            Trouble::Poison(1),
            Trouble::Poison(1),
            Trouble::Poison(3),
            Trouble::PowerCuts,
            Trouble::Outage,
            Trouble::Deployments,
            Trouble::DelayTopic,
            Trouble::Jobs,
        ];
        let plan = Plan {
            trouble: troubles[rng.index(troubles.len())],
            exit: [Exit::Close, Exit::Crash, Exit::Stall][rng.index(3)],
            partitions: [1, 1, 2, 5][rng.index(4)],
            members: 1 + rng.index(5),
            records: records as Offset,
            records_per_step: [2, 6, 200][rng.index(3)],
            commit_interval_ms: [0, 1_000, 5_000][rng.index(3)],
            is_classic,
            is_static: is_classic && rng.percent(25),
            may_split: rng.percent(75),
        };
        let poisoned = match plan.trouble {
            Trouble::Poison(count) => count,
            Trouble::PowerCuts => 1,
            Trouble::Outage | Trouble::Deployments | Trouble::DelayTopic | Trouble::Jobs => 0,
        };
        let poison = (0..poisoned)
            .map(|_| {
                (
                    (
                        rng.below(plan.partitions as u64) as i32,
                        rng.below(records) as Offset,
                    ),
                    0,
                )
            })
            .collect();
        let mut broker = SteppedBroker::new(seed, &[("group.consumer.session.timeout.ms", "8000")], 1 << 22)?;
        topics::set_up(&mut broker, &plan)?;
        let mut open = BTreeSet::new();
        for partition in 0..plan.partitions {
            for first in (0..plan.records).step_by(40) {
                let mut batch = BatchBuilder::new();
                for offset in first..plan.records.min(first + 40) {
                    batch.append(
                        broker.now.wall_ms,
                        Some(&(offset % KEYS).to_be_bytes()),
                        Some(&offset.to_be_bytes()),
                        &[],
                    );
                    open.insert((partition, offset));
                }
                broker.append(TOPIC, partition, batch.finish()?)?;
            }
        }
        broker.commit();
        let has_outsider = rng.percent(30);
        let outsider = (0..plan.partitions)
            .filter(|_| has_outsider)
            .map(|partition| (partition, 0))
            .collect();
        let mut run = Self {
            plan,
            rng,
            broker,
            members: Vec::new(),
            connections: 0,
            poison,
            open,
            letters: BTreeSet::new(),
            outsider,
            power_cuts: 0,
            was_split: false,
        };
        run.members = (0..plan.members).map(|index| run.start(index)).collect();
        Ok(run)
    }

    fn start(&mut self, index: usize) -> Member {
        self.connections += 2;
        let instance = self.plan.is_static.then(|| format!("instance-{index}"));
        let starts_ms = self.broker.now.mono_ms + self.rng.below(5_000);
        let mut member = Member::new(self.connections, instance, starts_ms);
        if self.plan.trouble == Trouble::DelayTopic {
            // Kafka's default. A restart just when that time is over cannot be told from a stall.
            member.poll_interval_ms = 300_000;
        }
        member
    }

    fn finish(&mut self) -> Result<()> {
        while !self.open.is_empty()
            || self
                .broker
                .engine
                .node()
                .groups()
                .given_up_records()
                .next()
                .is_some()
        {
            if self.broker.now.mono_ms > RUN_MS_MAX {
                let failing = self.broker.engine.node().groups().failing_records(GROUP);
                bail!(
                    "completion: {:?} is neither processed nor in a letter; {failing:?}",
                    self.open.first()
                );
            }
            self.broker.now.mono_ms += STEP_MS;
            self.broker.now.wall_ms += STEP_MS as i64;
            self.broker.tick()?;
            (0..self.members.len()).try_for_each(|index| self.step_member(index))?;
            for one in topics::fetch(&mut self.broker, &caller(0), TOPIC, &self.outsider)? {
                self.outsider.insert(one.id.0, one.offset + 1);
            }
            self.write_letter()?;
            self.cut_power(1)?;
            let groups = self.broker.engine.node().groups();
            for partition in 0..self.plan.partitions {
                let position = groups
                    .resume_offset(GROUP, (TOPIC, partition))
                    .unwrap_or(0)
                    .max(0);
                let passed = self.open.range((partition, 0)..(partition, position)).next();
                ensure!(
                    passed.is_none(),
                    "no loss: the group has passed {passed:?}, which has no letter"
                );
            }
        }
        Ok(())
    }

    fn step_member(&mut self, index: usize) -> Result<()> {
        let (now_ms, plan, member) = (self.broker.now.mono_ms, self.plan, &mut self.members[index]);
        if now_ms < member.starts_ms {
            return Ok(());
        }
        member.attend(&mut self.broker, &plan, self.rng.id());
        member.is_paused &= now_ms < DUE_MS;
        member.fetch(&mut self.broker, self.rng.percent(2))?;
        if let Some(until_ms) = member.stuck_until_ms {
            if now_ms >= until_ms {
                member.stored.clear();
                self.replace(index, Exit::Close);
            }
            return Ok(());
        }
        for _ in 0..plan.records_per_step {
            let Some(record) = member.queue.pop_front() else {
                break;
            };
            let id = record.id;
            self.was_split |= record.offset != id.1;
            ensure!(
                !self.open.contains(&(id.0, id.1 - KEYS)),
                "order: {id:?} is delivered before its key's previous record"
            );
            if plan.trouble == Trouble::DelayTopic && id.0 == 0 && now_ms < DUE_MS {
                member.pause(record, now_ms);
                continue;
            }
            if let Some(failures) = self.poison.get_mut(&id) {
                *failures += 1;
                ensure!(
                    *failures <= FAILURES_MAX,
                    "failures: {id:?} has failed {failures} members"
                );
            } else if plan.trouble != Trouble::Outage || !OUTAGE_MS.contains(&now_ms) {
                self.open.remove(&id);
                member.stored.insert(id.0, record.offset + 1);
                member.processed += 1;
                if plan.trouble == Trouble::Jobs && member.processed == JOB_RECORDS {
                    return self.end_job(index);
                }
                continue;
            }
            let failing = self.broker.engine.node().groups().failing_records(GROUP);
            let searches = Vec::from_iter(
                failing
                    .iter()
                    .map(|one| (one.key.1, one.offset, one.suspects, one.failures)),
            );
            self.broker.note(&format!(
                "member {index} fails at {record:?}; searches: {searches:?}"
            ));
            if plan.exit == Exit::Stall {
                member.stuck_until_ms = Some(now_ms + POLL_INTERVAL_MS as u64);
            } else {
                self.replace(index, plan.exit);
            }
            return Ok(());
        }
        if now_ms >= member.commits_ms.max(member.starts_ms + plan.commit_interval_ms) {
            member.commit(&mut self.broker);
            member.commits_ms = now_ms + plan.commit_interval_ms;
        }
        let is_deployed = match plan.trouble {
            Trouble::Deployments => now_ms < OUTAGE_MS.end,
            Trouble::DelayTopic => (member.paused_ms + PAUSED_MS_MIN..DUE_MS).contains(&now_ms),
            _ => false,
        };
        if is_deployed && self.rng.percent(2) {
            self.replace(index, Exit::Close);
        }
        Ok(())
    }

    fn end_job(&mut self, index: usize) -> Result<()> {
        self.replace(index, Exit::Close);
        let failing = self.broker.engine.node().groups().failing_records(GROUP);
        ensure!(
            self.plan.members > 1 || failing.is_empty(),
            "no search: the runs of a job have begun {failing:?}"
        );
        Ok(())
    }

    fn replace(&mut self, index: usize, exit: Exit) {
        let next = self.start(index);
        let mut member = std::mem::replace(&mut self.members[index], next);
        if exit == Exit::Close {
            member.commit(&mut self.broker);
            member.leave(&mut self.broker, &self.plan);
        }
        member.disconnect(&mut self.broker);
    }

    /// Cuts the power with this chance in a thousand, and returns whether it did.
    fn cut_power(&mut self, chance: u64) -> Result<bool> {
        if self.plan.trouble != Trouble::PowerCuts || self.power_cuts == 3 || self.rng.below(1_000) >= chance
        {
            return Ok(false);
        }
        self.broker.cut_power(self.rng.bits())?;
        self.power_cuts += 1;
        self.members.iter_mut().for_each(Member::broker_restarted);
        self.poison.values_mut().for_each(|failures| *failures = 0);
        Ok(true)
    }

    /// Takes one step of the server's task. Most attempts fail.
    fn write_letter(&mut self) -> Result<()> {
        let broker = &mut self.broker;
        let Some(record) = broker.engine.node().groups().given_up_records().next() else {
            return Ok(());
        };
        if self.rng.percent(95) {
            broker.group(|groups, topics, now| {
                (
                    (),
                    groups.parking_failed(now, topics, &record, "the topic is unavailable"),
                )
            });
            return Ok(());
        }
        // Before the letter is written, this must have no effect.
        let ((), outcome) = broker.engine.group(broker.now, |groups, topics, now| {
            ((), groups.park(now, topics, &record, None))
        });
        if record.state == FailingState::LetterDue {
            let letters = broker
                .engine
                .node()
                .letter_of(&record)
                .context("the record has no letter")?;
            let built = letter_batch(
                &FromDisk(broker.engine.store()),
                &broker.cache,
                &letters,
                broker.now.wall_ms,
            );
            broker.append(LETTERS, record.key.1, built.map_err(anyhow::Error::msg)?.0)?;
        }
        if !self.cut_power(400)? {
            self.broker.pass_on(outcome);
            if record.state == FailingState::LetterDue {
                self.broker.group(|groups, _, _| {
                    groups.letter_written(&record);
                    ((), Effects::default())
                });
            }
        }
        self.check_letters()
    }

    fn check_letters(&mut self) -> Result<()> {
        let starts = (0..self.plan.partitions)
            .map(|partition| (partition, 0))
            .collect();
        let all = topics::fetch(
            &mut self.broker,
            &Caller {
                connection: caller(1).connection,
                ..Caller::default()
            },
            LETTERS,
            &starts,
        )?;
        self.letters = all.iter().map(|one| one.id).collect();
        self.open.retain(|id| !self.letters.contains(id));
        ensure!(
            all.len() <= self.letters.len() + self.power_cuts as usize,
            "one letter: {all:?}"
        );
        if self.plan.trouble == Trouble::Outage {
            ensure!(
                all.len() <= OUTAGE_LETTERS_MAX,
                "outage: it has caused the letters {:?}",
                self.letters
            );
        } else {
            let innocent = self.letters.iter().find(|id| !self.poison.contains_key(id));
            ensure!(innocent.is_none(), "no other record: {innocent:?} has a letter");
        }
        Ok(())
    }
}

/// Runs seeds, prints each violation, and returns whether there was none.
pub fn run(out: &mut impl Write, seeds: Range<u64>, prints_trace: bool) -> Result<bool> {
    let (mut letters, mut split, mut power_cuts, mut violations) = (0, 0, 0, 0);
    let mut failures = BTreeMap::<u64, u64>::new();
    for seed in seeds.clone() {
        let mut run = Run::new(seed)?;
        let result = run.finish();
        if prints_trace {
            writeln!(out, "{}", run.broker.trace.join("\n"))?;
        }
        if let Err(violation) = result {
            violations += 1;
            writeln!(
                out,
                "--- seed {seed}: VIOLATED: {violation}\n    {:?}\n    replay: cargo xtask sim --letters --trace --first {seed} --seeds 1",
                run.plan
            )?;
        }
        letters += run.letters.len();
        split += u64::from(run.was_split);
        power_cuts += run.power_cuts;
        for count in run.poison.into_values().filter(|_| run.power_cuts == 0) {
            *failures.entry(count).or_default() += 1;
        }
    }
    let verdict = if violations == 0 { "ok" } else { "FAILED" };
    writeln!(out, "records by their number of failures: {failures:?}")?;
    writeln!(
        out,
        "{verdict}: {} seeds, {split} with slices, {letters} letters, {power_cuts} power cuts, {violations} violations",
        seeds.count()
    )?;
    Ok(violations == 0)
}

#[cfg(test)]
mod tests;
