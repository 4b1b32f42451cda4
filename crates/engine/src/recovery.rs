//! How the state comes back: the store replays its newest snapshot and what lies behind it into a node.

use anabranch_core::Refused;
use anabranch_core::ids::{LogId, Lsn, Now, Offset};
use anabranch_core::log::BatchFacts;
use anabranch_core::node::{Node, Options};
use anabranch_store::{Partition, Replay, ReplayError, Store};
use anabranch_wire::batch::BatchIter;

use crate::journal::Appender;
use crate::{Engine, Journal, Outcome};

/// The node while the store replays into it.
#[derive(Debug)]
pub struct Recovery {
    options: Options,
    node: Node,
}

impl Recovery {
    /// The node of an empty folder. Refuses configurations that are unknown or invalid.
    pub fn new(options: Options) -> Result<Self, Refused> {
        Ok(Self {
            node: Node::new(options.clone())?,
            options,
        })
    }

    /// What has been replayed so far.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Takes the data format that the back end has stored. Call it after the replay.
    pub fn set_data_format(&mut self, format: u32) {
        self.node.set_data_format(format);
    }

    /// The store is open: sessions of group members run from now on, and the store, which does not remember it, is told
    /// where each log begins and which are gone.
    pub fn finish<J: Journal>(self, now: Now, journal: J) -> Engine<J> {
        let engine = self.finish_without_store(now, journal);
        engine.restore_log_starts(engine.store());
        engine
    }

    /// Ends the replay: sessions of group members run from now on.
    pub fn finish_without_store<J: Appender>(mut self, now: Now, journal: J) -> Engine<J> {
        if let Some(closing) = self.node.recovered(now) {
            journal.append_state(closing.encode());
        }
        Engine::new(self.node, journal)
    }
}

impl<J: Appender> Engine<J> {
    /// Takes a data format that the back end has stored durably. Returns whether it is higher than the one before.
    pub fn raise_data_format(&mut self, format: u32) -> bool {
        let before = self.node.data_format();
        self.node.set_data_format(before.max(format));
        format > before
    }

    /// Sets the start of each log in a store that was just opened, and drops the deleted logs.
    pub fn restore_log_starts(&self, store: &Store) {
        for log in store.logs() {
            match self.node.log(log) {
                Some(found) => store.set_log_start(log, found.start()),
                None => store.drop_log(log),
            }
        }
    }

    /// Fences the clients that know a later state than the backup's. Call it after [`Self::resume_slices`] if the store
    /// [is restoring](anabranch_store::Store::is_restoring), and serve no request before the store has finished that.
    pub fn restore(&mut self, now: Now) -> Outcome {
        let mut outcome = Outcome::nothing(self.node.state_lsn());
        self.node.skip_producer_ids(now);
        for commands in self.node.plan_restore(now) {
            outcome.absorb(self.run_bundle(now, commands));
        }
        let ((), fenced) = self.group(now, |groups, topics, now| ((), groups.fence_members(now, topics)));
        outcome.absorb(fenced);
        outcome
    }
}

impl Replay for Recovery {
    fn snapshot(&mut self, bytes: &[u8]) -> Result<(), ReplayError> {
        self.node = Node::restore(self.options.clone(), bytes)?;
        Ok(())
    }

    fn state(&mut self, _lsn: Lsn, bytes: &[u8]) -> Result<(), ReplayError> {
        self.node.replay_state(bytes)?;
        Ok(())
    }

    fn batches(&mut self, _lsn: Lsn, log: LogId, bytes: &[u8]) -> Result<(), ReplayError> {
        for batch in BatchIter::new(bytes) {
            let (_, header) = batch?;
            self.node
                .replay_batch(log, header.base_offset, &BatchFacts::from(&header))?;
        }
        Ok(())
    }

    fn partitions(&self) -> Vec<Partition> {
        let logs = self.node.topics().flat_map(|topic| {
            let logs = topic.logs.iter().filter_map(|log| self.node.log(*log));
            logs.map(move |log| Partition {
                log: log.id(),
                topic: topic.name.clone(),
                index: log.partition(),
                offsets: log.decided_start()..log.next_offset(),
            })
        });
        logs.collect()
    }

    fn clean_points(&self) -> Vec<(LogId, Offset)> {
        self.node.state().compaction().clean_points().collect()
    }
}
