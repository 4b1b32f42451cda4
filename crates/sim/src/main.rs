//! `anabranch-sim --seeds N --first S`: runs seeds and prints a verdict.

mod args;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, mpsc};
use std::time::Instant;

use anabranch_sim::Outcome;
use anabranch_sim::broker::brakes::Braking;
use anabranch_sim::broker::deferring::Deferring;
use anabranch_sim::declaration::Declaration;
use anabranch_sim::fingerprint::Fingerprint;
use anabranch_sim::focus::Focus;
use anabranch_sim::oracle::exemptions::{Exemption, ExemptionTotals};
use anabranch_sim::oracle::sets::Set;
use anabranch_sim::plan::{Backend, has_barriers, tenants};
use anabranch_sim::sights::{Sight, Sights};
use anabranch_sim::workloads::{letters, placement, share};
use anabranch_sim::world::Keep;
use args::Args;
use clap::Parser;

/// A run makes and drops small things all the time: with the system's allocator that is a sixth of its time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// From so many seeds on, every required situation must have been met.
const SEEDS_FOR_ALL_SIGHTS: u64 = 2_000;
/// The same in upstream mode, which has no situation as rare.
const SEEDS_FOR_UPSTREAM_SIGHTS: u64 = 500;
/// The same for the situations of tenants, with `--tenants`.
const SEEDS_FOR_TENANT_SIGHTS: u64 = 100;

/// After each so many seeds a long run says how far it is, so that one that is interrupted has not been in vain.
const SEEDS_PER_PROGRESS: u64 = 1_000;

/// The last lines of a story are enough, unless the whole trace is wanted.
const STORY_LINES_MAX: usize = 70;

/// The sets of `--fingerprint`.
const FINGERPRINTED: [&str; 11] = [
    "--seeds 300",
    "--deferred --seeds 100",
    "--braked --seeds 100",
    "--barriers --seeds 100",
    "--tenants --seeds 100",
    "--order-by --seeds 100",
    "--upstream --seeds 60",
    "--upstream --deferred --seeds 60",
    "--upstream --tenants --seeds 60",
    "--twins --case all",
    "--twins --seeds 40",
];

