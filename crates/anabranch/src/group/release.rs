//! `anabranch group release`: give a group back to Kafka, through its node or while all nodes are down.

use std::time::{Duration, Instant};

use anabranch_server::admin::model::Custody;
use anabranch_server::settings::parse_duration_ms;
use anabranch_server::upstream::Unlocked;
use serde_json::json;

use crate::client::{Admin, AdminUrl, ConfigChange, ConfigOwner, Connection};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{self, Format};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Progress is reported at most this often, unless the state changes.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The group. Its members should be running, so that they can merge its slices.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// Kafka's bootstrap servers, for when all nodes are down: unlock the group there, and list what it will repeat.
    #[arg(long, value_name = "HOST:PORT")]
    upstream: Option<String>,
    /// How long to wait for the release. The node continues it afterwards.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_duration_ms)]
    wait: u64,
}

pub(super) fn run(connection: &Connection, url: &AdminUrl, args: &Args, format: Format) -> Outcome {
    let (group, id) = (&args.group, output::argument(&args.group));
    if let Some(kafka) = &args.upstream {
        let connection = connection.at(kafka.clone());
        Admin::connect(&connection)?;
        return print_unlocked(group, &connection.unlock_group(group)?, format);
    }
    let admin = url.connect_broker(false).map_err(|failure| match failure.exit {
        Exit::Unreachable => failure.hint(format!(
            "if all nodes are down, name Kafka: `anabranch group release {id} --upstream HOST:PORT`"
        )),
        _ => failure,
    })?;
    if admin.instance()?.is_none() {
        return print_unlocked(group, &connection.unlock_group(group)?, format);
    }
    let api = url.open()?;
    let before = api.custody(group)?;
    let off = ConfigChange {
        name: "elastic.mode".to_owned(),
        value: Some("off".to_owned()),
    };
    admin
        .alter_configs_of(ConfigOwner::Group(group), &[off])?
        .map_err(|error| error.failure(&format!("release group \"{group}\"")))?;
    if before.split_partitions > 0 && api.group(group)?.elastic.paused {
        api.switch(group, "resume")?;
        output::note("resumed the group, since a paused one does not merge", format);
    }
    let again = format!("the release continues; `anabranch group release {id}` waits for it again");
    let (began, mut reported) = (Instant::now(), None::<(Custody, Instant)>);
    loop {
        let custody = api
            .custody(group)
            .map_err(|failure| failure.hint(again.clone()))?;
        match (custody.state.as_str(), &custody.obstacle) {
            ("passed" | "free", _) => return print_released(group, &custody, format),
            ("held", why) => {
                let why = why.as_deref().unwrap_or("its elastic.mode was turned on again");
                return Err(Failure::failed(format!("group \"{group}\" stays held: {why}"))
                    .hint("it is given back when all its members have stopped"));
            }
            _ => {}
        }
        if began.elapsed() >= Duration::from_millis(args.wait) {
            return Err(
                Failure::failed(format!("group \"{group}\" is still {}", progress(&custody))).hint(again),
            );
        }
        let is_news = |(last, at): &(Custody, Instant)| {
            last.state != custody.state || (*last != custody && at.elapsed() >= REPORT_INTERVAL)
        };
        if reported.as_ref().is_none_or(is_news) {
            output::note(&progress(&custody), format);
            reported = Some((custody, Instant::now()));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn progress(custody: &Custody) -> String {
    match (custody.state.as_str(), custody.split_partitions) {
        ("merging", 0) => "merging: waiting for the members' next commits".to_owned(),
        ("merging", count) => format!(
            "merging {count} split partition{}: leaving now would repeat about {} records",
            if count == 1 { "" } else { "s" },
            custody.repeated_records
        ),
        _ => "waiting for the members to commit and revoke their partitions".to_owned(),
    }
}

fn print_lines(lines: &[String]) -> Outcome {
    lines
        .iter()
        .try_for_each(|line| output::print(&output::line(line)))
}

fn print_released(group: &str, custody: &Custody, format: Format) -> Outcome {
    let (id, records) = (output::argument(group), custody.repeated_records);
    if format == Format::Json {
        return output::print_json(&json!({"group": group, "repeated_records": records}));
    }
    print_lines(&[
        format!("Kafka coordinates group {group}. Its members can move to Kafka's address in any order."),
        match records {
            0 => "No committed record is repeated.".to_owned(),
            _ => format!(
                "It has no member to merge its slices, so about {records} records will be repeated. To avoid that, start one at the node, and release the group again."
            ),
        },
        format!("It has elastic.mode=off; `anabranch group enable {id}` lets the node take it again."),
    ])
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
        }));
    }
    let mut lines = vec![match &unlocked.placeholder {
        Some(name) => format!("Removed the placeholder {name}. Kafka coordinates group {group}."),
        None => format!("Group {group} has no placeholder. Kafka coordinates it."),
    }];
    match &unlocked.repeats {
        Ok(repeats) if repeats.is_empty() => lines.push("No committed record is repeated.".to_owned()),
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
    print_lines(&lines)
}
