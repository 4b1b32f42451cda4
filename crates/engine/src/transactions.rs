//! Transactions: the requests of [`anabranch_core::txn`], and the bundle that ends a transaction.
//!
//! `now` is the time of the groups' clock in all of these, since timeouts go by it.

use std::collections::BTreeMap;

use anabranch_core::Refused;
use anabranch_core::group::{CommitAnswer, Connection, Effects, Notice, OffsetCommit};
use anabranch_core::ids::{LogId, Now};
use anabranch_core::log::{Append, BatchFacts};
use anabranch_core::meta::Command;
use anabranch_core::node::ProducerId;
use anabranch_core::txn::{Claim, Ending, GuardedApi, Protocol, TxnChange};
use anabranch_store::Batch;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchHeader, end_marker};

use crate::journal::Appender;
use crate::{Engine, Outcome};

/// Transactions that one call aborts for their timeout, at most: the lock is let go before the next ones.
const TIMEOUTS_MAX: usize = 256;

/// Entries that are durable together or not at all.
#[derive(Default)]
struct Bundle {
    states: Vec<Vec<u8>>,
    markers: Vec<Batch>,
}

impl<J: Appender> Engine<J> {
    /// Handles InitProducerId with a transactional id; see [`anabranch_core::node::Node::init_transactions`].
    pub fn init_transactions(
        &mut self,
        now: Now,
        id: &str,
        timeout_ms: i32,
        named: Option<ProducerId>,
    ) -> (Result<ProducerId, Refused>, Outcome) {
        let decided = self.node.init_transactions(now, id, timeout_ms, named);
        self.run_decision(now, decided)
    }

    /// Handles EndTxn; see [`anabranch_core::node::Node::end_transaction`].
    pub fn end_transaction(
        &mut self,
        now: Now,
        claim: Claim<'_>,
        is_commit: bool,
        protocol: Protocol,
    ) -> (Result<ProducerId, Refused>, Outcome) {
        let decided = self.node.end_transaction(now, claim, is_commit, protocol);
        self.run_decision(now, decided)
    }

    /// Handles AddPartitionsToTxn and AddOffsetsToTxn; see [`anabranch_core::txn::Transactions::plan_add`].
    pub fn add_to_transaction(
        &mut self,
        now: Now,
        claim: Claim<'_>,
        logs: &[LogId],
        group: Option<&str>,
    ) -> (Result<(), Refused>, Outcome) {
        let at_ms = self.node.dated(now).wall_ms;
        let decided = self.node.transactions().plan_add(claim, logs, group, at_ms);
        let commands = decided.map(|change| ((), change.into_iter().map(Command::Txn).collect()));
        let (result, outcome) = self.run_decision(now, commands);
        self.node.start_transaction_timer(now, claim.id);
        (result, outcome)
    }

    /// Prepares [`Self::append`] of a transactional batch: checks that its producer id belongs to the transactional id of
    /// the request, and in the second protocol adds the partition.
    ///
    /// # Errors
    /// Those of [`Self::add_to_transaction`], but INVALID_PRODUCER_EPOCH for a fenced producer; INVALID_TXN_STATE without an
    /// id; OUT_OF_ORDER_SEQUENCE_NUMBER if a producer of the second protocol does not begin at 0.
    pub fn enlist(
        &mut self,
        now: Now,
        (id, protocol): (Option<&str>, Protocol),
        log: LogId,
        header: &BatchHeader,
    ) -> (Result<(), Refused>, Outcome) {
        let nothing = Outcome::nothing(self.node.state_lsn());
        let Some(id) = id else {
            let message = "a transactional batch needs a transactional id in its request";
            return (Err(Refused::new(ErrorCode::InvalidTxnState, message)), nothing);
        };
        let producer = ProducerId {
            id: header.producer_id,
            epoch: header.producer_epoch,
        };
        let claim = Claim { id, producer };
        let is_known = self
            .node
            .log(log)
            .is_some_and(|log| log.knows_producer(producer.id));
        let (result, outcome) = match (self.node.transactions().check(claim), protocol) {
            (Err(refused), _) => (Err(refused), nothing),
            (Ok(_), Protocol::V1) => (Ok(()), nothing),
            (Ok(_), Protocol::V2) if !is_known && header.base_sequence != 0 => {
                let message = format!(
                    "producer {} sent sequence {}, expected was 0",
                    producer.id, header.base_sequence
                );
                (
                    Err(Refused::new(ErrorCode::OutOfOrderSequenceNumber, message)),
                    nothing,
                )
            }
            (Ok(_), Protocol::V2) => self.add_to_transaction(now, claim, &[log], None),
        };
        (result.map_err(as_old_epoch), outcome)
    }

    /// Handles TxnOffsetCommit.
    ///
    /// # Errors
    /// Those of [`Self::add_to_transaction`], but INVALID_PRODUCER_EPOCH for a fenced producer; INVALID_TXN_STATE if a
    /// transaction of the first protocol has not added the group. Errors of the group are in the response.
    pub fn stage_offsets(
        &mut self,
        now: Now,
        claim: Claim<'_>,
        protocol: Protocol,
        request: &OffsetCommit,
    ) -> (Result<CommitAnswer, Refused>, Outcome) {
        let group = request.group_id.as_str();
        let (added, mut outcome) = match protocol {
            Protocol::V1 => (Ok(()), Outcome::nothing(self.node.state_lsn())),
            Protocol::V2 => self.add_to_transaction(now, claim, &[], Some(group)),
        };
        let groups = match added.and_then(|()| self.node.transactions().check(claim)) {
            Ok(found) if found.groups.contains(group) => found.groups.clone(),
            Ok(_) => {
                let message = format!("group {group:?} is not in an open transaction of {:?}", claim.id);
                return (Err(Refused::new(ErrorCode::InvalidTxnState, message)), outcome);
            }
            Err(refused) => return (Err(as_old_epoch(refused)), outcome),
        };
        let (answer, staged) = self.group(now, |coordinator, topics, now| {
            coordinator.stage_offsets(now, topics, claim, groups.iter(), request)
        });
        outcome.absorb(staged);
        (Ok(answer), outcome)
    }