#[derive(Debug, Default)]
struct Total {
    seeds: u64,
    steps: u64,
    sent: usize,
    acked: usize,
    lives: u64,
    twice: u64,
    /// The listed seeds that have failed.
    known: u64,
    fingerprint: Fingerprint,
    sights: Sights,
    exemptions: ExemptionTotals,
    violations: Vec<(u64, &'static str)>,
}

fn main() -> anyhow::Result<ExitCode> {
    let args = Args::parse().with_seeds_moved();
    let mut out = std::io::stdout().lock();
    if args.known {
        return Ok(ExitCode::from(u8::from(!anabranch_sim::known::check(&mut out)?)));
    }
    if args.fingerprint {
        return print_fingerprints(&mut out).map(|()| ExitCode::SUCCESS);
    }
    if args.letters {
        let is_good = letters::run(
            &mut out,
            args.first..args.first.saturating_add(args.seeds()),
            args.trace,
        )?;
        return Ok(ExitCode::from(u8::from(!is_good)));
    }
    if args.twins {
        let options = args.twins();
        let is_good = if args.advise {
            anabranch_sim::twins::advice::run(&mut out, &options)?
        } else {
            anabranch_sim::twins::run(&mut out, &options)?
        };
        return Ok(ExitCode::from(u8::from(!is_good)));
    }
    let started = Instant::now();
    if args.placement {
        let seeds = args.first..args.first.saturating_add(args.seeds());
        let is_good = placement::run(&mut out, seeds, args.mutants)?;
        return Ok(ExitCode::from(u8::from(!is_good)));
    }
    if args.share {
        let seeds = args.first..args.first.saturating_add(args.seeds());
        let is_good = if args.mutants {
            share::mutants(&mut out, args.backend(), &seeds)
        } else {
            share::run(&mut out, args.backend(), seeds)
        };
        return Ok(if is_good? {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        });
    }
    if args.mutants || args.mutant.is_some() {
        return mutants(&mut out, &args, started);
    }
    let mut total = Total::default();
    run_all(&args, |done| take(&mut out, &args, &mut total, done))?;
    let enough = if args.upstream {
        SEEDS_FOR_UPSTREAM_SIGHTS
    } else {
        SEEDS_FOR_ALL_SIGHTS
    };
    let set = args.set_with_ceilings();
    let missing = if args.seeds() >= enough && set == Some(Set::Ordinary) {
        total.sights.missing(args.backend())
    } else if args.tenants && args.seeds() >= SEEDS_FOR_TENANT_SIGHTS {
        let all = Sight::ALL.iter().copied();
        Vec::from_iter(all.filter(|sight| sight.is_of_tenants() && total.sights.count(*sight) == 0))
    } else {
        Vec::new()
    };
    let excesses = match set {
        Some(set) if !args.skip_ceilings => total.exemptions.above_ceilings(set, args.backend()),
        _ => Vec::new(),
    };
    total.report(&mut out, set, args.backend())?;
    verdict(&mut out, &total, &missing, &excesses, started)
}

fn print_fingerprints(out: &mut impl Write) -> anyhow::Result<()> {
    for set in FINGERPRINTED {
        let words = std::iter::once("anabranch-sim").chain(set.split(' '));
        let mut args = Args::try_parse_from(words)?.with_seeds_moved();
        args.twice = 0;
        let mut all = Fingerprint::default();
        if args.twins {
            all = anabranch_sim::twins::fingerprint(&args.twins())?;
        } else {
            run_all(&args, |done| {
                all.add(done.outcome.fingerprint);
                Ok(true)
            })?;
        }
        writeln!(out, "{all}  {set}")?;
    }
    Ok(())
}

/// What came of a seed.
struct Done {
    seed: u64,
    outcome: Outcome,
    /// Whether a second run was the same; none: there was no second one.
    is_same: Option<bool>,
    /// Of a run that failed, what concerned the partition that it is about, or the end of everything. Told by the same run
    /// again: nobody keeps stories of runs that do not fail.
    story: Vec<String>,
}

fn run_one(seed: u64, args: &Args) -> Done {
    let is_repeated = args.twice > 0 && seed.is_multiple_of(args.twice);
    let keep = match (args.trace, is_repeated) {
        (true, _) => Keep::Whole,
        (false, true) => Keep::Hash,
        (false, false) => Keep::Nothing,
    };
    let outcome = args.run(seed, keep);
    let is_same = is_repeated.then(|| {
        let again = args.run(seed, Keep::Hash);
        again.hash == outcome.hash && again.steps == outcome.steps && again.fingerprint == outcome.fingerprint
    });
    let story = match outcome.violation {
        Some(_) => story_of(args.run(seed, Keep::Whole)),
        None => Vec::new(),
    };
    Done {
        seed,
        outcome,
        is_same,
        story,
    }
}

fn story_of(told: Outcome) -> Vec<String> {
    match told.story.is_empty() {
        true => told.trace.lines().map(str::to_owned).collect(),
        false => told.story,
    }
}

/// Runs all seeds, several at a time, each in one thread, and hands out what came of them in their order, as long as that is
/// wanted.
fn run_all(args: &Args, mut take: impl FnMut(Done) -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let seeds = (args.first..u64::MAX).filter(|seed| args.focus.is_none() || Focus::of(*seed) == args.focus);
    let seeds = seeds.filter(|seed| {
        args.declaration
            .is_none_or(|wanted| Declaration::of(*seed, args.backend()) == wanted)
    });
    let seeds = seeds.filter(|seed| !args.braked || Braking::is_in(*seed, args.backend()));
    let seeds = seeds.filter(|seed| !args.deferred || Deferring::is_in(*seed, args.backend()));
    let seeds = seeds.filter(|seed| !args.barriers || has_barriers(*seed, args.backend()));
    let seeds = seeds.filter(|seed| !args.tenants || tenants::has_tenants(*seed, args.backend()));
    let (next, over) = (Mutex::new((0..args.seeds()).zip(seeds)), AtomicBool::new(false));
    let jobs = args.jobs();
    std::thread::scope(|scope| {
        let (sender, receiver) = mpsc::sync_channel(jobs);
        for _ in 0..jobs {
            let (sender, next, over) = (sender.clone(), &next, &over);
            scope.spawn(move || {
                while !over.load(Ordering::Relaxed) {
                    let Some((nth, seed)) = next.lock().ok().and_then(|mut seeds| seeds.next()) else {
                        return;
                    };
                    if sender.send((nth, run_one(seed, args))).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        let (mut early, mut expected) = (BTreeMap::new(), 0);
        for (nth, done) in receiver {
            early.insert(nth, done);
            while let Some(done) = early.remove(&expected) {
                expected += 1;
                if !take(done).inspect_err(|_| over.store(true, Ordering::Relaxed))? {
                    over.store(true, Ordering::Relaxed);
                    return Ok(());
                }
            }
        }
        Ok(())
    })
}

/// Takes one in and tells what is to be told. Says whether to go on.
fn take(out: &mut impl Write, args: &Args, total: &mut Total, done: Done) -> anyhow::Result<bool> {
    let Done {
        seed,
        outcome,
        is_same,
        story,
    } = done;
    out.write_all(outcome.trace.as_bytes())?;
    total.twice += u64::from(is_same.is_some());
    anyhow::ensure!(
        is_same != Some(false),
        "seed {seed} gave two different runs: something in them does not come from the seed"
    );
    if total.seeds > 0 && total.seeds.is_multiple_of(SEEDS_PER_PROGRESS) {
        let (seeds, violations) = (total.seeds, total.violations.len());
        writeln!(
            out,
            "{seeds} seeds, {violations} violations so far; --first {seed} would go on from here"
        )?;
    }
    total.add(&outcome);
    let Some(violation) = &outcome.violation else {
        return Ok(true);
    };
    if anabranch_sim::known::is_listed(args.backend(), seed, violation) {
        writeln!(
            out,
            "seed {seed} fails, as is known: {}: {}",
            violation.invariant, violation.detail
        )?;
        total.known += 1;
        return Ok(true);
    }
    let told = match args.trace {
        true => 0,
        false => story.len().saturating_sub(STORY_LINES_MAX),
    };
    let what = match violation.about {
        Some(_) => "the story of the partition",
        None => "the last events",
    };
    writeln!(out, "--- {what}, seed {seed}")?;
    for line in story.iter().skip(told) {
        writeln!(out, "{line}")?;
    }
    writeln!(
        out,
        "--- seed {seed}, step {}: VIOLATED: {}",
        outcome.steps, violation.invariant
    )?;
    writeln!(out, "    {}", violation.detail)?;
    let flag = args.backend().flags();
    writeln!(out, "    replay: cargo xtask sim{flag} --first {seed} --seeds 1")?;
    total.violations.push((seed, violation.invariant));
    Ok(args.keep_going)
}

fn mutants(out: &mut impl Write, args: &Args, started: Instant) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(
        args.upstream || cfg!(feature = "planted-faults"),
        "the program was built without the feature planted-faults"
    );
    let trial = anabranch_sim::mutants::Trial {
        first: args.first,
        seeds: args.seeds(),
        only: args.mutant.as_deref(),
        backend: args.backend(),
        is_counted: args.keep_going,
        jobs: args.jobs(),
    };
    let missed = anabranch_sim::mutants::run(out, &trial)?;
    writeln!(
        out,
        "{}: mutants that no oracle caught: {missed:?}, {:.1} s",
        if missed.is_empty() { "ok" } else { "FAILED" },
        started.elapsed().as_secs_f64()
    )?;
    Ok(if missed.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

impl Total {
    fn add(&mut self, outcome: &Outcome) {
        self.seeds += 1;
        self.steps += outcome.steps;
        self.sent += outcome.records.0;
        self.acked += outcome.records.1;
        self.lives += outcome.lives;
        self.fingerprint.add(outcome.fingerprint);
        self.sights.add(&outcome.sights);
        self.exemptions.add(&outcome.exemptions);
    }

    fn report(&self, out: &mut impl Write, set: Option<Set>, backend: Backend) -> std::io::Result<()> {
        writeln!(out, "situations that were met:")?;
        let is_told = |sight: &&Sight| sight.is_required(backend) || self.sights.count(**sight) > 0;
        for sight in Sight::ALL.iter().filter(is_told) {
            writeln!(out, "{:>9}  {}", self.sights.count(*sight), sight.text())?;
        }
        writeln!(out, "exemptions:\n     uses    seeds  ceiling")?;
        for (exemption, text) in Exemption::ALL {
            let usage = self.exemptions.usage(*exemption);
            let ceiling = set.map_or_else(String::new, |set| set.ceiling(*exemption, backend).to_string());
            writeln!(
                out,
                "{:>9}{:>9}{ceiling:>9}  {exemption:?}: {text}",
                usage.uses, usage.seeds
            )?;
        }
        let kinds: BTreeSet<_> = self.violations.iter().map(|(_, invariant)| invariant).collect();
        for kind in kinds {
            let seeds = self
                .violations
                .iter()
                .filter(|(_, invariant)| invariant == kind)
                .map(|(seed, _)| seed);
            writeln!(out, "violated: {kind}: seeds {:?}", seeds.collect::<Vec<_>>())?;
        }
        Ok(())
    }
}

fn verdict(
    out: &mut impl Write,
    total: &Total,
    missing: &[Sight],
    excesses: &[String],
    started: Instant,
) -> anyhow::Result<ExitCode> {
    for sight in missing {
        writeln!(out, "never happened: {}", sight.text())?;
    }
    for excess in excesses {
        writeln!(out, "{excess}")?;
    }
    let is_good = total.violations.is_empty() && missing.is_empty() && excesses.is_empty();
    writeln!(
        out,
        "{}: {} seeds, {} steps, {} records sent, {} acknowledged, {} broker lives, {} seeds run twice, {} violations, {} known ones, {} situations missed, {} ceilings exceeded, {}, {:.1} s",
        if is_good { "ok" } else { "FAILED" },
        total.seeds,
        total.steps,
        total.sent,
        total.acked,
        total.lives,
        total.twice,
        total.violations.len(),
        total.known,
        missing.len(),
        excesses.len(),
        total.fingerprint,
        started.elapsed().as_secs_f64(),
    )?;
    Ok(if is_good {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
