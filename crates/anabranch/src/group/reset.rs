//! `anabranch group reset`: a plan of new offsets, shown; carried out only with `--execute`.

mod key;
mod splits;

use std::collections::BTreeMap;

use anabranch_core::cursor::SliceOffset;
use anabranch_server::admin::model::Skip;
use anabranch_wire::ErrorCode;
use serde::Serialize;

use self::splits::{plan_splits, require_unsplit};
use super::{find, group_failure};
use crate::client::{Admin, AdminUrl, OffsetSpec, PartitionOffset, SHARE, TopicPartition};
use crate::failure::{Failure, Outcome};
use crate::number::{number, slice_offset_note};
use crate::output::{self, Format, Table};
use crate::time::{format_time_ms, now_ms, parse_time_ms, understood};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The group; it must be suspended or have no members, unless --key is given.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// A topic, or some partitions of it; may be given several times.
    #[arg(
        long = "topic",
        value_name = "TOPIC[:P,P...]",
        required_unless_present_any = ["all_topics", "key"]
    )]
    topics: Vec<String>,
    /// All topics that the group has committed offsets for.
    #[arg(long, conflicts_with = "topics")]
    all_topics: bool,
    /// Only this suspended key, in all topics of the group unless --topic is given: text, or 0x and its bytes in hexadecimal. The members go on with the other keys.
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    key: Option<String>,
    #[command(flatten)]
    target: TargetArgs,
    /// Commit the new offsets. Without this, it is a dry run.
    #[arg(long, conflicts_with = "dry_run")]
    execute: bool,
    /// Only show what would be done; the default.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct TargetArgs {
    /// To the log start offset.
    #[arg(long)]
    to_earliest: bool,
    /// To the log end offset.
    #[arg(long)]
    to_latest: bool,
    /// To this offset, or the nearest that exists. A slice offset counts as its log offset, and is rejected if that passes records of other slices.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = number("an offset", 0i64..))]
    to_offset: Option<i64>,
    /// To the first record at or after this time: 2026-01-31T12:00 (UTC unless it has an offset), seconds or milliseconds since 1970, now, or -1h30m. If that takes a slice back, a split partition resumes no later than its slowest slice.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    to_datetime: Option<String>,
    /// Forward by N offsets, or back if negative.
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = number::<i64>("a whole number of offsets", ..))]
    shift_by: Option<i64>,
}

/// Where the offsets go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    Earliest,
    Latest,
    Offset(i64),
    Time(i64),
    Shift(i64),
}

/// What is planned for one partition.
#[derive(Debug, Default, Serialize)]
struct Step {
    group: String,
    topic: String,
    partition: i32,
    new_offset: i64,
    current_offset: Option<i64>,
    /// Uncommitted records that the group will not get.
    skipped_records: u64,
    /// Committed records that it will get again.
    repeated_records: u64,
    is_estimate: bool,
}

#[derive(Debug, Serialize)]
struct Plan<'a> {
    executed: bool,
    /// How `--to-datetime` was understood.
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
    partitions: &'a [Step],
}

