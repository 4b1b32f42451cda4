//! Members that outlast their poll interval while the group has splits, and never with whole partitions.
//!
//! Their timeouts mark the ends of a window, in place of the commits that they fail to send. An outage gives no such
//! window, since the group commits nothing between its timeouts.

use std::collections::BTreeMap;

use super::RECORDS_MIN;
use super::window::Measurement;
use crate::elastic::{MemberId, Snapshot};

/// The timeouts in one backlog.
#[derive(Debug, Default)]
pub(super) struct Timeouts {
    /// The group's count in the latest planning round.
    seen: Option<u64>,
    tally: Option<Tally>,
    /// Whether a member has also timed out with whole partitions, so that timeouts say nothing about the splits.
    has_one_when_whole: bool,
}

/// The records that the group has committed since a timeout, also those of members that are gone.
#[derive(Debug)]
struct Tally {
    since_ms: u64,
    records: u64,
    /// All records of each member, as of the latest planning round.
    totals: BTreeMap<MemberId, u64>,
}

fn totals(snapshot: &Snapshot) -> BTreeMap<MemberId, u64> {
    let members = snapshot.members.iter();
    members
        .map(|(id, member)| (id.clone(), member.progress.committed_records))
        .collect()
}

impl Tally {
    fn add(&mut self, snapshot: &Snapshot) {
        let before = std::mem::replace(&mut self.totals, totals(snapshot));
        for (id, total) in &self.totals {
            self.records += total.saturating_sub(before.get(id).copied().unwrap_or(0));
        }
    }
}

impl Timeouts {
    /// Notes a planning round. At a timeout it returns the speed since an earlier one, if enough records lie between.
    pub(super) fn observe(&mut self, snapshot: &Snapshot, has_splits: bool) -> Option<Measurement> {
        let count = snapshot.memory.timeouts;
        let is_new = self.seen.replace(count).is_some_and(|seen| seen < count);
        self.has_one_when_whole |= is_new && !has_splits;
        if self.has_one_when_whole || !has_splits {
            self.restart();
            return None;
        }
        if let Some(tally) = &mut self.tally {
            tally.add(snapshot);
        }
        if !is_new
            || self
                .tally
                .as_ref()
                .is_some_and(|tally| tally.records < RECORDS_MIN)
        {
            return None;
        }
        let now_ms = snapshot.now.mono_ms;
        let ended = self.tally.replace(Tally {
            since_ms: now_ms,
            records: 0,
            totals: totals(snapshot),
        })?;
        let ms = now_ms.saturating_sub(ended.since_ms).max(1);
        Some(Measurement {
            per_s: ended.records as f64 * 1e3 / ms as f64,
            ms,
            records: ended.records,
        })
    }

    /// Ends the present window without a result.
    pub(super) fn restart(&mut self) {
        self.tally = None;
    }
}
