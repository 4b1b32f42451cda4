//! [`Node`]: everything this broker knows and decides, behind typed methods. The only door for the server.
//!
//! ```text
//! topics.rs     create, delete, grow, auto-create        --+
//! configs.rs    alter, describe                            +--> Vec<Command>, nothing changed yet
//! records.rs    DeleteRecords, retention, producer ids   --+
//! queues.rs     queue mode: where batches go, changes that are due
//! transactions.rs  transactional ids: InitProducerId, EndTxn, timeouts
//! appending.rs  where a batch goes, and its offsets
//! here          apply (the only way state changes), commit, lookups
//! snapshot.rs   a snapshot, at once or in portions
//! recovery.rs   reading a snapshot, replay
//! restore.rs    the first start from a backup
//! ```
//!
//! Groups have a coordinator of their own ([`crate::group`]), which the node owns and lends out together with the topics
//! it needs to see: [`Node::groups_mut`].
//!
//! The server holds one lock around the node. For a decision it does, without letting go of the lock:
//!
//! ```text
//! for command in node.create_topic(...)? {
//!     let effects = node.apply(&command);
//!     node.journaled(store.append_state(command.encode()), effects);
//! }
//! ```
//!
//! so that the order of the journal is the order of application. The answer leaves once the LSN that it depends on is
//! durable: [`Node::state_lsn`] for state, that of the append for a produce. [`Node::committed`] is told how far the
//! journal is durable: then high watermarks and log starts move, and the store hears which records are gone.

mod appending;
mod compaction;
mod configs;
mod data_format;
mod drill;
mod inherited;
mod logs;
mod observed;
mod offsets_topic;
mod order_trials;
mod ordering_keys;
mod parcel;
mod part_brakes;
mod partitions;
mod queues;
mod records;
mod recovery;
mod reporting;
mod restore;
mod retention_clock;
mod settings_draft;
mod shared_settings;
mod shares;
mod snapshot;
mod switching_off;
mod topics;
mod transactions;

pub use configs::{AlterConfig, AlterOp, ConfigEntry};
pub use inherited::KAFKA_BOUNDS;
pub use offsets_topic::{OFFSETS_TOPIC, is_internal};
pub use order_trials::DueTrial;
pub use parcel::{Parcel, ParcelTopic};
pub use partitions::Partitions;
pub use queues::{QueueGroup, QueueOrder, QueuesView};
pub use records::ProducerId;
pub use recovery::RestoreError;
pub(crate) use restore::restored_at_ms;
pub use settings_draft::{Requested, SettingsChange, SettingsDraft};
pub use shared_settings::{
    Difference, FIRST_GROUP_KEY, SharedSettings, Subjects, differences, is_covered, subjects_between,
};
pub use shares::ACCEPTS_LETTERS;
pub use snapshot::SnapshotDraft;
pub use topics::{CreateTopic, TopicRef, check_name, duplicates};

use crate::Refused;
use crate::compaction::Change;
use crate::config::inherited::Inherited;
use crate::config::{BrokerSettings, Layers, Values};
use crate::group::{self, Coordinator, GroupSettings};
use crate::ids::{LogId, Lsn, Now, Offset, TopicId};
use crate::log::Log;
use crate::meta::{Command, Resource, State, Topic};
use crate::queues::Watch;
use crate::share::ShareGroups;
use crate::txn::Transactions;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, Range};

/// What a node is given at its start.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The id of the broker in Metadata.
    pub node_id: i32,
    /// Broker configurations from the file, the environment and the command line.
    pub configs: Values,
    /// The moment of the start.
    pub started: Now,
    /// Whether members have no cooldown and no budget of revocations. For tests that need many moves in a short time.
    pub lifts_budgets: bool,
}

/// What a command means for the records of a log, once its entry is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogEffect {
    /// Records below the offset are gone.
    Start {
        /// The log.
        log: LogId,
        /// The first offset that exists.
        offset: Offset,
    },
    /// The log is gone.
    Drop {
        /// The log.
        log: LogId,
    },
}

impl LogEffect {
    /// The log that it is about.
    pub fn log(&self) -> LogId {
        let (Self::Start { log, .. } | Self::Drop { log }) = self;
        *log
    }
}

