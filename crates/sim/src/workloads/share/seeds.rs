//! Runs seeds and mutants, and prints their verdicts.

use std::io::Write;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use anabranch_core::share::ShareFault;
use anyhow::{Result, bail};

use super::Run;
use super::backend::Backend;
use crate::broker::{ShareNodes, SteppedBroker};
use crate::oracle::ceiling::Ceiling;
use crate::plan::{Backend as Mode, Layout};

/// Each mutant, with the oracle that must notice it.
const MUTANTS: [(ShareFault, &str); 10] = [
    (ShareFault::DisconnectUnlocks, "one holder"),
    (ShareFault::LocksNotJournaled, "one holder"),
    (ShareFault::ResumeDropped, "progress"),
    (ShareFault::RespondsEarly, "durability"),
    (ShareFault::HolderUnchecked, "no loss"),
    (ShareFault::LetterNotAwaited, "dead letter"),
    (ShareFault::ScanWaitsForQueue, "independence"),
    (ShareFault::BackoffIgnored, "retry"),
    (ShareFault::OutageIgnored, "outage"),
    (ShareFault::WaitingKeyOvertaken, "order"),
];

const UPSTREAM_MUTANTS: [(ShareFault, &str); 2] = [
    (ShareFault::ReachedMirrored, "mirror"),
    (ShareFault::PlaceholderLeaves, "placeholder"),
];

/// The ceiling of the only exemption: a member has renewed its lock too late.
const LATE_RENEWALS: Ceiling = Ceiling(0.2);

/// Runs seeds, prints each violation, and returns whether there was none.
pub fn run(out: &mut impl Write, mode: Mode, seeds: Range<u64>) -> Result<bool> {
    match mode {
        Mode::Embedded => run_on::<SteppedBroker>(out, mode, seeds),
        Mode::Upstream(_) => run_on::<ShareNodes>(out, mode, seeds),
    }
}

/// Runs a seed to its end. A panic is a violation of no oracle: it has a seed, and other runs go on.
fn finish<B: Backend>(run: Run<B>) -> Result<Run<B>> {
    let ended = catch_unwind(AssertUnwindSafe(|| run.finish()));
    ended.unwrap_or_else(|_| bail!("a panic, whose message is above"))
}

fn run_on<B: Backend>(out: &mut impl Write, mode: Mode, seeds: Range<u64>) -> Result<bool> {
    let (mut deliveries, mut restarts, mut exemptions, mut violations) = (0, 0, 0, 0);
    for seed in seeds.clone() {
        let run = Run::<B>::new(seed, mode, None)?;
        let plan = run.plan;
        match finish(run) {
            Ok(run) => {
                deliveries += run.oracle.deliveries;
                restarts += run.restarts;
                exemptions += u64::from(run.oracle.exemptions > 0);
            }
            Err(violation) => {
                violations += 1;
                writeln!(
                    out,
                    "--- seed {seed}: VIOLATED: {violation}\n    {plan:?}\n    replay: cargo xtask sim --share{} --first {seed} --seeds 1",
                    mode.flags()
                )?;
            }
        }
    }
    let count = seeds.end - seeds.start;
    let excess = LATE_RENEWALS.check("for a late renewal", exemptions, count);
    if let Some(excess) = &excess {
        writeln!(out, "{excess}")?;
    }
    let is_good = violations == 0 && excess.is_none();
    let verdict = if is_good { "ok" } else { "FAILED" };
    writeln!(
        out,
        "{verdict}: {count} seeds, {deliveries} deliveries, {restarts} restarts or takeovers, {exemptions} seeds with an exemption, {violations} violations"
    )?;
    Ok(is_good)
}

/// Plants each mutant, and returns whether its oracle notices it in one of these seeds. Upstream mode has fixed shards.
pub fn mutants(out: &mut impl Write, mode: Mode, seeds: &Range<u64>) -> Result<bool> {
    if !cfg!(feature = "planted-faults") {
        bail!("the program was built without the feature planted-faults");
    }
    let mut are_caught = true;
    let own = UPSTREAM_MUTANTS.into_iter().filter(|_| mode != Mode::Embedded);
    for (fault, oracle) in MUTANTS.into_iter().chain(own) {
        let notices = |seed: &u64| {
            let violation = match mode {
                Mode::Embedded => Run::<SteppedBroker>::new(*seed, mode, Some(fault))
                    .and_then(finish)
                    .err(),
                Mode::Upstream(_) => {
                    Run::<ShareNodes>::new(*seed, Mode::Upstream(Layout::Fixed), Some(fault))
                        .and_then(finish)
                        .err()
                }
            };
            violation.is_some_and(|violation| violation.to_string().starts_with(oracle))
        };
        let found = seeds.clone().find(notices);
        are_caught &= found.is_some();
        writeln!(
            out,
            "{fault:?}: {}",
            found.map_or("MISSED".to_owned(), |seed| format!("{oracle}, seed {seed}"))
        )?;
    }
    Ok(are_caught)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_member_that_hangs_at_a_whole_batch_leaves_the_others_a_lock() {
        let seeds = 57_002_464..57_002_465;
        assert!(super::run(&mut Vec::new(), super::Mode::Embedded, seeds).unwrap());
    }

    #[test]
    fn the_first_seeds_keep_all_invariants() {
        let mut out = Vec::new();
        assert!(
            super::run(&mut out, super::Mode::Embedded, 1..11).unwrap(),
            "{}",
            String::from_utf8_lossy(&out)
        );
    }
}
