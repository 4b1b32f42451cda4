//! The figures of a twin, and the oracles that compare two twins. Times are in seconds.

mod apart;
mod drift;
mod failing;
mod list;
mod moves;
mod partitions;
mod settling;
mod standing;

use std::fmt;

use super::application::{Application, Commit, Scaling};
use super::history::{History, percentile};
use super::ideal::{ideal_s, ideal_without_keepers_s};
use super::input::{Record, arrived_by};
use super::outage::Revocations;
use super::time::seconds;
pub(super) use apart::kinds_apart;
pub(super) use drift::Drift;
pub(super) use list::Oracle;
use moves::Moves;
pub(super) use partitions::PartitionWait;
pub(super) use settling::Settling;
pub(super) use standing::{Evenness, slots_by_member};

/// An application is healthy if no record waits longer than this, plus its own batch time.
const HEALTHY_WAIT_S: f64 = 10.0;

/// The elastic twin may take so many times as long, plus one handover.
const SLOWER_MAX: f64 = 1.1;

/// Whatever its application, it may take so many times as long, plus so many seconds.
const HARM_FACTOR: f64 = 2.0;
const HARM_EXTRA_S: f64 = 600.0;

/// What a handover takes besides heartbeats and callbacks: a waiting Fetch, and some round trips.
const HANDOVER_EXTRA_S: f64 = 1.0;

/// The least time in which a member follows the broker. Java's KIP-848 consumer has a shorter heartbeat interval,
/// but then needs several polls.
const REACTION_MIN_S: f64 = 3.0;

/// Shorter incidents have no efficiency.
const IDEAL_MIN_S: f64 = 60.0;

/// A backlog is long from so many seconds on.
pub(super) const LONG_BACKLOG_S: f64 = 600.0;

/// The least efficiency of a seed. Members have spare capacity if they stay below it with the mode off.
pub(super) const EFFICIENCY_MIN: f64 = 0.75;

/// The time that the broker gets to notice that a merge is due.
const MERGE_GRACE_S: f64 = 15.0;

/// For how long a group is watched after its slices should have merged.
pub(super) const MERGE_WATCH_S: f64 = 60.0;

/// What *help* asks of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HelpRule {
    /// The ideal has an allowance of one step and one handover.
    Usual,
    NoAllowance,
    /// The usual rule, also for an incident below [`IDEAL_MIN_S`].
    AnyLength,
}

/// The result of an oracle that applies to a seed.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Verdict {
    pub(super) oracle: Oracle,
    /// `None` if the seed meets the oracle.
    pub(super) violation: Option<String>,
}

/// What the oracles need of one twin. A record that is lost to retention waits for ever, and its incident never drains.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Figures {
    /// For each incident, the time from its end until it has drained.
    pub(super) drains_s: Vec<f64>,
    /// The same times, without the records that were never processed. Other oracles judge those.
    pub(super) backlogs_s: Vec<f64>,
    /// Without the records of failing keys.
    pub(super) p99_wait_s: f64,
    pub(super) longest_wait_s: f64,
    pub(super) revocations: usize,
    /// `None` without an outage.
    pub(super) revocations_in_outage: Option<Revocations>,
    pub(super) last_revocation_s: Option<f64>,
    pub(super) repeats: u64,
    pub(super) moves: Moves,
    /// The records that were never processed: those that retention deleted or an offset reset skipped, and the others.
    pub(super) expired: usize,
    pub(super) unprocessed: usize,
    /// Whether a member has exceeded `max.poll.interval.ms` while it worked.
    pub(super) has_overlong_batches: bool,
    pub(super) has_deleted_commit: bool,
    pub(super) out_of_order: usize,
    pub(super) first_slice_s: Option<f64>,
    /// The last time at which a partition was assigned to several members.
    pub(super) shared_until_s: Option<f64>,
    pub(super) merge_deadline_s: f64,
    pub(super) most_keepers: usize,
    /// `None` unless the operator has forbidden them.
    pub(super) mixed_responses: Option<usize>,
}

