//! `anabranch group enable`: turn splitting on for a group, and declare what its application needs.

use serde::Serialize;

use crate::client::{Admin, ConfigChange, ConfigOwner};
use crate::failure::Outcome;
use crate::output::{self, Format};

const MODE: &str = "slices";

/// What `elastic.order=key` declares. Each completes "the application ...".
const VOUCHED_FOR: [&str; 6] = [
    "needs the order of each key, and no order across keys",
    "keeps no state per partition, and no table of all keys of a compacted topic",
    "does not compare offsets, identify records by them, or stop at an end offset",
    "starts at the group's committed offsets, and commits across gaps in offsets",
    "takes a rebalance at any time, also while it has paused a partition or joins two topics",
    "uses a client library that holds offsets in 64 bits, if the broker does not know the library",
];

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The group. It need not exist yet, and its members may be running.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// What the application needs of a partition. key: the order of each key, and nothing else. none: nothing, so even one key is spread over the members.
    #[arg(long, default_value = "key", value_parser = ["key", "none"])]
    order: String,
}

/// The settings that were stored.
#[derive(Debug, Serialize)]
struct Declaration<'a> {
    group: &'a str,
    mode: &'a str,
    order: &'a str,
    vouched_for: &'a [&'a str],
}

/// Stores mode and order in one request, and prints what they declare.
pub(super) fn run(admin: &Admin, Args { group, order }: &Args, format: Format) -> Outcome {
    let changes =
        [("elastic.mode", MODE), ("elastic.order", order.as_str())].map(|(name, value)| ConfigChange {
            name: name.to_owned(),
            value: Some(value.to_owned()),
        });
    admin
        .alter_configs_of(ConfigOwner::Group(group), &changes)?
        .map_err(|error| error.failure(&format!("enable splitting for group \"{group}\"")))?;
    let mut vouched_for = VOUCHED_FOR;
    if order == "none" {
        vouched_for[0] = "needs no order at all, and may process records of one key at the same time";
    }
    if format == Format::Json {
        return output::print_json(&Declaration {
            group,
            mode: MODE,
            order,
            vouched_for: &vouched_for,
        });
    }
    let id = output::argument(group);
    let mut lines = vec![format!(
        "Group {group} has elastic.mode={MODE} and elastic.order={order}. You have vouched that its application"
    )];
    lines.extend(vouched_for.map(|claim| format!("- {claim}")));
    lines.push(format!(
        "`anabranch group explain {id}` shows what may still prevent a split, such as a pause or a mark."
    ));
    lines.push(format!(
        "`anabranch group config {id} elastic.mode=off elastic.order=auto` turns splitting off."
    ));
    lines
        .iter()
        .try_for_each(|line| output::print(&output::line(line)))?;
    if matches!(super::find(admin, group), Ok(None)) {
        output::say(&format!(
            "there is no group \"{group}\" yet; these settings apply once there is"
        ));
    }
    Ok(())
}