pub(crate) fn run(admin: &Admin, url: &AdminUrl, args: &Args, format: Format) -> Outcome {
    let mut target = target(&args.target, now_ms())?;
    if let Target::Time(ms) = target {
        output::note(&understood(ms), format);
    }
    if let Some(key) = &args.key {
        return key::run(url, args, key, target, format);
    }
    let is_share = match require_no_members(admin, &args.group) {
        Ok(kind) => kind.is_some_and(|kind| kind == SHARE),
        Err(failure) => {
            splits::require_stopped(admin, url, &args.group, failure)?;
            false
        }
    };
    let committed = if is_share {
        admin
            .share_offsets(&args.group)?
            .map(|offsets| offsets.into_iter().map(|one| one.start).collect())
    } else {
        admin.committed(&args.group)?
    };
    let committed = match committed {
        Ok(offsets) => offsets,
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => Vec::new(),
        Err(error) => return Err(group_failure(&error, &args.group, "reset")),
    };
    let current: BTreeMap<TopicPartition, i64> = committed
        .into_iter()
        .filter(|one| one.offset >= 0)
        .map(|one| (one.at, one.offset))
        .collect();
    let scope = scope(admin, args, &current)?;
    if let Target::Offset(given) = target
        && given >= SliceOffset::OFFSET_END
        && let Some(end) = bounds(admin, &scope, OffsetSpec::Latest)?.into_values().max()
        && let Some(offset) = SliceOffset::log_offset(given, end)
    {
        output::note(&slice_offset_note(given, offset), format);
        let passed = scope
            .iter()
            .filter(|at| current.get(at).is_some_and(|committed| offset - 1 > *committed));
        require_unsplit(url, &args.group, passed, offset)?;
        target = Target::Offset(offset);
    }
    let mut steps = plan(admin, &args.group, &scope, &current, target)?;
    if is_share {
        // Its members may have finished any record after the start offset.
        steps.iter_mut().for_each(|step| step.is_estimate = true);
    } else if admin.instance()?.is_some()
        && let Err(failure) = plan_splits(url, &args.group, &mut steps, target, format)
    {
        steps.iter_mut().for_each(|step| step.is_estimate = true);
        let warning = format!(
            "the plan holds for unsplit partitions only: {}. A split one repeats more, and a rewind to a time takes it back to its current offset or further",
            failure.message
        );
        output::note(&warning, format);
    }
    if args.execute {
        execute(admin, &args.group, is_share, &steps)?;
    }
    print_plan(&steps, args, target, format)
}

/// Skips a record by committing the offset after it. Returns `None` if the group has no offset in the partition.
pub(super) fn past_next_record(admin: &Admin, group: &str, record: Skip) -> Outcome<Option<Skip>> {
    let mut all = admin.committed(group)?.unwrap_or_default().into_iter();
    let Some(current) = all.find(|one| one.at.topic == record.topic && one.at.partition == record.partition)
    else {
        return Ok(None);
    };
    let scope = std::slice::from_ref(&current.at);
    let start = bounds(admin, scope, OffsetSpec::Earliest)?.remove(&current.at);
    let end = bounds(admin, scope, OffsetSpec::Latest)?.remove(&current.at);
    let Some((_, end)) = start.zip(end).filter(|(start, _)| *start <= current.offset) else {
        return Ok(None);
    };
    let offset = SliceOffset::log_offset(record.offset, end).unwrap_or(record.offset);
    if offset != current.offset || offset >= end {
        return Err(Failure::failed(format!(
            "offset {offset} is not the next record of group \"{group}\": it has committed {}, and the log ends before {end}",
            current.offset
        ))
        .hint("to skip a later record, start a member first"));
    }
    require_no_members(admin, group)?;
    let step = Step {
        group: group.to_owned(),
        topic: current.at.topic,
        partition: record.partition,
        new_offset: offset + 1,
        current_offset: Some(offset),
        ..Step::default()
    };
    execute(admin, group, false, &[step])?;
    Ok(Some(Skip { offset, ..record }))
}

fn target(args: &TargetArgs, now_ms: i64) -> Outcome<Target> {
    if args.to_earliest {
        return Ok(Target::Earliest);
    }
    if let Some(offset) = args.to_offset {
        return Ok(Target::Offset(offset));
    }
    if let Some(by) = args.shift_by {
        return Ok(Target::Shift(by));
    }
    if let Some(time) = &args.to_datetime {
        let ms =
            parse_time_ms(time, now_ms).map_err(|why| Failure::usage(format!("--to-datetime: {why}")))?;
        return Ok(Target::Time(ms));
    }
    Ok(Target::Latest)
}

/// Offsets of a group with members would be overwritten by the members' next commit. Returns the group's type, if it exists.
fn require_no_members(admin: &Admin, group: &str) -> Outcome<Option<String>> {
    match find(admin, group)? {
        Some(found) if !found.members.is_empty() || !matches!(found.state.as_str(), "Empty" | "Dead") => {
            let message = format!(
                "cannot reset group \"{group}\": it has members (state {})",
                found.state
            );
            Err(Failure::failed(message)
                .hint("stop its consumers first, and wait for their session timeout if they crashed; on Anabranch you can instead run `anabranch group suspend`, and wait until it succeeds"))
        }
        found => Ok(found.map(|found| found.kind)),
    }
}

