//! Mutants: each rule of the divided cursor and of upstream mode is broken on purpose, and some oracle has to notice. A rule whose loss nobody
//! notices is either none, or not watched.

use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use anabranch_core::cursor::Fault;

use crate::broker::Mutant;
use crate::focus::Focus;
use crate::plan::{Backend, Keys, Layout, Plan, tenants};
use crate::twins::FailingMutant;
use crate::world::{Keep, World};
use crate::{Outcome, Run};

/// They are tried in either layout.
const UPSTREAM: [Mutant; 13] = [
    Mutant::GapUnread,
    Mutant::NoLease,
    Mutant::LeaseNotAwaited,
    Mutant::UnknownEndIsZero,
    Mutant::LapseIgnored,
    Mutant::HighestMirrored,
    Mutant::GuessMirrored,
    Mutant::RenewalNotMirrored,
    Mutant::LockNeverEnds,
    Mutant::UncleanCache,
    Mutant::TakenUnrevoked,
    Mutant::ReleasedUnrevoked,
    Mutant::MemberTakenForTool,
];

/// Only the default layout has these rules.
const MOVES: [Mutant; 2] = [Mutant::ServedWhileLeaving, Mutant::ArrivalNotDurable];

/// They are tried on the seeds of `--tenants`.
const OF_TENANTS: [Fault; 10] = [
    Fault::SuspendedKeyOvertaken,
    Fault::BarrierOutlastsKey,
    Fault::NeighbourHeld,
    Fault::UnequalSlotsJoined,
    Fault::StoppedBeforeRevoked,
    Fault::HeldSlotGranted,
    Fault::SuspendedRecordPassed,
    Fault::LoudSlotsMixed,
    Fault::KeyLayoutStays,
    Fault::KeepersWithoutLoudKey,
];

/// The rule that a mutant breaks.
#[derive(Clone, Copy)]
enum Rule {
    /// It is tried on the embedded log.
    Split(Fault),
    Upstream(Mutant, Layout),
}

impl std::fmt::Debug for Rule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Split(fault) => fault.fmt(f),
            Self::Upstream(mutant, _) => mutant.fmt(f),
        }
    }
}

/// What the oracles have found in one seed.
struct Finding {
    /// 0 in twin runs.
    steps: u64,
    /// The invariant that was violated.
    invariant: Option<&'static str>,
}

impl From<Outcome> for Finding {
    fn from(outcome: Outcome) -> Self {
        Self {
            steps: outcome.steps,
            invariant: outcome.violation.map(|violation| violation.invariant),
        }
    }
}

/// What came of a mutant.
#[derive(Clone, Debug)]
pub enum Caught {
    /// An invariant was violated at this seed, which passes without the fault.
    By(u64, String),
    /// Nobody noticed.
    Not,
}

/// What it took.
#[derive(Clone, Copy, Debug, Default)]
pub struct Effort {
    /// Seeds that were run: those of the kind in which the fault can show.
    pub seeds: u64,
    /// Their steps.
    pub steps: u64,
    /// Seeds in which it was noticed.
    pub caught: u64,
}

/// Which mutants are tried, and how.
#[derive(Clone, Debug)]
pub struct Trial<'a> {
    /// The first seed.
    pub first: u64,
    /// On up to so many seeds with divided groups.
    pub seeds: u64,
    /// The name of the only one.
    pub only: Option<&'a str>,
    /// In upstream mode only its mutants are tried, in its layout. Otherwise all are, and those in the default layout.
    pub backend: Backend,
    /// All seeds are run, to see in how many it is noticed.
    pub is_counted: bool,
    /// How many are tried at a time.
    pub jobs: usize,
}

impl Trial<'_> {
    fn chosen(&self) -> std::io::Result<Vec<Rule>> {
        let split = || {
            let faults = Fault::ALL.iter().chain(Fault::AROUND).copied().map(Rule::Split);
            faults.filter(|_| self.backend == Backend::Embedded)
        };
        let layout = match self.backend {
            Backend::Embedded => Layout::Spread,
            Backend::Upstream(layout) => layout,
        };
        let all = || {
            let moves = MOVES.into_iter().filter(|_| layout == Layout::Spread);
            let upstream = UPSTREAM.into_iter().chain(moves);
            split().chain(upstream.map(|mutant| Rule::Upstream(mutant, layout)))
        };
        let is_chosen = |fault: &Rule| self.only.is_none_or(|only| format!("{fault:?}") == only);
        let chosen: Vec<Rule> = all().filter(is_chosen).collect();
        if chosen.is_empty() {
            let names: Vec<Rule> = all().collect();
            return Err(std::io::Error::other(format!(
                "no mutant is called {}; there are {names:?}",
                self.only.unwrap_or_default()
            )));
        }
        Ok(chosen)
    }
}

