//! Recovery is a function of the journal: what comes back after a restart is exactly what the entries that survived
//! lead to, and every acknowledged entry is among them.
//!
//! A second state, the *shadow*, takes every entry as it becomes durable, through the replay path, and never sees a
//! snapshot or a disk. After a restart the broker's state must be equal to it, byte for byte.

use std::collections::VecDeque;

use anabranch_core::group::{Coordinator, GroupChange};
use anabranch_core::ids::LogId;
use anabranch_core::log::BatchFacts;
use anabranch_core::meta::Command;
use anabranch_core::node::Node;
use bytes::Bytes;

use super::callbacks::HANDOVER;
use super::compaction::Tables;
use super::epochs::Epochs;
use super::ownership::Ownership;
use super::transactions::{OUTPUT, Transactions};
use super::truth::Truth;
use super::watch::Watch;
use super::{BYTES, Verdict, Violation};
use crate::message::Tp;

/// The sentence.
pub const SENTENCE: &str = "the state after a restart is what the surviving entries of the journal lead to";
/// The sentence about entries.
pub const SURVIVES: &str = "an entry that was reported as committed survives every crash";

/// An entry of the journal.
#[derive(Clone, Debug)]
pub enum Entry {
    /// A change of the state, as bytes.
    State(Vec<u8>),
    /// A batch: its log, the offset of its first record, what its header says, and the whole of it.
    Batch(LogId, i64, BatchFacts, Bytes),
}

/// The shadow.
#[derive(Debug)]
pub struct Replay {
    node: Node,
    upto: u64,
    /// Entries that are not durable so far, as far as anybody knows.
    waiting: VecDeque<(u64, Entry)>,
    truth: Truth,
    /// What the compacted partitions hold; they are not in `truth`.
    pub tables: Tables,
    /// What transactions have written; it is in neither.
    pub transactions: Transactions,
    /// In upstream mode, whether entries that are not in `waiting` may still become durable.
    pub is_in_doubt: bool,
}

impl Replay {
    /// The shadow of an empty folder.
    pub fn new(node: Node) -> Self {
        Self {
            node,
            upto: 0,
            waiting: VecDeque::new(),
            truth: Truth::default(),
            tables: Tables::default(),
            transactions: Transactions::default(),
            is_in_doubt: false,
        }
    }

    /// What the logs hold.
    pub fn truth(&self) -> &Truth {
        &self.truth
    }

    /// Says whether the run has `elastic.order=none`.
    pub fn ignore_keys(&mut self, ignores_keys: bool) {
        self.truth.ignores_keys = ignores_keys;
    }

    /// An entry is queued.
    pub fn appended(&mut self, lsn: u64, entry: Entry) {
        self.waiting.push_back((lsn, entry));
    }

    /// Everything up to here is durable.
    pub fn committed(&mut self, upto: u64, watch: &mut Watch<'_>) -> Verdict {
        while self.waiting.front().is_some_and(|(lsn, _)| *lsn <= upto) {
            if let Some((lsn, entry)) = self.waiting.pop_front() {
                self.apply(lsn, &entry, watch)?;
            }
        }
        self.upto = self.upto.max(upto);
        self.transactions.check_whole()
    }

    /// The last durable entry.
    pub fn upto(&self) -> u64 {
        self.upto
    }

    /// How many entries are queued.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// A restart found entries up to here.
    pub fn recovered(&mut self, last: u64, watch: &mut Watch<'_>) -> Verdict {
        if last < self.upto {
            let detail = format!(
                "entry {} was committed, after the restart the log ends at {last}",
                self.upto
            );
            return Err(Violation::new(SURVIVES, detail));
        }
        self.committed(last, watch)?;
        self.waiting.clear();
        Ok(())
    }

    /// The broker's state, with everything up to the last durable entry and nothing else, must be the shadow's.
    pub fn compare(&self, node: &Node) -> Verdict {
        // What a snapshot leaves out would be missing from both: state and groups are compared as they are, too.
        self.compare_state(node)?;
        if node.snapshot() == self.node.snapshot() {
            return Ok(());
        }
        let differs = |(a, b): &(_, _)| format!("{a:?}") != format!("{b:?}");
        let log = node.logs().zip(self.node.logs()).find(differs);
        let detail = format!("at entry {}: a log is {log:?}", self.upto);
        Err(Violation::new(SENTENCE, detail))
    }

    /// The same without the logs, whose bounds are not durable in upstream mode.
    pub fn compare_state(&self, node: &Node) -> Verdict {
        compare_states(node, &self.node, &format!("at entry {}", self.upto))
    }

    /// The durable groups.
    pub fn groups(&self) -> &Coordinator {
        self.node.groups()
    }

