//! `anabranch group suspend`, `continue` and `limit`: slow a group down or stop it while its members run, or only
//! keys, topics or partitions of it. Each command is one request.

mod parts;
pub(super) mod report;

use std::time::{Duration, Instant};

use anabranch_core::group::Brakes;
use anabranch_server::admin::model::{BrakeTarget, BrakedPart, GroupBrakes, GroupLimits, NewLimit, PartName};
use anabranch_wire::ErrorCode;

use self::parts::PartArgs;
use self::report::print;
use super::waiting::{MAY_BE_STORED, Wait, unless_rejected, with_in_force};
use crate::client::{Admin, AdminApi, AdminUrl, ApiError, ConfigChange, ConfigOwner};
use crate::failure::{Exit, Failure, Outcome};
use crate::number::number;
use crate::output::{self, Format};

/// A request that fails later than this has had a connection.
const CONNECT_TIME: Duration = Duration::from_secs(5);

/// How often the members that a suspension waits for are named.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);

const RESTART_HELPS: &str = "if a member no longer polls, restarting it helps";

#[derive(Debug, clap::Args)]
pub(super) struct SuspendArgs {
    /// The group.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    #[command(flatten)]
    parts: PartArgs,
    /// Suspend a key although no sampled record has it, or other keys would wait with it.
    #[arg(long, requires = "key", conflicts_with = "topic")]
    force: bool,
    /// End the suspension after this time, such as 30m. It replaces an earlier end; without it there is none.
    #[arg(long = "for", value_name = "TIME", value_parser = crate::time::parse_duration_ms)]
    for_ms: Option<u64>,
    /// How long to wait until all members have stopped. The suspension stays in force afterwards.
    #[arg(long, value_name = "TIME", default_value = "6m", value_parser = crate::time::parse_duration_ms)]
    wait: u64,
}