/// The length and the ideal time of an incident.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Ideal {
    pub(super) length_s: f64,
    /// From the start of the incident.
    pub(super) drained_s: f64,
    /// How much longer that takes without the elastic twin's keepers.
    pub(super) keepers_cost_s: f64,
}

/// Both twins of a seed, and what they are checked against.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Comparison {
    pub(super) off: Figures,
    pub(super) elastic: Figures,
    /// For each incident.
    pub(super) ideals: Vec<Ideal>,
    pub(super) batch_time_s: f64,
    pub(super) handover_s: f64,
    /// [`Application::step_s`].
    pub(super) step_s: f64,
    pub(super) help_rule: HelpRule,
    /// The healthy partition of the off twin that the elastic twin delays most; `None` if no partition is healthy.
    pub(super) most_delayed: Option<PartitionWait>,
    pub(super) settling: Option<Settling>,
    pub(super) drift: Drift,
    /// Whether records are deleted, and no member is killed.
    pub(super) races_retention: bool,
    /// `None` without a standing split.
    pub(super) standing: Option<Evenness>,
    /// The verdicts of the oracles for failing keys; `None` if nothing fails.
    pub(super) failing: Option<Vec<Verdict>>,
    /// See [`kinds_apart`]. A named application has none.
    pub(super) apart: Vec<(Oracle, &'static str)>,
}

fn healthy_wait_s(application: &Application) -> f64 {
    HEALTHY_WAIT_S + application.batch_time_s()
}

/// Returns the time allowed for one handover: a heartbeat for the old owner and one for the new, the call that the
/// old owner finishes or its back-off, and the price of a rebalance.
pub(super) fn handover_s(application: &Application, history: &History) -> f64 {
    let callbacks_s =
        application.cost.poll_s + application.cost.rebalance_s() + application.longest_backoff_s();
    2.0 * seconds(history.heartbeat_interval).max(REACTION_MIN_S) + callbacks_s + HANDOVER_EXTRA_S
}

/// Returns when the slices must have merged. The delay begins once the load is calm, and all earlier records are
/// processed and have had time to be committed. The merge then gets two handovers.
pub(super) fn merge_deadline_s(application: &Application, records: &[Record], history: &History) -> f64 {
    let drained_s = seconds(history.drained(arrived_by(records, application.calm_from_s)));
    let commit_s = match application.commit {
        Commit::Timer(interval_s) => interval_s,
        _ => application.batch_time_s(),
    };
    let calm_s = drained_s.max(application.calm_from_s) + commit_s;
    calm_s + application.merge_delay_s() + MERGE_GRACE_S + 2.0 * handover_s(application, history)
}

