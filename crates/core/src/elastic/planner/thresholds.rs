//! The thresholds of a split as they apply to one owner: lower for several idle members, higher for a costly revocation.
//!
//! Only thresholds that the operator has not set are adapted ([`super::Adaptive`]). A decision records the adapted
//! values, so its replay does not depend on this file.

use super::inputs::Candidate;
use super::settings::{ElasticSettings, Handover};
use super::snapshot::{MemberView, Snapshot};
use crate::limits::{COMMIT_INTERVAL_ASSUMED_MS, HANDOVER_ASSUMED_MS, SPLIT_FIRST_WORK_MS, SPLIT_WORK_MS};

/// One record is in work, and two can be shared.
pub(super) const RECORDS_MIN: u64 = 3;

/// What a slice or an unsplit partition must have to be split.
#[derive(Clone, Copy, Debug)]
pub(super) struct Thresholds {
    /// Records for each idle member.
    pub(super) split_records: u64,
    /// Records for each member that has drained its own slices.
    pub(super) steal_records: u64,
    /// Milliseconds of work for each such member.
    pub(super) steal_ms: u64,
}

impl Thresholds {
    /// Returns the thresholds for `remaining` records of one owner.
    pub(super) fn of(
        snapshot: &Snapshot,
        settings: &ElasticSettings,
        owner: Option<&MemberView>,
        remaining: u64,
    ) -> Self {
        let mut thresholds = Self {
            split_records: settings.split_min_remaining,
            steal_records: settings.steal_min_remaining,
            steal_ms: settings.steal_min_ms,
        };
        let Some(owner) = owner else {
            return thresholds;
        };
        let (adaptive, unseen_ms) = (settings.adaptive, unseen_ms(snapshot, owner));
        if adaptive.split_records && remaining >= thresholds.split_records {
            // The revocation costs the same for any number of idle members, so one cut serves them all.
            let others = (snapshot.members.len() as u64).saturating_sub(1).max(1);
            thresholds.split_records = thresholds.split_records.min((remaining / others).max(2));
        }
        let usual = owner.progress.usual_uncommitted;
        if adaptive.steal_records && remaining.saturating_sub(usual) < thresholds.steal_records {
            thresholds.steal_records = thresholds.steal_records.saturating_add(usual);
        }
        if adaptive.steal_ms && settings.handover == Handover::Revoke {
            // The receiver takes half of the work, which must outlast the revocations. Each further receiver adds
            // only its own.
            let cost_ms = handover_ms(snapshot, owner);
            let first_ms = cost_ms.saturating_mul(2).saturating_add(unseen_ms);
            let pays = owner_work_ms(owner, remaining).is_some_and(|ms| ms >= first_ms);
            thresholds.steal_ms = thresholds.steal_ms.max(if pays { cost_ms } else { first_ms });
        }
        thresholds
    }
}

/// Returns whether the number of an owner's records decides about a split, and not its speed.
pub(in crate::elastic) fn goes_by_number(settings: &ElasticSettings, owner: &MemberView) -> bool {
    !settings.adaptive.split_records
        || owner
            .progress
            .unwatched_records
            .is_none_or(|records| records >= settings.split_min_remaining)
}

/// Lifts the thresholds of a candidate that are not set, since the time of its records decides.
pub(super) fn by_time(candidate: &mut Candidate, settings: &ElasticSettings) {
    let rules = &mut candidate.rules;
    if settings.adaptive.split_records {
        rules.split_min_remaining = 1;
    }
    if settings.adaptive.steal_records {
        rules.steal_min_remaining = if candidate.plain {
            rules.split_min_remaining
        } else {
            1
        };
    }
    rules.steal_min_ms = settings.steal_min_ms;
}

/// Returns whether an unsplit partition with `remaining` records is worth splitting for an idle member.
pub(in crate::elastic) fn is_worth_splitting(
    snapshot: &Snapshot,
    settings: &ElasticSettings,
    owner: &str,
    remaining: u64,
) -> bool {
    snapshot
        .members
        .get(owner)
        .is_some_and(|owner| match goes_by_number(settings, owner) {
            true => remaining >= settings.split_min_remaining,
            false => {
                owner.progress.is_behind
                    && remaining >= RECORDS_MIN
                    && owner_work_ms(owner, remaining).is_none_or(|ms| ms >= SPLIT_FIRST_WORK_MS)
            }
        })
}

/// Returns the fewest of `remaining` records that are worth one more member at `record_us` microseconds each.
pub(super) fn part_records(record_us: Option<u64>, settings: &ElasticSettings, remaining: u64) -> u64 {
    let adapted = record_us.filter(|_| settings.adaptive.split_records);
    let adapted = adapted.map_or(u64::MAX, |us| records_by_time(us, remaining));
    settings.split_min_remaining.min(adapted).max(1)
}

/// Returns how many milliseconds a move by revocation takes. The member first finishes its record or its poll.
pub(super) fn handover_ms(snapshot: &Snapshot, member: &MemberView) -> u64 {
    let measured_ms = snapshot.handover_ms.unwrap_or(HANDOVER_ASSUMED_MS);
    let record_ms = member.progress.record_us.unwrap_or(0) / 1_000;
    measured_ms
        .min(COMMIT_INTERVAL_ASSUMED_MS)
        .max(record_ms)
        .max(member.progress.poll_ms / 2)
}

/// Returns the milliseconds for which a healthy member may not react: those of a long poll, call or batch.
pub(super) fn step_ms(member: &MemberView) -> u64 {
    // Only its commits show the calls of a librdkafka application. The default interval is no sign of long ones.
    let interval_ms = member.commits.interval_ms.unwrap_or(0);
    member
        .progress
        .poll_ms
        .max(interval_ms.saturating_sub(COMMIT_INTERVAL_ASSUMED_MS))
}

/// Returns whether a member with `load` records will be done before slots could reach it.
pub(super) fn is_finishing(snapshot: &Snapshot, member: &MemberView, load: u64) -> bool {
    let soon_ms = handover_ms(snapshot, member).saturating_add(unseen_ms(snapshot, member));
    owner_work_ms(member, load).is_some_and(|ms| ms <= soon_ms)
}

/// Returns the milliseconds that `records` take, by the time per record or else by the rate in records a second.
pub(super) fn work_ms(records: u64, record_us: Option<u64>, rate: Option<u64>) -> Option<u64> {
    match record_us {
        Some(record_us) => Some(records.saturating_mul(record_us) / 1_000),
        None => records.saturating_mul(1_000).checked_div(rate?),
    }
}

fn owner_work_ms(member: &MemberView, records: u64) -> Option<u64> {
    work_ms(records, member.progress.record_us, member.rate)
}

/// Returns the milliseconds of work that a member has probably done since its last commit.
fn unseen_ms(snapshot: &Snapshot, member: &MemberView) -> u64 {
    let since_ms = member.commits.last_ms.unwrap_or(0).max(member.since_ms);
    let age_ms = snapshot.now.mono_ms.saturating_sub(since_ms);
    age_ms.min(member.commits.interval_ms.unwrap_or(0))
}

/// Returns the threshold in records that asks for [`SPLIT_WORK_MS`] of work in each part.
fn records_by_time(record_us: u64, remaining: u64) -> u64 {
    let part = (SPLIT_WORK_MS * 1_000).div_ceil(record_us.max(1));
    if remaining < RECORDS_MIN {
        part.max(RECORDS_MIN)
    } else {
        part
    }
}
