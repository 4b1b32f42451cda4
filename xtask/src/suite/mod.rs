//! `cargo xtask test`: installs what is missing, then runs the steps side by side.
//!
//! Each step is a child process (`xtask step NAME`), so that it has a priority and a log of its own. Its output is
//! printed whole when it ends. The first failure stops all other steps, except with `--keep-going`.

mod busy;
mod definition;
mod process;
mod schedule;
mod simulations;
mod slow_waits;
mod steps;
mod touched;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context, Result, bail, ensure};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::checkout::Checkout;
use crate::results::{Pass, REUSE_VARIABLE, Results, Reuse};
use crate::setup::{self, Host};
use crate::step::{command, root, say, target};
pub(crate) use busy::BUSY_VARIABLE;
use busy::BusyLoops;
use definition::{Depth, Phase, Step, Suite};
use process::Process;
use slow_waits::SlowWaits;
use steps::STEPS;

/// The time between two looks at the running steps.
const POLL: Duration = Duration::from_millis(100);

/// The exit code of a step that has reused its result.
pub(crate) const REUSED_EXIT_CODE: u8 = 3;

/// Runs all steps or the chosen ones, and prints a table of their times.
pub(crate) fn test(args: &[String]) -> Result<String> {
    let choice = schedule::choose(STEPS, args)?;
    if choice.is_listing {
        choice.steps.iter().for_each(|step| say(step.name));
        return Ok(format!("{} steps", choice.steps.len()));
    }
    let started = Instant::now();
    let mut tools = vec![&setup::tools::GIT];
    for tool in choice.steps.iter().flat_map(|step| step.tools) {
        if !tools.contains(&tool) {
            tools.push(tool);
        }
    }
    setup::ensure(&mut Host, &tools)?;
    let checkout = Checkout::own();
    if choice.reuse != Reuse::Nothing {
        checkout.ensure_all_tracked()?;
    }
    if choice.reuse == Reuse::Resume && choice.depth == Depth::Full {
        ensure!(
            !checkout.has_changes()?,
            "--full --resume writes pages of results, but the checkout has changes; commit them, or use --full --changed"
        );
    }

    let is_short = choice.steps.iter().all(|step| step.suite == Suite::Short);
    let advice = (is_short || choice.since.is_some())
        .then(|| touched::advice(&checkout, STEPS, choice.since.as_deref()))
        .transpose()?;

    let count = choice.steps.len();
    let mut run = Run {
        started,
        depth: choice.depth,
        reuse: choice.reuse,
        keeps_going: choice.keeps_going,
        is_busy: choice.is_busy,
        failures: Vec::new(),
        chosen: choice.steps.clone(),
        waiting: choice.steps,
        running: Vec::new(),
        table: Vec::new(),
        slow_waits: SlowWaits::create(&target().join("test-logs"))?,
    };
    run.row("set-up", "passed", started, None);
    let result = run.all();
    run.finish();
    advice.iter().for_each(|advice| say(advice));
    result.map(|()| format!("{count} steps in {} s", started.elapsed().as_secs()))
}

/// Runs one step in this process, at its priority: `xtask step NAME NICE [--full]`.
pub(crate) fn step(args: &[String]) -> Result<Pass> {
    let (name, nice, depth) = match args {
        [name, nice] => (name, nice, Depth::Default),
        [name, nice, full] if full == "--full" => (name, nice, Depth::Full),
        _ => bail!("`step` is internal; use `cargo xtask test --only STEP`"),
    };
    let step = STEPS
        .iter()
        .find(|step| step.name == name)
        .with_context(|| format!("no step `{name}`"))?;
    rustix::process::nice(nice.parse()?).context("cannot lower the priority")?;
    let run = || (step.run)(depth);
    match step.inputs(depth) {
        Some(inputs) => Results::of_run().check(name, &inputs, run),
        None => run().map(|()| Pass::Ran),
    }
}

