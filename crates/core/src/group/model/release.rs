//! Who has to revoke while a group is given back to Kafka.
//!
//! Kafka can take the group only at a moment at which no member owns a partition. But no member may wait long for another:
//!
//! ```text
//! Revoking ---- one has waited too long ----> Waiting ---- the slow ones have revoked ----> Revoking
//! all revoke                                  only the slow ones do       \
//!                                                                          '-- every second time --> Resting, ever longer
//! ```

use std::collections::BTreeSet;

use crate::limits::RELEASE_PAUSE_MS_MAX;

/// The first rest, in milliseconds, and how often it doubles.
const REST_MS: u64 = 30_000;
const REST_DOUBLINGS_MAX: u32 = 4;

/// A release whose slices have merged. Times are monotonic milliseconds.
#[derive(Clone, Debug)]
pub(crate) struct Release {
    phase: Phase,
    /// The members that were too slow in the last attempt.
    slow: BTreeSet<String>,
    failed_attempts: u32,
}

#[derive(Clone, Debug)]
enum Phase {
    Revoking {
        /// The members that had work when the attempt began.
        workers: BTreeSet<String>,
        /// Since when one of them has had none.
        paused_ms: Option<u64>,
    },
    Waiting,
    Resting {
        until_ms: u64,
    },
}

impl Phase {
    fn revoking(workers: BTreeSet<String>) -> Self {
        Self::Revoking {
            workers,
            paused_ms: None,
        }
    }
}

impl Release {
    /// Begins a release in which these members own partitions.
    pub(crate) fn new(owners: BTreeSet<String>) -> Self {
        Self {
            phase: Phase::revoking(owners),
            slow: BTreeSet::new(),
            failed_attempts: 0,
        }
    }

    /// Returns whether a member is to have no partition now.
    pub(crate) fn revokes_from(&self, member_id: &str) -> bool {
        match self.phase {
            Phase::Revoking { .. } => true,
            Phase::Waiting => self.slow.contains(member_id),
            Phase::Resting { .. } => false,
        }
    }

    pub(crate) fn slow(&self) -> &BTreeSet<String> {
        &self.slow
    }

    /// Continues with the members that own partitions now. Returns whether [`Self::revokes_from`] has changed.
    pub(crate) fn advance(&mut self, owners: BTreeSet<String>, now_ms: u64) -> bool {
        match &mut self.phase {
            Phase::Revoking { workers, paused_ms } => {
                if owners.is_empty() || workers.is_subset(&owners) {
                    return false;
                }
                if now_ms.saturating_sub(*paused_ms.get_or_insert(now_ms)) < RELEASE_PAUSE_MS_MAX {
                    return false;
                }
                self.slow = owners;
                self.failed_attempts += 1;
                self.phase = Phase::Waiting;
            }
            Phase::Waiting if self.slow.is_subset(&owners) => return false,
            Phase::Waiting if !self.slow.is_disjoint(&owners) => self.slow = &self.slow & &owners,
            Phase::Waiting if self.failed_attempts.is_multiple_of(2) => {
                let rest_ms = REST_MS << (self.failed_attempts / 2 - 1).min(REST_DOUBLINGS_MAX);
                self.phase = Phase::Resting {
                    until_ms: now_ms.saturating_add(rest_ms),
                };
            }
            Phase::Waiting => self.phase = Phase::revoking(&std::mem::take(&mut self.slow) | &owners),
            Phase::Resting { until_ms } if now_ms < *until_ms => return false,
            Phase::Resting { .. } => {
                self.slow.clear();
                self.phase = Phase::revoking(owners);
            }
        }
        true
    }
}
