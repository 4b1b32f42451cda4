//! The embedded broker for a workload that calls the engine itself, and says when entries become durable.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::group::{Answer, Caller, Coordinator, Effects, Token, Topics};
use anabranch_core::ids::{LogId, Lsn, Now, Offset, TopicId};
use anabranch_core::log::Log;
use anabranch_core::meta::Command;
use anabranch_core::node::Options;
use anabranch_engine::counting::{Counting, Thought};
use anabranch_engine::fetch::progress::{Conditions, Progress, Step};
use anabranch_engine::fetch::{Fetch, Place, Reads, Source, Want, WantTopic};
use anabranch_engine::slices::ScanCache;
use anabranch_engine::{Engine, GroupClock, Outcome, tell_store};
use anabranch_store::Store;
use anabranch_store::sim_disk::SimDisk;
use anabranch_wire::batch::BatchHeader;
use anyhow::{Context, Result, bail};
use bytes::Bytes;

use super::life::recover;

pub(crate) struct SteppedBroker {
    pub(crate) engine: Engine<Arc<Store>>,
    pub(crate) cache: ScanCache,
    pub(crate) now: Now,
    /// The number of power cuts so far.
    pub(crate) life: u64,
    pub(crate) replies: BTreeMap<Token, Answer>,
    /// The logs whose parked fetches are to look again.
    pub(crate) woken: Vec<LogId>,
    pub(crate) trace: Vec<String>,
    disk: Arc<SimDisk>,
    options: Options,
    cache_bytes: usize,
    counting: Counting,
}

impl SteppedBroker {
    /// Starts a broker with these settings on an empty disk.
    pub(crate) fn new(seed: u64, configs: &[(&str, &str)], cache_bytes: usize) -> Result<Self> {
        let configs = configs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let options = Options {
            started: Now {
                mono_ms: 0,
                wall_ms: 1_700_000_000_000,
            },
            configs: configs.collect(),
            ..Options::default()
        };
        Self::open(SimDisk::new(seed), options, cache_bytes)
    }

    fn open(disk: SimDisk, options: Options, cache_bytes: usize) -> Result<Self> {
        let (disk, now) = (Arc::new(disk), options.started);
        let store_options = anabranch_store::Options {
            segment_bytes: 1 << 20,
            ..Default::default()
        };
        let (store, recovery) = recover(Arc::clone(&disk) as Arc<_>, options.clone(), store_options)?;
        let (mut engine, cache) = (recovery.finish(now, Arc::new(store)), ScanCache::new(cache_bytes));
        let _ = engine.resume_slices(now);
        for task in engine.recalls() {
            let records = task.read(engine.store(), &cache)?;
            let _ = engine.recalled(now, &task, &records);
        }
        Ok(Self {
            engine,
            cache,
            now,
            life: 0,
            replies: BTreeMap::new(),
            woken: Vec::new(),
            trace: Vec::new(),
            disk,
            options,
            cache_bytes,
            counting: Counting::default(),
        })
    }

    /// Cuts the power, and starts again at once. The seed decides which unsynced bytes survive.
    pub(crate) fn cut_power(&mut self, seed: u64) -> Result<()> {
        self.note("power cut");
        let options = Options {
            started: self.now,
            ..self.options.clone()
        };
        let started = Self::open(self.disk.power_cycle(seed), options, self.cache_bytes)?;
        *self = Self {
            life: self.life + 1,
            trace: std::mem::take(&mut self.trace),
            ..started
        };
        Ok(())
    }

    /// Applies and appends commands, which are not durable yet.
    pub(crate) fn run(&mut self, commands: Vec<Command>) {
        let _ = self.engine.update(self.now, |update| update.run(commands));
    }

    pub(crate) fn log(&self, topic: TopicId, index: i32) -> &Log {
        let node = self.engine.node();
        node.topic_by_id(topic)
            .and_then(|topic| node.log(topic.log(index)?))
            .expect("the topics are durable before a run begins")
    }

    pub(crate) fn note(&mut self, text: &str) {
        self.trace.push(format!("{:>8} {text}", self.now.mono_ms));
    }

