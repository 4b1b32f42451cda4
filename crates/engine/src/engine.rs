//! [`Engine`]: every change of the state goes through here into the journal.

use std::collections::BTreeMap;

use anabranch_core::group::elastic::{DrillAction, DrillReport};
use anabranch_core::group::{Brakes, Caller, Connection, Coordinator, Effects, Notice, Reply, Token, Topics};
use anabranch_core::ids::{LogId, Lsn, Now, Offset, TopicId};
use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::{LogEffect, Node};
use anabranch_core::ordering::OrderingKey;
use anabranch_core::queues::Kind as QueueChange;
use anabranch_core::security::SecurityChange;
use anabranch_core::txn::Ending;
use anabranch_store::Store;

use crate::journal::{Appender, Journal};
use crate::split_topics::{ProtobufDelivery, SplitTopics};

/// What the owner of the engine has to pass on after a call.
#[derive(Debug)]
#[must_use = "others may wait for the replies"]
pub struct Outcome {
    /// The entry that the answer, and the replies, wait for: all state up to now.
    pub after: Lsn,
    /// Answers to parked requests, or to this one if it was given a token.
    pub replies: Vec<Reply>,
    /// Worth a line in the operator's log.
    pub notices: Vec<Notice>,
    /// Fetches that wait on these logs are to look again: their topic was deleted, or members of a group read other parts of
    /// them than before.
    pub look_again: Vec<LogId>,
    /// The planner is to think at once: [`Coordinator::plan`].
    pub plan_soon: bool,
}

impl Outcome {
    /// Nothing has come of it.
    pub(crate) fn nothing(after: Lsn) -> Self {
        Self {
            after,
            replies: Vec::new(),
            notices: Vec::new(),
            look_again: Vec::new(),
            plan_soon: false,
        }
    }

    /// Both together.
    pub fn absorb(&mut self, other: Self) {
        self.after = self.after.max(other.after);
        self.replies.extend(other.replies);
        self.notices.extend(other.notices);
        self.look_again.extend(other.look_again);
        self.plan_soon |= other.plan_soon;
    }
}

/// The broker's state and the journal of its changes.
#[derive(Debug)]
pub struct Engine<J> {
    pub(crate) node: Node,
    pub(crate) journal: J,
    next_token: u64,
    pub(crate) state_bytes: u64,
    queue_changes: BTreeMap<QueueChange, u64>,
    pub(crate) transaction_endings: BTreeMap<Ending, u64>,
    pub(crate) split_topics: SplitTopics,
}

impl<J: Journal> Engine<J> {
    /// The store behind the journal.
    pub fn store(&self) -> &Store {
        self.journal.store()
    }
}

impl<J: Appender> Engine<J> {
    pub(crate) fn new(node: Node, journal: J) -> Self {
        Self {
            node,
            journal,
            next_token: 0,
            state_bytes: 0,
            queue_changes: BTreeMap::new(),
            transaction_endings: BTreeMap::new(),
            split_topics: SplitTopics::default(),
        }
    }

    /// The state as it is by now, durable or not.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The journal.
    pub fn journal(&self) -> &J {
        &self.journal
    }

    /// Bytes of changes of the state that were appended to the journal since the start.
    pub fn state_bytes(&self) -> u64 {
        self.state_bytes
    }

    /// Changes of the queues of topics in queue mode since the start, by kind.
    pub fn queue_changes(&self) -> &BTreeMap<QueueChange, u64> {
        &self.queue_changes
    }

    /// Returns the topics that were delivered in slices since the start.
    pub fn split_topics(&self) -> &SplitTopics {
        &self.split_topics
    }

    /// Takes the offsets that slices have delivered under a Protobuf ordering key since the last call, by group and partition.
    pub fn take_protobuf_deliveries(&mut self) -> Vec<(String, (TopicId, i32), ProtobufDelivery)> {
        self.split_topics.take_protobuf()
    }

    /// Counts records of such a delivery as lacking their ordering key. The offsets ascend.
    pub fn add_missing_keys(
        &mut self,
        group: &str,
        key: (TopicId, i32),
        by: &OrderingKey,
        offsets: &[Offset],
    ) {
        self.split_topics.add_missing(group, key, by, offsets);
    }

    /// Drops from [`Self::split_topics`] the deleted topics, and the groups of which not even a history is left.
    pub fn prune_split_topics(&mut self) {
        let groups = self.node.groups();
        self.split_topics.retain(|group, topic| {
            self.node.topic_by_id(topic).is_some()
                && (groups.groups().contains_key(group) || groups.histories().contains_key(group))
        });
    }

