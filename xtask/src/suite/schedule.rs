//! Decides which steps run, and which may start next. Starts no process.

use anyhow::{Result, bail};

use super::steps::{Depth, Load, Step, Suite};
use crate::results::Reuse;

/// At most this many timing-sensitive steps run at once. More would take CPU time from each other, which
/// priorities cannot prevent.
const TIMED_MAX: usize = 2;

/// The command line of `cargo xtask test`.
#[derive(Debug)]
pub(super) struct Choice<'a> {
    pub(super) depth: Depth,
    pub(super) is_listing: bool,
    pub(super) reuse: Reuse,
    pub(super) keeps_going: bool,
    /// Whether busy loops run beside the tests.
    pub(super) is_busy: bool,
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
    let (mut chosen, mut named): (Vec<&Step>, _) = (table.iter().collect(), Vec::new());
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--full" => depth = Depth::Full,
            "--extended" => suite = Suite::Extended,
            "--list" => is_listing = true,
            "--changed" => reuse = Reuse::Changed,
            "--resume" => reuse = Reuse::Resume,
            "--keep-going" => keeps_going = true,
            "--busy" => is_busy = true,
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
    let is_open = |name: &&str| waiting.iter().chain(running).any(|step| step.name == *name);
    let timed = running.iter().filter(|step| step.load == Load::Timed).count();
    waiting.iter().position(|step| {
        !step.needs.iter().chain(step.after).any(is_open) && (step.load != Load::Timed || timed < TIMED_MAX)
    })
}

/// Returns the nice value of a step. It gives way only if a timed step of this run can run beside it; otherwise it
/// would only lose CPU time to the machine's other work.
pub(super) fn niceness(step: &Step, chosen: &[&Step]) -> i32 {
    let can_overlap = |other: &&Step| other.load == Load::Timed && !other.needs.contains(&step.name);
    if chosen.iter().any(can_overlap) {
        step.load.niceness()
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
            assert!(step.needs.iter().chain(step.after).all(is_above), "{}", step.name);
            assert!(!is_above(&step.name), "{} is there twice", step.name);
        }
    }

    #[test]
    fn the_default_run_has_every_kind_of_check_and_the_full_run_has_all_steps() {
        let short = chosen("").unwrap();
        assert_eq!(short, ["fmt", "tidy", "unit-build", "docs", "readme", "unit"]);
        let extended = chosen("--extended").unwrap();
        for name in
            "clippy lint unit-in-depth tools alerts systemd sim sim-upstream crash console compat upstream"
                .split(' ')
        {
            assert!(extended.contains(&name), "{name}");
        }
        assert!(extended.contains(&"server-in-depth") && !extended.contains(&"mutants"));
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
        assert_eq!(chosen("--only sim --skip build").unwrap(), ["build", "sim"]);
        assert_eq!(chosen("--only explore").unwrap(), ["explore"]);
        assert!(!chosen("--extended --skip compat,sim").unwrap().contains(&"sim"));
    }

    #[test]
    fn a_build_gives_way_only_to_timed_steps_that_can_run_beside_it() {
        let of_first = |only: &str| {
            let steps = choose(STEPS, &["--only".into(), only.into()]).unwrap().steps;
            niceness(steps[0], &steps)
        };
        assert_eq!(of_first("clippy"), 0);
        assert_eq!(of_first("unit"), 0);
        assert!(of_first("unit,crash") > 0);
    }

    #[test]
    fn a_failure_drops_the_steps_that_need_it_but_not_those_that_only_come_after_it() {
        let mut waiting = Vec::from_iter(STEPS.iter().filter(|step| step.name != "unit-build"));
        let dropped = drop_dependants(STEPS, &mut waiting, "unit-build");
        assert_eq!(
            Vec::from_iter(dropped.iter().map(|step| step.name)),
            ["readme", "unit", "unit-in-depth", "server-in-depth"]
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
            ("--only fmt --skip fmt", "no step to run"),
        ] {
            assert!(chosen(line).unwrap_err().to_string().contains(expected), "{line}");
        }
    }

    #[test]
    fn every_step_runs_in_order_and_within_the_limit_whichever_ends_first() {
        for stride in 0..STEPS.len() {
            let mut waiting: Vec<&Step> = STEPS.iter().collect();
            let (mut running, mut ended) = (Vec::new(), Vec::new());
            for _ in STEPS {
                while let Some(index) = next(&waiting, &running) {
                    let step = waiting.remove(index);
                    assert!(
                        step.needs
                            .iter()
                            .chain(step.after)
                            .all(|name| ended.contains(name))
                    );
                    running.push(step);
                }
                assert!(running.iter().filter(|step| step.load == Load::Timed).count() <= TIMED_MAX);
                ended.push(running.remove(stride % running.len()).name);
            }
            assert!(waiting.is_empty() && running.is_empty());
        }
    }
}
