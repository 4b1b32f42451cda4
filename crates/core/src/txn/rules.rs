//! What a request may do with a transactional id, by the rules of Kafka's `TransactionCoordinator`.
//!
//! EndTxn without an open transaction; "previous" is the epoch before a raise that its holder may have missed:
//!
//! | state | abort, v1 | commit, v1 | abort, v2 | commit, v2 | abort, v2, previous | commit, v2, previous |
//! |---|---|---|---|---|---|---|
//! | empty | invalid | invalid | new epoch | invalid | fenced | fenced |
//! | aborted | retry | invalid | new epoch | invalid | retry | invalid; fenced after a timeout |
//! | committed | invalid | retry | new epoch | invalid | invalid | retry |

use anabranch_wire::ErrorCode;
use regex::RegexBuilder;

use super::{Claim, Ending, Protocol, Transaction, Transactions, TxnChange, TxnState};
use crate::Refused;
use crate::ids::LogId;
use crate::limits::{
    GROUP_ID_BYTES_MAX, TRANSACTION_GROUPS_MAX, TRANSACTION_PARTITIONS_MAX, TRANSACTIONAL_ID_BYTES_MAX,
    reached,
};
use crate::node::ProducerId;

/// Most memory of a compiled pattern of ListTransactions, in bytes.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// What InitProducerId is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InitPlan {
    /// The id is new.
    Create,
    /// Nothing: the request is a retry, and gets this pair again.
    Repeat(ProducerId),
    /// The epoch after this one begins, and an open transaction is aborted first.
    Raise { current: ProducerId, is_open: bool },
}

/// What EndTxn is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndPlan {
    /// Nothing: the request is a retry, and gets this pair.
    Repeat(ProducerId),
    End,
}

/// Checks that a transactional id is valid.
///
/// # Errors
/// INVALID_REQUEST if it is empty or too long.
pub fn check_id(id: &str) -> Result<(), Refused> {
    if !id.is_empty() && !reached::TRANSACTIONAL_ID_BYTES_MAX.when(id.len() > TRANSACTIONAL_ID_BYTES_MAX) {
        return Ok(());
    }
    let message = format!(
        "transactional.id has {} bytes; it must have 1 to {TRANSACTIONAL_ID_BYTES_MAX} (transactional.id.bytes.max)",
        id.len()
    );
    Err(Refused::new(ErrorCode::InvalidRequest, message))
}

/// Compiles the pattern of a ListTransactions to a test of whole ids.
///
/// # Errors
/// INVALID_REGULAR_EXPRESSION.
pub fn id_pattern(pattern: &str) -> Result<impl Fn(&str) -> bool + use<>, ErrorCode> {
    let build = |pattern: &str| {
        let built = RegexBuilder::new(pattern).size_limit(PATTERN_BYTES_MAX).build();
        built.map_err(|_| ErrorCode::InvalidRegularExpression)
    };
    if pattern.len() > TRANSACTIONAL_ID_BYTES_MAX {
        return Err(ErrorCode::InvalidRegularExpression);
    }
    // The bare pattern must be valid too, so that it cannot break out of the frame.
    build(pattern)?;
    let whole = build(&format!("^(?:{pattern})$"))?;
    Ok(move |id: &str| whole.is_match(id))
}

impl Transactions {
    /// Returns the transaction that a request may act on.
    ///
    /// # Errors
    /// INVALID_REQUEST for an invalid id; INVALID_PRODUCER_ID_MAPPING; PRODUCER_FENCED.
    pub fn check(&self, claim: Claim<'_>) -> Result<&Transaction, Refused> {
        check_id(claim.id)?;
        let Claim { id, producer } = claim;
        match self.get(id) {
            Some(found) if found.producer == producer => Ok(found),
            Some(found) if found.producer.id == producer.id || found.previous == Some(producer) => {
                Err(fenced(claim, found))
            }
            _ => Err(Refused::new(
                ErrorCode::InvalidProducerIdMapping,
                format!(
                    "producer id {} does not belong to transactional id {id:?}, which may have expired; start a new producer",
                    producer.id
                ),
            )),
        }
    }

    /// Decides about InitProducerId. `named` is the pair that the producer has, if it wants a new epoch (KIP-360).
    pub(crate) fn plan_init(&self, id: &str, named: Option<ProducerId>) -> Result<InitPlan, Refused> {
        let Some(found) = self.get(id) else {
            return Ok(InitPlan::Create);
        };
        match named {
            Some(_) if named == found.previous => Ok(InitPlan::Repeat(found.producer)),
            Some(producer) if producer != found.producer => Err(fenced(Claim { id, producer }, found)),
            _ => Ok(InitPlan::Raise {
                current: found.producer,
                is_open: found.state == TxnState::Ongoing,
            }),
        }
    }

