//! What was decided and refused about each group, and the numbers that all decisions of the broker have.

use std::collections::BTreeMap;

use super::Model;
use crate::codec::{CodecError, Decoder};
use crate::elastic::{DecisionLog, Settled};
use crate::limits::{DECISIONS_BYTES_MAX, DECISIONS_PER_GROUP_BYTES_MAX, DECISIONS_PER_GROUP_MAX};

/// Numbers by the time end here: programs that have only floating numbers tell whole ones apart up to this one.
const BY_TIME_MAX: u64 = 1 << 53;

/// What is left of all logs when they have exceeded their common bound. The margin makes trimming rare.
const TRIMMED_BYTES: usize = DECISIONS_BYTES_MAX / 8 * 7;

/// The decision logs of all groups. Durable, as the groups are.
///
/// Decisions about groups and about the queues of topics are numbered in one sequence, in the order in which they are taken:
/// whoever reads on behind a number misses none, whatever happens within one millisecond and whatever the clock does.
#[derive(Debug, Default)]
pub(crate) struct Decisions {
    logs: BTreeMap<String, DecisionLog>,
    /// The sum of their footprints, in bytes.
    footprint: usize,
    /// The least number that the next one may have.
    pub(super) next: u64,
}

impl Decisions {
    /// The log of a group, if anything was decided about it.
    pub(crate) fn get(&self, group: &str) -> Option<&DecisionLog> {
        self.logs.get(group)
    }

    /// Notes what became of a decision.
    pub(super) fn settle(&mut self, group: &str, number: u64, settled: Settled) {
        if let Some(log) = self.logs.get_mut(group) {
            log.settle(number, settled);
        }
    }

    /// Lets `add` add an entry of this time to the log of a group.
    pub(super) fn add<T>(&mut self, group: &str, at_ms: i64, add: impl FnOnce(&mut DecisionLog) -> T) {
        let number = self.take_number(at_ms);
        self.edit(group, |log| {
            log.number_from(number);
            add(log);
        });
    }

    /// Changes the log of a group, which begins empty.
    fn edit(&mut self, group: &str, change: impl FnOnce(&mut DecisionLog)) {
        let log = self.logs.entry(group.to_owned()).or_insert_with(fresh);
        self.footprint -= log.footprint();
        change(log);
        self.footprint += log.footprint();
    }

    /// All logs, by group.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &DecisionLog)> {
        self.logs.iter()
    }

    /// Forgets a group.
    pub(crate) fn remove(&mut self, group: &str) -> Option<DecisionLog> {
        let log = self.logs.remove(group)?;
        self.footprint -= log.footprint();
        Some(log)
    }

    /// Sets the log of a group.
    pub(super) fn insert(&mut self, group: &str, log: DecisionLog) {
        self.remove(group);
        self.footprint += log.footprint();
        self.logs.insert(group.to_owned(), log);
    }

    pub(super) fn logs(&self) -> &BTreeMap<String, DecisionLog> {
        &self.logs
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
        let footprint = logs.values().map(DecisionLog::footprint).sum();
        Ok(Self {
            logs,
            footprint,
            next,
        })
    }
}

impl Model {
    /// Shortens the longest decision logs if all together exceed their bound. Each keeps its newest entry.
    ///
    /// It is part of applying a change, so a replay forgets the same entries.
    pub(super) fn trim_decisions(&mut self) {
        if self.decisions.footprint <= DECISIONS_BYTES_MAX {
            return;
        }
        let sizes = self.decisions.logs.values().map(DecisionLog::footprint);
        let bytes_max = fair_size(sizes.collect(), TRIMMED_BYTES);
        let long = self
            .decisions
            .iter()
            .filter(|(_, log)| log.footprint() > bytes_max && log.stored().nth(1).is_some());
        for group in Vec::from_iter(long.map(|(group, _)| group.clone())) {
            self.capture(&group);
            self.decisions.edit(&group, |log| log.trim(bytes_max));
        }
    }
}

/// Returns the largest cap on each of `sizes` under which their sum is at most `total`.
pub(crate) fn fair_size(mut sizes: Vec<usize>, total: usize) -> usize {
    sizes.sort_unstable();
    let mut left = total;
    for (index, size) in sizes.iter().enumerate() {
        let even = left / (sizes.len() - index);
        if *size > even {
            return even;
        }
        left -= size;
    }
    total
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
