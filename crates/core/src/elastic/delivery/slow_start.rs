//! Short responses for the owner of a partition while another member could take work.
//!
//! A client that hands a whole response to the application in one poll, as Java's does up to 500 records, neither commits
//! nor revokes before that is processed. So the first response has one record, and later ones about what the client gets
//! through in [`HANDED_OUT_AHEAD_MS`]. Nothing is held back: a fast client is past the limit after a few round trips.
//!
//! An application with a high cost for each poll looks slow whatever it gets. So the limit ends after
//! [`SPLIT_FIRST_WORK_MS`] of short responses, and applies in at most 3 % of the time.

use std::collections::{BTreeMap, BTreeSet};

use crate::cursor::SliceOffset;
use crate::elastic::{Elastic, Eligibility, MemberState, MemberView, Mode, Reading, Snapshot};
use crate::group::model::{Model, TopicPartition};
use crate::group::{Caller, PartitionRequest, Topics};
use crate::limits::{HANDED_OUT_AHEAD_MS, SPLIT_FIRST_WORK_MS};

/// Fewer records are not worth sharing.
const AVAILABLE_MIN: u64 = 4;

/// A client that takes so many records a second has no limit.
const LIMIT_MAX: u64 = 4_096;

/// The pause after a slow start that has used up its time, as a multiple of that time.
const PAUSE_FACTOR: u64 = 33;

/// The partitions in which another member could take work, as of each group's latest planning round.
#[derive(Debug, Default)]
pub(crate) struct SlowStart {
    by_group: BTreeMap<String, BTreeSet<TopicPartition>>,
    by_partition: BTreeSet<(TopicPartition, String)>,
}

impl SlowStart {
    pub(super) fn observe(&mut self, group: &str, snapshot: &Snapshot) {
        let mut shareable = BTreeSet::new();
        // A new member is not eligible until it has asked for its offsets, directly before its first Fetch.
        let objects = |member: &MemberView| member.eligibility != Eligibility::Yes && member.commits.seen > 0;
        let may_split = !snapshot.paused && !snapshot.members.values().any(objects);
        for (&topic, view) in &snapshot.topics {
            if !may_split || view.settings.mode != Mode::Slices || view.excluded.is_some() {
                continue;
            }
            let members = snapshot.members.iter();
            let takers: Vec<_> = members
                .filter(|(_, member)| member.could_take_work() && member.topics.contains(&topic))
                .collect();
            for (&partition, state) in &view.partitions {
                let is_shareable = takers.iter().any(|(id, member)| match &state.reading {
                    Reading::Plain(unsplit) => unsplit.holder.as_ref() != Some(id),
                    Reading::Divided(_) => member.state == MemberState::Idle,
                });
                shareable.extend(is_shareable.then_some((topic, partition)));
            }
        }
        if self.by_group.get(group) != Some(&shareable) {
            self.forget_group(group);
            self.by_partition
                .extend(shareable.iter().map(|tp| (*tp, group.to_owned())));
            self.by_group.insert(group.to_owned(), shareable);
        }
    }

    pub(crate) fn forget_group(&mut self, group: &str) {
        for tp in self.by_group.remove(group).into_iter().flatten() {
            self.by_partition.remove(&(tp, group.to_owned()));
        }
    }
}

impl Elastic {
    /// Returns the most records for the response to one partition of a Fetch, if the slow start limits it.
    pub(crate) fn response_limit(
        &mut self,
        (model, topics): (&Model, &dyn Topics),
        caller: &Caller,
        request: PartitionRequest,
        now_ms: u64,
    ) -> Option<u64> {
        let (tp, at) = (request.key, SliceOffset::from_wire(request.offset)?);
        let listed = self.delivery.slow_start.by_partition.range((tp, String::new())..);
        let groups = listed
            .take_while(|(of, _)| *of == tp)
            .map(|(_, id)| model.view(id));
        let group = groups
            .filter(|group| {
                // The members that were idle in that round may have slices by now.
                let sharers = group.sharers(tp).filter(|_| at.slice().is_some());
                group.members().nth(sharers.map_or(1, BTreeMap::len)).is_some()
            })
            .find(|group| self.clients.likely_fetcher(*group, caller, (tp, at)).is_some())?;
        let available = topics.records_from(tp.0, tp.1, at.offset());
        let ramp = self.steering.ramp(caller.connection, tp)?;
        // Otherwise each member commits a few records on its way to one that fails, and none seems to have failed.
        let least = self.delivery.suspects.left_uncommitted(group.id, tp, at.offset());
        Some(ramp.limit(at, available, now_ms)?.max(least))
    }
}

