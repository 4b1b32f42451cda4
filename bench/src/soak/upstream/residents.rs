//! The groups that have members for the whole run: busy ones, and one that is idle for longer than offsets are kept.

use std::path::Path;
use std::thread;
use std::time::Duration;

use anabranch_testkit::clean_command;
use anyhow::{Context, Result, ensure};

use crate::drive::admin::Admin;
use crate::elastic::backlog::{Backlog, Keys};
use crate::elastic::crew::{Crew, Job, Protocol};
use crate::soak::side_by_side;
use crate::soak::workloads::{Cycle, MEMBERS};

/// A group, which reads one partition of the topic of its name.
struct Plan {
    name: &'static str,
    protocol: Protocol,
    /// The flags of `group enable`; `None` if only the nodes' setting enables the group.
    flags: Option<&'static [&'static str]>,
    /// It gets a burst in one of so many cycles.
    burst_every: usize,
    /// Whether a member is replaced during each burst.
    is_deployed: bool,
}

const PLANS: [Plan; 4] = [
    Plan {
        name: "eager",
        protocol: Protocol::Eager,
        flags: None,
        burst_every: 1,
        is_deployed: true,
    },
    Plan {
        name: "standing",
        protocol: Protocol::Cooperative,
        flags: Some(&["--standing"]),
        burst_every: 1,
        is_deployed: true,
    },
    Plan {
        name: "unchanged",
        protocol: Protocol::Consumer,
        flags: Some(&[]),
        burst_every: 1,
        is_deployed: false,
    },
    // If its offsets expired, it would read the last burst again.
    Plan {
        name: "idle",
        protocol: Protocol::Consumer,
        flags: Some(&["--standing"]),
        burst_every: 10,
        is_deployed: false,
    },
];

const BURST_RECORDS: u32 = 1_200;
const RECORD_COST: Duration = Duration::from_millis(8);

/// The time from a burst until a member is replaced, by when the partition is mostly split.
const DEPLOY_DELAY: Duration = Duration::from_secs(4);

/// Returns the topics of these groups.
pub(super) fn topics() -> [&'static str; PLANS.len()] {
    PLANS.map(|plan| plan.name)
}

pub(super) struct Residents(Vec<(Plan, Crew)>);

impl Residents {
    /// Creates the topics, enables groups at `node`, and starts the members.
    pub(super) fn start(cycle: &Cycle<'_>, binary: &Path, node: &str) -> Result<Self> {
        let mut admin = Admin::connect(cycle.log_address)?;
        let mut groups = Vec::new();
        for plan in PLANS {
            admin.create_topic(plan.name, 1, &[("retention.ms", "300000")])?;
            if let Some(flags) = plan.flags {
                let output = clean_command(binary)
                    .args(["group", "enable", plan.name, "-b", node])
                    .args(["--admin", &format!("http://{}", cycle.http)])
                    .args(flags)
                    .output()?;
                let errors = String::from_utf8_lossy(&output.stderr);
                ensure!(output.status.success(), "group enable {}: {errors}", plan.name);
            }
            let mut crew = Crew::new(Job {
                address: cycle.address.into(),
                group: plan.name.into(),
                topic: plan.name.into(),
                protocol: plan.protocol,
                cost: RECORD_COST,
                commit_interval: Some(Duration::from_millis(500)),
            });
            for _ in 0..MEMBERS {
                crew.join()?;
            }
            groups.push((plan, crew));
        }
        Ok(Self(groups))
    }

    /// Has the groups work off their bursts, and checks the records. After a takeover all get one, and may repeat some.
    pub(super) fn work(&mut self, cycle: &Cycle<'_>, is_takeover: bool) -> Result<()> {
        let is_due = |plan: &Plan| is_takeover || cycle.number.is_multiple_of(plan.burst_every);
        let due = self.0.iter_mut().filter(|(plan, _)| is_due(plan));
        side_by_side(due, |(plan, crew)| {
            burst(cycle, plan, crew, is_takeover).with_context(|| format!("the group {}", plan.name))
        })
    }
}

fn burst(cycle: &Cycle<'_>, plan: &Plan, crew: &mut Crew, is_takeover: bool) -> Result<()> {
    let backlog = Backlog {
        records_per_batch: 100,
        ..Backlog::new(BURST_RECORDS, Keys::Uniform)
    };
    let expected = crew.delivered() + u64::from(backlog.records);
    let written = backlog.write(cycle.log_address, plan.name)?;
    if plan.is_deployed {
        thread::sleep(DEPLOY_DELAY);
        let newest = crew.join()?;
        crew.leave(newest - MEMBERS as usize)?;
    }
    cycle.await_commits(plan.name, crew, expected)?;
    // As on Kafka, a classic rebalance can reject the commit of a member that revokes.
    let may_repeat = is_takeover || plan.protocol != Protocol::Consumer;
    cycle.check(&written, crew.take_deliveries(), may_repeat)
}