impl Figures {
    pub(super) fn of(application: &Application, records: &[Record], history: &History) -> Self {
        let wait_s = |(id, record)| history.wait_s(id, record);
        let all = records.iter().enumerate();
        let others = all
            .clone()
            .filter(|(_, record)| !application.is_failing_key(record.key));
        let mut waits_s = Vec::from_iter(others.map(wait_s));
        waits_s.sort_unstable_by(f64::total_cmp);
        let drain_s = |to_s: f64| (history.completed_s(arrived_by(records, to_s)) - to_s).max(0.0);
        let backlog_s =
            |to_s: f64| (seconds(history.last_processed(arrived_by(records, to_s))) - to_s).max(0.0);
        let incidents = application.incidents.iter();
        let expired = (0..records.len())
            .filter(|id| history.is_lost_to_retention(*id))
            .count();
        Self {
            drains_s: incidents.clone().map(|incident| drain_s(incident.to_s)).collect(),
            backlogs_s: incidents.map(|incident| backlog_s(incident.to_s)).collect(),
            p99_wait_s: percentile(&waits_s, 99).unwrap_or(0.0),
            longest_wait_s: all.map(wait_s).fold(0.0, f64::max),
            revocations: history.revocations.len(),
            revocations_in_outage: application
                .outage
                .map(|outage| outage.revocations(application, history)),
            last_revocation_s: history.revocations.last().map(|it| seconds(it.at)),
            repeats: history.repeats,
            moves: Moves::of(history),
            expired,
            unprocessed: history.unprocessed - expired,
            has_overlong_batches: history.timeouts > 0
                && !matches!(application.scaling, Scaling::Hang { .. }),
            has_deleted_commit: history.has_deleted_commit,
            out_of_order: history.out_of_order.len(),
            first_slice_s: history.first_slice.map(seconds),
            shared_until_s: history.shared_until().map(seconds),
            merge_deadline_s: merge_deadline_s(application, records, history),
            most_keepers: history.most_keepers(),
            mixed_responses: application.never_mixes().then_some(history.mixed_responses),
        }
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "drains in {:.1?} s, p99 wait {:.1} s, longest {:.1} s, {} revocations, {} repeats",
            self.drains_s, self.p99_wait_s, self.longest_wait_s, self.revocations, self.repeats
        )?;
        if self.moves.in_five_minutes > 0 {
            write!(
                out,
                ", up to {} moves of a member in 5 minutes",
                self.moves.in_five_minutes
            )?;
        }
        if self.most_keepers > 0 {
            write!(out, ", up to {} keepers", self.most_keepers)?;
        }
        if self.expired > 0 {
            write!(out, ", {} records lost to retention", self.expired)?;
        }
        match self.first_slice_s {
            Some(at_s) => write!(out, ", first slice at {at_s:.1} s"),
            None => write!(out, ", never split"),
        }
    }
}

impl Comparison {
    pub(super) fn of(
        application: &Application,
        records: &[Record],
        off: &History,
        elastic: &History,
    ) -> Self {
        let ideals = application.incidents.iter().map(|incident| {
            let drained_s = ideal_s(application, records, *incident);
            let without_keepers_s = ideal_without_keepers_s(application, records, *incident, elastic);
            Ideal {
                length_s: incident.to_s - incident.from_s,
                drained_s,
                keepers_cost_s: (without_keepers_s - drained_s).max(0.0),
            }
        });
        let cost_s = seconds(records.iter().map(|record| record.cost).sum());
        let is_killed = matches!(application.scaling, Scaling::Kill { .. } | Scaling::Hang { .. });
        Self {
            off: Figures::of(application, records, off),
            elastic: Figures::of(application, records, elastic),
            ideals: ideals.collect(),
            batch_time_s: application.batch_time_s(),
            handover_s: handover_s(application, off),
            step_s: application.step_s(cost_s / records.len().max(1) as f64),
            help_rule: HelpRule::Usual,
            most_delayed: PartitionWait::most_delayed(
                application.partitions,
                records,
                [off, elastic],
                healthy_wait_s(application),
            ),
            settling: Settling::of(application, records, off, elastic),
            drift: Drift::of(application, records, elastic),
            races_retention: application.retention.is_some() && !is_killed,
            standing: application.is_standing().then(|| Evenness::of(elastic)),
            failing: failing::verdicts(application, records, off, elastic),
            apart: Vec::new(),
        }
    }

    /// Returns the verdicts of the oracles that apply.
    pub(super) fn verdicts(&self) -> Vec<Verdict> {
        let applying = Oracle::ALL.into_iter().filter(|oracle| self.applies(*oracle));
        let verdict = |oracle| Verdict {
            oracle,
            violation: self.violation(oracle),
        };
        let failing = self.failing.iter().flatten().cloned();
        applying.map(verdict).chain(failing).collect()
    }

    /// Returns whether the elastic twin loses nothing to retention where the off twin loses nothing, if only because
    /// its clients had fetched the deleted records. *Retention* does not require that: on Kafka any rebalance loses those too.
    pub(super) fn keeps_buffered_records(&self) -> Option<bool> {
        (self.races_retention && self.off.expired == 0).then_some(self.elastic.expired == 0)
    }

