//! The seeds that the steps of `cargo xtask test` give the simulator.

use anyhow::Result;

use super::definition::Depth;
use crate::programs::{Build, SIMULATOR};
use crate::step::run;

/// Full draws of busy groups in which short responses have delayed a burst.
const ONCE_DELAYED: [&str; 2] = ["72001288", "72001725"];

/// Basic twin seeds in which the broker has disturbed a healthy group, or made one slower.
const ONCE_HARMED: [&str; 9] = [
    "58000110", "58000133", "58000186", "58000259", "58000362", "58000409", "58000451", "58000520",
    "58000557",
];

/// Twins with failing keys in which a healthy partition has waited, a key has stayed, or a commit has passed its record.
const ONCE_STALLED: [&str; 8] = ["18", "40", "72", "79", "84", "92", "112", "128"];

/// Seeds that have shown a bug. A change of the plan gives them other runs.
const ONCE_FAILED: [&str; 12] = [
    "1000000001091",
    "121100377",
    "123100324",
    "120314798",
    "132505215",
    "176000023",
    "2000174000644",
    "2000182000254",
    "2000182000498",
    "2000191000008",
    "2000191000236",
    "2000191000849",
];
const ONCE_FAILED_UPSTREAM: [&str; 14] = [
    "121200019",
    "120403929",
    "129300403",
    "129300585",
    "129400679",
    "130300186",
    "130301258",
    "130306350",
    "130309899",
    "131303409",
    "2000131200513",
    "2000175000001",
    "2000190000262",
    "2000190002240",
];

/// Placement seeds in which a node's hindrance ends just before the first check, or leaves a move between the others.
const LATE_HINDRANCES: [&str; 3] = ["323", "361", "935"];

/// The gate's sample: the flags of each set, and how many of its first seeds are run. The extended run has these seeds too.
const SAMPLE: [(&[&str], &str); 12] = [
    (&["--skip-ceilings"], "250"),
    (&["--skip-ceilings", "--order-by"], "30"),
    (&["--skip-ceilings", "--tenants"], "30"),
    (&["--skip-ceilings", "--upstream"], "100"),
    (&["--skip-ceilings", "--upstream", "--fixed-shards"], "20"),
    (&["--skip-ceilings", "--upstream", "--order-by"], "15"),
    (&["--skip-ceilings", "--upstream", "--tenants"], "15"),
    (&["--share"], "60"),
    (&["--share", "--upstream"], "20"),
    (&["--letters"], "30"),
    (&["--placement"], "20"),
    (&["--twins", "--basic", "--no-harm"], "10"),
];

/// Runs the gate's seeds: a sample of each set, the seeds that have failed or are listed as failing, and the named twins.
pub(super) fn sample() -> Result<()> {
    for (flags, seeds) in SAMPLE {
        simulate(&[flags, &["--seeds", seeds]].concat())?;
    }
    let singles: [(&[&str], &[&str]); 6] = [
        (&["--skip-ceilings"], &ONCE_FAILED),
        (&["--skip-ceilings", "--upstream"], &ONCE_FAILED_UPSTREAM),
        (&["--placement"], &LATE_HINDRANCES),
        (&["--twins", "--basic", "--no-harm"], &ONCE_HARMED),
        (&["--twins", "--no-harm"], &ONCE_DELAYED),
        (&["--twins", "--failing"], &ONCE_STALLED),
    ];
    for (flags, seeds) in singles {
        for seed in seeds {
            simulate(&[flags, &["--first", seed, "--seeds", "1"]].concat())?;
        }
    }
    simulate(&["--known"])?;
    simulate(&["--twins", "--case", "all"])
}

/// Runs the twins, and brokers on their own log.
pub(super) fn own_log(depth: Depth) -> Result<()> {
    simulate(&["--letters", "--seeds", depth.pick("100", "750")])?;
    simulate(&["--twins", "--basic", "--no-harm", "--seeds", "60"])?;
    // The seeds between these ranges come to harm. Two have a database that slows down under contention. In 72000020
    // records are deleted above the committed offsets, and only the off twin's clients have fetched them by then.
    for (first, seeds) in [("72000001", "17"), ("72000019", "1"), ("72000022", "19")] {
        simulate(&["--twins", "--no-harm", "--first", first, "--seeds", seeds])?;
    }
    simulate(&["--twins", "--advise", "--seeds", "40"])?;
    simulate(&["--seeds", depth.pick("2000", "10000")])?;
    simulate(&["--order-by", "--seeds", depth.pick("150", "1000")])?;
    for set in ["--tenants", "--deferred", "--barriers"] {
        simulate(&[set, "--seeds", depth.pick("200", "1000")])?;
    }
    simulate(&["--order-by", "--share", "--seeds", depth.pick("40", "1000")])?;
    simulate(&["--share", "--seeds", depth.pick("300", "10000")])
}

/// Runs nodes in front of the model Kafka.
pub(super) fn upstream(depth: Depth) -> Result<()> {
    simulate(&["--upstream", "--seeds", depth.pick("500", "1000")])?;
    simulate(&[
        "--upstream",
        "--fixed-shards",
        "--seeds",
        depth.pick("200", "1000"),
    ])?;
    let seeds = depth.pick("60", "2000");
    simulate(&["--order-by", "--upstream", "--seeds", depth.pick("50", "1000")])?;
    for set in ["--tenants", "--deferred", "--barriers"] {
        simulate(&[set, "--upstream", "--seeds", depth.pick("80", "500")])?;
    }
    simulate(&["--share", "--upstream", "--seeds", seeds])?;
    simulate(&["--share", "--upstream", "--fixed-shards", "--seeds", seeds])?;
    simulate(&["--placement", "--seeds", depth.pick("50", "1000")])
}

/// Runs the planted faults.
pub(super) fn mutants() -> Result<()> {
    simulate(&["--share", "--mutants"])?;
    simulate(&["--share", "--upstream", "--mutants"])?;
    simulate(&["--placement", "--mutants"])?;
    // The planted faults of the exploration are left to `explore`.
    simulate(&["--mutants"])
}

/// Runs the simulator of the test build, so with assertions at either depth.
fn simulate(args: &[&str]) -> Result<()> {
    run(&Build::Test.path(SIMULATOR), args)
}
