//! Measures the records that a whole group commits in a second.

use std::collections::BTreeMap;

use crate::elastic::{MemberId, MemberView, Snapshot};

/// A measurement in progress.
#[derive(Debug)]
pub(super) struct Window {
    since_ms: u64,
    before: BTreeMap<MemberId, LatestCommit>,
}

#[derive(Clone, Copy, Debug)]
struct LatestCommit {
    at_ms: u64,
    /// All records that the member has committed with it and before it.
    records: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Measurement {
    pub(super) per_s: f64,
    pub(super) ms: u64,
    pub(super) records: u64,
}

impl LatestCommit {
    fn of(member: &MemberView, now_ms: u64) -> Self {
        Self {
            at_ms: member.commits.last_ms.unwrap_or(now_ms),
            records: member.progress.committed_records,
        }
    }
}

impl Window {
    pub(super) fn begin(snapshot: &Snapshot) -> Self {
        let since_ms = snapshot.now.mono_ms;
        let members = snapshot.members.iter();
        let before = members.map(|(id, member)| (id.clone(), LatestCommit::of(member, since_ms)));
        Self {
            since_ms,
            before: before.collect(),
        }
    }

    /// Returns the result so far, once the window has lasted `least_ms` and two commit intervals, and has a commit of
    /// each member that is behind. Each member's records count over the time between its own commits.
    pub(super) fn measure(&self, snapshot: &Snapshot, least_ms: u64) -> Option<Measurement> {
        let now_ms = snapshot.now.mono_ms;
        let ms = now_ms.saturating_sub(self.since_ms);
        let behind = || snapshot.members.values().filter(|it| it.progress.is_behind);
        let intervals = behind().filter_map(|member| member.commits.interval_ms);
        let interval_ms = intervals.max().unwrap_or(0);
        if ms < least_ms.max(interval_ms.saturating_mul(2))
            || behind().any(|member| member.commits.last_ms <= Some(self.since_ms))
        {
            return None;
        }
        let newcomer = LatestCommit {
            at_ms: self.since_ms,
            records: 0,
        };
        let mut measured = Measurement {
            per_s: 0.0,
            ms,
            records: 0,
        };
        for (id, member) in &snapshot.members {
            let latest = LatestCommit::of(member, now_ms);
            let before = self.before.get(id).unwrap_or(&newcomer);
            // A member that was idle before the window has not worked since its last commit.
            let from_ms = before.at_ms.max(self.since_ms.saturating_sub(interval_ms));
            let worked_ms = latest.at_ms.saturating_sub(from_ms).max(ms - interval_ms).max(1);
            let records = latest.records.saturating_sub(before.records);
            measured.records += records;
            measured.per_s += records as f64 * 1e3 / worked_ms as f64;
        }
        Some(measured)
    }
}