    fn applies(&self, oracle: Oracle) -> bool {
        match oracle {
            // An off twin that has skipped records is no measure.
            Oracle::NeverSlower | Oracle::NoHarmLasts | Oracle::Settles | Oracle::Retention
                if self.off.expired > 0 =>
            {
                false
            }
            // A key that waits for its turn outlasts the off twin's incident.
            Oracle::Settles | Oracle::Together if self.failing.is_some() => false,
            Oracle::Untouched | Oracle::Ends if self.standing.is_some() => false,
            Oracle::Even if self.standing.is_none() => false,
            Oracle::Untouched | Oracle::Even => self.off.longest_wait_s <= HEALTHY_WAIT_S + self.batch_time_s,
            Oracle::OthersFlow | Oracle::NoLongWait => self.most_delayed.is_some(),
            Oracle::NeverMixes => self.elastic.mixed_responses.is_some(),
            Oracle::Help => self.efficiency().is_some(),
            Oracle::Ends => self.elastic.shared_until_s.is_some(),
            Oracle::Settles => self.settling.is_some(),
            Oracle::Together => matches!(self.drift, Drift::Repeats(_)),
            Oracle::Outage => self.off.revocations_in_outage == Some(Revocations::default()),
            Oracle::Retention => self.races_retention && !self.off.has_deleted_commit,
            Oracle::NeverSlower
            | Oracle::NoHarmLasts
            | Oracle::FewMoves
            | Oracle::NoLoss
            | Oracle::KeyOrder => true,
            // `failing` has their verdicts.
            Oracle::StepsAside
            | Oracle::StepsAsideAtAll
            | Oracle::CommitWaits
            | Oracle::AllKeysFail
            | Oracle::Recovers
            | Oracle::GivingUpEnds => false,
        }
    }

    fn violation(&self, oracle: Oracle) -> Option<String> {
        let Self { off, elastic, .. } = self;
        match oracle {
            Oracle::Untouched => self.disturbance(),
            Oracle::NeverSlower => {
                let (ratio, description) = self.slowest();
                (ratio > 1.0).then_some(description)
            }
            Oracle::NoHarmLasts => {
                let mut times = elastic.backlogs_s.iter().zip(&off.backlogs_s);
                let (elastic_s, off_s) =
                    times.find(|(elastic_s, off_s)| **elastic_s > HARM_FACTOR * **off_s + HARM_EXTRA_S)?;
                Some(format!("the backlog lasts {elastic_s:.0} s against {off_s:.0} s"))
            }
            Oracle::Help => {
                let efficiency = self.efficiency().filter(|value| *value < EFFICIENCY_MIN)?;
                Some(format!("the efficiency is {efficiency:.2}"))
            }
            Oracle::OthersFlow => self.most_delayed?.violation(self.handover_s),
            Oracle::NoLongWait => self.most_delayed?.long_wait(),
            Oracle::NeverMixes => {
                let responses = elastic.mixed_responses.filter(|count| *count > 0)?;
                Some(format!(
                    "members get {responses} responses of a backlog's slice beside a quiet partition"
                ))
            }
            Oracle::Ends => self.late_merge(),
            Oracle::Settles => self.settling?.violation(),
            Oracle::FewMoves => elastic.moves.violation(),
            Oracle::Even => self.standing?.violation(),
            Oracle::Together => self.drift.violation(),
            Oracle::Retention => (elastic.expired > 0)
                .then(|| format!("{} records are lost, and none with the mode off", elastic.expired)),
            Oracle::Outage => {
                let revocations = elastic.revocations_in_outage.filter(|it| it.counted > 0)?.counted;
                Some(format!(
                    "the broker causes {revocations} revocations while the store is down"
                ))
            }
            Oracle::NoLoss => {
                // On Kafka too, an application whose batches time out repeats them for ever.
                let off_must_end = !off.has_overlong_batches;
                (elastic.unprocessed > 0 || (off_must_end && off.unprocessed > 0)).then(|| {
                    format!(
                        "{} records are never processed, and {} with the mode off",
                        elastic.unprocessed, off.unprocessed
                    )
                })
            }
            Oracle::KeyOrder => (off.out_of_order + elastic.out_of_order > 0).then(|| {
                format!(
                    "{} records overtake their key's previous one, and {} with the mode off",
                    elastic.out_of_order, off.out_of_order
                )
            }),
            Oracle::StepsAside
            | Oracle::StepsAsideAtAll
            | Oracle::CommitWaits
            | Oracle::AllKeysFail
            | Oracle::Recovers
            | Oracle::GivingUpEnds => None,
        }
    }

