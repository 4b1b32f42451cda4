//! The engine and the store on a simulated disk. Group requests are durable before they return.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anabranch_core::group::{Answer, Caller, Coordinator, Effects, Token, Topics};
use anabranch_core::ids::{Now, Offset, TopicId};
use anabranch_core::meta::Resource;
use anabranch_core::node::{CreateTopic, Options};
use anabranch_engine::counting::{Counting, Thought};
use anabranch_engine::fetch::progress::{Conditions, Progress, Step};
use anabranch_engine::fetch::{Fetch, Place, Source, Want, WantTopic};
use anabranch_engine::slices::ScanCache;
use anabranch_engine::{Engine, GroupClock, Outcome, Recovery, tell_store};
use anabranch_store::Store;
use anabranch_store::sim_disk::SimDisk;
use anabranch_wire::batch::{BatchHeader, BatchIter, DecompressLimits, records};
use anyhow::{Context, Result, bail};
use bytes::Bytes;

use super::{Id, Plan};

pub(super) const GROUP: &str = "g";
pub(super) const TOPIC: TopicId = TopicId([1; 16]);
pub(super) const LETTERS: TopicId = TopicId([2; 16]);

/// A record as a client gets it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fetched {
    pub(super) id: Id,
    /// Its log offset or slice offset.
    pub(super) offset: Offset,
}

pub(super) struct Broker {
    pub(super) engine: Engine<Arc<Store>>,
    pub(super) disk: Arc<SimDisk>,
    pub(super) cache: ScanCache,
    pub(super) now: Now,
    pub(super) replies: BTreeMap<Token, Answer>,
    pub(super) trace: Vec<String>,
    counting: Counting,
}

impl Broker {
    pub(super) fn open(disk: SimDisk, now: Now) -> Result<Self> {
        let configs = [("group.consumer.session.timeout.ms".to_owned(), "8000".to_owned())].into();
        let mut recovery = Recovery::new(Options {
            started: now,
            configs,
            ..Options::default()
        })?;
        let (disk, options) = (
            Arc::new(disk),
            anabranch_store::Options {
                segment_bytes: 1 << 20,
                ..Default::default()
            },
        );
        let store = Store::open_manual(
            Path::new("/data"),
            Arc::clone(&disk) as Arc<_>,
            options,
            &mut recovery,
        )?;
        let (mut engine, cache) = (recovery.finish(now, Arc::new(store)), ScanCache::new(1 << 22));
        let _ = engine.resume_slices(now);
        for task in engine.recalls() {
            let records = task.read(engine.store(), &cache)?;
            let _ = engine.recalled(now, &task, &records);
        }
        Ok(Self {
            engine,
            disk,
            cache,
            now,
            replies: BTreeMap::new(),
            trace: Vec::new(),
            counting: Counting::default(),
        })
    }

    pub(super) fn set_up(&mut self, plan: &Plan) -> Result<()> {
        let configs = [
            ("elastic.mode", if plan.may_split { "slices" } else { "off" }),
            ("errors.deadletterqueue.topic.name", "dlq.t"),
            ("errors.deadletterqueue.copy.record.enable", "true"),
        ];
        let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
        let (result, _) = self.engine.update(self.now, |update| {
            for (name, id) in [("t", TOPIC), ("dlq.t", LETTERS)] {
                let topic = CreateTopic {
                    name: name.to_owned(),
                    partitions: plan.partitions,
                    replication_factor: 1,
                    assignments: Vec::new(),
                    configs: Vec::new(),
                };
                update.run(update.node().create_topic(update.now, &topic, id.0)?);
            }
            update.run(
                update
                    .node()
                    .alter_configs(&Resource::Group(GROUP.to_owned()), &configs)?,
            );
            Ok(())
        });
        self.commit();
        result
    }

    pub(super) fn note(&mut self, text: &str) {
        self.trace.push(format!("{:>8} {text}", self.now.mono_ms));
    }

    pub(super) fn pass_on(&mut self, outcome: Outcome) {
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

    pub(super) fn group<T>(
        &mut self,
        work: impl FnOnce(&mut Coordinator, &dyn Topics, Now) -> (T, Effects),
    ) -> T {
        let (result, outcome) = self.engine.group(self.now, work);
        self.pass_on(outcome);
        result
    }

    /// Runs the coordinator's timers and the planner.
    pub(super) fn tick(&mut self) -> Result<()> {
        let outcome = self.engine.on_time(self.now);
        self.pass_on(outcome);
        let mut thought = Thought::default();
        loop {
            let (wanted, outcome) = self.engine.plan(self.now, thought.counted());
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

    /// Appends a batch, which is not durable yet.
    pub(super) fn append(&mut self, topic: TopicId, index: i32, batch: Bytes) -> Result<()> {
        let log = self
            .engine
            .node()
            .topic_by_id(topic)
            .and_then(|topic| topic.log(index))
            .context("no such partition")?;
        self.engine
            .append(self.now, log, &BatchHeader::parse(&batch)?, batch)?;
        Ok(())
    }

    pub(super) fn commit(&mut self) {
        if self.engine.store().committed() == self.engine.store().last() {
            return;
        }
        while self.engine.store().commit_once() == anabranch_store::Step::Committed {}
        let tails = Vec::from_iter(self.engine.node().logs().map(|log| (log.id(), log.next_offset())));
        let effects = self.engine.committed(self.engine.store().committed(), &tails);
        tell_store(self.engine.store(), &effects);
    }

    /// Fetches at these offsets, by partition. A request that would wait is empty.
    pub(super) fn fetch(
        &mut self,
        caller: &Caller,
        topic: TopicId,
        offsets: &BTreeMap<i32, Offset>,
    ) -> Result<Vec<Fetched>> {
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
            Progress::new(fetch, false, now_ms, now_ms + super::STEP_MS),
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
                Step::Respond(reads, _) => {
                    let mut all = Vec::new();
                    for (read, (partition, from)) in reads.into_iter().zip(offsets) {
                        all.extend(
                            decode(&read?.batches.concat(), *partition)?
                                .into_iter()
                                .filter(|one| one.offset >= *from),
                        );
                    }
                    return Ok(all);
                }
            };
        }
        bail!("progress: a Fetch at {offsets:?} neither waits nor responds")
    }
}

/// Decodes records whose value is their log offset in the source topic.
fn decode(bytes: &[u8], partition: i32) -> Result<Vec<Fetched>> {
    let mut all = Vec::new();
    for batch in BatchIter::new(bytes) {
        let (at, header) = batch?;
        let set = records(
            &bytes[at..at + header.size()],
            &DecompressLimits::of_size(1 << 20),
        )?;
        for record in &set {
            let record = record?;
            let source = Offset::from_be_bytes(record.value.context("a record has no value")?.try_into()?);
            all.push(Fetched {
                id: (partition, source),
                offset: set.offset_of(&record),
            });
        }
    }
    Ok(all)
}
