//! The command line of `anabranch-sim`.

use anabranch_sim::declaration::Declaration;
use anabranch_sim::focus::Focus;
use anabranch_sim::oracle::sets::Set;
use anabranch_sim::plan::{Backend, Layout, tenants};
use anabranch_sim::twins::Draws;
use anabranch_sim::world::Keep;
use anabranch_sim::{Outcome, Run};
use clap::Parser;

/// Runs brokers, clients and faults from seeds, and checks every invariant.
#[derive(Debug, Parser)]
pub(crate) struct Args {
    /// How many seeds to run [default: 200; with mutants 3000, of which each needs as many as it takes].
    #[arg(long)]
    pub(crate) seeds: Option<u64>,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    pub(crate) first: u64,
    /// Runs every seed whose number is a multiple of this twice, and compares the traces; 0 for none.
    #[arg(long, default_value_t = 20)]
    pub(crate) twice: u64,
    /// Runs only seeds that have this focus, so many of them.
    #[arg(long)]
    pub(crate) focus: Option<Focus>,
    /// Runs only seeds that set `elastic.order` in this way, so many of them.
    #[arg(long, conflicts_with = "focus")]
    pub(crate) declaration: Option<Declaration>,
    /// Adds 10^12 to the seeds. From there on all groups have an ordering key, also with --share.
    #[arg(long, conflicts_with_all = ["letters", "placement", "twins"])]
    pub(crate) order_by: bool,
    /// Runs only seeds in which an operator suspends and limits groups, so many of them.
    #[arg(long, conflicts_with_all = ["focus", "share", "letters", "placement", "twins"])]
    pub(crate) braked: bool,
    /// Runs only seeds in which an operator defers backlogs, so many of them.
    #[arg(long, conflicts_with_all = ["focus", "share", "letters", "placement", "twins"])]
    pub(crate) deferred: bool,
    /// Runs only seeds with rare records without a key and batches that cannot be opened, so many of them.
    #[arg(long, conflicts_with_all = ["focus", "share", "letters", "placement", "twins"])]
    pub(crate) barriers: bool,
    /// Adds 2 * 10^12 to the seeds, and runs only those with loud keys, keepers, or brakes on keys and partitions.
    #[arg(long, conflicts_with_all = ["order_by", "share", "letters", "placement", "twins"])]
    pub(crate) tenants: bool,
    /// Runs the seeds in upstream mode, in front of a model Kafka.
    #[arg(long)]
    pub(crate) upstream: bool,
    /// With --upstream, runs two fixed shards instead of the default layout.
    #[arg(long, requires = "upstream")]
    pub(crate) fixed_shards: bool,
    /// Runs a share group instead of consumer groups; with --mutants, breaks its rules.
    #[arg(long, conflicts_with_all = ["focus", "declaration", "trace", "mutant", "twice", "jobs"])]
    pub(crate) share: bool,
    /// Runs a consumer group with a dead-letter topic, whose members fail at some records.
    #[arg(long, conflicts_with_all = ["share", "upstream", "focus", "declaration", "mutants", "mutant", "twice", "jobs"])]
    pub(crate) letters: bool,
    /// Runs nodes that share topics and groups by a directory; with --mutants, breaks the rules of a move.
    #[arg(long, conflicts_with_all = ["share", "letters", "upstream", "focus", "declaration", "trace", "mutant", "twice", "jobs"])]
    pub(crate) placement: bool,
    /// Runs an application without faults, with `elastic.mode=off` and with splitting, and compares the two.
    #[arg(long, conflicts_with_all = ["share", "letters", "placement", "upstream", "focus", "declaration", "mutants", "mutant", "twice"])]
    pub(crate) twins: bool,
    /// With --twins, runs this named application or `all`, by default with its own seeds.
    #[arg(long, value_name = "NAME", requires = "twins")]
    pub(crate) case: Option<String>,
    /// With --twins, draws only short incidents in which rebalances cost little, as --advise always does.
    #[arg(long, requires = "twins", conflicts_with = "case")]
    pub(crate) basic: bool,
    /// With --twins, draws keys that fail, and members that go back to them.
    #[arg(long, requires = "twins", conflicts_with_all = ["case", "basic", "advise"])]
    pub(crate) failing: bool,
    /// With --twins, sets this for the elastic twin's group, or else for both brokers. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", requires = "twins", conflicts_with = "advise")]
    pub(crate) set: Vec<anabranch_sim::twins::Setting>,
    /// With --twins, requires only the oracles that forbid harm, of every seed.
    #[arg(long, requires = "twins")]
    pub(crate) no_harm: bool,
    /// With --twins, writes all failing seeds of each oracle to this file, as tab-separated values.
    #[arg(long, value_name = "FILE", requires = "twins", conflicts_with = "advise")]
    pub(crate) failures: Option<std::path::PathBuf>,
    /// With --twins, checks the verdicts of `anabranch advise` against the off twin and the ideal.
    #[arg(long, requires = "twins", conflicts_with_all = ["no_harm", "jobs"])]
    pub(crate) advise: bool,
    /// Does not hold the exemptions against their ceilings, for which a small sample has too few seeds.
    #[arg(long, conflicts_with_all = ["share", "letters", "placement", "twins"])]
    pub(crate) skip_ceilings: bool,
    /// Runs the seeds that are listed as failing, and fails if one of them no longer shows its violation.
    #[arg(long, exclusive = true)]
    pub(crate) known: bool,
    /// Prints the hashes of the events and decisions of fixed sets of seeds, by which two builds are compared.
    #[arg(long, exclusive = true)]
    pub(crate) fingerprint: bool,
    /// Prints the whole trace of each run.
    #[arg(long)]
    pub(crate) trace: bool,
    /// How many seeds are run at a time; 0 for as many as there are processors.
    #[arg(long, default_value_t = 0)]
    pub(crate) jobs: usize,
    /// Goes on after a violation and counts them all; with mutants, runs all seeds and tells in how many each is noticed.
    #[arg(long)]
    pub(crate) keep_going: bool,
    /// Breaks each rule of divided cursors and of upstream mode in turn, on up to so many seeds, and fails if no oracle notices.
    #[arg(long)]
    pub(crate) mutants: bool,
    /// Only this one of them.
    #[arg(long, value_name = "NAME")]
    pub(crate) mutant: Option<String>,
}

