//! The engine and the store on a simulated disk, with a topic, a dead-letter topic and the settings of one share group.

use std::path::Path;
use std::sync::Arc;

use anabranch_core::ids::{LogId, Lsn, Now, TopicId};
use anabranch_core::log::Log;
use anabranch_core::meta::Resource;
use anabranch_core::node::{CreateTopic, Options};
use anabranch_core::share::Shares;
use anabranch_engine::slices::ScanCache;
use anabranch_engine::{Engine, Recovery, tell_store};
use anabranch_store::sim_disk::SimDisk;
use anabranch_store::{Step, Store};
use anabranch_wire::batch::BatchHeader;
use anyhow::Result;
use bytes::Bytes;

use super::Plan;

pub(super) const GROUP: &str = "g";
pub(super) const TOPIC: TopicId = TopicId([1; 16]);
pub(super) const LETTERS: TopicId = TopicId([2; 16]);

pub(super) struct Broker {
    pub(super) engine: Engine<Arc<Store>>,
    pub(super) disk: Arc<SimDisk>,
    pub(super) cache: ScanCache,
    pub(super) now: Now,
    /// Logs whose parked fetches are to look again.
    pub(super) woken: Vec<LogId>,
}

impl Broker {
    pub(super) fn open(disk: SimDisk, now: Now, plan: &Plan) -> Result<Self> {
        let configs = [
            ("record.lock.duration.ms", plan.lock_ms),
            ("delivery.count.limit", plan.delivery_limit),
            ("partition.max.record.locks", plan.locks),
            ("session.timeout.ms", 600),
        ];
        let configs = configs
            .map(|(name, value)| (format!("group.share.{name}"), value.to_string()))
            .into();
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
        let mut broker = Self {
            engine: recovery.finish(now, Arc::new(store)),
            disk,
            cache: ScanCache::new(plan.cache_bytes),
            now,
            woken: Vec::new(),
        };
        #[cfg(feature = "planted-faults")]
        if let Some(fault) = plan.fault {
            broker.share(|shares| shares.plant(fault));
        }
        if broker.engine.node().topics().len() == 0 {
            broker.set_up(plan)?;
        }
        Ok(broker)
    }

    fn set_up(&mut self, plan: &Plan) -> Result<()> {
        let backoff = plan.backoff_ms.to_string();
        let configs = [
            ("share.auto.offset.reset", "earliest"),
            (
                "elastic.share.order",
                if plan.is_ordered { "key" } else { "none" },
            ),
            ("elastic.share.retry.backoff.ms", &backoff),
            (
                "errors.deadletterqueue.topic.name",
                if plan.has_letters { "dlq.t" } else { "" },
            ),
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

    pub(super) fn share<T>(&mut self, work: impl FnOnce(&mut Shares<'_>) -> T) -> T {
        let (result, outcome) = self.engine.share(self.now, work);
        self.woken.extend(outcome.look_again);
        result
    }

    pub(super) fn log(&self, topic: TopicId, index: i32) -> &Log {
        let node = self.engine.node();
        node.topic_by_id(topic)
            .and_then(|topic| node.log(topic.log(index)?))
            .expect("the topics are durable before a run begins")
    }

    pub(super) fn append(&mut self, topic: TopicId, index: i32, batch: Bytes) -> Result<Lsn> {
        let log = self.log(topic, index).id();
        Ok(self
            .engine
            .append(self.now, log, &BatchHeader::parse(&batch)?, batch)?
            .after)
    }

    /// Makes all queued entries durable.
    pub(super) fn commit(&mut self) {
        while self.engine.store().commit_once() == Step::Committed {}
        let grown = self
            .engine
            .node()
            .logs()
            .filter(|log| log.next_offset() > log.high_watermark());
        let tails = Vec::from_iter(grown.map(|log| (log.id(), log.next_offset())));
        let effects = self.engine.committed(self.engine.store().committed(), &tails);
        tell_store(self.engine.store(), &effects);
        self.woken.extend(tails.iter().map(|(log, _)| *log));
    }
}
