//! Share groups (KIP-932): members lock single records, and acknowledge each.
//!
//! Every record is in one of 4,096 slots, and only the first unfinished record of a slot can be locked. In key order the slot
//! follows from the key; otherwise it is the offset modulo 4,096. Both orders are therefore one state machine. A key that waits
//! for a retry leaves its slot for a queue of its own.
//!
//! | file | what it owns |
//! |---|---|
//! | `progress`, `slot_offsets`, `change` | the durable state, its changes and their bytes |
//! | `look_ahead`, `queue_id` | the unfinished offsets of each queue, as far as the log is scanned |
//! | `head`, `partition` | the first record of each queue: locks, retries, the delivery limit |
//! | `waiting_keys` | when a key leaves its slot, and when it returns |
//! | `fresh` | without key order: the records that are locked and accepted a response at a time |
//! | `members`, `sessions` | heartbeats; share sessions and acknowledgements |
//! | `added_partitions` | where a group starts in the partitions that are added to its topics |
//! | `acquire` | which records a fetch gets, and what is read for it |
//! | `poll_size` | in key order: how many records a member finishes within their locks |
//! | `outage` | which records are spared a dead letter because most others fail too |
//! | `letters` | records that wait for their dead letter |
//! | `truncation` | positions in a log of another cluster that loses records |
//! | `admin` | views, resets and deletions |
//!
//! Like the coordinator, [`Shares`] applies a change first and returns it to be journaled.

mod acquire;
mod added_partitions;
mod admin;
mod change;
mod fault;
mod fresh;
mod head;
mod letters;
mod look_ahead;
mod members;
mod moves;
mod outage;
mod partition;
mod poll_size;
mod progress;
mod queue_id;
mod sessions;
pub(crate) mod settings;
mod slot_offsets;
#[cfg(test)]
mod tests;
mod truncation;
mod waiting_keys;

use std::collections::BTreeMap;

pub use acquire::{Delivery, LogView, Plan, ReadTask, ScanTask, Scanned, TimeTask};
pub use admin::{Blocker, PartitionView};
pub use change::ShareChange;
pub use fault::ShareFault;
pub use letters::{Letter, Letters, REDRIVE_GROUP_HEADER};
pub use members::{Heartbeat, HeartbeatResponse, Member};
pub use progress::Progress;
pub use sessions::{Acknowledgement, SessionRef, SessionRequest};
pub use settings::{Order, ShareSettings};
pub use truncation::LeaderEpoch;

use crate::config::Layers;
use crate::config::inherited::Inherited;
use crate::group::Coordinator;
use crate::ids::{LogId, Now, TopicId};
use crate::log::Log;
use crate::meta::State;
use change::Kind;
use fault::Planted;
use look_ahead::Usage;
use partition::{Edit, Partition};

/// A topic and a partition index.
pub type PartitionKey = (TopicId, i32);

/// All share groups of a broker.
#[derive(Debug, Default)]
pub struct ShareGroups {
    groups: BTreeMap<String, ShareGroup>,
    sessions: sessions::Sessions,
    /// Of all look-aheads together.
    usage: Usage,
    /// Rises when a partition starts again, which outdates the scans in flight.
    generation: u64,
    deadline: Deadline,
    is_stopping: bool,
    may_have_letters: bool,
    planted: Planted,
}

/// One share group.
#[derive(Debug, Default)]
pub struct ShareGroup {
    epoch: i32,
    members: BTreeMap<String, Member>,
    /// When the session timeout of each member ends; volatile.
    expiries: BTreeMap<String, u64>,
    partitions: BTreeMap<PartitionKey, Partition>,
    /// It is about to move to another shard; volatile.
    is_leaving: bool,
    deadline: Deadline,
}

/// A monotonic time in milliseconds before which nothing is due.
#[derive(Clone, Copy, Debug, Default)]
struct Deadline(Option<u64>);

impl Deadline {
    fn lower(&mut self, to_ms: Option<u64>) {
        self.0 = self.0.into_iter().chain(to_ms).min();
    }

    fn is_due(self, now_ms: u64) -> bool {
        self.0.is_some_and(|at_ms| at_ms <= now_ms)
    }
}

/// The parts of the node that share groups read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Context<'a> {
    pub(crate) state: &'a State,
    pub(crate) logs: &'a BTreeMap<LogId, Log>,
    pub(crate) layers: Layers<'a>,
    pub(crate) inherited: &'a Inherited,
    pub(crate) consumer_groups: &'a Coordinator,
}

impl<'a> Context<'a> {
    fn log(&self, (topic, index): PartitionKey) -> Option<&'a Log> {
        self.logs.get(&self.state.topic_by_id(topic)?.log(index)?)
    }
}

/// The results of the calls of one [`Shares`].
#[derive(Debug, Default)]
pub struct ShareEffects {
    /// Changes that are applied and must be journaled, in this order.
    pub changes: Vec<ShareChange>,
    /// Logs in which a parked fetch may now find records.
    pub woken: Vec<LogId>,
}

/// The share groups, open for changes at one moment.
#[derive(Debug)]
pub struct Shares<'a> {
    all: &'a mut ShareGroups,
    context: Context<'a>,
    now: Now,
    effects: ShareEffects,
}