    fn disturbance(&self) -> Option<String> {
        let revocations = self.elastic.revocations.saturating_sub(self.off.revocations);
        let repeats = self.elastic.repeats.saturating_sub(self.off.repeats);
        if revocations > 0 || repeats > 0 {
            return Some(format!(
                "the broker causes {revocations} revocations and {repeats} repeats"
            ));
        }
        let at_s = self.elastic.first_slice_s?;
        Some(format!("a member gets slice offsets at {at_s:.0} s"))
    }

    /// Returns the time of the elastic twin that is highest against its limit: their ratio, and a description.
    pub(super) fn slowest(&self) -> (f64, String) {
        let compare = |what: &str, elastic_s: f64, off_s: f64| {
            let limit_s = SLOWER_MAX * off_s + self.handover_s;
            let description =
                format!("{what} is {elastic_s:.1} s against {off_s:.1} s; the limit is {limit_s:.1} s");
            (elastic_s / limit_s, description)
        };
        let mut slowest = compare("the p99 wait", self.elastic.p99_wait_s, self.off.p99_wait_s);
        for (elastic_s, off_s) in self.elastic.drains_s.iter().zip(&self.off.drains_s) {
            let drain = compare("the time to drain", *elastic_s, *off_s);
            if drain.0 > slowest.0 {
                slowest = drain;
            }
        }
        slowest
    }

    /// Returns the efficiency by which *help* judges, or `None` if that does not apply.
    pub(super) fn efficiency(&self) -> Option<f64> {
        self.efficiency_with(match self.help_rule {
            HelpRule::NoAllowance => 0.0,
            HelpRule::Usual | HelpRule::AnyLength => self.step_s + self.handover_s,
        })
    }

    /// Returns the elastic twin's ideal time, plus an allowance, over its actual time in its worst incident. Returns
    /// `None` unless an incident is long enough and leaves capacity unused with the mode off, where no record expires or fails.
    pub(super) fn efficiency_with(&self, allowance_s: f64) -> Option<f64> {
        if self.off.expired > 0 || self.failing.is_some() {
            return None;
        }
        let incidents = self
            .ideals
            .iter()
            .zip(&self.off.drains_s)
            .zip(&self.elastic.drains_s);
        let efficiencies = incidents.filter_map(|((ideal, off_s), elastic_s)| {
            let is_long = ideal.drained_s >= IDEAL_MIN_S || self.help_rule == HelpRule::AnyLength;
            let has_spare_capacity = ideal.drained_s / (ideal.length_s + off_s) < EFFICIENCY_MIN;
            let efficiency =
                (ideal.drained_s + ideal.keepers_cost_s + allowance_s) / (ideal.length_s + elastic_s);
            (is_long && has_spare_capacity).then_some(efficiency.min(1.0))
        });
        efficiencies.reduce(f64::min)
    }

    fn late_merge(&self) -> Option<String> {
        let deadline_s = self.elastic.merge_deadline_s;
        let is_late = |at_s: &f64| *at_s > deadline_s;
        let (what, at_s) = match self.elastic.shared_until_s.filter(is_late) {
            Some(at_s) => ("is assigned to several members", at_s),
            None => ("is revoked", self.elastic.last_revocation_s.filter(is_late)?),
        };
        Some(format!(
            "a partition {what} at {at_s:.0} s; the merge was due by {deadline_s:.0} s"
        ))
    }
}
