//! `anabranch group release`: give a group back to Kafka, through its node or while all nodes are down.

use std::time::{Duration, Instant};

use anabranch_core::config::group::RELEASED;
use anabranch_server::admin::model::{Custody, Health};
use anabranch_server::upstream::Unlocked;
use serde_json::json;

use super::brakes::report::HoldingBrake;
use super::uncommitted::{self, Doubt, Uncommitted, WATCH_TIME};
use super::waiting::{Wait, unless_rejected, with_in_force};
use crate::client::{Admin, AdminApi, AdminUrl, ConfigChange, ConfigOwner, Connection};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{self, Format};

/// Progress is reported at most this often, unless the state changes.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// How often the group is examined for a stalled member.
const STALL_INTERVAL: Duration = Duration::from_secs(3);

const FALL_WARNING: &str = "offsets will fall from slice offsets to log offsets: restart members that compare offsets, and check stores that use them as versions";

const DEFERRAL_WARNING: &str = "this ends the group's deferral: new records wait behind the backlog again, and Kafka would repeat those that are done if it got the group before the backlog is read";

const BRAKES_WARNING: &str = "Warning: the group has a suspension or a rate limit. Kafka knows neither, and gives its consumers all records, also those of a suspended key or topic.";

const SWITCH_WARNING: &str = "Stop its consumers before their address leads to Kafka. One that keeps running can store a slice offset there, and the group then skips its backlog: those records are lost.";

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The group. Its members should be running, so that they can merge its slices.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// Kafka's bootstrap servers, for when all nodes are down: unlock the group there, and list what it will repeat.
    #[arg(long, value_name = "HOST:PORT")]
    upstream: Option<String>,
    /// How long to wait for the release. The node continues it afterwards.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = crate::time::parse_duration_ms)]
    wait: u64,
    /// Do not wait for the slices to merge: remove the members, which then resume in Kafka at the slowest slice. Says first how many records will be delivered again. It is needed if the members have dropped a split topic with such records.
    #[arg(long, conflicts_with = "upstream")]
    force: bool,
    /// With all nodes down and the group stopped: also set its offsets in Kafka back to its lowest positions in the state topic. That brings back records that it has skipped since.
    #[arg(long, requires = "upstream", conflicts_with = "force")]
    rewind: bool,
    /// The upstream.name whose state topic --rewind reads [default: the one that has the group].
    #[arg(long, value_name = "NAME", requires = "rewind", conflicts_with = "force")]
    deployment: Option<String>,
    /// Only print what --rewind would set and repeat.
    #[arg(long, requires = "rewind", conflicts_with = "force")]
    dry_run: bool,
}

pub(super) fn run(connection: &Connection, url: &AdminUrl, args: &Args, format: Format) -> Outcome {
    let (group, id) = (&args.group, output::argument(&args.group));
    if let Some(kafka) = &args.upstream {
        let connection = connection.at(kafka.clone());
        let admin = Admin::connect(&connection)?;
        if args.rewind {
            let rewind = connection.rewind_group(group, args.deployment.as_deref(), args.dry_run)?;
            return super::rewind::print(group, &rewind, args.dry_run, format);
        }
        return unlock(&connection, &admin, group, format);
    }
    let admin = url.connect_broker(false).map_err(|failure| match failure.exit {
        Exit::Unreachable => failure.hint(format!(
            "if all nodes are down, name Kafka: `anabranch group release {id} --upstream HOST:PORT`"
        )),
        _ => failure,
    })?;
    if admin.instance()?.is_none() {
        return unlock(connection, &admin, group, format);
    }
    let api = url.open()?;
    let before = api.custody(group)?;
    if let Some(brake) = held_by(&api, url, group)? {
        let text = format!(
            "group \"{group}\" cannot be released: {}, and Kafka would let its members work",
            brake.state
        );
        return Err(Failure::failed(text).hint(format!("nothing was changed; run `{}` first", brake.remedy)));
    }
    if before.dropped_records > 0 && !args.force {
        return Err(with_in_force(
            needs_force(group, &before, url),
            "nothing was changed",
        ));
    }
    let has_readers = before.split_partitions > 0 && before.state != "free";
    let split = if has_readers {
        api.split_partitions(group)?
    } else {
        Vec::new()
    };
    if has_readers {
        output::note(FALL_WARNING, format);
    }
    if before.split_partitions > 0 && api.active_deferral(group).is_some() {
        output::note(DEFERRAL_WARNING, format);
    }
    let deadline = Instant::now().checked_add(Duration::from_millis(args.wait));
    let uncommitted = || {
        if split.is_empty() {
            return Vec::new();
        }
        output::note("released; checking that the members commit again", format);
        let left = deadline.map_or(WATCH_TIME, |at| at.saturating_duration_since(Instant::now()));
        let found = uncommitted::watch(&admin, group, &split, left.min(WATCH_TIME));
        let mut found = found.unwrap_or_else(|failure| {
            output::note(&format!("cannot check that: {}", failure.message), format);
            Vec::new()
        });
        for note in found.iter().filter_map(doubt_note) {
            output::note(&note, format);
        }
        found.retain(|owner| owner.doubt.is_none());
        found
    };
    if args.force {
        let warning = format!(
            "forcing the release: about {} will be delivered again, and what the members have not committed",
            committed_records(before.repeated_records)
        );
        output::note(&warning, format);
        let forced = api.force_release(group).map_err(unless_rejected)?;
        await_release(&admin, api, url, args, format)?;
        return print_released(group, &forced, &uncommitted(), args, format);
    }
    store_release(&admin, group)?;
    // Scripts rely on `group enable` alone to undo a release.
    if before.split_partitions > 0 && api.group(group).is_ok_and(|found| found.elastic.paused) {
        api.switch(group, "resume")
            .map_err(|failure| with_in_force(failure, "elastic.mode=off stays in force"))?;
        output::note("resumed the group, which was paused", format);
    }
    let after = await_release(&admin, api, url, args, format)?;
    print_released(group, &after, &uncommitted(), args, format)
}