/// Tries mutants. Prints a table. Returns the names of those that were not caught and should have been.
///
/// # Errors
/// Those of writing; and a name that no mutant has.
pub fn run(out: &mut impl Write, trial: &Trial<'_>) -> std::io::Result<Vec<String>> {
    let chosen = trial.chosen()?;
    // The broker's own assertions are a way to be caught: their words are not needed.
    std::panic::set_hook(Box::new(|_| {}));
    let next = AtomicUsize::new(0);
    let mut tell = |results: mpsc::Receiver<(Rule, Caught, Effort)>| {
        let mut missed = Vec::new();
        for (fault, caught, effort) in results {
            missed.extend(report(out, fault, caught, effort)?);
            out.flush()?;
        }
        Ok(missed)
    };
    let missed = std::thread::scope(|scope| {
        let (sender, receiver) = mpsc::channel();
        for _ in 0..trial.jobs {
            let (sender, next, chosen) = (sender.clone(), &next, &chosen);
            scope.spawn(move || {
                while let Some(fault) = chosen.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let (caught, effort) = catch(*fault, trial, run_seed);
                    if sender.send((*fault, caught, effort)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        tell(receiver)
    });
    let _ = std::panic::take_hook();
    missed
}

/// A line of the table; the name, if somebody should have noticed.
fn report(
    out: &mut impl Write,
    fault: Rule,
    caught: Caught,
    Effort {
        seeds,
        steps,
        caught: count,
    }: Effort,
) -> std::io::Result<Option<String>> {
    let effort = match count {
        0..2 => format!("after {seeds} seeds, {steps} steps"),
        _ => format!("{count} of {seeds} seeds, {steps} steps"),
    };
    match caught {
        Caught::By(seed, invariant) => {
            writeln!(out, "{fault:?} -> {invariant} -> seed {seed}, {effort}")?;
        }
        Caught::Not => {
            writeln!(out, "{fault:?} -> NOT CAUGHT {effort}")?;
            return Ok(Some(format!("{fault:?}")));
        }
    }
    Ok(None)
}

/// Returns the focus of the runs that are arranged for a fault, if other runs show it too seldom.
fn focus_for(fault: Fault) -> Option<Focus> {
    Some(match fault {
        Fault::SeekCutShort => Focus::Replay,
        Fault::DeadCommitMoves | Fault::DeadCommitOpensFence => Focus::LateCommit,
        Fault::RewindUnmarked => Focus::Reread,
        Fault::MarkLostAtRestart | Fault::CeilingLost => Focus::RereadOverRestart,
        Fault::MarkClearedEarly => Focus::RereadAhead,
        Fault::LatestIsEvidence | Fault::EmptySlicesStay => Focus::BatchAhead,
        Fault::ReleaseIgnoresPosition => Focus::SkipAhead,
        Fault::ReadUnchecked => Focus::SlowReads,
        Fault::BackwardCommit => Focus::Deletions,
        Fault::PauseIgnored => Focus::Pauses,
        _ => return None,
    })
}

/// Returns whether a run is of the kind in which a fault is likely to show.
fn can_show(rule: Rule, seed: u64) -> bool {
    let draw = |backend| Plan::draw(&mut World::new(seed, Keep::Nothing), backend);
    let fault = match rule {
        Rule::Split(fault) => fault,
        Rule::Upstream(_, layout) => return draw(Backend::Upstream(layout)).broker.is_declared(),
    };
    if let Some(mutant) = FailingMutant::of(fault) {
        return mutant.can_show(seed);
    }
    let plan = draw(Backend::Embedded);
    if let Some(focus) = focus_for(fault) {
        return plan.broker.focus == Some(focus);
    }
    let transacts = plan.groups.iter().any(|group| group.transacts);
    let is_of_kind = match fault {
        Fault::OpenTransactionServed | Fault::AbortUnlisted | Fault::PendingOffsetIgnored => {
            return transacts;
        }
        Fault::ReleaseUnderRevoke | Fault::GrantWithoutCallback => !plan.broker.is_seamless(),
        Fault::IdleMembersIgnored | Fault::DrainedMembersIgnored => {
            plan.groups.iter().any(|group| group.backlog_until_ms.is_some())
        }
        Fault::SiblingsIgnored | Fault::UncommittedSiblingIgnored | Fault::SiblingModeIgnored => {
            plan.groups.iter().any(|group| group.joins)
        }
        Fault::RemovedForOwnMove => plan.rebalance_ms < crate::client::member::REBALANCE_MS,
        Fault::MissingKeyPassed | Fault::BarrierUnnoted => plan.keys == Keys::Barriers,
        Fault::SplitsWithoutEnabling => return plan.broker.is_elastic() && !plan.broker.is_declared(),
        Fault::UnequalPairsFreed
        | Fault::DeferralEndsAtBoundary
        | Fault::SidesMixed
        | Fault::LayoutIgnoresLimit
        | Fault::BoundaryStays
        | Fault::LastSlotLeavesKey
        | Fault::KeeperNotAwaited => return plan.broker.deferring.is_some(),
        Fault::StoppedBeforeRevoked | Fault::HeldSlotGranted | Fault::SuspendedRecordPassed => {
            return plan.broker.tenancy.is_some_and(|tenancy| tenancy.has_brakes);
        }
        Fault::SuspendedKeyOvertaken | Fault::BarrierOutlastsKey => {
            plan.keys == Keys::Barriers && plan.broker.tenancy.is_some_and(|tenancy| tenancy.has_brakes)
        }
        Fault::LoudSlotsMixed => plan.groups.iter().any(|group| group.backlog_until_ms.is_some()),
        Fault::KeepersWithoutLoudKey => return plan.broker.tenancy.is_some_and(|tenancy| tenancy.has_twins),
        // Only `seamless` has releases, fences and transits.
        _ if Fault::ALL.contains(&fault) => plan.broker.is_seamless(),
        _ => true,
    };
    is_of_kind && plan.broker.is_declared()
}

fn run_seed(seed: u64, rule: Rule, is_broken: bool) -> Finding {
    match rule {
        Rule::Split(fault) if let Some(mutant) = FailingMutant::of(fault) => Finding {
            steps: 0,
            invariant: mutant.violation(seed, is_broken),
        },
        Rule::Split(fault) => Run::with_fault(seed, Keep::Nothing, is_broken.then_some(fault))
            .finish()
            .into(),
        Rule::Upstream(mutant, layout) => {
            Run::upstream(seed, layout, Keep::Nothing, is_broken.then_some(mutant))
                .finish()
                .into()
        }
    }
}

/// Runs seeds with a fault until an oracle notices it. `run` runs one seed, with the fault or without.
fn catch(fault: Rule, trial: &Trial<'_>, run: impl Fn(u64, Rule, bool) -> Finding) -> (Caught, Effort) {
    let (mut seed, mut effort, mut first) = (trial.first, Effort::default(), Caught::Not);
    if matches!(fault, Rule::Split(fault) if OF_TENANTS.contains(&fault)) && seed < tenants::FIRST_SEED {
        seed += tenants::FIRST_SEED;
    }
    while effort.seeds < trial.seeds && (trial.is_counted || effort.caught == 0) {
        if can_show(fault, seed) {
            effort.seeds += 1;
            let finding = run(seed, fault, true);
            effort.steps += finding.steps;
            // A seed that fails without the fault says nothing about it.
            let passes = || run(seed, fault, false).invariant.is_none();
            if let Some(invariant) = finding.invariant.filter(|_| passes()) {
                effort.caught += 1;
                if effort.caught == 1 {
                    first = Caught::By(seed, invariant.to_owned());
                }
            }
        }
        seed += 1;
    }
    (first, effort)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_no_mutant_has_is_no_success() {
        let trial = |name| Trial {
            first: 1,
            seeds: 0,
            only: Some(name),
            backend: Backend::Embedded,
            is_counted: false,
            jobs: 2,
        };
        let tried = run(&mut Vec::new(), &trial("NoSuchRule"));
        assert!(tried.unwrap_err().to_string().contains("GrantBeforeFence"));
        let missed = run(&mut Vec::new(), &trial("GrantBeforeFence"));
        assert_eq!(missed.unwrap(), ["GrantBeforeFence"], "in no seed at all");
    }

    #[test]
    fn a_seed_that_fails_without_the_fault_catches_nothing() {
        let trial = Trial {
            first: 1,
            seeds: 2,
            only: None,
            backend: Backend::Embedded,
            is_counted: false,
            jobs: 1,
        };
        let rule = Rule::Split(Fault::SmallerId);
        let is_caught = |fails_anyway: bool| {
            let run = |_, _, is_broken: bool| Finding {
                steps: 1,
                invariant: (fails_anyway || is_broken).then_some("a rule"),
            };
            matches!(catch(rule, &trial, run).0, Caught::By(..))
        };
        assert!(is_caught(false) && !is_caught(true));
    }
}