    /// Whether a group shares a partition, durably.
    pub fn is_shared(&self, group: &str, tp: Tp) -> bool {
        let found = self
            .groups()
            .groups()
            .get(group)
            .and_then(|group| group.consumer());
        found.is_some_and(|consumer| consumer.shared.contains_key(&tp))
    }

    /// Whether somebody is a member of a group, durably.
    pub fn is_member(&self, group: &str, member: &str) -> bool {
        let found = self
            .groups()
            .groups()
            .get(group)
            .and_then(|group| group.consumer());
        found.is_some_and(|consumer| consumer.members.contains_key(member))
    }

    /// The durable state.
    pub fn node(&self) -> &Node {
        &self.node
    }

    fn apply(&mut self, lsn: u64, entry: &Entry, watch: &mut Watch<'_>) -> Verdict {
        let command = match entry {
            Entry::State(bytes) => Command::decode(bytes).ok(),
            Entry::Batch(..) => None,
        };
        let counts = match &command {
            Some(Command::SetQueues { id, .. }) => self.node.state().queues().get(id).cloned(),
            _ => None,
        };
        if let Some(Command::Group(change)) = &command {
            watch.changing(&self.node, &self.truth, change)?;
        }
        let done = match entry {
            Entry::Batch(log, base_offset, facts, batch) => {
                let found = self.node.log(*log);
                let output = self.node.topic_by_name(OUTPUT).map(|topic| topic.id);
                if let Some(log) = found.filter(|log| Some(log.topic()) == output) {
                    self.transactions.stored(log.partition(), *base_offset, batch)?;
                } else if let Some(log) = found.filter(|log| log.settings().compact) {
                    self.tables
                        .stored((log.topic(), log.partition()), *base_offset, batch)?;
                } else if let Some(tp) = found.map(|log| (log.topic(), log.partition())) {
                    let ids = watch.batches.records_of(batch);
                    let ids = ids.map_err(|error| Violation::new(BYTES, format!("{tp:?}: {error}")))?;
                    watch
                        .queues
                        .stored(&self.node, watch.ledger, (tp, *base_offset), &ids)?;
                    self.truth.add(tp, *base_offset, &ids);
                }
                self.node.replay_batch(*log, *base_offset, facts)
            }
            Entry::State(bytes) => self.node.replay_state(bytes).map(drop),
        };
        if let Err(error) = done {
            return Err(Violation::new(
                SENTENCE,
                format!("entry {lsn} cannot be replayed: {error}"),
            ));
        }
        if let Some(Command::SetQueues { id, decision, .. }) = &command {
            let delivery = &*watch.delivery;
            let before = counts.as_ref();
            let written = self.node.state().queues().get(id).map(|after| after.write);
            if before.is_some_and(|before| Some(before.write) != written) {
                watch.queues.resets.rerouted(&self.node, *id, watch.step);
            }
            watch
                .queues
                .decided(&self.node, *id, before, decision, delivery, watch.sights)?;
        }
        if let Some(Command::Group(change)) = command {
            watch.changed(&self.node, &mut self.truth, &change)?;
            return self.check_group(&change, watch.epochs, watch.step);
        }
        if matches!(entry, Entry::State(_)) {
            for topic in self.node.topics() {
                let value = topic.configs.get(HANDOVER).map(String::as_str);
                watch.callbacks.configured(topic.id, value, watch.step);
            }
        }
        Ok(())
    }

    /// Checks after each single change, since a crash may come after any.
    fn check_group(&self, change: &GroupChange, epochs: &mut Epochs, step: u64) -> Verdict {
        let group = change.group();
        let Some(found) = self.groups().groups().get(group) else {
            epochs.group_gone(group, step);
            return Ok(());
        };
        let Some(consumer) = found.consumer() else {
            return Ok(());
        };
        epochs.group(group, consumer.epoch)?;
        match change {
            GroupChange::Current { .. } => {
                Ownership::durable(group, consumer, |topic| self.node.topic_by_id(topic).is_some())
            }
            _ => Ok(()),
        }
    }
}

/// Checks that a broker has the topics, settings and groups that a replay leads to. `place` names the replay.
pub(crate) fn compare_states(node: &Node, replayed: &Node, place: &str) -> Verdict {
    let (found, expected) = (node.groups().groups(), replayed.groups().groups());
    let what = if node.state() != replayed.state() {
        format!(
            "the state is {:?} instead of {:?}",
            node.state(),
            replayed.state()
        )
    } else if found != expected {
        let differs = found.iter().find(|(id, group)| expected.get(*id) != Some(*group));
        format!(
            "the groups are {:?} instead of {:?}; first {differs:?} instead of {:?}",
            found.keys(),
            expected.keys(),
            differs.and_then(|(id, _)| expected.get(id))
        )
    } else {
        return Ok(());
    };
    Err(Violation::new(SENTENCE, format!("{place}: {what}")))
}
