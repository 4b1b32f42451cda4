//! What an operator asks about a divided group, and tells it to do: split, merge, pause, resume, skip, plan, explain.

use std::time::Duration;

use anabranch_server::admin::model::{
    Decisions, Deferral, Form, Group, Health, Order, Ordering, Partition, Skip, Verdict,
};
use clap::builder::ArgPredicate;

use super::enable::proposal::{self, Sample};
use super::{reset, status};
use crate::ambiguous::{partition_note, printed_partition};
use crate::client::{AdminApi, AdminUrl, Wanted};
use crate::decisions;
use crate::failure::{Exit, Failure, Outcome};
use crate::names::{name_of, with_names};
use crate::number::{number, slice_offset_note};
use crate::output::{self, Format, grouped, plural};

/// Which part of which group is to be divided or united.
#[derive(Debug, clap::Args)]
pub(crate) struct MoveArgs {
    /// The group.
    group: String,
    /// The topic; with the partition if it has several.
    #[arg(value_name = "TOPIC[:PARTITION]")]
    at: String,
    /// Only show what would be decided.
    #[arg(long)]
    dry_run: bool,
}

/// The arguments of a split on request.
#[derive(Debug, clap::Args)]
pub(crate) struct SplitArgs {
    #[command(flatten)]
    partition: MoveArgs,
    /// How long to wait until a node has taken the group from Kafka. A member that has crashed can delay that until its session ends.
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = crate::time::parse_duration_ms)]
    wait: u64,
}

/// Which record a group is to go on without.
#[derive(Debug, clap::Args)]
pub(crate) struct SkipArgs {
    /// The group.
    group: String,
    /// The topic; with the partition if it has several.
    #[arg(value_name = "TOPIC[:PARTITION]")]
    at: String,
    /// The record's log offset, or the slice offset at which a member got it.
    #[arg(allow_negative_numbers = true, value_parser = number("an offset", 0i64..))]
    offset: i64,
    /// How long to wait until a node has taken the group from Kafka. A member that has crashed can delay that until its session ends.
    #[arg(long, value_name = "TIME", default_value = "6m", value_parser = crate::time::parse_duration_ms)]
    wait: u64,
}

/// A group that is asked about.
#[derive(Debug, clap::Args)]
pub(crate) struct GroupArgs {
    /// The group.
    group: String,
}

/// What explaining takes.
#[derive(Debug, clap::Args)]
pub(crate) struct ExplainArgs {
    /// The group.
    pub(super) group: String,
    /// Also print the planner's latest decisions, with their reasons. `-n` implies this.
    // It stands before `limit`, whose default would count as present otherwise.
    #[arg(short, long, default_value_if("limit", ArgPredicate::IsPresent, "true"))]
    verbose: bool,
    /// How many of the latest decisions are shown.
    #[arg(short = 'n', long, value_name = "N", default_value_t = 20, value_parser = number("a whole number of decisions", 1..=1_000u32))]
    limit: u32,
}

pub(super) fn split(api: &AdminApi, args: &SplitArgs, format: Format) -> Outcome {
    move_slots(
        api,
        "split",
        &args.partition,
        Duration::from_millis(args.wait),
        format,
    )
}

pub(super) fn merge(api: &AdminApi, args: &MoveArgs, format: Format) -> Outcome {
    move_slots(api, "merge", args, Duration::ZERO, format)
}

/// Splits or merges: `verb` says which.
fn move_slots(api: &AdminApi, verb: &str, args: &MoveArgs, wait: Duration, format: Format) -> Outcome {
    let group = api.group(&args.group)?;
    let (topic, partition) = place(&group, &args.at, format)?;
    let order = Order {
        topic,
        partition,
        member: None,
        dry_run: args.dry_run,
    };
    let decided: Decisions = api.change_partition(&args.group, verb, &order, wait, format)?;
    print(&decided, format, why_nothing(verb))?;
    if args.dry_run && format == Format::Text {
        output::say("nothing was changed; leave out --dry-run to do it");
    }
    Ok(())
}

