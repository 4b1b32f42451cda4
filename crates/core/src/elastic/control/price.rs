//! The price of a move: the working time that it has cost a member with a backlog.
//!
//! That is the time since the member's last commit before the move, less what its records since then would have
//! taken at its former speed, or at its current one if that is lower. So it covers rebalance callbacks, and a cache that
//! has been filled again.

use std::collections::BTreeMap;

use crate::elastic::{Decision, How, MemberId, MemberState, MemberView, Snapshot};

/// A member is watched for so many milliseconds after a move.
const WATCH_MS: u64 = 30_000;

/// A member that loses more milliseconds has stalled or slowed down, which is not the move's doing.
const PRICE_MS_MAX: u64 = 20_000;

/// A price counts for so many milliseconds.
const VALID_MS: u64 = 600_000;

/// The latest move of each member of one group that was behind then.
#[derive(Debug, Default)]
pub(super) struct Prices {
    members: BTreeMap<MemberId, Measurement>,
}

/// All moments are monotonic milliseconds.
#[derive(Debug)]
struct Measurement {
    decided_ms: u64,
    /// The last commit before the move, and all records that the member had committed then.
    commit_ms: u64,
    committed_records: u64,
    /// The milliseconds that a record took it then.
    record_ms: f64,
    /// The latest commit that was looked at; `None` once the member has caught up.
    seen_ms: Option<u64>,
    lost_ms: u64,
    /// The part of the price of its former move that still counts.
    former_ms: u64,
}

impl Measurement {
    fn start(now_ms: u64, member: &MemberView) -> Option<Self> {
        let progress = &member.progress;
        Some(Self {
            decided_ms: now_ms,
            commit_ms: member.commits.last_ms.filter(|_| progress.has_lag)?,
            committed_records: progress.committed_records,
            record_ms: progress.record_us? as f64 / 1e3,
            seen_ms: member.commits.last_ms,
            lost_ms: 0,
            former_ms: 0,
        })
    }

    fn observe(&mut self, member: &MemberView) {
        let Some((seen_ms, commit_ms)) = self.seen_ms.zip(member.commits.last_ms) else {
            return;
        };
        self.seen_ms = Some(commit_ms);
        if commit_ms == seen_ms || member.state == MemberState::Idle {
            return;
        }
        if !member.progress.has_lag || seen_ms.saturating_sub(self.decided_ms) >= WATCH_MS {
            self.seen_ms = None;
            return;
        }
        let records = member
            .progress
            .committed_records
            .saturating_sub(self.committed_records) as f64;
        // Records that stay slower have costlier keys, or wait for a database. That is no price of the move.
        let latest_us = member.progress.record_us.unwrap_or(0);
        let record_ms = self.record_ms.max(latest_us as f64 / 1e3);
        let worked_ms = ((records + records.sqrt()) * record_ms) as u64;
        let lost_ms = commit_ms.saturating_sub(self.commit_ms).saturating_sub(worked_ms);
        self.lost_ms = self.former_ms.max(lost_ms).min(PRICE_MS_MAX);
    }
}

impl Prices {
    /// Starts to measure the members that these decisions revoke from.
    pub(super) fn decided(&mut self, snapshot: &Snapshot, decisions: &[&Decision]) {
        let moves = decisions.iter().flat_map(|decision| &decision.change.moves);
        let revoking = moves.filter(|one| matches!(one.how, How::Divide | How::Regrant | How::Assign));
        for (id, member) in revoking.filter_map(|one| snapshot.members.get_key_value(one.from.as_ref()?)) {
            if let Some(mut next) = Measurement::start(snapshot.now.mono_ms, member) {
                // A member that is still paying for one move shows too low a price for the next.
                next.lost_ms =
                    self.members
                        .get(id)
                        .map_or(0, |last| match last.decided_ms == next.decided_ms {
                            true => last.lost_ms,
                            false => last.lost_ms / 2,
                        });
                next.former_ms = next.lost_ms;
                self.members.insert(id.clone(), next);
            }
        }
    }

    /// Measures the members' commits since their moves.
    pub(super) fn observe(&mut self, snapshot: &Snapshot) {
        self.members.retain(|id, measurement| {
            let member = snapshot.members.get(id);
            member.inspect(|member| measurement.observe(member)).is_some()
                && snapshot.now.mono_ms.saturating_sub(measurement.decided_ms) < VALID_MS
        });
    }

    /// Sets [`Snapshot::move_price_ms`] to the median.
    pub(super) fn describe(&self, snapshot: &mut Snapshot) {
        let mut prices = Vec::from_iter(self.members.values().map(|measurement| measurement.lost_ms));
        prices.sort_unstable();
        snapshot.move_price_ms = prices.get(prices.len() / 2).copied();
    }
}
