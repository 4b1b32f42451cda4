//! The oracles for failing keys. They read the members' attempts, and none of the broker's verdicts.

use std::collections::BTreeMap;

use super::{Oracle, Verdict, handover_s};
use crate::twins::application::{Application, Arrivals, Commit, Keys};
use crate::twins::failing::{EarlyCommit, Failures, GiveUp, Spell};
use crate::twins::history::History;
use crate::twins::input::Record;
use crate::twins::time::{micros, seconds};

/// The other keys wait at most so many seconds, from so many after a key began to fail.
const OTHERS_WAIT_S: f64 = 5.0;
const STEP_ASIDE_S: f64 = 25.0;

/// A search by halves among 500 records takes so many attempts, with those that confirm its result.
const SEARCH_ATTEMPTS: f64 = 12.0;

/// With a longer back-off, a search does not fit into [`STEP_ASIDE_S`].
pub(super) const SHORT_BACKOFF_S: f64 = 1.0;

/// A group has capacity if its load keeps all members but one busy for at most this fraction.
const BUSY_MAX: f64 = 0.5;

const OUTAGE_REVOCATIONS_MAX: usize = 2;

/// A key that has recovered is read again after as long as it has failed, within these limits.
const RECOVERY_MIN_S: f64 = 120.0;
const RECOVERY_MAX_S: f64 = 1_800.0;

/// Both twins of an application with failures.
struct FailingTwins<'a> {
    application: &'a Application,
    failures: &'a Failures,
    records: &'a [Record],
    off: &'a History,
    elastic: &'a History,
}

/// Returns the verdicts of the oracles for failing keys that apply; `None` if nothing fails.
pub(super) fn verdicts(
    application: &Application,
    records: &[Record],
    off: &History,
    elastic: &History,
) -> Option<Vec<Verdict>> {
    let failures = application.failures.as_ref()?;
    let twins = FailingTwins {
        application,
        failures,
        records,
        off,
        elastic,
    };
    let mut verdicts = Vec::new();
    let mut judge = |oracle, violation| verdicts.push(Verdict { oracle, violation });
    let has_failing_key = failures
        .spells
        .iter()
        .any(|spell| twins.first_failure_s(*spell).is_some());
    if has_failing_key && twins.has_capacity() {
        judge(Oracle::StepsAside, twins.long_wait(STEP_ASIDE_S));
        judge(Oracle::StepsAsideAtAll, twins.long_wait(twins.search_s()));
    }
    // Java's KIP-848 consumer itself commits the records of a poll before the application has them.
    if !(application.is_java_kip848() && matches!(application.commit, Commit::Timer(_))) {
        judge(Oracle::CommitWaits, twins.early_commit());
    }
    if let Some(outage) = failures.outage() {
        judge(Oracle::AllKeysFail, twins.moves_in(outage));
    }
    if failures.give_up != GiveUp::Never {
        judge(Oracle::GivingUpEnds, twins.late_drop());
    } else if has_failing_key {
        let late = failures
            .spells
            .iter()
            .find_map(|spell| twins.late_recovery(*spell));
        judge(Oracle::Recovers, late);
    }
    Some(verdicts)
}

