//! `anabranch group suspend`, `continue` and `limit`: slow a group down or stop it while its members run.

use std::time::{Duration, Instant};

use anabranch_core::group::Brakes;
use anabranch_server::admin::model::{GroupBrakes, GroupLimits, NewLimit};

use crate::client::{AdminApi, AdminUrl, ConfigChange, ConfigOwner};
use crate::failure::{Exit, Failure, Outcome};
use crate::number::number;
use crate::output::{self, Format};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How often the members that a suspension waits for are named.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
pub(super) struct SuspendArgs {
    /// The group.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// How long to wait until all members have stopped. The suspension stays in force afterwards.
    #[arg(long, value_name = "TIME", default_value = "6m", value_parser = crate::time::parse_duration_ms)]
    wait: u64,
}

#[derive(Debug, clap::Args)]
pub(super) struct LimitArgs {
    /// The group. It need not exist yet. Without a flag, its brakes are shown.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// The most records that all members get in a second together, or `none`. Members that have prefetched far more revoke their partitions once.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = |text: &str| new_limit(text, i32::MAX as u64))]
    records_per_second: Option<NewLimit>,
    /// The most members that share one partition, or `none` for the topic's value. The slices of further members merge.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = |text: &str| new_limit(text, 4_096))]
    slices_max: Option<NewLimit>,
}

fn new_limit(text: &str, most: u64) -> Result<NewLimit, String> {
    let limit = (text != "none").then(|| number("`none`, or a whole number", 1..=most)(text));
    limit.transpose().map(NewLimit)
}

pub(super) fn suspend(url: &AdminUrl, args: &SuspendArgs, format: Format) -> Outcome {
    let mut api = url.open()?;
    let brakes = match api.brake(&args.group, "suspend", &GroupLimits::default()) {
        // A mistyped name must not pass for a group that has stopped.
        Err(failure) if failure.exit == Exit::NotFound => {
            return Err(failure.hint(format!(
                "`anabranch group list` shows all groups. For one whose members have yet to connect here, set {}=true with `anabranch group config`",
                Brakes::SUSPENDED
            )));
        }
        result => result?,
    };
    print(
        &await_stop(&api, brakes, Duration::from_millis(args.wait), format)?,
        format,
    )
}

fn await_stop(
    api: &AdminApi,
    mut brakes: GroupBrakes,
    wait: Duration,
    format: Format,
) -> Outcome<GroupBrakes> {
    let began = Instant::now();
    let mut noted = began;
    while !brakes.stopped {
        let group = &brakes.group;
        if !brakes.suspended {
            return Err(Failure::failed(format!(
                "group \"{group}\" was continued before it had stopped"
            )));
        }
        let why = brakes.obstacle.clone().unwrap_or_else(|| {
            format!(
                "these members have yet to revoke: {}",
                brakes.stopping_members.join(", ")
            )
        });
        if began.elapsed() >= wait {
            return Err(
                Failure::failed(format!("group \"{group}\" has not stopped yet; {why}")).hint(
                    "the suspension stays in force; restart members that no longer poll, and run this again",
                ),
            );
        }
        if noted.elapsed() >= NOTE_INTERVAL {
            output::note(&why, format);
            noted = Instant::now();
        }
        std::thread::sleep(POLL_INTERVAL);
        brakes = api.brakes(group)?;
    }
    Ok(brakes)
}

pub(super) fn end_suspension(url: &AdminUrl, group: &str, format: Format) -> Outcome {
    print(
        &url.open()?.brake(group, "continue", &GroupLimits::default())?,
        format,
    )
}

pub(super) fn limit(url: &AdminUrl, args: &LimitArgs, format: Format) -> Outcome {
    let mut api = url.open()?;
    let mut limits = GroupLimits::default();
    limits.records_per_second = args.records_per_second;
    limits.slices_max = args.slices_max;
    if limits == GroupLimits::default() {
        return print(&api.brakes(&args.group)?, format);
    }
    let brakes = match api.brake(&args.group, "limit", &limits) {
        Err(failure) if failure.exit == Exit::NotFound => {
            limit_in_advance(url, &args.group, &limits, format)?
        }
        result => result?,
    };
    print(&brakes, format)
}

/// Stores the limits of a group that the broker does not serve yet.
fn limit_in_advance(
    url: &AdminUrl,
    group: &str,
    limits: &GroupLimits,
    format: Format,
) -> Outcome<GroupBrakes> {
    let admin = url.connect_broker(false)?;
    if super::find(&admin, group)?.is_some_and(|found| !found.members.is_empty()) {
        return Err(Failure::failed(format!(
            "group \"{group}\" cannot be limited: its members do not connect through this node"
        ))
        .hint("point their bootstrap.servers at the node first"));
    }
    let changes = Vec::from_iter(limits.settings().into_iter().map(|(name, value)| ConfigChange {
        name: name.to_owned(),
        value,
    }));
    admin
        .alter_configs_of(ConfigOwner::Group(group), &changes)?
        .map_err(|error| error.failure(&format!("limit group \"{group}\"")))?;
    output::note(
        &format!("there is no group \"{group}\" here yet; these limits apply once there is"),
        format,
    );
    let mut brakes = GroupBrakes::default();
    group.clone_into(&mut brakes.group);
    brakes.records_per_second = limits.records_per_second.and_then(|limit| limit.0);
    brakes.slices_max = limits.slices_max.and_then(|limit| limit.0);
    Ok(brakes)
}

fn print(brakes: &GroupBrakes, format: Format) -> Outcome {
    if format == Format::Json {
        return output::print_json(brakes);
    }
    let group = &brakes.group;
    let id = output::argument(group);
    let mut lines = vec![if brakes.stopped {
        format!(
            "Group {group} is suspended. `anabranch group reset` changes its offsets, and `anabranch group continue {id}` lets it work again."
        )
    } else if brakes.suspended {
        format!("Group {group} is being suspended.")
    } else {
        format!("Group {group} is not suspended.")
    }];
    let shown = |limit: Option<u64>, none: &str| {
        limit.map_or_else(|| none.to_owned(), |most| format!("at most {most}"))
    };
    lines.push(format!(
        "Records a second: {}.",
        shown(brakes.records_per_second, "no limit")
    ));
    lines.push(format!(
        "Members for a partition: {}.",
        shown(brakes.slices_max, "as the topic allows")
    ));
    lines.extend(
        brakes
            .obstacle
            .iter()
            .map(|why| format!("This does not hold in full yet: {why}.")),
    );
    lines
        .iter()
        .try_for_each(|line| output::print(&output::line(line)))
}