struct Run {
    started: Instant,
    depth: Depth,
    reuse: Reuse,
    keeps_going: bool,
    is_busy: bool,
    failures: Vec<String>,
    chosen: Vec<&'static Step>,
    waiting: Vec<&'static Step>,
    running: Vec<(&'static Step, Process)>,
    /// The rows of the final table.
    table: Vec<String>,
    slow_waits: SlowWaits,
}

impl Run {
    /// Runs steps until all have passed, one fails, or a signal arrives.
    fn all(&mut self) -> Result<()> {
        let interrupted = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM, SIGHUP] {
            signal_hook::flag::register(signal, Arc::clone(&interrupted))?;
        }
        // Read once: if a step rebuilds xtask, the path of the running program becomes that of a deleted file.
        let xtask = env::current_exe().context("cannot find xtask's own program")?;
        let mut busy_loops = None;
        while !(self.waiting.is_empty() && self.running.is_empty()) {
            if self.is_busy && busy_loops.is_none() && self.has_built_all() {
                busy_loops = Some(BusyLoops::start()?);
            }
            while let Some(step) = self.next() {
                self.start(&xtask, step)?;
            }
            thread::sleep(POLL);
            if interrupted.load(Ordering::Relaxed) {
                // If CI stops a run that hangs, these logs show where.
                for (step, process) in &self.running {
                    say(&format!(
                        "--- {}, unfinished\n{}",
                        step.name,
                        process.output().trim_end()
                    ));
                }
                bail!("interrupted");
            }
            self.collect()?;
        }
        ensure!(self.failures.is_empty(), "{}", self.failures.join("; "));
        Ok(())
    }

    fn has_built_all(&self) -> bool {
        let running = self.running.iter().map(|(step, _)| step);
        !running
            .chain(&self.waiting)
            .any(|step| step.phase == Phase::Compile)
    }

    fn next(&mut self) -> Option<&'static Step> {
        let running: Vec<&Step> = self.running.iter().map(|(step, _)| *step).collect();
        schedule::next(&self.waiting, &running).map(|index| self.waiting.remove(index))
    }

    fn start(&mut self, xtask: &std::path::Path, step: &'static Step) -> Result<()> {
        let logs = target().join("test-logs");
        fs::create_dir_all(&logs).with_context(|| format!("cannot create {}", logs.display()))?;
        // At a low priority a step would get next to no CPU time beside the busy loops.
        let niceness = if self.is_busy {
            0
        } else {
            schedule::niceness(step, &self.chosen)
        };
        let mut child = command(xtask);
        child
            .envs(self.is_busy.then_some((BUSY_VARIABLE, "1")))
            .args(["step", step.name, &niceness.to_string()])
            .args((self.depth == Depth::Full).then_some("--full"));
        child.env(REUSE_VARIABLE, self.reuse.name());
        self.slow_waits.collect_from(&mut child);
        let process = Process::start(&mut child, &logs.join(format!("{}.log", step.name)))?;
        let log = process.log.strip_prefix(root()).unwrap_or(&process.log);
        say(&format!("==> {} (log: {})", step.name, log.display()));
        self.running.push((step, process));
        Ok(())
    }

    /// Reports the steps that have ended; an error if one failed.
    fn collect(&mut self) -> Result<()> {
        for index in (0..self.running.len()).rev() {
            let Some((status, cpu_seconds)) = self.running[index].1.ended()? else {
                continue;
            };
            let (step, process) = self.running.remove(index);
            let output = process.output();
            if !output.trim().is_empty() {
                say(&format!("--- {}\n{}", step.name, output.trim_end()));
            }
            let is_reused = status.code() == Some(REUSED_EXIT_CODE.into());
            let has_failed = !status.success() && !is_reused;
            let result = if has_failed {
                "FAILED"
            } else if is_reused {
                "reused"
            } else {
                "passed"
            };
            say(&format!(
                "<== {}: {result} in {} s",
                step.name,
                process.started.elapsed().as_secs()
            ));
            self.row(step.name, result, process.started, Some(cpu_seconds));
            if has_failed {
                let failure = format!(
                    "step `{}`; its output is above and in {}",
                    step.name,
                    process.log.display()
                );
                ensure!(self.keeps_going, failure);
                self.failures.push(failure);
                for dropped in schedule::drop_dependants(STEPS, &mut self.waiting, step.name) {
                    self.table.push(format!("{:<16}not run", dropped.name));
                }
            }
        }
        Ok(())
    }

    fn row(&mut self, name: &str, result: &str, started: Instant, cpu_seconds: Option<u64>) {
        let (start, wall) = ((started - self.started).as_secs(), started.elapsed().as_secs());
        let cpu = cpu_seconds.map_or_else(|| "-".to_owned(), |seconds| seconds.to_string());
        self.table
            .push(format!("{name:<16}{result:<9}{start:>8}{wall:>8}{cpu:>8}"));
    }

    /// Stops the steps that still run, and prints the table and the slow waits.
    fn finish(mut self) {
        for (step, process) in std::mem::take(&mut self.running) {
            self.row(step.name, "stopped", process.started, None);
        }
        say(&format!(
            "\n{:<16}{:<9}{:>8}{:>8}{:>8}",
            "step", "result", "start s", "wall s", "CPU s"
        ));
        self.table.iter().for_each(|row| say(row));
        self.waiting
            .iter()
            .for_each(|step| say(&format!("{:<16}not run", step.name)));
        say(&format!("\n{}", self.slow_waits.summary()));
    }
}