impl FailingTwins<'_> {
    /// Returns the records of the elastic twin that have failed, each with the second of its first attempt.
    fn failed(&self) -> impl Iterator<Item = (usize, f64)> {
        let attempts = self.elastic.failures.first_attempts.iter();
        attempts.map(|(id, at)| (*id as usize, seconds(*at)))
    }

    /// Returns when a member first failed at a spell's key; `None` if none did, and for an outage.
    fn first_failure_s(&self, spell: Spell) -> Option<f64> {
        let own = self
            .failed()
            .filter(|(id, _)| spell.key == Some(self.records[*id].key));
        own.map(|(_, at_s)| at_s).reduce(f64::min)
    }

    fn began_s(&self, id: usize) -> f64 {
        seconds(self.elastic.processing(id).began)
    }

    /// Returns the time for finding a key and setting it aside, at the pace of the members' retries.
    fn search_s(&self) -> f64 {
        STEP_ASIDE_S + SEARCH_ATTEMPTS * self.failures.backoff.longest_s
    }

    fn has_capacity(&self) -> bool {
        let busy = self
            .application
            .streams
            .iter()
            .map(|stream| match stream.arrivals {
                Arrivals::Burst(_) if matches!(stream.keys, Keys::One(_)) => 0.0,
                // Other keys would wait behind their backlog without any failure.
                Arrivals::Burst(_) => f64::INFINITY,
                Arrivals::Flow { last_rate, .. } => last_rate * stream.record_s,
            });
        busy.sum::<f64>() <= BUSY_MAX * (self.application.members - 1) as f64
    }

    /// Describes the longest wait of another key while a key fails, if that is too long. A wait counts from `grace_s`
    /// after the latest first failure, join or leave, and after an outage from when its backlog can be gone.
    fn long_wait(&self, grace_s: f64) -> Option<String> {
        let spells = self.failures.spells.iter();
        let changes = self.elastic.membership_changes.iter().map(|at| seconds(*at));
        let starts = spells
            .filter_map(|spell| self.first_failure_s(*spell))
            .chain(changes);
        let mut graces = Vec::from_iter(starts.map(|from_s| from_s..from_s + grace_s));
        graces.extend(
            self.failures.outage().map(|Spell { from_s, to_s, .. }| {
                from_s..from_s + (to_s - from_s + grace_s) / (1.0 - BUSY_MAX)
            }),
        );
        let until_s = self.failed().map(|(id, _)| self.began_s(id)).fold(0.0, f64::max);
        let others = self.records.iter().enumerate();
        let others = others
            .filter(|(_, record)| !self.failures.names(record.key) && seconds(record.arrival) < until_s);
        let waits = others.map(|(id, record)| {
            let began_s = self.began_s(id);
            let earlier = graces.iter().filter(|grace| grace.start <= began_s);
            let from_s = earlier
                .map(|grace| grace.end)
                .fold(seconds(record.arrival), f64::max);
            (began_s - from_s, from_s, record)
        });
        let (wait_s, from_s, record) = waits.max_by(|a, b| a.0.total_cmp(&b.0))?;
        (wait_s > OTHERS_WAIT_S).then(|| {
            format!(
                "a record of key {} in t-{}, written at {:.1} s, waits {wait_s:.1} s from {from_s:.1} s on",
                record.key,
                record.partition,
                seconds(record.arrival)
            )
        })
    }

    fn early_commit(&self) -> Option<String> {
        let twins = [("elastic", self.elastic), ("off", self.off)];
        twins.into_iter().find_map(|(twin, history)| {
            let EarlyCommit {
                at,
                partition,
                committed,
                unprocessed,
            } = history.failures.early_commit?;
            Some(format!(
                "at {:.1} s the {twin} twin has committed t-{partition}@{committed}, and not processed offset {unprocessed}",
                seconds(at)
            ))
        })
    }

    fn moves_in(&self, outage: Spell) -> Option<String> {
        let during = micros(outage.from_s)..micros(outage.to_s);
        let mut by_member = BTreeMap::<usize, usize>::new();
        for revocation in &self.elastic.revocations {
            *by_member.entry(revocation.member).or_default() += usize::from(during.contains(&revocation.at));
        }
        let (member, count) = by_member.into_iter().max_by_key(|(_, count)| *count)?;
        (count > OUTAGE_REVOCATIONS_MAX)
            .then(|| format!("pod{member} revokes {count} times while all keys fail"))
    }

    /// Describes a record of a spell's key that waits too long after the recovery. A member may be asleep by then.
    fn late_recovery(&self, spell: Spell) -> Option<String> {
        let failed_s = spell.to_s - self.first_failure_s(spell)?;
        let limit_s = failed_s.clamp(RECOVERY_MIN_S, RECOVERY_MAX_S) + self.failures.backoff.longest_s;
        let own = self
            .failed()
            .filter(|(id, _)| spell.key == Some(self.records[*id].key));
        let late_s = own
            .map(|(id, _)| self.began_s(id) - spell.to_s)
            .reduce(f64::max)?;
        (late_s > limit_s).then(|| {
            format!(
                "the key that recovers at {:.0} s is read again {late_s:.0} s later; the limit is {limit_s:.0} s",
                spell.to_s
            )
        })
    }

    /// Describes a record that is never given up. If its key fails alone, only the move that sets the key aside may
    /// restart the member's attempts.
    fn late_drop(&self) -> Option<String> {
        let is_alone = self.failures.spells.len() == 1;
        let extra_s = self.search_s() + handover_s(self.application, self.off);
        self.failed().find_map(|(id, first_s)| {
            if self.elastic.processed[id].is_none() {
                return Some(format!("the record that first fails at {first_s:.0} s is never given up"));
            }
            let off_first = self.off.failures.first_attempts.get(&(id as u32))?;
            let off_s = seconds(self.off.processing(id).began - off_first);
            let elastic_s = self.began_s(id) - first_s;
            (is_alone && elastic_s > off_s + extra_s).then(|| {
                format!("a record is given up after {elastic_s:.0} s against {off_s:.0} s; the limit is {extra_s:.0} s more")
            })
        })
    }
}