/// The partitions that are meant.
fn scope(
    admin: &Admin,
    args: &Args,
    current: &BTreeMap<TopicPartition, i64>,
) -> Outcome<Vec<TopicPartition>> {
    if args.all_topics {
        if current.is_empty() {
            return Err(
                Failure::not_found(format!("group \"{}\" has no committed offsets", args.group))
                    .hint("name topics with --topic"),
            );
        }
        return Ok(current.keys().cloned().collect());
    }
    let mut wanted = Vec::new();
    for text in &args.topics {
        wanted.push(parse_topic(text)?);
    }
    let names: Vec<String> = wanted.iter().map(|(topic, _)| topic.clone()).collect();
    let mut scope = Vec::new();
    for (topic, described) in admin.describe_topics(&names)? {
        let found = described.map_err(|error| {
            let failure = crate::topic::topic_failure(&error, &topic, "describe");
            crate::ambiguous::hint_at_partition(failure, &topic, ":")
        })?;
        let existing: Vec<i32> = found.partitions.iter().map(|one| one.partition).collect();
        for (_, partitions) in wanted.iter().filter(|(name, _)| *name == topic) {
            let partitions = partitions.as_ref().unwrap_or(&existing);
            if let Some(missing) = partitions.iter().find(|one| !existing.contains(one)) {
                let count = existing.len();
                return Err(Failure::not_found(format!(
                    "topic \"{topic}\" has {count} partitions and none is {missing}"
                )));
            }
            scope.extend(partitions.iter().map(|one| TopicPartition {
                topic: topic.clone(),
                partition: *one,
            }));
        }
    }
    scope.sort();
    scope.dedup();
    Ok(scope)
}

/// Reads `TOPIC` or `TOPIC:0,3`.
fn parse_topic(text: &str) -> Outcome<(String, Option<Vec<i32>>)> {
    let Some((topic, partitions)) = text.split_once(':') else {
        return Ok((text.to_owned(), None));
    };
    let partitions: Result<Vec<i32>, _> = partitions.split(',').map(|one| one.trim().parse()).collect();
    match partitions {
        Ok(partitions) => Ok((topic.to_owned(), Some(partitions))),
        Err(_) => Err(Failure::usage(format!(
            "--topic {text}: expected TOPIC or TOPIC:PARTITION,PARTITION"
        ))),
    }
}

fn plan(
    admin: &Admin,
    group: &str,
    scope: &[TopicPartition],
    current: &BTreeMap<TopicPartition, i64>,
    target: Target,
) -> Outcome<Vec<Step>> {
    let starts = bounds(admin, scope, OffsetSpec::Earliest)?;
    let ends = bounds(admin, scope, OffsetSpec::Latest)?;
    let times = match target {
        Target::Time(ms) => bounds(admin, scope, OffsetSpec::AtTime(ms))?,
        _ => BTreeMap::new(),
    };
    let mut steps = Vec::new();
    for at in scope {
        let unknown = || {
            Failure::failed(format!(
                "the broker does not say where {}-{} begins and ends",
                at.topic, at.partition
            ))
        };
        let (start, end) = (
            *starts.get(at).ok_or_else(unknown)?,
            *ends.get(at).ok_or_else(unknown)?,
        );
        let wanted = match target {
            Target::Earliest => start,
            Target::Latest => end,
            Target::Offset(offset) => offset,
            // No message is that young: the end.
            Target::Time(_) => times
                .get(at)
                .copied()
                .filter(|offset| *offset >= 0)
                .unwrap_or(end),
            Target::Shift(by) => {
                let from = current.get(at).ok_or_else(|| {
                    Failure::failed(format!(
                        "{}-{} has no committed offset to shift",
                        at.topic, at.partition
                    ))
                    .hint("leave it out with --topic TOPIC:PARTITION, or choose another target")
                })?;
                from.saturating_add(by)
            }
        };
        let new_offset = wanted.clamp(start, end.max(start));
        if new_offset != wanted {
            output::say(&format!(
                "{}-{}: offset {wanted} is outside {start} to {end}, using {new_offset}",
                at.topic, at.partition
            ));
        }
        let (topic, partition) = (at.topic.clone(), at.partition);
        let current_offset = current.get(at).copied();
        // Without a commit, a group with `auto.offset.reset=earliest` would begin at the start.
        let moved = new_offset - current_offset.map_or(start, |from| from.clamp(start, end.max(start)));
        steps.push(Step {
            group: group.to_owned(),
            topic,
            partition,
            new_offset,
            current_offset,
            skipped_records: moved.max(0).unsigned_abs(),
            repeated_records: moved.min(0).unsigned_abs(),
            is_estimate: current_offset.is_none() && moved > 0,
        });
    }
    Ok(steps)
}