/// The broker's state and decisions.
#[derive(Debug)]
pub struct Node {
    options: Options,
    data_format: u32,
    state: State,
    logs: logs::Logs,
    groups: Coordinator,
    drills: drill::DrillLeases,
    shares: ShareGroups,
    inherited: Inherited,
    transactions: Transactions,
    /// Derived from the configuration.
    settings: BrokerSettings,
    /// Producers remembered by all logs.
    producers_total: usize,
    /// When idle producers may be evicted next, in monotonic milliseconds.
    next_eviction_ms: u64,
    /// No lower producer id is reserved; volatile.
    producer_id_floor: i64,
    /// Reserved producer ids that are not handed out yet; volatile.
    producer_ids: Range<i64>,
    state_lsn: Lsn,
    /// What follows for logs from entries that are not durable so far, in the order of the journal.
    uncommitted: VecDeque<(Lsn, LogEffect)>,
    auto_create: topics::Allowance,
    retention_clock: Option<retention_clock::RetentionClock>,
    /// Topics in queue mode, and how long they have been as they are; volatile.
    queue_watches: BTreeMap<TopicId, Watch>,
    /// Topics may have entered or left queue mode.
    modes_changed: bool,
    /// What the last entry of a replay said of the next one.
    addressed: Option<(LogId, i32)>,
    /// The snapshot in progress; logs and groups keep their parts of it.
    drafting: Option<Box<snapshot::Rest>>,
}

impl Node {
    /// A node of an empty data folder. Refuses configurations that are unknown or not valid.
    pub fn new(options: Options) -> Result<Self, Refused> {
        Self::with_state(options, State::default(), BTreeMap::new(), Coordinator::default())
    }

    fn with_state(
        mut options: Options,
        state: State,
        logs: BTreeMap<LogId, Log>,
        groups: Coordinator,
    ) -> Result<Self, Refused> {
        configs::complete_fixed(&mut options)?;
        let settings = BrokerSettings::new(layers(&options, &state));
        let producers_total = logs.values().map(Log::producer_count).sum();
        let mut node = Self {
            auto_create: topics::Allowance::full(options.started),
            data_format: crate::data_format::NEWEST,
            options,
            state,
            logs: logs::Logs::new(logs),
            groups,
            drills: BTreeMap::new(),
            shares: ShareGroups::default(),
            inherited: Inherited::default(),
            transactions: Transactions::default(),
            settings,
            producers_total,
            next_eviction_ms: 0,
            producer_id_floor: 0,
            producer_ids: 0..0,
            state_lsn: Lsn(0),
            uncommitted: VecDeque::new(),
            retention_clock: None,
            queue_watches: BTreeMap::new(),
            modes_changed: true,
            addressed: None,
            drafting: None,
        };
        node.refresh(&Resource::Broker);
        let queued: Vec<TopicId> = node.state.queues().keys().copied().collect();
        queued.into_iter().for_each(|topic| node.refresh_homes(topic));
        Ok(node)
    }

    /// The id of the broker.
    pub fn node_id(&self) -> i32 {
        self.options.node_id
    }

    /// What the broker goes by at present.
    pub fn settings(&self) -> &BrokerSettings {
        &self.settings
    }

    /// The durable state, read-only.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The topic of that name.
    pub fn topic_by_name(&self, name: &str) -> Option<&Topic> {
        self.state.topic_by_name(name)
    }

