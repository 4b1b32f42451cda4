//! Decides which steps run, and which may start next. Starts no process.

use anyhow::{Context, Result, bail};

use super::definition::{Depth, Phase, Step, Suite};
use crate::results::Reuse;

/// At most this many steps with a clock run at once. More would take CPU time from each other.
const CLOCKS_MAX: usize = 2;

/// The nice value of the steps in the background.
const LOWEST_PRIORITY: i32 = 19;

/// The command line of `cargo xtask test`.
#[derive(Debug)]
pub(super) struct Choice<'a> {
    pub(super) depth: Depth,
    pub(super) is_listing: bool,
    pub(super) reuse: Reuse,
    pub(super) keeps_going: bool,
    /// Whether busy loops run beside the tests.
    pub(super) is_busy: bool,
    /// The commit of `--since`.
    pub(super) since: Option<String>,
    /// The chosen steps and those that they need, in the table's order.
    pub(super) steps: Vec<&'a Step>,
}

pub(super) fn choose<'a>(table: &'a [Step], args: &[String]) -> Result<Choice<'a>> {
    let mut depth = Depth::Default;
    let mut suite = Suite::Short;
    let mut is_listing = false;
    let mut reuse = Reuse::Nothing;
    let mut keeps_going = false;
    let mut is_busy = false;
    let mut since = None;
    let mut chosen = Vec::from_iter(table);
    let mut named = Vec::new();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--full" => depth = Depth::Full,
            "--gate" | "--extended" if suite != Suite::Short => {
                bail!("give only one of --gate and --extended; --full runs the steps of both")
            }
            "--gate" => suite = Suite::Gate,
            "--extended" => suite = Suite::Extended,
            "--list" => is_listing = true,
            "--changed" => reuse = Reuse::Changed,
            "--resume" => reuse = Reuse::Resume,
            "--keep-going" => keeps_going = true,
            "--busy" => is_busy = true,
            "--since" => since = Some(args.next().context("--since needs a commit")?.clone()),
            "--only" => {
                named = names(table, args.next())?;
                chosen.retain(|step| named.contains(&step.name));
            }
            "--skip" => {
                let skipped = names(table, args.next())?;
                chosen.retain(|step| !skipped.contains(&step.name));
            }
            other => bail!("unknown argument `{other}`; see `cargo xtask`"),
        }
    }
    if is_busy && reuse != Reuse::Nothing {
        bail!("--busy does not go with --changed or --resume: they would reuse the results of a quiet run");
    }
    chosen.retain(|step| depth == Depth::Full || step.suite == suite || named.contains(&step.name));
    if chosen.is_empty() {
        bail!("--only and --skip leave no step to run");
    }
    Ok(Choice {
        depth,
        is_listing,
        reuse,
        keeps_going,
        is_busy,
        since,
        steps: with_needs(table, &chosen),
    })
}

/// Returns some steps and those that they need, in the table's order.
fn with_needs<'a>(table: &'a [Step], chosen: &[&Step]) -> Vec<&'a Step> {
    // A step comes after those that it needs, so one pass backwards finds them all.
    let mut wanted: Vec<&str> = chosen.iter().map(|step| step.name).collect();
    for step in table.iter().rev() {
        if wanted.contains(&step.name) {
            wanted.extend(step.needs);
        }
    }
    table.iter().filter(|step| wanted.contains(&step.name)).collect()
}

/// Removes and returns the waiting steps that cannot run because a step has failed.
pub(super) fn drop_dependants<'a>(
    table: &[Step],
    waiting: &mut Vec<&'a Step>,
    failed: &str,
) -> Vec<&'a Step> {
    waiting
        .extract_if(.., |step| {
            with_needs(table, &[step]).iter().any(|need| need.name == failed)
        })
        .collect()
}

fn names<'a>(table: &[Step], list: Option<&'a String>) -> Result<Vec<&'a str>> {
    let Some(list) = list else {
        bail!("which steps? see `cargo xtask test --full --list`")
    };
    let names: Vec<&str> = list.split(',').collect();
    match names
        .iter()
        .find(|name| table.iter().all(|step| step.name != **name))
    {
        Some(unknown) => bail!("no step `{unknown}`; see `cargo xtask test --full --list`"),
        None => Ok(names),
    }
}

/// Returns the index of the first waiting step that may start. Steps in neither list have passed or were not chosen.
pub(super) fn next(waiting: &[&Step], running: &[&Step]) -> Option<usize> {
    let open = || waiting.iter().chain(running);
    let phase = open().map(|step| step.phase).min()?;
    let clocks = running.iter().filter(|step| step.phase == Phase::Clock).count();
    waiting.iter().position(|step| {
        let is_due = match step.phase {
            Phase::Background => true,
            Phase::Clock => phase == Phase::Clock && clocks < CLOCKS_MAX,
            Phase::Compile | Phase::Install => phase == step.phase,
        };
        let is_locked = step.lock.is_some() && running.iter().any(|other| other.lock == step.lock);
        is_due && !is_locked && !open().any(|other| step.needs.contains(&other.name))
    })
}

