//! `anabranch group defer`: let keepers read a group's new records, while its other members read the backlog.

use std::time::{Duration, Instant};

use anabranch_server::admin::model::{DeferRequest, Deferral};

use super::release::print_lines;
use super::waiting::{Wait, unless_rejected, with_in_force};
use crate::client::{AdminApi, AdminUrl};
use crate::failure::{Exit, Failure, Outcome};
use crate::number::number;
use crate::output::{self, Format, Table};

const EXAMPLES: &str = "\
Examples:
  anabranch group defer alerts --keepers 1              shows the plan
  anabranch group defer alerts --keepers 1 --execute
  anabranch group defer alerts --keepers 2 --execute    one more keeper, and boundaries where they are missing
  anabranch group defer alerts --cancel --execute

A key's new records overtake its backlog, so a plain upsert ends with an old value.
The deferral ends by itself when the backlog is gone.";

const CANCEL_EFFECT: &str = "Each key goes back to one member, so new records wait behind the backlog again. Those that \
    were processed stay ahead of it, and are not repeated. The group stays enabled.";

/// How often the members that the start waits for are named.
const NOTE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// The group. It must be enabled.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// How many members read new records: at most all but one. Repeat the command to change it [default: half of them].
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = number("a whole number of members", 1..=u16::MAX))]
    keepers: Option<u16>,
    /// A partition with less lag is not deferred, and goes whole to a keeper [default: 500].
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = number("a whole number of records", 1..=u64::MAX))]
    min_lag: Option<u64>,
    /// Stop reading new records first. The group stays enabled.
    #[arg(long, conflicts_with_all = ["keepers", "min_lag"])]
    cancel: bool,
    /// Do it. Without this, only the plan is shown.
    #[arg(long)]
    execute: bool,
    /// How long to wait until a node has taken the group from Kafka, and the keepers have their slices.
    #[arg(long, value_name = "TIME", default_value = "6m", value_parser = crate::time::parse_duration_ms)]
    wait: u64,
}

pub(super) fn run(url: &AdminUrl, args: &Args, format: Format) -> Outcome {
    let api = url.open()?;
    let began = Instant::now();
    let time_left = || Duration::from_millis(args.wait).saturating_sub(began.elapsed());
    let mut request = DeferRequest {
        keepers: args.keepers,
        min_lag: args.min_lag,
        cancel: args.cancel,
        execute: false,
    };
    let plan = api.defer(&args.group, request, time_left(), format);
    let plan = plan.map_err(|failure| request_failure(failure, &args.group))?;
    if !args.execute {
        return print_plan(&plan, args, format);
    }
    if !args.cancel {
        output::note(&format!("Warning: {}", plan.warning), format);
    }
    request.execute = true;
    let requested = api.defer(&args.group, request, time_left(), format);
    let requested = requested.map_err(unless_rejected)?;
    if args.cancel {
        return print_cancelled(&requested, format);
    }
    let in_force = format!(
        "the request stays in force; `anabranch group explain {}` shows how far it has come",
        output::argument(&args.group)
    );
    let wait = Wait {
        url,
        limit: time_left(),
        in_force: &in_force,
        format,
    };
    print_running(&await_keepers(api, &wait, requested)?, format)
}

fn request_failure(failure: Failure, group: &str) -> Failure {
    let lacks_route = failure.exit == Exit::NotFound && failure.message == "not found";
    if !lacks_route {
        return failure;
    }
    Failure::failed(format!(
        "group \"{group}\" is served by an older release, which cannot defer"
    ))
    .hint("nothing was changed; upgrade the broker or all nodes, and run `anabranch cluster finalize`")
}