    /// Returns whether a request must be dropped; see [`anabranch_core::node::Node::is_late_request`].
    pub fn is_late_request(&mut self, claim: Claim<'_>, api: GuardedApi, connection: Connection) -> bool {
        self.node.is_late_request(claim, api, connection)
    }

    /// Returns how many transactions have ended since the start, by their ending.
    pub fn transaction_endings(&self) -> &BTreeMap<Ending, u64> {
        &self.transaction_endings
    }

    /// Aborts the transactions whose timeout is over.
    pub(crate) fn time_out_transactions(&mut self, now: Now) -> Outcome {
        let mut outcome = Outcome::nothing(self.node.state_lsn());
        for _ in 0..TIMEOUTS_MAX {
            let Some((id, commands)) = self.node.time_out_transaction(now) else {
                break;
            };
            outcome.absorb(self.run_bundle(now, commands));
            outcome.notices.push(Notice {
                group: String::new(),
                text: format!(
                    "the transaction of {id:?} is aborted: it was open for its transaction.timeout.ms"
                ),
                is_warning: true,
            });
        }
        outcome
    }

    fn run_decision<T>(
        &mut self,
        now: Now,
        decided: Result<(T, Vec<Command>), Refused>,
    ) -> (Result<T, Refused>, Outcome) {
        match decided {
            Ok((result, commands)) => (Ok(result), self.run_bundle(now, commands)),
            Err(refused) => (Err(refused), Outcome::nothing(self.node.state_lsn())),
        }
    }

    /// Applies commands and journals them as one bundle, with the offsets and markers of a transaction that they end.
    pub(crate) fn run_bundle(&mut self, now: Now, commands: Vec<Command>) -> Outcome {
        let mut outcome = Outcome::nothing(self.node.state_lsn());
        let mut bundle = Bundle::default();
        for command in commands {
            bundle.states.push(command.encode());
            match &command {
                Command::Txn(TxnChange::End { id, ending, .. }) => {
                    outcome.absorb(self.apply_end(now, &command, (id, *ending), &mut bundle));
                }
                _ => drop(self.node.apply(&command)),
            }
        }
        if bundle.states.is_empty() {
            return outcome;
        }
        self.state_bytes += bundle.states.iter().map(|entry| entry.len() as u64).sum::<u64>();
        let logs: Vec<LogId> = bundle.markers.iter().map(|marker| marker.log).collect();
        outcome.after = self.journal.append_bundle(bundle.states, bundle.markers);
        self.node.journaled(outcome.after, Vec::new());
        for log in logs {
            self.node.appended(log, outcome.after);
        }
        outcome
    }

    fn apply_end(
        &mut self,
        now: Now,
        command: &Command,
        (id, ending): (&str, Ending),
        bundle: &mut Bundle,
    ) -> Outcome {
        let mut outcome = Outcome::nothing(self.node.state_lsn());
        let Some(ended) = self.node.transactions().get(id).cloned() else {
            return outcome;
        };
        let (producer, is_commit) = (ended.producer, ending == Ending::Committed);
        self.node.apply(command);
        *self.transaction_endings.entry(ending).or_default() += 1;
        for group in &ended.groups {
            let now = self.node.dated(now);
            let (groups, topics) = self.node.groups_mut();
            let effects = groups.resolve_pending(now, &topics, group, producer.id, is_commit);
            let changes = effects.changes.into_iter();
            bundle
                .states
                .extend(changes.map(|change| Command::Group(change).encode()));
            outcome.absorb(self.settle(Effects {
                changes: Vec::new(),
                ..effects
            }));
        }
        // As in Kafka, a marker has the epoch that fences what was sent before it.
        let is_raised = self
            .node
            .transactions()
            .get(id)
            .is_some_and(|one| one.producer != producer);
        let epoch = producer.epoch.saturating_add(i16::from(is_raised));
        let (header, bytes) = end_marker(producer.id, epoch, is_commit, now.wall_ms);
        for log in ended.written {
            if let Some(Append::New {
                base_offset,
                leader_epoch,
                log_append_time_ms,
                ..
            }) = self.node.place_marker(now, log, &BatchFacts::from(&header))
            {
                bundle.markers.push(Batch {
                    log,
                    base_offset,
                    leader_epoch,
                    last_offset: base_offset,
                    max_timestamp: now.wall_ms,
                    bytes: crate::produce::stamped(bytes.clone(), log_append_time_ms),
                });
            }
        }
        outcome
    }
}

/// Produce and TxnOffsetCommit do not know PRODUCER_FENCED.
fn as_old_epoch(refused: Refused) -> Refused {
    match refused.code() {
        ErrorCode::ProducerFenced => Refused::new(ErrorCode::InvalidProducerEpoch, refused.message()),
        _ => refused,
    }
}

#[cfg(test)]
mod tests;
