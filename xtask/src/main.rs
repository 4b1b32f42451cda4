//! The one entry point for developers: `cargo xtask test | compat | guides | console | crash | soak | faults | kafka | sim | explore | bench | docs`.
//!
//! Every command prints its verdict as the last line and exits non-zero when it fails. `test` runs the checks
//! (xtask/TESTING.md); the others run one part of it, usually longer.

mod checkout;
mod claims;
mod deploy;
mod docs;
mod fuzz;
mod include;
mod install;
mod links;
mod lint;
mod programs;
mod readme;
mod results;
mod setup;
mod site;
mod step;
mod suite;
mod tasks;
mod tidy;
mod tuned;
mod unit;

use std::process::ExitCode;

use results::Pass;

const USAGE: &str = "\
usage: cargo xtask COMMAND [ARGS]

  test     the product's own tests, the README's commands, format and documents; installs what they need
             --gate               the other steps of CI: linters, a sample of seeds, and Java and librdkafka on both back ends
             --extended           the release check: all client libraries, most seeds, the console in a browser,
                                  crash cycles, the tests in depth and those of the tools
             --full               all of those, and the whole client matrix, the chart, rustdoc, fuzzing and the long runs
             --since COMMIT       name the extended steps for the changes since that commit, not since the latest release
             --only STEP[,STEP]   just these steps          --skip STEP[,STEP]   all but these
             --list               names of the steps
             --changed            reuse what has passed with the same inputs; fails on untracked files
             --resume             the same; with --full it needs a clean checkout, and writes the pages of results
             --keep-going         after a failure, run the steps that do not need the failed one
             --busy               after the builds, run three busy loops for each core beside the tests
  compat   real clients against the real binary            (ARGS go to compat/run.py; try --help)
  guides   the programs of docs/standalone/first-split.md, done        (part of compat)
  crash    kill -9 under load, then verify                 (--cycles N, default 100; --seed S)
  faults   the same for upstream mode: nodes, Kafka, network (--rounds N, default 12; try --help)
  soak     servers under changing clients must level off    (--minutes N, default 30; --upstream for two nodes)
  kafka    a real Kafka on loopback, until Ctrl-C           (--brokers N, default 1; --port P, default 19092; --sasl-port P)
  sim      brokers, clients and faults from seeds           (--seeds N, --first S; --upstream, --fixed-shards; --share; --letters; --placement; --mutants; --fingerprint; --tuned for long runs)
  console  the console in a browser                        (--shots FOLDER: pictures of it)
  explore  every order of events of the divided cursor      (--only NAME, --bound STATES, --walks N)
  bench    side by side with Apache Kafka                   (--quick; --only ID,...; --resume; --baseline BINARY)
  docs     generated documents and links                    (--check fails instead of writing; --site DIR builds the manual with mdBook)

compat, guides, console and sim with `--seeds 1` use the unoptimised build, which is the quickest after an edit. crash, faults and
other runs of sim use the test build, which is optimised and has assertions. --optimised asks for that one, --release for the users'.
";

fn main() -> ExitCode {
    let mut args = std::env::args().skip(1);
    let Some(command) = args.next() else {
        return usage();
    };
    let rest: Vec<String> = args.collect();
    let done = match command.as_str() {
        "test" => suite::test(&rest),
        "step" => return exit_code(suite::step(&rest)),
        "test-executable" => return exit_code(unit::executable::run(&rest).map(|()| Pass::Ran)),
        "compat" => tasks::compat(&rest),
        "guides" => tasks::guides(&rest),
        "crash" => tasks::crash(&rest),
        "soak" => tasks::soak(&rest),
        "faults" => tasks::faults(&rest),
        "kafka" => tasks::kafka(&rest),
        "sim" => tasks::sim(&rest),
        "console" => tasks::console(&rest),
        "explore" => tasks::explore(&rest),
        "bench" => tasks::bench(&rest),
        "docs" => docs::run(&rest),
        _ => return usage(),
    };
    match done {
        Ok(verdict) => {
            step::say(&format!("{command}: passed: {verdict}"));
            ExitCode::SUCCESS
        }
        Err(error) => {
            step::say(&format!("{command}: FAILED: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Ends a child process of `test`, which prints the verdict itself.
fn exit_code(result: anyhow::Result<Pass>) -> ExitCode {
    match result {
        Ok(Pass::Ran) => ExitCode::SUCCESS,
        Ok(Pass::Reused) => ExitCode::from(suite::REUSED_EXIT_CODE),
        Err(error) => {
            step::say(&format!("error: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn usage() -> ExitCode {
    step::say(USAGE);
    ExitCode::from(2)
}
