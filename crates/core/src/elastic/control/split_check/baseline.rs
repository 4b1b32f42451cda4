//! The speed of a group with whole partitions, which its splits are compared with.
//!
//! The first split often follows a single commit, and librdkafka may have sent that before the work. The owner revokes
//! only when that work is done, so its speed is settled when the split begins.

use std::collections::BTreeMap;

use crate::elastic::{MemberId, MemberView, Snapshot};

/// A commit that may be ahead of its work, and the speed that was measured with it.
#[derive(Clone, Copy, Debug)]
struct EarlyCommit {
    at_ms: u64,
    records: u64,
    /// All records that the member has committed with it and before it.
    total_records: u64,
    per_s: f64,
}

impl EarlyCommit {
    /// Returns the member's records in a second, from the time that this commit measured up to its revocation.
    fn settled_per_s(self, member: &MemberView, now_ms: u64) -> f64 {
        let later = member
            .progress
            .committed_records
            .saturating_sub(self.total_records);
        let until_ms = member.commits.last_ms.filter(|_| later > 0).unwrap_or(now_ms);
        let seconds = self.records as f64 / self.per_s + until_ms.saturating_sub(self.at_ms) as f64 / 1e3;
        (self.records + later) as f64 / seconds
    }
}

#[derive(Debug, Default)]
pub(super) struct Baseline {
    per_s: Option<f64>,
    early: BTreeMap<MemberId, EarlyCommit>,
}

fn member_per_s(member: &MemberView) -> Option<f64> {
    let progress = &member.progress;
    if progress.is_behind {
        progress.record_us.map(|us| 1e6 / us.max(1) as f64)
    } else {
        Some(progress.steady_per_min as f64 / 60.0)
    }
}

impl Baseline {
    /// Returns the records in a second, or `None` if the group was never measured with whole partitions.
    pub(super) fn per_s(&self) -> Option<f64> {
        self.per_s
    }

    /// Notes the result of a trial.
    pub(super) fn measured(&mut self, per_s: f64) {
        self.per_s = Some(per_s);
        self.early.clear();
    }

    /// Notes a planning round with whole partitions. It counts if all members that are behind were measured.
    pub(super) fn estimate(&mut self, snapshot: &Snapshot) {
        let Some(per_s) = snapshot.members.values().map(member_per_s).sum() else {
            return;
        };
        self.per_s = Some(per_s);
        let early = snapshot.memory.early_commits.iter().filter_map(|(id, records)| {
            let member = snapshot.members.get(id).filter(|it| it.progress.is_behind)?;
            let commit = EarlyCommit {
                at_ms: member.commits.last_ms?,
                records: *records,
                total_records: member.progress.committed_records,
                per_s: member_per_s(member)?,
            };
            Some((id.clone(), commit))
        });
        self.early = early.collect();
    }

    /// Notes a planning round with splits. The first one corrects the estimate.
    pub(super) fn settle(&mut self, snapshot: &Snapshot) {
        for (id, commit) in std::mem::take(&mut self.early) {
            if let (Some(per_s), Some(member)) = (&mut self.per_s, snapshot.members.get(&id)) {
                *per_s += commit.settled_per_s(member, snapshot.now.mono_ms) - commit.per_s;
            }
        }
    }
}