pub(super) fn bounds(
    admin: &Admin,
    scope: &[TopicPartition],
    spec: OffsetSpec,
) -> Outcome<BTreeMap<TopicPartition, i64>> {
    let wishes: Vec<_> = scope.iter().map(|at| (at.clone(), spec)).collect();
    let answers = admin.list_offsets(&wishes)?;
    let good = |one: PartitionOffset| {
        if one.error.is_none() {
            Some((one.at, one.offset))
        } else {
            None
        }
    };
    Ok(answers.into_iter().filter_map(good).collect())
}

fn execute(admin: &Admin, group: &str, is_share: bool, steps: &[Step]) -> Outcome {
    let offsets: Vec<(TopicPartition, i64)> = steps
        .iter()
        .map(|step| {
            (
                TopicPartition {
                    topic: step.topic.clone(),
                    partition: step.partition,
                },
                step.new_offset,
            )
        })
        .collect();
    let results = if is_share {
        admin.set_share_offsets(group, &offsets)
    } else {
        admin.commit(group, &offsets)
    };
    let results = results?.map_err(|error| group_failure(&error, group, "reset"))?;
    for one in results {
        if let Some(error) = one.error {
            let failure = group_failure(&error, group, "reset");
            let message = format!("{} ({}-{})", failure.message, one.at.topic, one.at.partition);
            return Err(Failure { message, ..failure });
        }
    }
    Ok(())
}

fn print_plan(steps: &[Step], args: &Args, target: Target, format: Format) -> Outcome {
    if format == Format::Json {
        return output::print_json(&Plan {
            executed: args.execute,
            time: match target {
                Target::Time(ms) => Some(format_time_ms(ms)),
                _ => None,
            },
            partitions: steps,
        });
    }
    let mut table = Table::new(&[
        "GROUP",
        "TOPIC",
        "PARTITION",
        "NEW-OFFSET",
        "CURRENT-OFFSET",
        "SKIPPED",
        "REPEATED",
    ]);
    for step in steps {
        let count = |records: u64| {
            format!(
                "{}{records}",
                if step.is_estimate && (records > 0 || args.key.is_some()) {
                    "~"
                } else {
                    ""
                }
            )
        };
        table.row(vec![
            step.group.clone(),
            step.topic.clone(),
            step.partition.to_string(),
            step.new_offset.to_string(),
            step.current_offset
                .map_or("-".to_owned(), |offset| offset.to_string()),
            count(step.skipped_records),
            count(step.repeated_records),
        ]);
    }
    table.print()?;
    if !args.execute {
        output::say("nothing was changed; add --execute to do it");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_may_name_partitions() {
        assert_eq!(parse_topic("orders"), Ok(("orders".to_owned(), None)));
        assert_eq!(
            parse_topic("orders:0, 3"),
            Ok(("orders".to_owned(), Some(vec![0, 3])))
        );
        assert!(
            parse_topic("orders:x")
                .unwrap_err()
                .message
                .contains("expected TOPIC or TOPIC:PARTITION")
        );
    }
}