/// The slow start of one partition on one connection. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(in crate::elastic) struct Ramp {
    /// The last two offsets that were fetched, each with when it was last read.
    previous: Option<(SliceOffset, u64)>,
    current: Option<(SliceOffset, u64)>,
    is_current_short: bool,
    records: u64,
    /// How long the client has taken for short responses.
    spent_ms: u64,
    paused_until_ms: u64,
}

impl Ramp {
    fn limit(&mut self, at: SliceOffset, available: u64, now_ms: u64) -> Option<u64> {
        match self.current.replace((at, now_ms)) {
            Some((before, _)) if before == at => {}
            Some(before) if before.0.slice() == at.slice() && before.0 < at => self.advanced(before, now_ms),
            _ => self.previous = None,
        }
        let records = self.records.max(1);
        self.is_current_short = now_ms >= self.paused_until_ms
            && available >= AVAILABLE_MIN
            && records < available.min(LIMIT_MAX);
        self.is_current_short.then_some(records)
    }

    /// Clients fetch one response ahead, so a Fetch shows only that the response before the last is processed.
    fn advanced(&mut self, last: (SliceOffset, u64), now_ms: u64) {
        if let Some((from, sent_ms)) = self.previous.replace(last) {
            let processed = last.0.offset().abs_diff(from.offset());
            let records =
                processed.saturating_mul(HANDED_OUT_AHEAD_MS) / now_ms.saturating_sub(sent_ms).max(1);
            // Otherwise the client may have waited for records.
            self.records = if self.is_current_short {
                records
            } else {
                self.records.max(records)
            };
        }
        if self.is_current_short {
            self.spent_ms = self.spent_ms.saturating_add(now_ms.saturating_sub(last.1));
        }
        if self.spent_ms >= SPLIT_FIRST_WORK_MS {
            self.paused_until_ms = now_ms.saturating_add(SPLIT_FIRST_WORK_MS * PAUSE_FACTOR);
            self.spent_ms = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a client that fetches one response ahead over a link of 1 ms. Returns when each poll began, and its records.
    fn polls(seconds: u64, poll_ms: impl Fn(u64) -> u64) -> Vec<(u64, u64)> {
        let (mut ramp, mut offset, mut now_ms, mut busy_ms) = (Ramp::default(), 0, 0, 0);
        let mut polls = Vec::new();
        while now_ms < seconds * 1_000 {
            let at = SliceOffset::new(None, offset).unwrap();
            let records = ramp.limit(at, 1_000_000, now_ms).unwrap_or(10_000);
            now_ms += busy_ms.max(1);
            polls.push((now_ms, records));
            (offset, busy_ms) = (offset + records as i64, poll_ms(records));
        }
        polls
    }

    #[test]
    fn a_slow_application_polls_about_every_second() {
        for record_ms in [20, 150, 2_000] {
            let most = polls(9, |records| records * record_ms)
                .iter()
                .map(|poll| poll.1)
                .max();
            assert!(
                most <= Some((1_000 / record_ms).max(1)),
                "{record_ms} ms: {most:?}"
            );
        }
    }

    #[test]
    fn a_fast_application_has_no_limit_after_four_responses() {
        assert!(
            polls(1, |records| records / 200)[4..]
                .iter()
                .all(|poll| poll.1 == 10_000)
        );
    }

    #[test]
    fn a_fixed_cost_for_each_poll_is_limited_in_three_percent_of_the_time() {
        let all = polls(3_600, |_| 2_000);
        let short = all.iter().filter(|poll| poll.1 < 500).count();
        assert!(
            short > 0 && short * 100 <= all.len() * 3,
            "{short} of {}",
            all.len()
        );
    }
}
