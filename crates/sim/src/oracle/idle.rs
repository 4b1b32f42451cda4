//! No member is idle beside a backlog that could be split.
//!
//! Judged by the records that members begin and by what the log holds, once faults have healed, in groups that the run has
//! drawn so that nothing stands in the way of a split. The planner's own reasons are not looked at.

use std::collections::{BTreeMap, VecDeque};

use anabranch_wire::slot::Slot;

use super::commits::Key;
use super::exemptions::Exemption;
use super::{Oracles, Verdict, Violation};
use crate::sights::Sight;

/// The sentence.
pub const SENTENCE: &str = "no member is idle beside a backlog that could be split";

/// How long a member may be idle, in milliseconds: a session of a dead owner, a commit, a fence that does not open, and
/// two revocations fit into it.
const IDLE_MS_MAX: u64 = 25_000;
/// A slice is worth splitting with so many records beside its fullest slot. That is above every threshold that a run draws.
const RECORDS_MIN: usize = 30;
/// Without thresholds the planner goes by time, and a move must gain three times its price of up to 20 s. Half of a
/// backlog that lasts so many milliseconds pays for any move.
const WORK_MS_MIN: u64 = 120_000;

/// Since when members have been idle, and backlogs have lasted, in milliseconds since the start of the run.
#[derive(Debug, Default)]
pub struct Idle {
    /// No threshold is set.
    pub goes_by_time: bool,
    members: BTreeMap<String, u64>,
    /// The looks at each backlog, from the last one that is older than [`IDLE_MS_MAX`] on.
    backlogs: BTreeMap<Key, VecDeque<Sample>>,
}

/// The records of a backlog that could move, at one moment.
#[derive(Clone, Copy, Debug)]
struct Sample {
    at_ms: u64,
    records: usize,
}

impl Idle {
    /// Begins to count the times anew.
    pub fn restart(&mut self) {
        self.members.clear();
        self.backlogs.clear();
    }

    /// Notes that a member begins a record.
    pub fn worked(&mut self, member: &str) {
        self.members.remove(member);
    }

    /// Checks a partition, given the slot of each unprocessed record. Returns whether its backlog has lasted long enough to
    /// be judged.
    fn look(
        &mut self,
        key: &Key,
        members: &[&str],
        unprocessed: impl Iterator<Item = Slot>,
        now_ms: u64,
    ) -> Result<bool, Violation> {
        for member in members {
            self.members.entry((*member).to_owned()).or_insert(now_ms);
        }
        let records = beside_fullest_slots(unprocessed, members.len());
        // However the slots are spread over the members, one of them then has enough.
        if members.is_empty() || records < members.len() * RECORDS_MIN {
            self.backlogs.remove(key);
            return Ok(false);
        }
        let samples = self.backlogs.entry(key.clone()).or_default();
        samples.push_back(Sample {
            at_ms: now_ms,
            records,
        });
        let is_old = |sample: &Sample| now_ms - sample.at_ms > IDLE_MS_MAX;
        while samples.get(1).is_some_and(is_old) {
            samples.pop_front();
        }
        let first = samples[0];
        let done = first.records.saturating_sub(records) as u64;
        let ends_soon = records as u64 * (now_ms - first.at_ms) < done * WORK_MS_MIN;
        if !is_old(&first) || (self.goes_by_time && ends_soon) {
            return Ok(false);
        }
        let is_idle = |member: &&&str| now_ms - self.members[**member] > IDLE_MS_MAX;
        let Some(member) = members.iter().find(is_idle) else {
            return Ok(true);
        };
        let detail = format!(
            "{key:?}: {member} has begun no record for {IDLE_MS_MAX} ms, beside {records} that could move"
        );
        Err(Violation::new(SENTENCE, detail).about(key))
    }
}

/// Counts the records that are not in one of the `count` fullest slots.
fn beside_fullest_slots(records: impl Iterator<Item = Slot>, count: usize) -> usize {
    let mut by_slot: BTreeMap<Slot, usize> = BTreeMap::new();
    records.for_each(|slot| *by_slot.entry(slot).or_default() += 1);
    let mut sizes: Vec<usize> = by_slot.into_values().collect();
    sizes.sort_unstable();
    sizes.iter().rev().skip(count).sum()
}

impl Oracles {
    /// Checks all partitions that a group reads.
    pub fn look_for_idle_members(&mut self, group: &str, topics: &[String], now_ms: u64) {
        let verdict = self.idle_members(group, topics, now_ms);
        self.judge(verdict);
    }

    fn idle_members(&mut self, group: &str, topics: &[String], now_ms: u64) -> Verdict {
        let node = self.replay.node();
        let consumer = node
            .groups()
            .groups()
            .get(group)
            .and_then(|group| group.consumer());
        if self.marks.is_marked(group) {
            self.exemptions.note(Exemption::IdleWhileMarked);
            return Ok(());
        }
        let members = consumer.into_iter().flat_map(|consumer| consumer.members.keys());
        let members: Vec<&str> = members.map(String::as_str).collect();
        for log in node.logs() {
            let key = (group.to_owned(), (log.topic(), log.partition()));
            let is_read = node
                .topic_by_id(log.topic())
                .is_some_and(|topic| topics.contains(&topic.name));
            let Some(records) = self.replay.truth().of(key.1).filter(|_| is_read) else {
                continue;
            };
            if self.deferrals.has_boundary(&key) {
                // Keepers wait for new records.
                self.exemptions.note(Exemption::IdleWhileDeferring);
                self.idle.restart();
                continue;
            }
            let all = records.range(log.decided_start(), log.next_offset());
            let unprocessed = all.filter(|(offset, _)| !self.delivery.has(&key, *offset));
            if self
                .idle
                .look(&key, &members, unprocessed.map(|(_, slot)| slot), now_ms)?
            {
                self.sights.push(Sight::BacklogWatched);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Tp;

    /// Looks for a minute at 200 records in so many slots, while these of two members work.
    fn is_noticed(slots: u16, working: &[&str]) -> bool {
        let (key, mut oracle) = (("g".to_owned(), Tp::default()), Idle::default());
        (0..60).any(|second| {
            working.iter().for_each(|member| oracle.worked(member));
            let records = (0..200).map(|record| Slot::new(record % slots).unwrap());
            oracle.look(&key, &["a", "b"], records, second * 1_000).is_err()
        })
    }

    #[test]
    fn an_idle_member_is_noticed_unless_the_backlog_is_in_hot_slots() {
        assert!(is_noticed(50, &["a"]));
        assert!(!is_noticed(50, &["a", "b"]));
        assert!(!is_noticed(2, &["a"]));
    }

    #[test]
    fn without_thresholds_an_idle_member_is_noticed_beside_two_minutes_of_work() {
        let is_noticed = |goes_by_time, lasts_s: u16| {
            let key = ("g".to_owned(), Tp::default());
            let mut oracle = Idle {
                goes_by_time,
                ..Idle::default()
            };
            (0..30).any(|second| {
                oracle.worked("a");
                let records = (0..(lasts_s - second) * 10).map(|record| Slot::new(record).unwrap());
                oracle
                    .look(&key, &["a", "b"], records, u64::from(second) * 1_000)
                    .is_err()
            })
        };
        assert!(is_noticed(true, 150) && is_noticed(false, 140));
        assert!(!is_noticed(true, 140));
    }
}