impl Args {
    /// Adds to the first seed what `--order-by` and `--tenants` ask for.
    pub(crate) fn with_seeds_moved(mut self) -> Self {
        if self.order_by {
            self.first = self.first.saturating_add(anabranch_sim::entity::FIRST_SEED);
        }
        if self.tenants {
            self.first = self.first.saturating_add(tenants::FIRST_SEED);
        }
        self
    }

    pub(crate) fn twins(&self) -> anabranch_sim::twins::Options<'_> {
        anabranch_sim::twins::Options {
            seeds: self.first..self.first.saturating_add(self.seeds()),
            case: self.case.as_deref(),
            has_default_seeds: self.seeds.is_none() && self.first == 1,
            draws: match (self.basic, self.failing) {
                (true, _) => Draws::Basic,
                (_, true) => Draws::Failing,
                _ => Draws::Full,
            },
            settings: &self.set,
            failures: self.failures.as_deref(),
            is_harm_only: self.no_harm,
            is_traced: self.trace,
            jobs: self.jobs(),
        }
    }

    pub(crate) fn seeds(&self) -> u64 {
        if self.case.is_some() {
            return self.seeds.unwrap_or(1);
        }
        let breaks = self.mutants || self.mutant.is_some();
        self.seeds.unwrap_or(if breaks { 3_000 } else { 200 })
    }

    /// Returns the set that the flags pick, or `None` if it has no ceilings.
    pub(crate) fn set_with_ceilings(&self) -> Option<Set> {
        if self.focus.is_some() || self.declaration.is_some() || self.braked {
            return None;
        }
        match (self.tenants, self.deferred, self.barriers) {
            (false, false, false) => Some(Set::Ordinary),
            (true, false, false) => Some(Set::Tenants),
            (false, true, false) => Some(Set::Deferred),
            (false, false, true) => Some(Set::Barriers),
            _ => None,
        }
    }

    pub(crate) fn backend(&self) -> Backend {
        match (self.upstream, self.fixed_shards) {
            (false, _) => Backend::Embedded,
            (true, false) => Backend::Upstream(Layout::Spread),
            (true, true) => Backend::Upstream(Layout::Fixed),
        }
    }

    pub(crate) fn run(&self, seed: u64, keep: Keep) -> Outcome {
        match self.backend() {
            Backend::Embedded => Run::new(seed, keep).finish(),
            Backend::Upstream(layout) => Run::upstream(seed, layout, keep, None).finish(),
        }
    }

    pub(crate) fn jobs(&self) -> usize {
        match self.jobs {
            0 => std::thread::available_parallelism().map_or(1, usize::from),
            jobs => jobs,
        }
    }
}
