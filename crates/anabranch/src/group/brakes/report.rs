//! What `group suspend`, `continue` and `limit` print: all brakes of the group, and how to lift those of its parts.

use std::collections::BTreeMap;

use anabranch_core::key_text;
use anabranch_server::admin::model::{BrakedPart, GroupBrakes, PartName, Text, WaitingPartition};

use super::parts::flag;
use crate::client::AdminUrl;
use crate::failure::Outcome;
use crate::output::{self, Format, plural};

/// The most partitions that a line names.
const NAMED_MAX: usize = 8;

pub(super) fn print(brakes: &GroupBrakes, url: &AdminUrl, format: Format) -> Outcome {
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
    } else if brakes.parts.iter().any(|part| part.suspended) {
        format!("Group {group} is suspended only in part.")
    } else {
        format!("Group {group} is not suspended.")
    }];
    lines.extend(brakes.parts.iter().flat_map(|part| part_lines(group, part, url)));
    lines.extend(brakes.ends());
    lines.extend(waiting_lines(&brakes.waiting_partitions));
    let shown = |limit: Option<u64>, none: &str| {
        limit.map_or_else(|| none.to_owned(), |most| format!("at most {most}"))
    };
    let has_limited_part = brakes.parts.iter().any(|part| part.records_per_second.is_some());
    let no_limit = if has_limited_part {
        "no other limit"
    } else {
        "no limit"
    };
    lines.push(format!(
        "Records a second: {}.",
        shown(brakes.records_per_second, no_limit)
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

/// Returns the command that ends a part's suspension.
fn continue_command(group: &str, part: &BrakedPart, url: &AdminUrl) -> String {
    command("continue", group, &flag(&part.name), url)
}

/// Returns the command that suspends a key of a group.
pub(in crate::group) fn suspend_key_command(group: &str, key: &Text, url: &AdminUrl) -> String {
    let name = PartName {
        key: Some(key_text::word(&key.shown_bytes())),
        ..PartName::default()
    };
    command("suspend", group, &flag(&name), url)
}

/// Returns a line with the command that lifts the brake of a group's part, or that lists those of several.
pub(in crate::group) fn lift_line(brakes: &GroupBrakes, url: &AdminUrl) -> Option<String> {
    let group = &brakes.group;
    Some(match &brakes.parts[..] {
        [] => return None,
        [part] if part.suspended => format!("`{}` ends the suspension.", continue_command(group, part, url)),
        [part] => format!("`{}` ends the limit.", unlimit_command(group, part, url)),
        _ => format!(
            "`{}` prints the commands that lift these brakes.",
            command("limit", group, "", url)
        ),
    })
}

/// Returns the command that removes a part's limit.
fn unlimit_command(group: &str, part: &BrakedPart, url: &AdminUrl) -> String {
    let flags = format!("{} --records-per-second none", flag(&part.name));
    command("limit", group, &flags, url)
}

fn command(verb: &str, group: &str, flags: &str, url: &AdminUrl) -> String {
    let flags = format!("{flags}{}{}", url.broker_flags(), url.listener_flag());
    output::group_command(verb, group, &flags)
}

/// Returns a line for each brake of a part.
fn part_lines(group: &str, part: &BrakedPart, url: &AdminUrl) -> Vec<String> {
    let mut name = part.name.text();
    name[..1].make_ascii_uppercase();
    let mut lines = Vec::new();
    if part.suspended {
        let state = if part.stopped {
            "suspended"
        } else {
            "being suspended"
        };
        let command = continue_command(group, part, url);
        lines.push(format!("{name} is {state}; `{command}` ends that."));
    }
    if let Some(rate) = part.records_per_second {
        let command = unlimit_command(group, part, url);
        let rate = plural(rate, "record");
        lines.push(format!(
            "{name} is limited to {rate} a second; `{command}` ends that."
        ));
    }
    lines
}

/// Returns a line for each reason why partitions wait whole.
fn waiting_lines(waiting: &[WaitingPartition]) -> Vec<String> {
    let mut by_reason = BTreeMap::<&str, Vec<String>>::new();
    for partition in waiting {
        let name = format!("{}-{}", partition.topic, partition.partition);
        by_reason.entry(&partition.reason).or_default().push(name);
    }
    Vec::from_iter(by_reason.into_iter().map(|(reason, names)| {
        let mut named = names[..names.len().min(NAMED_MAX)].join(", ");
        if names.len() > NAMED_MAX {
            named += &format!(" and {} more", names.len() - NAMED_MAX);
        }
        format!("All keys of {named} wait, since a suspended key needs a split, and {reason}.")
    }))
}

/// A brake that Kafka's coordinator cannot keep up.
pub(in crate::group) struct HoldingBrake {
    /// What is braked, as a clause.
    pub(in crate::group) state: String,
    /// The command that lifts it.
    pub(in crate::group) remedy: String,
}

impl HoldingBrake {
    /// Returns the first such brake of a group.
    pub(in crate::group) fn of(brakes: &GroupBrakes, url: &AdminUrl) -> Option<Self> {
        let group = &brakes.group;
        if brakes.suspended {
            return Some(Self {
                state: "it is suspended".to_owned(),
                remedy: output::group_command("continue", group, ""),
            });
        }
        let part = brakes
            .parts
            .iter()
            .find(|part| part.suspended || part.name.topic.is_none())?;
        let (state, remedy) = if part.suspended {
            ("suspended", continue_command(group, part, url))
        } else {
            ("limited", unlimit_command(group, part, url))
        };
        Some(Self {
            state: format!("{} is {state}", part.name.text()),
            remedy,
        })
    }
}