/// Returns the nice value of a step. A step in the background gives way only if this run has a step with a clock;
/// otherwise it would only lose CPU time to the machine's other work.
pub(super) fn niceness(step: &Step, chosen: &[&Step]) -> i32 {
    let has_clock = chosen.iter().any(|other| other.phase == Phase::Clock);
    if step.phase == Phase::Background && has_clock {
        LOWEST_PRIORITY
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::super::steps::STEPS;
    use super::*;
    use crate::setup::tools::{CHROMIUM, GO, JDK, MAVEN, NODE};

    fn chosen(line: &str) -> Result<Vec<&'static str>> {
        let args: Vec<String> = line.split_whitespace().map(String::from).collect();
        Ok(choose(STEPS, &args)?.steps.iter().map(|step| step.name).collect())
    }

    #[test]
    fn a_step_waits_only_for_steps_above_it_in_the_table() {
        for (index, step) in STEPS.iter().enumerate() {
            let is_above = |name: &&str| STEPS[..index].iter().any(|above| above.name == *name);
            assert!(step.needs.iter().all(is_above), "{}", step.name);
            assert!(!is_above(&step.name), "{} is there twice", step.name);
        }
    }

    #[test]
    fn the_three_runs_have_every_kind_of_check_and_the_full_run_has_all_steps() {
        let short = chosen("").unwrap();
        assert_eq!(short.join(" "), "fmt tidy docs unit-build doctests readme unit");
        assert_eq!(
            chosen("--gate").unwrap().join(" "),
            "sim-build dev-build clippy lint core-clients console-unit core-compat core-upstream seeds"
        );
        let extended = chosen("--extended").unwrap();
        let expected = "unit-in-depth server-in-depth tools tools-doctests alerts systemd sim sim-upstream crash console \
                        compat upstream operators";
        for name in expected.split(' ') {
            assert!(extended.contains(&name), "{name}");
        }
        assert!(!extended.contains(&"mutants"));
        // The second time, Cargo has nothing to build.
        let twice = Vec::from_iter(short.into_iter().filter(|name| extended.contains(name)));
        assert_eq!(twice, ["unit-build"]);
        assert_eq!(chosen("--full").unwrap().len(), STEPS.len());
    }

    #[test]
    fn the_short_run_installs_no_runtime_of_a_client_and_no_browser() {
        let steps = choose(STEPS, &[]).unwrap().steps;
        for tool in steps.iter().flat_map(|step| step.tools) {
            assert!(![JDK, MAVEN, GO, NODE, CHROMIUM].contains(tool), "{}", tool.name);
            assert_eq!(tool.minimum, None, "an older system may lack that {}", tool.name);
        }
    }

    #[test]
    fn only_changed_and_resume_reuse_results_and_they_leave_out_no_step() {
        assert_eq!(choose(STEPS, &[]).unwrap().reuse, Reuse::Nothing);
        assert_eq!(choose(STEPS, &["--full".into()]).unwrap().reuse, Reuse::Nothing);
        assert_eq!(chosen("--changed").unwrap(), chosen("").unwrap());
        assert_eq!(chosen("--full --resume").unwrap(), chosen("--full").unwrap());
    }

    #[test]
    fn a_chosen_step_brings_what_it_needs_and_nothing_else() {
        assert_eq!(chosen("--only tidy").unwrap(), ["tidy"]);
        assert_eq!(
            chosen("--only sim --skip sim-build").unwrap(),
            ["sim-build", "sim"]
        );
        assert_eq!(chosen("--only explore").unwrap(), ["explore"]);
        assert!(!chosen("--extended --skip compat,sim").unwrap().contains(&"sim"));
    }

    #[test]
    fn only_a_step_in_the_background_gives_way_and_only_to_a_clock() {
        let all_of = |only: &str| {
            let steps = choose(STEPS, &["--only".into(), only.into()]).unwrap().steps;
            Vec::from_iter(steps.iter().map(|step| niceness(step, &steps)))
        };
        assert_eq!(all_of("seeds"), [0, 0]);
        assert_eq!(all_of("unit,seeds"), [0, 0, 0, LOWEST_PRIORITY]);
    }

    #[test]
    fn a_failure_drops_the_steps_that_need_it_and_no_other() {
        let mut waiting = Vec::from_iter(STEPS.iter().filter(|step| step.name != "unit-build"));
        let dropped = drop_dependants(STEPS, &mut waiting, "unit-build");
        assert_eq!(
            Vec::from_iter(dropped.iter().map(|step| step.name)),
            ["doctests", "readme", "unit", "server-in-depth", "unit-in-depth"]
        );
        assert!(waiting.iter().any(|step| step.name == "clippy"));
    }

    #[test]
    fn mistakes_on_the_command_line_are_errors() {
        for (line, expected) in [
            ("--only", "which steps"),
            ("--skip nope", "no step `nope`"),
            ("--busy --changed", "results of a quiet run"),
            ("--ful", "unknown argument"),
            ("--gate --extended", "only one of"),
            ("--since", "needs a commit"),
            ("--only fmt --skip fmt", "no step to run"),
        ] {
            assert!(chosen(line).unwrap_err().to_string().contains(expected), "{line}");
        }
    }

    #[test]
    fn every_step_runs_and_no_compiler_beside_a_clock_whichever_ends_first() {
        for stride in 0..STEPS.len() {
            let mut waiting: Vec<&Step> = STEPS.iter().collect();
            let mut running: Vec<&Step> = Vec::new();
            let mut ended = Vec::new();
            for _ in STEPS {
                while let Some(index) = next(&waiting, &running) {
                    let step = waiting.remove(index);
                    assert!(step.needs.iter().all(|name| ended.contains(name)));
                    assert!(
                        running
                            .iter()
                            .all(|other| other.lock.is_none() || other.lock != step.lock)
                    );
                    running.push(step);
                }
                let count = |phase| running.iter().filter(|step| step.phase == phase).count();
                let phases = [Phase::Compile, Phase::Clock, Phase::Install].map(count);
                assert!(
                    phases.iter().filter(|steps| **steps > 0).count() <= 1,
                    "{phases:?}"
                );
                assert!(count(Phase::Clock) <= CLOCKS_MAX);
                ended.push(running.remove(stride % running.len()).name);
            }
            assert!(waiting.is_empty() && running.is_empty());
        }
    }
}
