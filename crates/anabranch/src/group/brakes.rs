//! `anabranch group suspend`, `continue` and `limit`: slow a group down or stop it while its members run.

use std::time::{Duration, Instant};

use anabranch_core::group::Brakes;
use anabranch_server::admin::model::{GroupBrakes, GroupLimits, NewLimit};
use anabranch_wire::ErrorCode;

use super::waiting::{MAY_BE_STORED, Wait, unless_rejected, with_in_force};
use crate::client::{Admin, AdminUrl, ApiError, ConfigChange, ConfigOwner};
use crate::failure::{Exit, Failure, Outcome};
use crate::number::number;
use crate::output::{self, Format};

/// A request that fails later than this has had a connection.
const CONNECT_TIME: Duration = Duration::from_secs(5);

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
    /// How long to wait until a node applies the rate limit in full. The limit stays in force afterwards.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = crate::time::parse_duration_ms)]
    wait: u64,
}

fn new_limit(text: &str, most: u64) -> Result<NewLimit, String> {
    let limit = (text != "none").then(|| number("`none`, or a whole number", 1..=most)(text));
    limit.transpose().map(NewLimit)
}

pub(super) fn suspend(url: &AdminUrl, args: &SuspendArgs, format: Format) -> Outcome {
    let group = &args.group;
    let api = url.open()?;
    let began = Instant::now();
    let limit = Duration::from_millis(args.wait);
    let storing = Wait {
        url,
        limit,
        in_force: MAY_BE_STORED,
        format,
    };
    let mut was_reached = false;
    let response = storing.until(api.clone(), |api, _| {
        let response = api.clone().brake(group, "suspend", &GroupLimits::default());
        // A broker that is down from the start fails the command at once.
        was_reached |= began.elapsed() > CONNECT_TIME
            || response
                .as_ref()
                .is_err_and(|failure| failure.exit != Exit::Unreachable);
        match response {
            Err(failure) if failure.is_transient && was_reached => Err(failure),
            response => Ok(Some(response)),
        }
    })?;
    let stored = match response {
        // A mistyped name must not pass for a group that has stopped.
        Err(failure) if failure.exit == Exit::NotFound => {
            return Err(failure.hint(format!(
                "`anabranch group list` shows all groups. For one whose members have yet to connect here, set {}=true with `anabranch group config`",
                Brakes::SUSPENDED
            )));
        }
        result => result.map_err(unless_rejected)?,
    };
    let wait = Wait {
        limit: limit.saturating_sub(began.elapsed()),
        in_force: "the suspension stays in force",
        ..storing
    };
    let mut first = Some(stored);
    let mut noted = Instant::now();
    let brakes = wait.until(api, |api, is_over| {
        let brakes = first.take().map_or_else(|| api.brakes(group), Ok)?;
        if brakes.stopped || !brakes.suspended || is_over {
            return Ok(Some(brakes));
        }
        if noted.elapsed() >= NOTE_INTERVAL {
            output::note(&brakes.why_not_stopped(), format);
            noted = Instant::now();
        }
        Ok(None)
    })?;
    if !brakes.suspended {
        return Err(Failure::failed(format!(
            "group \"{group}\" was continued before it had stopped"
        )));
    }
    if !brakes.stopped {
        let failure = Failure::failed(format!(
            "group \"{group}\" has not stopped yet; {}",
            brakes.why_not_stopped()
        ));
        let failure = failure.hint("restart members that no longer poll, and run this again");
        return Err(with_in_force(failure, wait.in_force));
    }
    print(&brakes, format)
}

pub(super) fn end_suspension(url: &AdminUrl, group: &str, format: Format) -> Outcome {
    let brakes = url.open()?.brake(group, "continue", &GroupLimits::default());
    print(&brakes.map_err(unless_rejected)?, format)
}

pub(super) fn limit(url: &AdminUrl, args: &LimitArgs, format: Format) -> Outcome {
    let group = &args.group;
    let mut api = url.open()?;
    let limits = GroupLimits {
        records_per_second: args.records_per_second,
        slices_max: args.slices_max,
    };
    if limits == GroupLimits::default() {
        return print(&api.brakes(group)?, format);
    }
    let stored = match api.brake(group, "limit", &limits) {
        Err(failure) if failure.exit == Exit::NotFound => {
            return print(&limit_in_advance(url, group, &limits, format)?, format);
        }
        result => result.map_err(unless_rejected)?,
    };
    if !stored.limit_pending || limits.records_per_second.is_none() {
        return print(&stored, format);
    }
    let why = stored.obstacle.as_deref().unwrap_or_default();
    output::note(&format!("the limit is stored; waiting, since {why}"), format);
    let wait = Wait {
        url,
        limit: Duration::from_millis(args.wait),
        in_force: "the limit stays in force",
        format,
    };
    let latest = wait.until(api, |api, is_over| {
        Ok(Some(api.brakes(group)?).filter(|brakes| !brakes.limit_pending || is_over))
    });
    // The limit is stored, which is what the exit code has always said.
    print(&latest.unwrap_or(stored), format)
}

/// Returns the failure to delete a group that has no members, if a node has locked it for its suspension.
pub(super) fn locked_failure(admin: &Admin, group: &str, error: &ApiError) -> Option<Failure> {
    if !error.is(ErrorCode::NonEmptyGroup) {
        return None;
    }
    let settings = admin.configs_of(ConfigOwner::Group(group)).ok()?.ok()?;
    let is_suspended = settings.iter().any(|setting| {
        setting.name == Brakes::SUSPENDED && setting.value.trim().eq_ignore_ascii_case("true")
    });
    let is_empty = super::find(admin, group)
        .ok()?
        .is_none_or(|found| found.members.is_empty());
    (is_suspended && is_empty).then(|| {
        Failure::failed(format!(
            "cannot delete group \"{group}\": it is suspended, so the node keeps it locked in Kafka"
        ))
        .hint(format!(
            "run `anabranch group continue {}` first",
            output::argument(group)
        ))
    })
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
    Ok(GroupBrakes {
        group: group.to_owned(),
        records_per_second: limits.records_per_second.and_then(|limit| limit.0),
        slices_max: limits.slices_max.and_then(|limit| limit.0),
        ..GroupBrakes::default()
    })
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
