//! The node's part in transactions ([`crate::txn`]): decisions that need producer ids, and what a change of the table means
//! for logs.
//!
//! The commands of one decision belong into one bundle of the journal, with the markers of [`Node::place_marker`].

use anabranch_wire::ErrorCode;

use super::{Node, ProducerId};
use crate::Refused;
use crate::codec::{CodecError, Decoder};
use crate::group::Connection;
use crate::ids::{LogId, Now};
use crate::limits::reached;
use crate::log::{Append, AppendError, BatchFacts, Log};
use crate::meta::Command;
use crate::txn::{
    Claim, EndPlan, Ending, GuardedApi, InitPlan, Protocol, Transactions, TxnChange, TxnState, check_id,
};

/// The last epoch that a producer gets. As in Kafka, one more is left for a marker.
const EPOCH_MAX: i16 = i16::MAX - 1;

impl Node {
    /// Returns the transactional ids.
    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// Decides about InitProducerId with a transactional id. `named` is the pair that the producer has, if any.
    ///
    /// # Errors
    /// INVALID_REQUEST, INVALID_TRANSACTION_TIMEOUT, PRODUCER_FENCED; POLICY_VIOLATION if `transactional.ids.max` ids
    /// have an open transaction.
    pub fn init_transactions(
        &mut self,
        now: Now,
        id: &str,
        timeout_ms: i32,
        named: Option<ProducerId>,
    ) -> Result<(ProducerId, Vec<Command>), Refused> {
        check_id(id)?;
        let (max_ms, ids_max) = (
            self.settings.transaction_timeout_ms_max,
            self.settings.transactional_ids_max,
        );
        if timeout_ms <= 0 || u64::from(timeout_ms.unsigned_abs()) > max_ms {
            let message = format!(
                "transaction.timeout.ms of {id:?} is {timeout_ms}; it must be 1 to {max_ms} (transaction.max.timeout.ms)"
            );
            return Err(Refused::new(ErrorCode::InvalidTransactionTimeout, message));
        }
        let at_ms = self.dated(now).wall_ms;
        let (producer, commands) = match self.transactions.plan_init(id, named)? {
            InitPlan::Repeat(producer) => return Ok((producer, Vec::new())),
            InitPlan::Create if self.transactions.iter().len() >= ids_max => {
                reached::TRANSACTIONAL_IDS_MAX.count();
                let Some(evicted) = self.transactions.next_to_evict().map(str::to_owned) else {
                    let message = format!(
                        "transactional id {id:?} would be one more than transactional.ids.max, {ids_max}, and all others \
                         have an open transaction; raise that setting"
                    );
                    return Err(Refused::new(ErrorCode::PolicyViolation, message));
                };
                let (producer, mut commands) = self.init_producer_id(None)?;
                commands.push(Command::Txn(TxnChange::Gone { id: evicted }));
                (producer, commands)
            }
            InitPlan::Create => self.init_producer_id(None)?,
            InitPlan::Raise { current, is_open } => {
                let (next, mut commands) = self.next_epoch(current)?;
                commands.extend(is_open.then(|| end(id, Ending::Fenced, next, at_ms)));
                (next, commands)
            }
        };
        let init = Command::Txn(TxnChange::Init {
            id: id.to_owned(),
            producer,
            previous: named,
            timeout_ms,
            at_ms,
        });
        Ok((producer, commands.into_iter().chain([init]).collect()))
    }

    /// Decides about EndTxn. Returns the pair that the producer goes on with.
    ///
    /// # Errors
    /// Those of [`Transactions::check`]; INVALID_TXN_STATE; TRANSACTION_ABORTABLE if slots of its offsets have moved.
    pub fn end_transaction(
        &mut self,
        now: Now,
        claim: Claim<'_>,
        is_commit: bool,
        protocol: Protocol,
    ) -> Result<(ProducerId, Vec<Command>), Refused> {
        if let (Ok(found), true) = (self.transactions.check(claim), is_commit) {
            let is_lost = |group: &&String| {
                !self
                    .groups
                    .can_commit_pending(&self.partitions(), group, claim.producer.id)
            };
            if let Some(group) = found.groups.iter().find(is_lost) {
                let message = format!(
                    "the transaction of {:?} must be aborted: its records of group {group:?} have gone to another member",
                    claim.id
                );
                return Err(Refused::new(ErrorCode::TransactionAbortable, message));
            }
        }
        let (next, mut commands) = match (self.transactions.plan_end(claim, is_commit, protocol)?, protocol) {
            (EndPlan::Repeat(producer), _) => return Ok((producer, Vec::new())),
            (EndPlan::End, Protocol::V1) => (claim.producer, Vec::new()),
            (EndPlan::End, Protocol::V2) => self.next_epoch(claim.producer)?,
        };
        let ending = if is_commit {
            Ending::Committed
        } else {
            Ending::Aborted
        };
        commands.push(end(claim.id, ending, next, self.dated(now).wall_ms));
        Ok((next, commands))
    }

