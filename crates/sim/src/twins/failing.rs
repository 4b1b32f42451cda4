//! Applications whose records fail, and whose members go back to them and poll again. Times are in seconds.

use std::collections::BTreeMap;
use std::fmt;

use super::application::{Application, Commit, Library};
use super::time::{Micros, seconds};

/// The header that has the key of a record, if the group has an ordering key.
pub(super) const TENANT_HEADER: &str = "tenant";

/// A time in which each attempt at a record of a key fails.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Spell {
    /// `None` for an outage of all keys.
    pub(super) key: Option<u32>,
    pub(super) from_s: f64,
    /// Infinite if only giving the records up ends it.
    pub(super) to_s: f64,
}

/// Where a member seeks when a record has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rewind {
    /// To that record, and to the first unprocessed one of the poll's other partitions, as Spring Kafka does.
    Record,
    /// To that record. It processes the poll's records of other partitions.
    Partition,
    /// To the start of the batch, in all its partitions. No record of the batch counts as processed.
    Batch,
}

/// How long a member sleeps after each failed attempt at a record. A revocation restarts it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Backoff {
    pub(super) first_s: f64,
    /// It doubles up to this.
    pub(super) longest_s: f64,
}

/// When a member drops a record that keeps failing. A revocation restarts the time and the count.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum GiveUp {
    Never,
    AfterSeconds(f64),
    AfterAttempts(u32),
}

/// What fails in an application, and what its members do then.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Failures {
    pub(super) spells: Vec<Spell>,
    pub(super) rewind: Rewind,
    pub(super) backoff: Backoff,
    /// Whether a member seeks before it sleeps. librdkafka then fetches again meanwhile.
    pub(super) seeks_first: bool,
    pub(super) give_up: GiveUp,
    /// Whether the keys are in [`TENANT_HEADER`], and each record has a record key of its own.
    pub(super) has_ordering_key: bool,
}

/// A committed offset beyond a record that is not processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EarlyCommit {
    pub(super) at: Micros,
    pub(super) partition: i32,
    pub(super) committed: usize,
    pub(super) unprocessed: usize,
}

/// What the clients of one twin saw of the failures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FailureLog {
    /// By record id, when a member first failed at the record.
    pub(super) first_attempts: BTreeMap<u32, Micros>,
    /// The first one that a reader outside the group would have seen.
    pub(super) early_commit: Option<EarlyCommit>,
}

impl Spell {
    pub(super) fn includes(self, key: u32, at: Micros) -> bool {
        self.key.is_none_or(|own| own == key) && (self.from_s..self.to_s).contains(&seconds(at))
    }
}

impl Backoff {
    /// Returns the sleep after so many failed attempts, of which there is at least one.
    pub(super) fn after(self, attempts: u32) -> f64 {
        (self.first_s * f64::from(attempts - 1).exp2()).min(self.longest_s)
    }
}

impl Failures {
    pub(super) fn includes(&self, key: u32, at: Micros) -> bool {
        self.spells.iter().any(|spell| spell.includes(key, at))
    }

    /// Returns whether a key has a spell of its own.
    pub(super) fn names(&self, key: u32) -> bool {
        self.spells.iter().any(|spell| spell.key == Some(key))
    }

    pub(super) fn outage(&self) -> Option<Spell> {
        self.spells.iter().copied().find(|spell| spell.key.is_none())
    }
}

impl Application {
    /// Returns whether the library stores a record's offset when the application takes it. A librdkafka application
    /// that retries turns that off, and stores the offsets of processed records.
    pub(super) fn stores_ahead(&self) -> bool {
        matches!(self.commit, Commit::Timer(_))
            && (self.library != Library::Librdkafka || self.failures.is_none())
    }

    /// Returns the longest sleep of a member after a failure; 0 if nothing fails.
    pub(super) fn longest_backoff_s(&self) -> f64 {
        self.failures
            .as_ref()
            .map_or(0.0, |failures| failures.backoff.longest_s)
    }

    pub(super) fn is_failing_key(&self, key: u32) -> bool {
        self.failures.as_ref().is_some_and(|failures| failures.names(key))
    }

    pub(super) fn has_ordering_key(&self) -> bool {
        self.failures
            .as_ref()
            .is_some_and(|failures| failures.has_ordering_key)
    }
}

impl fmt::Display for Failures {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Spell { key, from_s, to_s } in &self.spells {
            let keys = key.map_or_else(|| "all keys".to_owned(), |key| format!("key {key}"));
            writeln!(out, "    fails: {keys} from {from_s:.0} to {to_s:.0} s")?;
        }
        let Backoff { first_s, longest_s } = self.backoff;
        let order = if self.seeks_first { "after" } else { "before" };
        writeln!(
            out,
            "    retries: rewind {:?}, sleeps {first_s} to {longest_s} s {order} the seek, gives up {:?}",
            self.rewind, self.give_up
        )
    }
}