/// Waits until the keepers have their slices. Fails if the start is given up, or the time is over.
fn await_keepers(api: AdminApi, wait: &Wait<'_>, requested: Deferral) -> Outcome<Deferral> {
    let group = requested.group.clone();
    let mut first = Some(requested);
    let mut had_boundaries = false;
    let mut noted = Instant::now();
    let latest = wait.until(api, |api, is_over| {
        let deferral = first.take().map_or_else(|| api.deferral(&group), Ok)?;
        if !deferral.is_pending() || is_over {
            return Ok(Some(deferral));
        }
        had_boundaries |= deferral.phase == "assigning";
        if let Some(members) = deferral.waits_for.filter(|_| noted.elapsed() >= NOTE_INTERVAL) {
            output::note(&format!("still waiting, since {members}"), wait.format);
            noted = Instant::now();
        }
        Ok(None)
    })?;
    if latest.is_pending() {
        let why = latest.waits_for.map(|members| format!(", since {members}"));
        let failure = Failure::failed(format!(
            "the keepers of group \"{group}\" do not have their slices yet{}",
            why.unwrap_or_default()
        ));
        return Err(with_in_force(failure, wait.in_force));
    }
    if let Some(why) = &latest.failure {
        return Err(Failure::failed(format!("group \"{group}\" cannot defer: {why}"))
            .hint("nothing was deferred; restart members that no longer poll, and run this again"));
    }
    if latest.phase == "cancelled" {
        return Err(Failure::failed(format!(
            "the deferral of group \"{group}\" was cancelled meanwhile"
        )));
    }
    if !latest.is_active() && !had_boundaries {
        return Err(Failure::failed(format!(
            "group \"{group}\" does not defer: a restart or a cancel has interrupted the start, or the backlog is gone already"
        ))
        .hint("if the group still lags, run this again"));
    }
    Ok(latest)
}

fn print_plan(plan: &Deferral, args: &Args, format: Format) -> Outcome {
    if format == Format::Json {
        return output::print_json(plan);
    }
    if args.cancel {
        print_lines(&[
            plan.summary.clone(),
            format!("A cancel does this: {CANCEL_EFFECT}"),
        ])?;
    } else {
        print_deferral(plan)?;
        print_lines(&[format!("Warning: {}", plan.warning)])?;
    }
    output::say("nothing was changed; add --execute to do it");
    Ok(())
}

fn print_running(deferral: &Deferral, format: Format) -> Outcome {
    if format == Format::Json {
        return output::print_json(deferral);
    }
    let id = output::argument(&deferral.group);
    if !deferral.is_active() {
        let group = &deferral.group;
        return print_lines(&[format!(
            "Group {group} has read its backlog, so the deferral has ended already."
        )]);
    }
    print_deferral(deferral)?;
    print_lines(&[format!(
        "It ends by itself when the backlog is gone. `anabranch group explain {id}` shows both lags, and \
         `anabranch group defer --cancel --execute {id}` cancels it."
    )])
}

fn print_cancelled(deferral: &Deferral, format: Format) -> Outcome {
    match format {
        Format::Json => output::print_json(deferral),
        Format::Text => print_lines(&[format!(
            "Cancelled the deferral of group {}. {CANCEL_EFFECT}",
            deferral.group
        )]),
    }
}

fn print_deferral(deferral: &Deferral) -> Outcome {
    let mut table = Table::new(&["TOPIC", "PARTITION", "BOUNDARY", "BACKLOG", "NEW"]);
    for partition in &deferral.partitions {
        table.row(vec![
            partition.topic.clone(),
            partition.partition.to_string(),
            output::or_dash(partition.boundary),
            partition.backlog.to_string(),
            match partition.lag_max {
                Some(records) => format!("up to {records}"),
                None => partition.new_records.to_string(),
            },
        ]);
    }
    table.print()?;
    let mut lines = vec![String::new(), deferral.summary.clone()];
    lines.extend(super::status::deferral_lines(deferral));
    if deferral
        .partitions
        .iter()
        .any(|partition| partition.boundary.is_none())
    {
        lines.push(
            "A partition without a boundary goes whole to a keeper, or to another member while it lags."
                .to_owned(),
        );
    }
    print_lines(&lines)
}