    /// The topic of that id.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Topic> {
        self.state.topic_by_id(id)
    }

    /// All topics in name order.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Topic> {
        self.state.topics()
    }

    /// A log.
    pub fn log(&self, log: LogId) -> Option<&Log> {
        self.logs.get(&log)
    }

    /// All logs in id order.
    pub fn logs(&self) -> impl ExactSizeIterator<Item = &Log> {
        self.logs.values()
    }

    /// Iterates over the logs with an id above `after`, in id order.
    pub fn logs_after(&self, after: Option<LogId>) -> impl Iterator<Item = &Log> + use<'_> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.logs.range((from, Bound::Unbounded)).map(|(_, log)| log)
    }

    /// Iterates over the topics with a name after `after`, in name order.
    pub fn topics_after<'a>(&'a self, after: Option<&str>) -> impl Iterator<Item = &'a Topic> + use<'a> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let topics = self
            .state
            .topics_by_name()
            .range::<str, _>((from, Bound::Unbounded));
        topics.map(|(_, topic)| topic)
    }

    /// The groups, to ask about them.
    pub fn groups(&self) -> &Coordinator {
        &self.groups
    }

    /// The groups for a request about them, and the topics that they look at. The changes in the effects have been made:
    /// each is to be journalled as a [`Command::Group`], in order and under the same lock, and not to be applied.
    pub fn groups_mut(&mut self) -> (&mut Coordinator, Partitions<'_>) {
        let partitions = Partitions {
            state: &self.state,
            logs: &self.logs,
            drills: &self.drills,
            shares: &self.shares,
            inherited: &self.inherited,
            layers: layers(&self.options, &self.state),
            settings: &self.settings,
            lifts_budgets: self.options.lifts_budgets,
            data_format: self.data_format,
            proposed: None,
        };
        (&mut self.groups, partitions)
    }

    /// The topics as groups see them.
    pub fn partitions(&self) -> Partitions<'_> {
        Partitions {
            state: &self.state,
            logs: &self.logs,
            drills: &self.drills,
            shares: &self.shares,
            inherited: &self.inherited,
            layers: self.layers(),
            settings: &self.settings,
            lifts_budgets: self.options.lifts_budgets,
            data_format: self.data_format,
            proposed: None,
        }
    }

    /// Lets groups take notice of topics that were created, deleted or grown; to be called after such commands.
    pub fn topics_changed(&mut self, now: Now) -> group::Effects {
        let (groups, partitions) = self.groups_mut();
        groups.topics_changed(now, &partitions)
    }

    /// Makes a change, and says what follows for logs once its entry is durable: see [`Self::journaled`]. Total: never
    /// fails.
    pub fn apply(&mut self, command: &Command) -> Vec<LogEffect> {
        let effects = match command {
            Command::DeleteTopic { id, .. } => self.drop_logs(*id),
            Command::AdvanceLogStart { log, offset } => self.decide_start(*log, *offset),
            _ => Vec::new(),
        };
        self.capture_topic(command);
        self.apply_to_shares(command);
        self.state.apply(command);
        match command {
            Command::CreateTopic { id, logs, .. } => {
                self.add_logs(*id, 0, logs);
                self.modes_changed = true;
            }
            Command::DeleteTopic { id, .. } => {
                self.queue_watches.remove(id);
            }
            Command::CreatePartitions { id, logs } => {
                let before = self
                    .state
                    .topic_by_id(*id)
                    .map_or(0, |topic| topic.logs.len() - logs.len());
                self.add_logs(*id, before, logs);
                self.refresh_homes(*id);
            }
            Command::SetQueues { id, queues, decision } => {
                if self.state.topic_by_id(*id).is_some() {
                    let number = self.groups.number_decision(decision.at_ms);
                    self.state.note_queues(*id, number, decision);
                }
                if queues.is_none() {
                    self.queue_watches.remove(id);
                }
                self.refresh_homes(*id);
            }
            Command::SetConfigs { resource, .. } => {
                self.refresh(resource);
                self.modes_changed = true;
            }
            Command::Restored { leader_epoch } => self.apply_restored(*leader_epoch),
            Command::Group(change) => self.groups.apply(change),
            Command::Replace(parcel) => self.apply_parcel(parcel),
            Command::Txn(change) => self.apply_transaction(change),
            Command::Compaction(Change::Cleaned(cleaned)) => self.apply_cleaned(cleaned),
            _ => {}
        }
        effects
    }

    /// The LSN of the last state change: what an answer about state waits for.
    pub fn state_lsn(&self) -> Lsn {
        self.state_lsn
    }

    /// Notes the LSN that the store gave to a command, and what follows from the command when that is durable.
    pub fn journaled(&mut self, lsn: Lsn, effects: Vec<LogEffect>) {
        self.state_lsn = self.state_lsn.max(lsn);
        self.uncommitted
            .extend(effects.into_iter().map(|effect| (lsn, effect)));
    }

    /// The journal is durable up to `upto`, and with it the records up to these offsets (exclusive): high watermarks and
    /// log starts follow. Logs that are gone are passed over. Returns what the store may now do about logs.
    #[must_use = "the store does not know by itself which records are gone"]
    pub fn committed(&mut self, upto: Lsn, tails: &[(LogId, Offset)]) -> Vec<LogEffect> {
        for (log, next_offset) in tails {
            if let Some(log) = self.logs.get_mut(log) {
                log.committed(*next_offset);
            }
        }
        let due = self.uncommitted.partition_point(|(lsn, _)| *lsn <= upto);
        let effects: Vec<_> = self.uncommitted.drain(..due).map(|(_, effect)| effect).collect();
        self.commit_starts(&effects);
        effects
    }

    fn commit_starts(&mut self, effects: &[LogEffect]) {
        for effect in effects {
            if let LogEffect::Start { log, offset } = effect
                && let Some(log) = self.logs.get_mut(log)
            {
                log.commit_start(*offset);
            }
        }
    }

    fn layers(&self) -> Layers<'_> {
        layers(&self.options, &self.state)
    }

    fn add_logs(&mut self, topic: TopicId, first_partition: usize, logs: &[LogId]) {
        let Some(found) = self.state.topic_by_id(topic) else {
            return;
        };
        let settings = found.settings(self.layers());
        for (partition, log) in (first_partition..).zip(logs) {
            // A command that was never decided here could name a log of another topic; it gets none then.
            let partition = i32::try_from(partition).unwrap_or(i32::MAX);
            if found.log(partition) == Some(*log) {
                self.logs
                    .entry(*log)
                    .or_insert_with(|| Log::new(*log, topic, partition, settings))
                    .begin_epoch(self.state.leader_epoch);
            }
        }
    }

    fn drop_logs(&mut self, topic: TopicId) -> Vec<LogEffect> {
        let Some(topic) = self.state.topic_by_id(topic) else {
            return Vec::new();
        };
        let gone = topic.logs.iter().filter_map(|log| self.logs.remove(log));
        let gone: Vec<Log> = gone.collect();
        self.producers_total -= gone.iter().map(Log::producer_count).sum::<usize>();
        gone.iter().map(|log| LogEffect::Drop { log: log.id() }).collect()
    }

    fn decide_start(&mut self, log: LogId, offset: Offset) -> Vec<LogEffect> {
        let Some(found) = self.logs.get_mut(&log) else {
            return Vec::new();
        };
        let before = found.decided_start();
        found.decide_start(offset);
        let offset = found.decided_start();
        if offset > before {
            vec![LogEffect::Start { log, offset }]
        } else {
            Vec::new()
        }
    }

    /// Settings are derived from configurations, so they follow each change.
    fn refresh(&mut self, resource: &Resource) {
        match resource {
            Resource::Topic(name) => {
                let id = self.state.topic_by_name(name).map(|topic| topic.id);
                self.refresh_logs(|topic| Some(topic.id) == id);
            }
            Resource::ClusterDefault | Resource::Broker => {
                self.settings = BrokerSettings::new(self.layers());
                let settings = GroupSettings::of_broker(self.layers());
                self.groups.set_settings(settings);
                let stored = self.state.all_group_configs().keys();
                let configured: Vec<String> = stored.chain(self.inherited.groups.keys()).cloned().collect();
                configured.iter().for_each(|group| self.refresh_group(group));
                self.refresh_logs(|_| true);
            }
            Resource::Group(group) => self.refresh_group(group),
        }
    }

    fn refresh_logs(&mut self, concerns: impl Fn(&Topic) -> bool) {
        let layers = layers(&self.options, &self.state);
        for topic in self.state.topics().filter(|topic| concerns(topic)) {
            let settings = topic.settings(layers);
            for log in &topic.logs {
                if let Some(log) = self.logs.get_mut(log) {
                    log.set_settings(settings);
                }
            }
        }
    }
}

fn layers<'a>(options: &'a Options, state: &'a State) -> Layers<'a> {
    Layers {
        broker: state.broker_configs(),
        cluster: state.cluster_configs(),
        fixed: &options.configs,
    }
}

#[cfg(test)]
#[path = "node_test.rs"]
mod tests;

#[cfg(test)]
#[path = "tests/queues_fixture.rs"]
mod queues_fixture;

#[cfg(test)]
#[path = "groups_test.rs"]
mod groups_tests;
