//! What helps a group with a backlog. It never advises more load while members may be failing under it.

use super::diagnosis::{Facts, Splitting};

/// The samples in which members that have left count even if others have come since: about two minutes.
const RESTART_SAMPLES: usize = 24;

/// The samples in which members that have left count while the group stays smaller: about a quarter of an hour.
const LOSS_SAMPLES: usize = 180;

/// Within so many milliseconds of a release, the samples show that its members have left and joined again.
const REJOIN_MS: u64 = 12_000;

/// Fewer unread records, none of them older than so many milliseconds, may only wait for the next commit.
const FEW_RECORDS: u64 = 100;
const YOUNG_MS: u64 = 30_000;

macro_rules! with_brakes {
    ($text:literal) => {
        concat!(
            $text,
            " `anabranch group limit` allows fewer members or records a second, `anabranch group suspend` stops the group, \
             and `anabranch group disable` turns splitting off."
        )
    };
}

pub(super) const LOST_AFTER_SPLIT: &str = with_brakes!(
    "Members have gone while it was split. Unless they were stopped on purpose, check their logs before you start any: \
     the split may have overloaded what they share, or the application may not cope with slices."
);

const LOST: &str = with_brakes!(
    "Members have gone recently. Unless they were stopped on purpose, check their logs before you start any."
);

pub(super) const FAILS_IN_PLACE: &str = "The member fails at this record, and its log shows why. The broker sets a failing \
    key aside only if the group has a second member, other keys succeed, and the members have not been moved too often.";

pub(super) const COMMON_STALL: &str = with_brakes!(
    "These are the first uncommitted records, and they may be good ones. Check the members' logs for a common cause, \
     such as a service that is down, or commits that have stopped."
);

impl Facts {
    /// Returns whether a partition is split, or has been in the last minutes.
    pub(super) fn was_split(&self) -> bool {
        self.is_split
            || self
                .samples
                .iter()
                .rev()
                .take(LOSS_SAMPLES)
                .any(|sample| sample.splits != 0)
    }

    /// Returns whether no member is left of a split. A single stall beside slices that have caught up points at its record.
    pub(super) fn has_died_after_split(&self) -> bool {
        self.was_split() && self.disconnected >= self.client_ids.len() && self.stalls.len() != 1
    }

    /// Leaves out the members that a node has removed at this time to give their group back to Kafka. They join again.
    pub(super) fn ignore_release(&mut self, at_ms: i64) {
        let samples = self.samples.iter_mut();
        for sample in samples.filter(|sample| sample.time_ms.abs_diff(at_ms) <= REJOIN_MS) {
            sample.joined = 0;
            sample.left = 0;
        }
    }

    fn has_lost_members(&self) -> bool {
        let recent = |count| self.samples.iter().rev().take(count);
        let mut missing = recent(LOSS_SAMPLES).scan(0, |missing, sample| {
            *missing += i64::from(sample.left) - i64::from(sample.joined);
            Some(*missing)
        });
        self.disconnected > 0
            || recent(RESTART_SAMPLES).any(|sample| sample.left > 0)
            || missing.any(|count| count > 0)
    }

    /// Returns whether the unread records are too few and too young to show that the group needs anything.
    pub(super) fn has_only_a_few(&self) -> bool {
        let age_ms = self.samples.last().and_then(|sample| sample.lag_ms);
        !self.is_behind && self.unread < FEW_RECORDS && age_ms < Some(YOUNG_MS)
    }

    /// Returns what helps a group with a deferred backlog, whose keepers are meant to have time to spare.
    pub(super) fn speed_up_deferred(&self) -> &'static str {
        if self.has_lost_members() || self.downstream_limit.is_some() {
            return self.speed_up();
        }
        "To finish the backlog sooner, add members if what they share has room: those that join read the backlog."
    }

    /// Returns what helps a group with a backlog.
    pub(super) fn speed_up(&self) -> &'static str {
        match (self.splitting, self.idle) {
            _ if self.has_lost_members() => {
                if self.was_split() {
                    LOST_AFTER_SPLIT
                } else {
                    LOST
                }
            }
            _ if self.direct_members > 0 => {
                "No backlog is split until all members connect through this node."
            }
            _ if self.downstream_limit.is_some() => {
                "More members have not made it faster, so the limit is downstream: look at what they share, such as a database. `anabranch group limit` takes load off it."
            }
            (Splitting::Allowed, _) if self.is_capped => {
                "No more members may share a partition. If what they share has room, raise elastic.slices.max with `anabranch group limit`."
            }
            (Splitting::Allowed, 0) => "To finish sooner, add members: the backlog is split among them.",
            (Splitting::Allowed, _) => {
                "Some members have no work. If that lasts, the planner's latest refusal says why."
            }
            (Splitting::Paused, _) => "The planner is paused. Resume it, so that the backlog can be split.",
            (Splitting::Off, _) => {
                "Splitting is off. If the application passes the safety checklist, enabling the group lets more members than partitions work."
            }
            (Splitting::Prevented, _) => {
                "The backlog cannot be split now, so more members help only up to one for each partition."
            }
        }
    }
}