#[derive(Debug, clap::Args)]
pub(super) struct ContinueArgs {
    /// The group. Without a flag, its suspended keys, topics and partitions stay so.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    #[command(flatten)]
    parts: PartArgs,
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
    #[command(flatten)]
    parts: PartArgs,
    /// Limit a key although no sampled record has it, or other keys would be limited with it.
    #[arg(long, requires = "key", conflicts_with = "topic")]
    force: bool,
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
    let parts = args.parts.names();
    let target = BrakeTarget {
        for_ms: args.for_ms,
        ..parts::target(&parts, args.force)
    };
    require_parts(&api, group, &target)?;
    let mut was_reached = false;
    let response = storing.until(api.clone(), |api, _| {
        let response = api.clone().brake(group, "suspend", &target);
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
        Err(failure) if failure.exit == Exit::NotFound && parts.is_empty() => {
            return Err(failure.hint(format!(
                "`anabranch group list` shows all groups. For one whose members have yet to connect here, set {}=true with `anabranch group config`",
                Brakes::SUSPENDED
            )));
        }
        response => print_notes(response, &target, format)?,
    };
    let wait = Wait {
        limit: limit.saturating_sub(began.elapsed()),
        in_force: "the suspension stays in force",
        ..storing
    };
    let notes = stored.notes.clone();
    let mut first = Some(stored);
    let mut noted = Instant::now();
    let brakes = wait.until(api, |api, is_over| {
        let brakes = first.take().map_or_else(|| api.brakes(group), Ok)?;
        match Stopping::of(&brakes, &parts) {
            Stopping::Pending { why, .. } if !is_over => {
                if noted.elapsed() >= NOTE_INTERVAL {
                    output::note(&format!("{why}; {RESTART_HELPS}"), format);
                    noted = Instant::now();
                }
                Ok(None)
            }
            _ => Ok(Some(brakes)),
        }
    })?;
    match Stopping::of(&brakes, &parts) {
        Stopping::Done => print(&GroupBrakes { notes, ..brakes }, url, format),
        Stopping::Continued { subject } => Err(Failure::failed(format!(
            "{subject} was continued before it had stopped"
        ))),
        Stopping::Pending { subject, why } => {
            let failure = Failure::failed(format!("{subject} has not stopped yet; {why}"));
            let failure = failure.hint("restart members that no longer poll, and run this again");
            Err(with_in_force(failure, wait.in_force))
        }
    }
}

/// How far a suspension has come. `subject` names the group or the part.
enum Stopping {
    Done,
    Pending { subject: String, why: String },
    Continued { subject: String },
}

impl Stopping {
    /// Judges these parts, or the whole group if there is none.
    fn of(brakes: &GroupBrakes, parts: &[PartName]) -> Self {
        let group = format!("group \"{}\"", brakes.group);
        if parts.is_empty() && !brakes.suspended {
            return Self::Continued { subject: group };
        }
        if parts.is_empty() && !brakes.stopped {
            return Self::Pending {
                subject: group,
                why: brakes.why_not_stopped(None),
            };
        }
        for name in parts {
            let subject = format!("{} of {group}", name.text());
            // A key whose name is hidden may be this one.
            let may_be_it = |part: &&BrakedPart| {
                part.name == *name || (name.key.is_some() && part.name == PartName::default())
            };
            let suspended = brakes
                .parts
                .iter()
                .filter(may_be_it)
                .filter(|part| part.suspended);
            match suspended.min_by_key(|part| part.stopped) {
                None => return Self::Continued { subject },
                Some(part) if !part.stopped => {
                    let why = brakes.why_not_stopped(Some(part));
                    return Self::Pending { subject, why };
                }
                Some(_) => {}
            }
        }
        Self::Done
    }
}

/// Fails if the broker would not understand a request for these parts.
fn require_parts(api: &AdminApi, group: &str, target: &BrakeTarget) -> Outcome {
    if *target == BrakeTarget::default() {
        return Ok(());
    }
    api.require_part_brakes(group)
}

/// Prints the notes of the response to a change, or says what its failure has left.
fn print_notes(response: Outcome<GroupBrakes>, target: &BrakeTarget, format: Format) -> Outcome<GroupBrakes> {
    let brakes = response.map_err(|failure| {
        if target.parts.is_some() && failure.message.contains("unknown field `parts`") {
            let text = "the broker is older than this command, and takes only one key of text, or one topic";
            return Failure::failed(text).hint("nothing was changed; upgrade it first");
        }
        if failure.message.contains("unknown field `for_ms`") {
            let text = "the broker is older than this command, and ends no suspension by itself";
            return Failure::failed(text).hint("nothing was changed; upgrade it first");
        }
        unless_rejected(failure)
    })?;
    brakes.notes.iter().for_each(|note| output::note(note, format));
    Ok(brakes)
}

pub(super) fn end_suspension(url: &AdminUrl, args: &ContinueArgs, format: Format) -> Outcome {
    let mut api = url.open()?;
    let target = parts::target(&args.parts.names(), false);
    require_parts(&api, &args.group, &target)?;
    let brakes = print_notes(api.brake(&args.group, "continue", &target), &target, format)?;
    print(&brakes, url, format)
}

pub(super) fn limit(url: &AdminUrl, args: &LimitArgs, format: Format) -> Outcome {
    let group = &args.group;
    let parts = args.parts.names();
    if !parts.is_empty() && (args.records_per_second.is_none() || args.slices_max.is_some()) {
        return Err(
            Failure::usage("--key and --topic take --records-per-second, and no --slices-max")
                .hint("without any flag, the command shows all brakes of the group"),
        );
    }
    let api = url.open()?;
    let target = parts::target(&parts, args.force);
    let limits = GroupLimits {
        records_per_second: args.records_per_second,
        slices_max: args.slices_max,
        part: target.part.clone(),
        parts: target.parts.clone(),
        force: target.force,
    };
    if limits == GroupLimits::default() {
        return print(&api.brakes(group)?, url, format);
    }
    require_parts(&api, group, &target)?;
    let stored = match api.clone().brake(group, "limit", &limits) {
        Err(failure) if failure.exit == Exit::NotFound && parts.is_empty() => {
            limit_in_advance(url, group, &limits, format)?
        }
        response => print_notes(response, &target, format)?,
    };
    if !stored.limit_pending || limits.records_per_second.is_none() {
        return print(&stored, url, format);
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
    let notes = stored.notes.clone();
    // The limit is stored, which is what the exit code has always said.
    let latest = latest.unwrap_or(stored);
    print(&GroupBrakes { notes, ..latest }, url, format)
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
    let has_parts = settings
        .iter()
        .any(|setting| [Brakes::KEYS, Brakes::TOPICS].contains(&setting.name.as_str()) && !setting.default);
    let is_empty = super::find(admin, group)
        .ok()?
        .is_none_or(|found| found.members.is_empty());
    let id = output::argument(group);
    let (what, hint) = if is_suspended {
        ("it", format!("run `anabranch group continue {id}` first"))
    } else {
        (
            "a part of it",
            format!("continue that first; `anabranch group limit {id}` lists its brakes"),
        )
    };
    ((is_suspended || has_parts) && is_empty).then(|| {
        Failure::failed(format!(
            "cannot delete group \"{group}\": {what} is suspended, so the node keeps it locked in Kafka"
        ))
        .hint(hint)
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