/// Pauses or resumes: `verb` says which.
pub(super) fn switch(api: &AdminApi, verb: &str, group: &str, format: Format) -> Outcome {
    let decided = api.switch(group, verb)?;
    match format {
        Format::Json => output::print_json(&decided),
        Format::Text => {
            let is_braked = decided.suspended || decided.suspended_in_part;
            let what = if is_braked { "the splits of group" } else { "group" };
            output::print(&output::line(&format!("{verb}d {what} {group}")))?;
            let id = output::argument(group);
            if decided.suspended {
                output::say(&format!(
                    "that concerns only its splits: the group is still suspended, and gets no records; `anabranch group continue {id}` lets it work again"
                ));
            } else if decided.suspended_in_part {
                output::say(&format!(
                    "a part of the group is still suspended; `anabranch group limit {id}` names it, with the command that continues it"
                ));
            } else if verb == "pause" {
                output::say(&format!(
                    "that stops only its splits and merges: the members keep consuming; `anabranch group suspend {id}` stops them"
                ));
            }
            output::print(&decisions::lines(&decided.decisions))
        }
    }
}

pub(super) fn skip(url: &AdminUrl, args: &SkipArgs, format: Format) -> Outcome {
    let api = url.open()?;
    let (topic, partition) = match args
        .at
        .split_once(':')
        .map(|(topic, number)| (topic, number.parse()))
    {
        Some((topic, Ok(partition))) => (topic.to_owned(), partition),
        _ => place(&api.group(&args.group)?, &args.at, format)?,
    };
    let order = Skip {
        topic,
        partition,
        offset: args.offset,
    };
    let wait = Duration::from_millis(args.wait);
    let done: Skip = match api.change_partition(&args.group, "skip", &order, wait, format) {
        // In upstream mode only Kafka knows a group that has long been without members.
        Err(unknown) if unknown.exit == Exit::NotFound => match url.broker_of(&api) {
            Some(admin) => reset::past_next_record(&admin, &args.group, order)?.ok_or(unknown)?,
            None => return Err(unknown),
        },
        result => result?,
    };
    if done.offset != args.offset {
        output::note(&slice_offset_note(args.offset, done.offset), format);
    }
    match format {
        Format::Json => output::print_json(&done),
        Format::Text => output::print(&format!(
            "skipped offset {} of {}-{}. A member that has fetched it is assigned the partition again; restart one that no longer polls\n{}",
            done.offset,
            done.topic,
            done.partition,
            ordering_line(&api, &args.group, &done).unwrap_or_default()
        )),
    }
}

/// Returns a line on the ordering key of a skipped record; `None` if the broker shows none.
fn ordering_line(api: &AdminApi, group: &str, skipped: &Skip) -> Option<String> {
    let query = [
        ("topic", skipped.topic.clone()),
        ("partition", skipped.partition.to_string()),
        ("offset", skipped.offset.to_string()),
    ];
    let ordering: Ordering = api.ask_about_group(group, "ordering", &query).ok()?;
    Some(output::line(&format!(
        "{} The records after it are still delivered.",
        ordering.record?.text
    )))
}

pub(super) fn plan(api: &AdminApi, args: &GroupArgs, format: Format) -> Outcome {
    let plan = api.plan(&args.group)?;
    let is_deferring =
        plan.decisions.is_empty() && format == Format::Text && api.active_deferral(&args.group).is_some();
    let nothing = if is_deferring {
        "nothing to do: the group defers its backlog, and the planner makes no splits until that has ended"
    } else {
        "nothing to do"
    };
    print(&plan, format, nothing)
}

/// What to say if an order leads to no decision, and to no refusal either.
fn why_nothing(verb: &str) -> &'static str {
    match verb {
        "split" => {
            "nothing to do: the group has no members, or each has a slice already; `anabranch group describe` shows the assignment"
        }
        _ => "nothing to do: this partition is not split; `anabranch group describe` shows the assignment",
    }
}

/// Decisions as lines; `nothing` if there are none.
fn print(decided: &Decisions, format: Format, nothing: &str) -> Outcome {
    match format {
        Format::Json => output::print_json(decided),
        Format::Text if decided.decisions.is_empty() => output::print(&format!("{nothing}\n")),
        Format::Text => output::print(&decisions::lines(&decided.decisions)),
    }
}

impl GroupArgs {
    pub(super) fn name(&self) -> &str {
        &self.group
    }
}