    /// Gives the journal back, for the store to be closed.
    pub fn into_journal(self) -> J {
        self.journal
    }

    /// Looks at the state and perhaps changes it. The answer to whatever was asked waits for [`Outcome::after`].
    pub fn update<T>(&mut self, now: Now, work: impl FnOnce(&mut Update<'_, J>) -> T) -> (T, Outcome) {
        let mut update = Update {
            engine: self,
            now,
            gone: Vec::new(),
            notices: Vec::new(),
            topics: false,
            brakes_before: BTreeMap::new(),
        };
        let result = work(&mut update);
        let Update {
            gone,
            notices,
            topics,
            brakes_before,
            ..
        } = update;
        let effects = match topics {
            true => {
                let now = self.node.dated(now);
                self.node.topics_changed(now)
            }
            false => Effects::default(),
        };
        let mut outcome = self.settle(effects);
        outcome.look_again.extend(gone);
        outcome.notices.extend(notices);
        for (group, before) in brakes_before {
            let ((), more) = self.group(now, |groups, topics, now| {
                ((), groups.brakes_changed(now, topics, &group, &before))
            });
            outcome.absorb(more);
        }
        (result, outcome)
    }

    /// Hands a request to the coordinator, with the moment by which it is to date things ([`Node::dated`]).
    pub fn group<T>(
        &mut self,
        now: Now,
        work: impl FnOnce(&mut Coordinator, &dyn Topics, Now) -> (T, Effects),
    ) -> (T, Outcome) {
        let now = self.node.dated(now);
        let (groups, topics) = self.node.groups_mut();
        let (result, effects) = work(groups, &topics, now);
        (result, self.settle(effects))
    }

    /// The same for a request whose answer comes under a token: among these replies, or those of a later call.
    pub fn group_reply(
        &mut self,
        now: Now,
        work: impl FnOnce(&mut Coordinator, &dyn Topics, Now, Token) -> Effects,
    ) -> (Token, Outcome) {
        let token = Token(self.next_token);
        self.next_token += 1;
        let ((), outcome) = self.group(now, |groups, topics, now| ((), work(groups, topics, now, token)));
        (token, outcome)
    }

    /// Stops the planner for a group, or lets it go on. `false`: there is no such group.
    pub fn set_paused(&mut self, now: Now, group: &str, paused: bool) -> (bool, Outcome) {
        self.group(now, |groups, topics, now| {
            groups.set_paused(now, topics, group, paused)
        })
    }

    /// Carries out an action of a drill; see [`Node::drill`].
    ///
    /// # Errors
    /// Why nothing was done, as a sentence.
    pub fn drill(
        &mut self,
        now: Now,
        group: &str,
        id: u64,
        action: DrillAction<'_>,
    ) -> Result<(DrillReport, Outcome), String> {
        let now = self.node.dated(now);
        let (report, effects) = self.node.drill(now, group, id, action)?;
        Ok((report, self.settle(effects)))
    }

    /// Ends a drill if that is due; see [`Node::review_drill`].
    pub fn review_drill(&mut self, now: Now, group: &str) -> Outcome {
        let now = self.node.dated(now);
        let effects = self.node.review_drill(now, group);
        self.settle(effects)
    }

    /// Breaks a rule of divided cursors on purpose, for simulators.
    #[cfg(feature = "planted-faults")]
    pub fn plant(&mut self, fault: anabranch_core::cursor::Fault) {
        self.node.groups_mut().0.plant(Some(fault));
    }

    /// A client has said on its connection what it is; see [`Coordinator::introduced`].
    pub fn introduced(&mut self, caller: &Caller) {
        self.node.groups_mut().0.introduced(caller);
    }

    /// A connection has ended; see [`Coordinator::connection_closed`].
    pub fn connection_closed(&mut self, connection: Connection) {
        self.node.groups_mut().0.connection_closed(connection);
    }

    /// Nobody waits for the answer to `token` any more.
    pub fn disconnected(&mut self, now: Now, token: Token) -> Outcome {
        self.group(now, |groups, topics, now| {
            ((), groups.disconnected(now, topics, token))
        })
        .1
    }

    /// To be called by the store's commit listener: entries up to `upto` are durable, and with them the records of
    /// `tails`. Returns what the store is to be told, see [`crate::tell_store`]; fetches that wait on those logs are to
    /// look again.
    #[must_use = "the store does not know by itself which records are gone"]
    pub fn committed(&mut self, upto: Lsn, tails: &[(LogId, Offset)]) -> Vec<LogEffect> {
        self.node.committed(upto, tails)
    }

    pub(crate) fn log_of(&self, (topic, partition): (TopicId, i32)) -> Option<LogId> {
        self.node.topic_by_id(topic)?.log(partition)
    }

    /// Journals what the coordinator has changed already.
    pub(crate) fn settle(&mut self, effects: Effects) -> Outcome {
        let Effects {
            changes,
            replies,
            notices,
            moved,
            plan_soon,
        } = effects;
        for change in changes {
            let entry = Command::Group(change).encode();
            self.state_bytes += entry.len() as u64;
            let lsn = self.journal.append_state(entry);
            self.node.journaled(lsn, Vec::new());
        }
        Outcome {
            after: self.node.state_lsn(),
            replies,
            notices,
            look_again: moved.into_iter().filter_map(|key| self.log_of(key)).collect(),
            plan_soon,
        }
    }
}

/// One change of the state under way.
#[derive(Debug)]
pub struct Update<'a, J> {
    engine: &'a mut Engine<J>,
    /// The moment of the request.
    pub now: Now,
    gone: Vec<LogId>,
    /// What groups have lost by the deletions.
    notices: Vec<Notice>,
    /// Whether topics have come, gone or grown, or have other queues or ACLs.
    topics: bool,
    /// The groups whose settings have changed, with the brakes that they had.
    brakes_before: BTreeMap<String, Brakes>,
}