    /// Decides about adding partitions and a group to a transaction. Returns `None` if it has them already.
    ///
    /// # Errors
    /// Those of [`Self::check`]; POLICY_VIOLATION beyond a limit; INVALID_GROUP_ID.
    pub fn plan_add(
        &self,
        claim: Claim<'_>,
        logs: &[LogId],
        group: Option<&str>,
        at_ms: i64,
    ) -> Result<Option<TxnChange>, Refused> {
        let found = self.check(claim)?;
        let mut logs = logs.to_vec();
        logs.retain(|log| !found.partitions.contains(log));
        logs.sort_unstable();
        logs.dedup();
        let group = group.filter(|group| !found.groups.contains(*group));
        if let Some(bytes) = group
            .map(str::len)
            .filter(|bytes| !(1..=GROUP_ID_BYTES_MAX).contains(bytes))
        {
            let message = format!("the group id has {bytes} bytes; it must have 1 to {GROUP_ID_BYTES_MAX}");
            return Err(Refused::new(ErrorCode::InvalidGroupId, message));
        }
        let beyond = |what: &str, max: usize| {
            let message = format!(
                "the transaction of {:?} would have more than {max} {what} (transaction.{what}.max); commit more often",
                claim.id
            );
            Err(Refused::new(ErrorCode::PolicyViolation, message))
        };
        if reached::TRANSACTION_PARTITIONS_MAX
            .when(found.partitions.len() + logs.len() > TRANSACTION_PARTITIONS_MAX)
        {
            return beyond("partitions", TRANSACTION_PARTITIONS_MAX);
        }
        if group.is_some()
            && reached::TRANSACTION_GROUPS_MAX.when(found.groups.len() >= TRANSACTION_GROUPS_MAX)
        {
            return beyond("groups", TRANSACTION_GROUPS_MAX);
        }
        let is_news = found.state != TxnState::Ongoing || !logs.is_empty() || group.is_some();
        Ok(is_news.then(|| TxnChange::Add {
            id: claim.id.to_owned(),
            logs,
            group: group.map(str::to_owned),
            at_ms,
        }))
    }

    /// Decides about EndTxn by the table of the module.
    pub(crate) fn plan_end(
        &self,
        claim: Claim<'_>,
        is_commit: bool,
        protocol: Protocol,
    ) -> Result<EndPlan, Refused> {
        let repeat = |found: &Transaction| match found.state {
            TxnState::Ended(ending) if (ending == Ending::Committed) == is_commit => {
                Ok(EndPlan::Repeat(found.producer))
            }
            TxnState::Ended(Ending::TimedOut) if found.producer != claim.producer => {
                Err(fenced(claim, found))
            }
            state => {
                let verb = if is_commit { "commit" } else { "abort" };
                let message = format!(
                    "{:?} has nothing to {verb}: its state is {}",
                    claim.id,
                    state.name()
                );
                Err(Refused::new(ErrorCode::InvalidTxnState, message))
            }
        };
        if protocol == Protocol::V2
            && let Some(found) = self.get(claim.id)
            && found.previous == Some(claim.producer)
            && matches!(found.state, TxnState::Ended(_))
        {
            return repeat(found);
        }
        let found = self.check(claim)?;
        match protocol {
            _ if found.state == TxnState::Ongoing => Ok(EndPlan::End),
            Protocol::V1 => repeat(found),
            // The producer does not know whether a request of its transaction is still in flight: fence that.
            Protocol::V2 if !is_commit => Ok(EndPlan::End),
            Protocol::V2 => Err(Refused::new(
                ErrorCode::InvalidTxnState,
                format!("{:?} has no open transaction to commit", claim.id),
            )),
        }
    }
}

fn fenced(claim: Claim<'_>, found: &Transaction) -> Refused {
    let cause = match found.state {
        TxnState::Ended(Ending::TimedOut) if found.previous == Some(claim.producer) => {
            format!(
                "its transaction was aborted after transaction.timeout.ms, {} ms",
                found.timeout_ms
            )
        }
        _ => format!("the current epoch is {}", found.producer.epoch),
    };
    let message = format!(
        "epoch {} of transactional id {:?} is fenced: {cause}",
        claim.producer.epoch, claim.id
    );
    Refused::new(ErrorCode::ProducerFenced, message)
}