    /// Takes the responses and notices of a change, and makes it durable.
    pub(crate) fn pass_on(&mut self, outcome: Outcome) {
        self.replies.extend(
            outcome
                .replies
                .into_iter()
                .map(|reply| (reply.token, reply.answer)),
        );
        for notice in outcome.notices {
            self.note(&notice.text);
        }
        self.commit();
    }

    pub(crate) fn group<T>(
        &mut self,
        work: impl FnOnce(&mut Coordinator, &dyn Topics, Now) -> (T, Effects),
    ) -> T {
        let (result, outcome) = self.engine.group(self.now, work);
        self.pass_on(outcome);
        result
    }

    /// Runs the coordinator's timers and the planner.
    pub(crate) fn tick(&mut self) -> Result<()> {
        let outcome = self.engine.on_time(self.now);
        self.pass_on(outcome);
        let mut thought = Thought::default();
        loop {
            let (wanted, outcome) = super::portions::plan(&mut self.engine, self.now, thought.counted());
            self.pass_on(outcome);
            let Some(tasks) = thought.to_count(wanted) else {
                return Ok(());
            };
            thought.learn(
                self.counting
                    .count(self.engine.store(), &self.cache, &tasks)
                    .map_err(|(_, error)| error)?,
            );
        }
    }

    /// Appends a batch. Returns the entry that makes it durable.
    pub(crate) fn append(&mut self, topic: TopicId, index: i32, batch: Bytes) -> Result<Lsn> {
        let log = self.log(topic, index).id();
        Ok(self
            .engine
            .append(self.now, log, &BatchHeader::parse(&batch)?, batch)?
            .after)
    }

    /// Returns whether some entries are not durable.
    pub(crate) fn has_uncommitted(&self) -> bool {
        self.engine.store().committed() < self.engine.store().last()
    }

    /// Makes all entries durable.
    pub(crate) fn commit(&mut self) {
        if !self.has_uncommitted() {
            return;
        }
        while self.engine.store().commit_once() == anabranch_store::Step::Committed {}
        let logs = self.engine.node().logs();
        let grown = logs.filter(|log| log.next_offset() > log.high_watermark());
        let tails = Vec::from_iter(grown.map(|log| (log.id(), log.next_offset())));
        let effects = self.engine.committed(self.engine.store().committed(), &tails);
        tell_store(self.engine.store(), &effects);
        self.woken.extend(tails.iter().map(|(log, _)| *log));
    }

    /// Fetches at these offsets, by partition. A request that would wait for up to `wait_ms` is empty.
    pub(crate) fn fetch(
        &mut self,
        caller: &Caller,
        topic: TopicId,
        offsets: &BTreeMap<i32, Offset>,
        wait_ms: u64,
    ) -> Result<Reads> {
        let want = |(&partition, &offset)| Want {
            partition,
            leader_epoch: -1,
            offset,
            bytes_max: 1 << 14,
        };
        let topics = vec![WantTopic {
            place: Place::Id(topic),
            partitions: offsets.iter().map(want).collect(),
        }];
        let (fetch, now_ms) = (
            Arc::new(Fetch {
                bytes_min: 1,
                bytes_max: 1 << 20,
                topics,
            }),
            self.now.mono_ms,
        );
        let (mut progress, mut step) = (
            Progress::new(fetch, false, now_ms, now_ms + wait_ms),
            Step::Advance,
        );
        let group_clock = &GroupClock::starting_at(self.engine.store().committed());
        let at = Conditions {
            now: self.now,
            group_clock,
            caller,
            permissions: None,
            bytes_allowed: usize::MAX,
            is_draining: false,
        };
        for _ in 0..1_000 {
            step = match step {
                Step::Advance => {
                    let (next, outcome) = progress.advance(&mut self.engine, &at);
                    if let Some(outcome) = outcome {
                        self.pass_on(outcome);
                    }
                    next
                }
                Step::Read(fetch) => {
                    let reads = fetch.read(self.engine.store(), &self.cache, progress.look(), Source::Disk);
                    progress.read_done(&fetch, reads.context("the disk is not read")?, false)
                }
                Step::Park(_) => return Ok(Vec::new()),
                Step::Respond(reads, _) => return Ok(reads),
            };
        }
        bail!("progress: a Fetch at {offsets:?} neither waits nor responds")
    }
}
