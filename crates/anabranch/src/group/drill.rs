//! `anabranch group drill`: splits a running group, delays its members and moves their keys, beside the
//! application's own test.
//!
//! `steps` has what is done, `session` the requests and the waiting, `progress` the rule for a stall, and
//! `report` the output. The broker treats the group as enabled while requests keep coming, and stores no
//! setting.

mod progress;
mod report;
mod session;
mod steps;

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use self::report::Report;
use self::session::Session;
use super::connector;
use crate::client::AdminUrl;
use crate::failure::{Failure, Outcome, reason};
use crate::output::{self, Format};

const WARNING: &str = "A drill is for staging and CI. It splits the group whatever its settings say, delays records, and makes \
    offsets rise and fall. An application that fails the safety checklist can lose or corrupt data for good.";

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The group. It needs two or more members, and a steady stream of records with many keys.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// Reject commits for one step, so that processed records come again as after a crash. The application
    /// must survive REBALANCE_IN_PROGRESS from a commit.
    #[arg(long)]
    fail_commits: bool,
    /// The order to keep, as for `group enable` [default: the group's, or key].
    #[arg(long, value_parser = ["key", "none"])]
    order: Option<String>,
    /// For a Kafka Connect sink: its connector.class.
    #[arg(long, value_name = "CLASS", value_parser = connector::class)]
    connector: Option<String>,
    /// How long the members work after each step. One is held back eight times as long, and later all four times as long.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = time)]
    step_time: Duration,
    /// The longest wait for members, records, a rebalance or a commit. It must exceed the members' commit
    /// interval.
    #[arg(long, value_name = "TIME", default_value = "75s", value_parser = time)]
    wait: Duration,
}

fn time(text: &str) -> Result<Duration, String> {
    crate::time::duration_within(text, &(500..=3_600_000))
}

pub(super) fn run(url: &AdminUrl, args: &Args, format: Format) -> Outcome {
    if let Some(class) = &args.connector {
        connector::check_possible(class)?;
    }
    let api = url.open()?;
    if !args.yes {
        confirm(&args.group, api.base())?;
    }
    let mut session = Session::open(&api, args, format)?;
    let mut report = Report::new(&args.group, url.broker_flags() + &url.listener_flag(), format);
    let mut has_stopped = false;
    for step in &steps::STEPS {
        let began = Instant::now();
        let result = (!has_stopped).then(|| (step.run)(&mut session));
        has_stopped = !matches!(result, Some(Ok(_)));
        report.add(step, result, began.elapsed())?;
    }
    report.unsplit = session.close();
    report.overtaken_commits = session.status.overtaken_commits;
    report.finish(session.into_findings())
}

fn confirm(group: &str, broker: &str) -> Outcome {
    if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
        return Err(
            Failure::usage("a drill needs a confirmation, and there is no terminal to ask at")
                .hint(format!("--yes confirms it. {WARNING}")),
        );
    }
    output::say(WARNING);
    output::say(&format!("Drill group \"{group}\" at {broker}? [y/N]"));
    let mut line = String::new();
    std::io::stdin()
        .read_line(&mut line)
        .map_err(|error| Failure::failed(format!("cannot read the confirmation: {}", reason(&error))))?;
    match line.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::failed(
            "the drill was not confirmed, and nothing was changed",
        )),
    }
}