impl ShareGroups {
    /// Returns the groups by id.
    pub fn groups(&self) -> &BTreeMap<String, ShareGroup> {
        &self.groups
    }

    /// Returns when [`Shares::on_time`] is to be called next, in monotonic milliseconds.
    pub fn next_deadline(&self) -> Option<u64> {
        self.deadline.0
    }

    pub(crate) fn open<'a>(&'a mut self, context: Context<'a>, now: Now) -> Shares<'a> {
        Shares {
            all: self,
            context,
            now,
            effects: ShareEffects::default(),
        }
    }
}

impl<'a> Shares<'a> {
    /// Ends the changes.
    pub fn finish(self) -> ShareEffects {
        self.effects
    }

    /// Returns the topics and configurations.
    pub fn state(&self) -> &'a State {
        self.context.state
    }

    /// Returns the settings of a group, which need not exist.
    pub fn settings(&self, group: &str) -> ShareSettings {
        let stored = self.context.state.group_configs(group);
        let configs = self.context.inherited.below(group, stored);
        ShareSettings::new(configs.as_deref(), self.context.layers)
    }

    /// Locks no further records, so that members can acknowledge theirs before a shutdown.
    pub fn stop_acquiring(&mut self) {
        self.all.is_stopping = true;
    }

    /// Starts session timeouts, locks and retry delays at their full length, after a replay.
    pub(crate) fn recover(&mut self) {
        self.recover_some(|_| true, 0);
    }

    fn recover_some(&mut self, concerns: impl Fn(&str) -> bool, session_grace_ms: u64) {
        for id in Vec::from_iter(self.all.groups.keys().filter(|id| concerns(id)).cloned()) {
            let mut settings = self.settings(&id);
            settings.session_timeout_ms = settings.session_timeout_ms.saturating_add(session_grace_ms);
            for member in Vec::from_iter(self.all.groups[&id].members.keys().cloned()) {
                self.keep_alive(&id, &member, &settings);
            }
            self.edit_all(&id, |_| true, |edit| edit.recover());
        }
    }

    /// Removes silent members, and ends the locks and retry delays that are over.
    pub fn on_time(&mut self) {
        let now_ms = self.now.mono_ms;
        if !self.all.deadline.is_due(now_ms) {
            return;
        }
        let due = self
            .all
            .groups
            .iter()
            .filter(|(_, group)| group.deadline.is_due(now_ms));
        for id in Vec::from_iter(due.map(|(id, _)| id.clone())) {
            self.edit_all(
                &id,
                |partition| partition.deadline().is_due(now_ms),
                |edit| edit.expire(),
            );
            self.expire_members(&id);
            if let Some(group) = self.all.groups.get_mut(&id) {
                let of_records = group
                    .partitions
                    .values()
                    .filter_map(|partition| partition.deadline().0);
                group.deadline = Deadline(of_records.chain(group.expiries.values().copied()).min());
            }
        }
        self.all.deadline = Deadline(
            self.all
                .groups
                .values()
                .filter_map(|group| group.deadline.0)
                .min(),
        );
    }

    /// Applies a change and notes it for the journal.
    fn change(&mut self, group: &str, kind: Kind) {
        let change = ShareChange {
            group: group.to_owned(),
            kind,
        };
        self.all.apply(&change);
        self.effects.changes.push(change);
    }

    /// Changes the records of one partition. Returns `None` if the group has no state for it.
    fn edit<T>(
        &mut self,
        id: &str,
        key: PartitionKey,
        settings: &ShareSettings,
        work: impl FnOnce(&mut Edit<'_>) -> T,
    ) -> Option<T> {
        let (log, group) = (self.context.log(key)?, self.all.groups.get_mut(id)?);
        let partition = group.partitions.get_mut(&key)?;
        self.all.usage -= partition.usage();
        let mut edit = Edit::new(
            partition,
            settings,
            self.now.mono_ms,
            log.start(),
            self.all.planted,
        );
        let result = work(&mut edit);
        let (delta, has_freed) = edit.finish();
        self.all.usage += partition.usage();
        self.all.may_have_letters |= !partition.index.parking.is_empty();
        group.deadline.lower(partition.deadline().0);
        self.all.deadline.lower(partition.deadline().0);
        self.effects.woken.extend(has_freed.then_some(log.id()));
        self.effects.changes.extend(delta.map(|delta| ShareChange {
            group: id.to_owned(),
            kind: Kind::Records(key, delta),
        }));
        Some(result)
    }

    fn edit_all(
        &mut self,
        id: &str,
        concerns: impl Fn(&Partition) -> bool,
        mut work: impl FnMut(&mut Edit<'_>),
    ) {
        let settings = self.settings(id);
        let partitions = self
            .all
            .groups
            .get(id)
            .into_iter()
            .flat_map(|group| &group.partitions);
        for key in Vec::from_iter(
            partitions
                .filter(|(_, partition)| concerns(partition))
                .map(|(key, _)| *key),
        ) {
            self.edit(id, key, &settings, &mut work);
        }
    }
}