/// Reads `TOPIC`, `TOPIC:PARTITION` or `TOPIC-PARTITION`; the partition may be left out where the group has only one.
fn place(group: &Group, text: &str, format: Format) -> Outcome<(String, i32)> {
    let numbers = |topic: &str| -> Vec<i32> {
        let of_topic = group.partitions.iter().filter(|one| one.topic == topic);
        of_topic.map(|one| one.partition).collect()
    };
    let unknown = |topic: &str| {
        let name = &group.group;
        Failure::not_found(format!("group \"{name}\" does not read {topic}")).hint(format!(
            "`anabranch group describe {}` shows what it reads",
            output::argument(name)
        ))
    };
    // A topic's name has no colon.
    let Some((topic, number)) = text.split_once(':') else {
        return match numbers(text).as_slice() {
            [] => {
                let printed = printed_partition(text).filter(|(topic, index)| numbers(topic).contains(index));
                let (topic, index) = printed.ok_or_else(|| unknown(text))?;
                output::note(&partition_note(topic, index), format);
                Ok((topic.to_owned(), index))
            }
            [one] => Ok((text.to_owned(), *one)),
            several => {
                let message = format!(
                    "group \"{}\" reads {} partitions of topic \"{text}\"",
                    group.group,
                    several.len()
                );
                Err(Failure::usage(message).hint(format!("name one: {text}:{}", several[0])))
            }
        };
    };
    let number: i32 = number
        .parse()
        .map_err(|_| Failure::usage(format!("{text}: expected TOPIC or TOPIC:PARTITION")))?;
    if numbers(topic).contains(&number) {
        Ok((topic.to_owned(), number))
    } else {
        Err(unknown(text))
    }
}

/// What a group looks like to the planner, and what was decided about it lately.
pub(super) fn explain(api: &AdminApi, args: &ExplainArgs, url: &AdminUrl, format: Format) -> Outcome {
    let sample = Sample::new(api, &args.group);
    let (group, health) = match (api.group(&args.group), api.health(&args.group)) {
        // The broker does not assign this group's partitions, and knows only its offsets. Of a group that only Kafka has,
        // the caller can say more.
        (Err(unknown), Ok(Some(health)))
            if unknown.exit == Exit::NotFound && health.condition != "on-kafka" =>
        {
            return match format {
                Format::Json => output::print_json(&serde_json::json!({
                    "group": health.group,
                    "health": health,
                    "tenant": sample.tenant(&health),
                })),
                Format::Text => {
                    let mut lines = status::diagnosis(&health, url);
                    lines.extend(sample.tenant_lines(&health, url));
                    if health.enabled == Some(false) {
                        lines.extend(proposal::state_lines(&health, None, url));
                        lines.extend(proposal::command_lines(&sample, url));
                    }
                    output::print(&String::from_iter(lines.iter().map(|line| output::line(line))))
                }
            };
        }
        (group, health) => (group?, health?),
    };
    let latest = api.decisions(Wanted {
        group: Some(&args.group),
        limit: args.limit,
        ..Wanted::default()
    })?;
    match format {
        Format::Json => output::print_json(&serde_json::json!({
            "group": group.group,
            "health": health,
            "tenant": health.as_ref().and_then(|health| sample.tenant(health)),
            "state": group.state,
            "elastic": group.elastic,
            "members": group.members,
            "decisions": latest.decisions,
        })),
        Format::Text => {
            if let Some(health) = &health {
                let mut lines = status::diagnosis(health, url);
                lines.extend(sample.tenant_lines(health, url));
                output::print(&(String::from_iter(lines.iter().map(|line| output::line(line))) + "\n"))?;
            }
            let mut lines = describe(&sample, &group, health.as_ref(), url);
            let held_back = health.iter().flat_map(|health| &health.held_back);
            lines.extend(
                held_back
                    .filter(|held| held.routine)
                    .map(|held| held.text.clone()),
            );
            lines.extend(log_lines(&latest, health.as_ref(), args.verbose));
            let named = lines.iter().map(|line| output::line(&with_names(&group, line)));
            output::print(&named.collect::<String>())
        }
    }
}

/// Returns the planner's log. Unless that is `verbose`, only a refusal that keeps a backlog from being split is left of it.
fn log_lines(latest: &Decisions, health: Option<&Health>, verbose: bool) -> Vec<String> {
    let lags =
        health.is_some_and(|health| ["backlog", "falling-behind"].contains(&health.condition.as_str()));
    let shown = match latest.decisions.last() {
        None if verbose => vec!["No decisions yet.".to_owned()],
        _ if verbose => latest.decisions.iter().map(decisions::line).collect(),
        Some(last) if lags && last.outcome == Verdict::Refused => vec![decisions::line(last)],
        _ => return Vec::new(),
    };
    [vec![String::new()], shown].concat()
}