/// Returns the failure for a group whose members have dropped a split topic, so that nobody merges its slices.
fn needs_force(group: &str, custody: &Custody, url: &AdminUrl) -> Failure {
    let flags = format!(" --force{}{}", url.broker_flags(), url.listener_flag());
    Failure::failed(format!(
        "group \"{group}\" is not released: its members have dropped a split topic, of which Kafka would deliver about {} again",
        committed_records(custody.dropped_records)
    ))
    .hint(format!(
        "let a member read that topic until its slices have merged, or deliver about {} again: `{}`",
        committed_records(custody.repeated_records),
        output::group_command("release", group, &flags)
    ))
}

/// Describes an owner without a commit that may well be correct.
fn doubt_note(owner: &Uncommitted) -> Option<String> {
    let why = match owner.doubt? {
        Doubt::ShortWatch => "--wait has ended too early to tell",
        Doubt::CommitsOthers => "it may be busy with its other partitions",
    };
    Some(format!(
        "member {} has no new commit in {}-{} yet, but {why}; restart it only if it reads on without committing",
        owner.member, owner.topic, owner.partition
    ))
}

/// Returns a brake that keeps a group at its node. None does at a node of a release without brakes.
fn held_by(api: &AdminApi, url: &AdminUrl, group: &str) -> Outcome<Option<HoldingBrake>> {
    match api.brakes(group) {
        Err(failure) if failure.is_transient => Err(failure),
        brakes => Ok(brakes.ok().and_then(|brakes| HoldingBrake::of(&brakes, url))),
    }
}

/// Returns whether a group's `elastic.mode` is known not to be `off`.
fn is_turned_on(admin: &Admin, group: &str) -> bool {
    let Ok(Ok(settings)) = admin.configs_of(ConfigOwner::Group(group)) else {
        return false;
    };
    !settings
        .iter()
        .any(|setting| setting.name == "elastic.mode" && setting.value == "off")
}

/// Reports progress and stalls until Kafka coordinates the group. Returns its custody then.
fn await_release(
    admin: &Admin,
    api: AdminApi,
    url: &AdminUrl,
    args: &Args,
    format: Format,
) -> Outcome<Custody> {
    let group = &args.group;
    let again = format!(
        "elastic.mode=off stays in force, and the release continues; `anabranch group release {}` waits for it again",
        output::argument(group)
    );
    let wait = Wait {
        url,
        limit: Duration::from_millis(args.wait),
        in_force: &again,
        format,
    };
    let mut reported = None::<(Custody, Instant)>;
    let mut examined = None::<Instant>;
    let mut blocker = None::<Blocker>;
    wait.until(api, |api, is_over| {
        let custody = match api.custody(group) {
            // A node forgets a group that has neither members nor offsets there.
            Err(unknown) if unknown.exit == Exit::NotFound => return Ok(Some(Ok(Custody::default()))),
            custody => custody?,
        };
        if let Some(result) = end_of_release(
            group,
            &custody,
            || held_by(api, url, group),
            || is_turned_on(admin, group),
        )? {
            return Ok(Some(result.map(|()| custody)));
        }
        if custody.dropped_records > 0 && !args.force {
            return Err(needs_force(group, &custody, url));
        }
        let is_news = |(last, at): &(Custody, Instant)| {
            last.state != custody.state || (*last != custody && at.elapsed() >= REPORT_INTERVAL)
        };
        if reported.as_ref().is_none_or(is_news) {
            output::note(&progress(&custody), format);
            reported = Some((custody.clone(), Instant::now()));
        }
        if !args.force && (is_over || examined.is_none_or(|at| at.elapsed() >= STALL_INTERVAL)) {
            let health = api.health(group)?;
            let found = health.and_then(|health| Blocker::of(&health, &custody, url));
            let is_new = |found: &&Blocker| blocker.as_ref().is_none_or(|known| known.place != found.place);
            if let Some(found) = found.as_ref().filter(is_new).filter(|_| !is_over) {
                output::note(
                    &format!(
                        "the release waits for a member that is stalled at {}",
                        found.place
                    ),
                    format,
                );
                found
                    .ways_out
                    .iter()
                    .for_each(|way| output::note(&format!("  {way}"), format));
            }
            blocker = found;
            examined = Some(Instant::now());
        }
        if !is_over {
            return Ok(None);
        }
        Err(match blocker.take() {
            Some(Blocker { place, ways_out }) => Failure::failed(format!(
                "group \"{group}\" is not released, since a member is stalled at {place}"
            ))
            .hint(ways_out.join("; or ")),
            None if args.force => Failure::failed(format!("group \"{group}\" is not released yet")),
            None => Failure::failed(format!("group \"{group}\" is still {}", progress(&custody)))
                .hint("with --force it ends now"),
        })
    })?
}