impl<J: Appender> Update<'_, J> {
    /// The state as it is by now.
    pub fn node(&self) -> &Node {
        &self.engine.node
    }

    /// The state, for decisions that note something volatile.
    pub fn node_mut(&mut self) -> &mut Node {
        &mut self.engine.node
    }

    /// Applies and journals the change of settings that `decide` drafts.
    pub fn change_settings(&mut self, decide: impl FnOnce(&mut anabranch_core::node::SettingsDraft<'_>)) {
        let ((), change) = self.engine.node.draft_settings(decide);
        self.run(change.commands);
    }

    /// Applies and journals what was decided.
    pub fn run(&mut self, commands: Vec<Command>) {
        for command in &commands {
            // A group that arrives with this update is not recovered yet. Its brakes apply when it is.
            if let Command::SetConfigs {
                resource: Resource::Group(id),
                ..
            } = command
                && self.node().groups().groups().contains_key(id)
            {
                let before = self.node().groups().brakes(id);
                self.brakes_before.entry(id.clone()).or_insert(before);
            }
            if let Command::AdvanceLogStart { log, offset } = command {
                self.prepare_deletion(*log, *offset);
            }
            if let Command::SetQueues { id, queues, .. } = command {
                let offsets = self
                    .engine
                    .node
                    .prepare_queue_change(self.now, *id, queues.as_ref());
                // These effects are journal entries only, and the update's own outcome waits for a later one.
                let _ = self.engine.settle(offsets);
            }
        }
        let Engine {
            node,
            journal,
            state_bytes,
            queue_changes,
            ..
        } = &mut *self.engine;
        for command in commands {
            if let Command::SetQueues { decision, .. } = &command {
                *queue_changes.entry(decision.kind).or_default() += 1;
            }
            self.topics |= matches!(
                command,
                Command::CreateTopic { .. }
                    | Command::DeleteTopic { .. }
                    | Command::CreatePartitions { .. }
                    | Command::SetQueues { .. }
                    | Command::Security(SecurityChange::AddAcl(_) | SecurityChange::RemoveAcl(_))
            );
            let effects = node.apply(&command);
            self.gone.extend(effects.iter().filter_map(|effect| match effect {
                LogEffect::Drop { log } => Some(*log),
                LogEffect::Start { .. } => None,
            }));
            let entry = command.encode();
            *state_bytes += entry.len() as u64;
            node.journaled(journal.append_state(entry), effects);
        }
    }

    /// Journals what split groups need before the records of a log below `log_start` are deleted.
    fn prepare_deletion(&mut self, log: LogId, log_start: Offset) {
        let Some(key) = self.node().log(log).map(|log| (log.topic(), log.partition())) else {
            return;
        };
        let ((), outcome) = self.engine.group(self.now, |groups, topics, now| {
            ((), groups.deleting_records(now, topics, key, log_start))
        });
        self.gone.extend(outcome.look_again);
        self.notices.extend(outcome.notices);
    }
}