/// Describes a group, one sentence a line.
fn describe(sample: &Sample<'_>, group: &Group, health: Option<&Health>, url: &AdminUrl) -> Vec<String> {
    let deferral = health.and_then(|health| health.deferral.as_ref());
    let not_enabled = health.filter(|health| health.enabled == Some(false));
    let is_stopped = health.is_some_and(proposal::has_stopping_sign);
    let members = plural(group.members.len() as u64, "member");
    let elastic = &group.elastic;
    let mut lines = vec![format!(
        "Group {} ({}, {members}, protocol {}), elastic.mode={}.",
        group.group, group.state, group.protocol, elastic.mode
    )];
    let is_split = group.partitions.iter().any(|one| one.form == Form::Divided);
    let verdict = if is_split {
        "No new split is made"
    } else {
        "It stays unsplit"
    };
    match (&elastic.reason, elastic.eligible) {
        _ if let Some(health) = not_enabled => lines.extend(proposal::state_lines(health, Some(group), url)),
        _ if is_stopped => lines.push(format!(
            "{verdict}: it is enabled, but has a sign that is not accepted."
        )),
        (_, true) if deferral.is_some() => {
            lines.push("The planner makes no splits until the deferral has ended.".to_owned());
        }
        (_, true)
            if health
                .and_then(|health| health.apart.as_ref())
                .is_some_and(|apart| !apart.keepers.is_empty()) =>
        {
            lines.push("The planner makes no splits while keys are set apart.".to_owned());
        }
        (_, true) if group.members.is_empty() => lines.push(format!("{verdict}: the group has no members.")),
        (_, true) => lines.push("Its partitions may be split.".to_owned()),
        (Some(reason), false) if status::repeats_mark(group, reason) => {}
        (Some(reason), false) => lines.push(format!("{verdict}: {}.", reason.trim_end_matches('.'))),
        (None, false) => lines.push(format!("{verdict}.")),
    }
    lines.extend(status::lines(group, is_stopped));
    if not_enabled.is_some() || is_stopped || elastic.mode == "off" {
        lines.extend(proposal::command_lines(sample, url));
    }
    if elastic.paused {
        let id = output::argument(&group.group);
        lines.push(format!(
            "An operator has paused it; `anabranch group resume {id}` ends that."
        ));
    }
    for member in &group.members {
        if let Some(reason) = &member.ineligible
            && !status::repeats_mark(group, reason)
        {
            let (name, software) = (name_of(group, &member.member), &member.software);
            lines.push(format!(
                "Member {name} ({software}) gets no slice: {}.",
                reason.trim_end_matches('.')
            ));
        }
    }
    lines.extend(group.partitions.iter().map(|shown| {
        let line = partition(shown);
        match deferral.and_then(|deferral| boundary(deferral, shown)) {
            Some(sentence) => format!("{line} {sentence}"),
            None => line,
        }
    }));
    lines
}

/// Returns a sentence on the boundary of a partition; `None` if it has none.
fn boundary(deferral: &Deferral, shown: &Partition) -> Option<String> {
    let mut partitions = deferral.partitions.iter();
    let deferred =
        partitions.find(|other| other.topic == shown.topic && other.partition == shown.partition)?;
    Some(format!("New records begin at offset {}.", deferred.boundary?))
}

/// Returns a count and its noun, with commas as in the broker's sentences beside it: "10,860 records".
fn grouped_plural(count: u64, noun: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{} {noun}{ending}", grouped(count))
}

fn partition(one: &Partition) -> String {
    let place = format!("{}-{}", one.topic, one.partition);
    // An unsplit partition shows its lag also without a commit, and in a topic that the group no longer reads.
    let records = match one.form {
        Form::Plain => one.lag,
        Form::Divided => one.unread_records(),
    };
    let mut remain = format!("{} remaining", grouped_plural(records, "record"));
    if one.failing_records > 0 {
        remain = format!(
            "{remain}, {} of them of failing keys",
            grouped(one.failing_records)
        );
    }
    if one.suspended_records > 0 {
        remain = format!("{remain}, {} of them suspended", grouped(one.suspended_records));
    }
    match one.form {
        Form::Plain => format!("{place} is unsplit, {remain}."),
        Form::Divided => {
            let mut holders: Vec<&str> = one.shares.iter().map(|share| share.member.as_str()).collect();
            holders.sort_unstable();
            holders.dedup();
            let holders = match holders.len() {
                0 => "has slices that wait for a member".to_owned(),
                count => format!("is split among {}", plural(count as u64, "member")),
            };
            let moving: u32 = one.transits.iter().map(|transit| transit.slots).sum();
            let moving = if moving == 0 {
                String::new()
            } else {
                format!(", {} in transit", grouped_plural(u64::from(moving), "slot"))
            };
            format!("{place} {holders}, {remain}{moving}.")
        }
    }
}