/// Returns the result of a release if waiting can change nothing more.
fn end_of_release(
    group: &str,
    custody: &Custody,
    held_by: impl FnOnce() -> Outcome<Option<HoldingBrake>>,
    is_turned_on: impl FnOnce() -> bool,
) -> Outcome<Option<Outcome>> {
    if !matches!(custody.state.as_str(), "passed" | "free" | "held") {
        return Ok(None);
    }
    let stays_held = |why: &str| Failure::failed(format!("group \"{group}\" stays held: {why}"));
    Ok(Some(if let Some(brake) = held_by()? {
        Err(stays_held(&format!("{} now", brake.state)).hint(format!(
            "elastic.mode=off stays in force, so it is given back after `{}`",
            brake.remedy
        )))
    } else if custody.state != "held" {
        Ok(())
    } else if let Some(why) = &custody.obstacle {
        Err(stays_held(why)
            .hint("elastic.mode=off stays in force, so it is given back when all its members have stopped"))
    } else if is_turned_on() {
        Err(stays_held("its elastic.mode was turned on again").hint("run this again to release it"))
    } else {
        // The node that holds it has yet to act on the setting.
        return Ok(None);
    }))
}

/// Turns a group's mode off, and marks it as released.
fn store_release(admin: &Admin, group: &str) -> Outcome {
    let changes = [("elastic.mode", "off"), (RELEASED, "true")].map(|(name, value)| ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    });
    let stored = admin.alter_configs_of(ConfigOwner::Group(group), &changes)?;
    stored.map_err(|error| error.failure(&format!("release group \"{group}\"")))
}

/// A record at which a member holds up the release.
struct Blocker {
    /// Its offset and partition, in words.
    place: String,
    /// What an operator can do, the least costly first.
    ways_out: Vec<String>,
}

impl Blocker {
    fn of(health: &Health, custody: &Custody, url: &AdminUrl) -> Option<Self> {
        let stall = health.stalls.first().filter(|_| health.condition == "stalled")?;
        let id = output::argument(&health.group);
        let flags = format!("{}{}", url.broker_flags(), url.listener_flag());
        let (topic, partition, offset) = (&stall.topic, stall.partition, stall.offset);
        let mut ways_out = if stall.at_gap {
            // After a restart or a skip, the member would stall at the next gap.
            Vec::new()
        } else if stall.needs_restart {
            vec!["restart the member, which has not polled since a record was skipped".to_owned()]
        } else {
            vec![
                "fix or restart the member, whose log shows whether a record fails".to_owned(),
                format!(
                    "if this one does, skip the record: `anabranch group skip{flags} {id} {topic}:{partition} {offset}`"
                ),
            ]
        };
        ways_out.push(format!(
            "deliver about {} again: `anabranch group release --force{flags} {id}`",
            committed_records(custody.repeated_records)
        ));
        Some(Self {
            place: format!("offset {offset} of {topic}-{partition}"),
            ways_out,
        })
    }
}

fn committed_records(count: u64) -> String {
    output::plural(count, "committed record")
}

