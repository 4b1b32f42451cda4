//! Transactions: the table of transactional ids, and the rules of Kafka's transaction coordinator.
//!
//! One bundle in the journal ends a transaction: the decision ([`TxnChange::End`]), the offsets that it commits, and a marker
//! in each log that it wrote. A bundle is durable whole or not at all, so there is no prepared state and no hanging
//! transaction, and CONCURRENT_TRANSACTIONS is never returned.
//!
//! | part | where |
//! |---|---|
//! | ids, epochs, what each transaction has added | `table`; its changes and their bytes in `change` |
//! | what a request may do | `rules` |
//! | last stable offset, aborted ranges | each [`Log`](crate::log::Log) |
//! | pending offsets | each [`Group`](crate::group::state::Group) |
//!
//! A request's version selects the [`Protocol`].

mod change;
mod rules;
mod table;

use std::collections::BTreeSet;

pub(crate) use change::TAGS;
pub use change::TxnChange;
pub(crate) use rules::{EndPlan, InitPlan};
pub use rules::{check_id, id_pattern};
pub use table::{GuardedApi, Transactions};

use crate::ids::LogId;
use crate::node::ProducerId;

/// The two protocols of Kafka's transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Partitions and groups are added by requests of their own, and an epoch lasts for many transactions.
    V1,
    /// KIP-890: they are added by their first use, and each transaction has its own epoch.
    V2,
}

/// The producer that a request claims to come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim<'a> {
    /// The transactional id.
    pub id: &'a str,
    /// The producer id and epoch.
    pub producer: ProducerId,
}

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    /// Its producer committed it.
    Committed,
    /// Its producer aborted it.
    Aborted,
    /// The broker aborted it at its timeout.
    TimedOut,
    /// InitProducerId aborted it.
    Fenced,
}

/// The state of a transactional id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnState {
    /// No transaction has begun since InitProducerId.
    Empty,
    /// A transaction is open.
    Ongoing,
    /// The last transaction has ended.
    Ended(Ending),
}

impl TxnState {
    /// Returns Kafka's name of the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::Ended(Ending::Committed) => "CompleteCommit",
            Self::Ended(_) => "CompleteAbort",
        }
    }
}

/// A transactional id with its latest transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The producer id and epoch that may act for it.
    pub producer: ProducerId,
    /// The pair before, if its holder may not have learned of the new one and is not fenced.
    pub previous: Option<ProducerId>,
    /// How long a transaction may stay open, in milliseconds.
    pub timeout_ms: i32,
    /// The state.
    pub state: TxnState,
    /// When the latest transaction began, in wall-clock milliseconds; -1 if the state is empty.
    pub started_ms: i64,
    /// When it last changed, in wall-clock milliseconds.
    pub updated_ms: i64,
    /// The partitions that the open transaction may address.
    pub partitions: BTreeSet<LogId>,
    /// The groups in which it may stage offsets.
    pub groups: BTreeSet<String>,
    /// The logs that store its records; in queue mode these may be others than `partitions`. Derived from the logs.
    pub written: BTreeSet<LogId>,
}