    /// Decides to abort the first transaction whose timeout is over. Returns its id, or `None` if there is none.
    pub fn time_out_transaction(&mut self, now: Now) -> Option<(String, Vec<Command>)> {
        self.transactions
            .next_deadline()
            .filter(|at_ms| *at_ms <= now.mono_ms)?;
        let (id, current) = self
            .transactions
            .open()
            .next()
            .map(|(id, one)| (id.to_owned(), one.producer))?;
        // Without a new producer id, the epoch that is left for markers fences the producer.
        let last = ProducerId {
            epoch: i16::MAX,
            ..current
        };
        let (next, mut commands) = self.next_epoch(current).unwrap_or((last, Vec::new()));
        commands.push(end(&id, Ending::TimedOut, next, self.dated(now).wall_ms));
        Some((id, commands))
    }

    /// Starts the timeout of a transaction after its first [`TxnChange::Add`], by the clock of the groups.
    pub fn start_transaction_timer(&mut self, now: Now, id: &str) {
        self.transactions.start_timer(id, now.mono_ms);
    }

    /// Returns whether a request of the first protocol was overtaken by its retry on a newer connection. It must then have
    /// no effect: it could end, or add offsets to, the next transaction.
    pub fn is_late_request(&mut self, claim: Claim<'_>, api: GuardedApi, connection: Connection) -> bool {
        self.transactions.is_late(claim, api, connection)
    }

    /// Gives a marker its offset in the log that [`TxnChange::End`] has just closed a range of. `None`: the log is gone.
    pub fn place_marker(&mut self, now: Now, log: LogId, marker: &BatchFacts) -> Option<Append> {
        Some(self.logs.get_mut(&log)?.place(now, marker).0)
    }

    fn next_epoch(&mut self, current: ProducerId) -> Result<(ProducerId, Vec<Command>), Refused> {
        if current.epoch >= EPOCH_MAX {
            return self.init_producer_id(None);
        }
        let epoch = current.epoch + 1;
        Ok((ProducerId { epoch, ..current }, Vec::new()))
    }

    /// Checks a batch that is addressed to `log` against the table. Returns the batch that it repeats, if its transaction
    /// is over.
    pub(super) fn check_transactional(
        &mut self,
        now: Now,
        log: LogId,
        batch: &BatchFacts,
    ) -> Result<Option<Append>, AppendError> {
        let found = match (
            self.transactions.of_producer(batch.producer_id),
            batch.is_transactional,
        ) {
            (None, false) => return Ok(None),
            (Some((_, found)), true) if !batch.is_marker() => found,
            (Some(_), false) => return Err(AppendError::OutsideTransaction),
            (_, true) => return Err(AppendError::Transactional),
        };
        if batch.producer_epoch != found.producer.epoch {
            return Err(AppendError::Sequence(crate::log::SequenceError::OldEpoch {
                producer_id: batch.producer_id,
                current: found.producer.epoch,
                found: batch.producer_epoch,
            }));
        }
        if found.partitions.contains(&log) {
            return Ok(None);
        }
        self.note_refused(now, log, batch)
            .map(Some)
            .ok_or(AppendError::Transactional)
    }

    pub(super) fn apply_transaction(&mut self, change: &TxnChange) {
        if let Some(found) = self.transactions.get(change.id()) {
            let producer_id = found.producer.id;
            let mut each = |ids: &mut dyn Iterator<Item = &LogId>, change: &dyn Fn(&mut Log)| {
                for id in ids {
                    self.logs.get_mut(id).map(change);
                }
            };
            match change {
                TxnChange::Add { logs, .. } => {
                    each(&mut logs.iter(), &|log| log.spare_producer(producer_id, true));
                }
                TxnChange::End { ending, .. } => {
                    let is_commit = *ending == Ending::Committed;
                    each(&mut found.partitions.iter(), &|log| {
                        log.spare_producer(producer_id, false);
                    });
                    each(&mut found.written.iter(), &|log| {
                        log.end_transaction(producer_id, is_commit);
                    });
                }
                TxnChange::Init { .. } | TxnChange::Gone { .. } => {}
            }
        }
        self.transactions.apply(change);
    }

    /// Decides which ids have been idle for `transactional.id.expiration.ms` at `clock_ms` of the retention clock.
    pub(super) fn expired_transactional_ids(&self, clock_ms: i64) -> impl Iterator<Item = Command> {
        let oldest_ms = clock_ms.saturating_sub_unsigned(self.settings.transactional_id_expiration_ms);
        let all = self.transactions.iter();
        all.filter(move |(_, one)| one.state != TxnState::Ongoing && one.updated_ms <= oldest_ms)
            .map(|(id, _)| Command::Txn(TxnChange::Gone { id: id.to_owned() }))
    }

    pub(super) fn get_transactions(&mut self, d: &mut Decoder<'_>) -> Result<(), CodecError> {
        self.transactions = Transactions::decode(d)?;
        d.list(|d| {
            let Some(log) = self.logs.get_mut(&LogId(d.uvar32()?)) else {
                return Err(d.invalid("a log with transactions does not exist"));
            };
            log.get_transactions(d)?;
            for (producer_id, _) in log.open_transactions() {
                self.transactions.note_written(producer_id, log.id());
            }
            Ok(())
        })?;
        for (_, one) in self.transactions.iter() {
            for log in &one.partitions {
                if let Some(log) = self.logs.get_mut(log) {
                    log.spare_producer(one.producer.id, true);
                }
            }
        }
        Ok(())
    }
}

pub(super) fn end(id: &str, ending: Ending, next: ProducerId, at_ms: i64) -> Command {
    Command::Txn(TxnChange::End {
        id: id.to_owned(),
        ending,
        next,
        at_ms,
    })
}