fn progress(custody: &Custody) -> String {
    match (custody.state.as_str(), custody.split_partitions) {
        ("merging", 0) => "merging: waiting for the members' next commits".to_owned(),
        ("merging", count) => format!(
            "merging {count} split partition{}: leaving now would repeat about {} records",
            if count == 1 { "" } else { "s" },
            custody.repeated_records
        ),
        _ => match &custody.obstacle {
            Some(why) => format!("waiting, while the others work: {why}"),
            None => "waiting for the members to commit and revoke their partitions".to_owned(),
        },
    }
}

pub(super) fn print_lines(lines: &[String]) -> Outcome {
    lines
        .iter()
        .try_for_each(|line| output::print(&output::line(line)))
}

fn print_released(
    group: &str,
    custody: &Custody,
    uncommitted: &[Uncommitted],
    args: &Args,
    format: Format,
) -> Outcome {
    let id = output::argument(group);
    let records = custody.repeated_records;
    if format == Format::Json {
        return output::print_json(
            &json!({"group": group, "repeated_records": records, "uncommitted_members": uncommitted}),
        );
    }
    print_lines(&[
        format!("Kafka coordinates group {group}. Its members can move to Kafka's address in any order."),
        match records {
            0 => "No committed record is repeated.".to_owned(),
            _ if args.force => format!(
                "It resumes at its slowest slice, so about {} will be repeated.",
                committed_records(records)
            ),
            _ => format!(
                "It has no member to merge its slices, so about {records} records will be repeated. To avoid that, start one at the node, and release the group again."
            ),
        },
        format!("It has elastic.mode=off; `anabranch group enable {id}` lets the node take it again."),
    ])?;
    print_lines(&Vec::from_iter(uncommitted.iter().map(|one| {
        format!(
            "Member {} on {} has not committed {}-{} since the release, and its lag is {}. If it reads on without committing, restart it: it may ignore offsets that have fallen.",
            one.member, one.host, one.topic, one.partition, one.lag
        )
    })))
}

fn unlock(connection: &Connection, kafka: &Admin, group: &str, format: Format) -> Outcome {
    let mut unlocked = connection.unlock_group(group)?;
    if unlocked.has_brakes {
        super::expired_offsets::raise(kafka, group, &mut unlocked, format);
    }
    print_unlocked(group, &unlocked, format)
}

fn print_unlocked(group: &str, unlocked: &Unlocked, format: Format) -> Outcome {
    if format == Format::Json {
        let repeats = unlocked.repeats.as_ref().ok();
        let rows = repeats.into_iter().flatten().map(|one| {
            json!({"topic": one.topic, "partition": one.partition, "from": one.from, "upto": one.upto, "records": one.records})
        });
        return output::print_json(&json!({
            "group": group,
            "placeholder": unlocked.placeholder,
            "repeated_records": repeats.map(|all| all.iter().map(|one| one.records).sum::<u64>()),
            "repeats": Vec::from_iter(rows),
            "repeats_unknown": unlocked.repeats.as_ref().err(),
            "slice_offsets": unlocked.slice_commits,
            "has_brakes": unlocked.has_brakes,
        }));
    }
    let mut lines = vec![match &unlocked.placeholder {
        Some(name) => format!("Removed the placeholder {name}. Kafka coordinates group {group}."),
        None => format!("Group {group} has no placeholder. Kafka coordinates it."),
    }];
    match &unlocked.repeats {
        Ok(repeats) if repeats.is_empty() && unlocked.slice_commits.is_empty() => {
            lines.push("No committed record is repeated.".to_owned());
        }
        Ok(repeats) => lines.extend(repeats.iter().map(|one| {
            format!(
                "{}-{} resumes at offset {}: about {} committed records below offset {} will be repeated.",
                one.topic, one.partition, one.from, one.records, one.upto
            )
        })),
        Err(why) => lines.push(format!(
            "Any record after its offsets in Kafka may be repeated: {why}."
        )),
    }
    lines.push("Records that its members had processed and not committed are delivered again.".to_owned());
    lines.extend(
        unlocked
            .slice_commits
            .iter()
            .map(|one| format!("Warning: {one}.")),
    );
    lines.extend(unlocked.has_brakes.then(|| BRAKES_WARNING.to_owned()));
    lines.push(SWITCH_WARNING.to_owned());
    lines.push(format!(
        "If that has happened, stop them and run `anabranch group release {} --upstream HOST:PORT --rewind` before a node starts.",
        output::argument(group)
    ));
    print_lines(&lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_is_still_held_ends_the_wait_only_if_its_mode_was_turned_on() {
        let custody = Custody {
            state: "held".to_owned(),
            ..Custody::default()
        };
        let end = |is_turned_on| end_of_release("g", &custody, || Ok(None), || is_turned_on).unwrap();
        assert!(end(false).is_none());
        let failure = end(true).unwrap().unwrap_err();
        assert!(
            failure.message.ends_with("turned on again"),
            "{}",
            failure.message
        );
    }
}
