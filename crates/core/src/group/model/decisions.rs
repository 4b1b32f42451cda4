//! What was decided and refused about each group, and the numbers that all decisions of the broker have.

use std::collections::BTreeMap;

use crate::codec::{CodecError, Decoder};
use crate::elastic::DecisionLog;
use crate::limits::{DECISIONS_PER_GROUP_BYTES_MAX, DECISIONS_PER_GROUP_MAX};

/// Numbers by the time end here: programs that have only floating numbers tell whole ones apart up to this one.
const BY_TIME_MAX: u64 = 1 << 53;

/// The decision logs of all groups. Durable, as the groups are.
///
/// Decisions about groups and about the queues of topics are numbered in one sequence, in the order in which they are taken:
/// whoever reads on behind a number misses none, whatever happens within one millisecond and whatever the clock does.
#[derive(Debug, Default)]
pub(crate) struct Decisions {
    pub(super) logs: BTreeMap<String, DecisionLog>,
    /// The least number that the next one may have.
    pub(super) next: u64,
}

impl Decisions {
    /// The log of a group, if anything was decided about it.
    pub(crate) fn get(&self, group: &str) -> Option<&DecisionLog> {
        self.logs.get(group)
    }

    /// The same, to note what became of a decision.
    pub(crate) fn get_mut(&mut self, group: &str) -> Option<&mut DecisionLog> {
        self.logs.get_mut(group)
    }

    /// The log of a group, for an entry of this time.
    pub(crate) fn log_at(&mut self, group: &str, at_ms: i64) -> &mut DecisionLog {
        let number = self.take_number(at_ms);
        let log = self.logs.entry(group.to_owned()).or_insert_with(fresh);
        log.number_from(number);
        log
    }

    /// All logs, by group.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &DecisionLog)> {
        self.logs.iter()
    }

    /// Forgets a group.
    pub(crate) fn remove(&mut self, group: &str) {
        self.logs.remove(group);
    }

    /// The number of the next decision, if it is taken at this time. They begin with the time, so that a broker that
    /// begins anew does not give numbers that its readers have seen.
    pub(crate) fn next_number(&self, at_ms: i64) -> u64 {
        let by_time = u64::try_from(at_ms).unwrap_or(0).saturating_mul(1_000);
        self.next.max(by_time.min(BY_TIME_MAX))
    }

    /// Takes the number of the next decision.
    pub(crate) fn take_number(&mut self, at_ms: i64) -> u64 {
        let number = self.next_number(at_ms);
        self.next = number + 1;
        number
    }

    /// Reads them back from a snapshot of groups of this version; the first has no number of the next one.
    pub(super) fn get_from(d: &mut Decoder<'_>, version: u64) -> Result<Self, CodecError> {
        let logs = crate::group::model::codec::get_map(d, |d| {
            let group = d.string()?;
            let log = DecisionLog::get(d, DECISIONS_PER_GROUP_MAX, DECISIONS_PER_GROUP_BYTES_MAX)?;
            Ok((group, log))
        })?;
        let next = match version {
            1 => 0,
            _ => d.uvar()?,
        };
        Ok(Self { logs, next })
    }
}

fn fresh() -> DecisionLog {
    DecisionLog::new(DECISIONS_PER_GROUP_MAX, DECISIONS_PER_GROUP_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_rise_within_a_millisecond_when_the_clock_goes_back_and_over_a_restart() {
        let mut decisions = Decisions::default();
        let mut numbers: Vec<u64> = [70, 70, 70, 3, 71, i64::MIN, i64::MAX, i64::MAX]
            .map(|at_ms| decisions.take_number(at_ms))
            .into();
        let mut e = crate::codec::Encoder::new();
        e.len(0);
        e.uvar(decisions.next);
        let bytes = e.into_bytes();
        let mut restarted = Decisions::get_from(&mut Decoder::new(&bytes), 2).unwrap();
        numbers.push(restarted.take_number(70));
        assert!(numbers.is_sorted_by(|one, next| one < next), "{numbers:?}");
        assert_eq!(numbers[..5], [70_000, 70_001, 70_002, 70_003, 71_000]);
    }
}
