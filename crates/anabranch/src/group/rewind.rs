//! The output of `anabranch group release --rewind`.

use anabranch_server::upstream::{Rewind, RewindStep};
use serde_json::json;

use crate::failure::Outcome;
use crate::output::{self, Format, plural};

pub(super) fn print(group: &str, rewind: &Rewind, is_dry_run: bool, format: Format) -> Outcome {
    if format == Format::Json {
        return output::print_json(&json!({
            "group": group,
            "deployment": rewind.deployment,
            "dry_run": is_dry_run,
            "partitions": rewind.steps,
            "warnings": rewind.warnings,
        }));
    }
    let mut lines = vec![format!(
        "The positions of group {group} are from the deployment {}.",
        rewind.deployment
    )];
    lines.extend(rewind.steps.iter().map(describe));
    lines.extend(
        rewind
            .warnings
            .iter()
            .map(|warning| format!("Warning: {warning}.")),
    );
    let last = if is_dry_run {
        "Nothing was changed. Run it again without --dry-run."
    } else {
        "Kafka has these offsets, and coordinates the group. Start its consumers with Kafka's address."
    };
    lines.push(last.to_owned());
    super::release::print_lines(&lines)
}

fn describe(step: &RewindStep) -> String {
    let change = match step.from {
        Some(from) if from == step.to => "stays at offset".to_owned(),
        Some(from) => format!("goes from offset {from} to"),
        None => "gets the offset".to_owned(),
    };
    let deleted = match step.deleted_records {
        0 => String::new(),
        count => format!(
            " Kafka has deleted {} that the group may not have processed.",
            plural(count, "record")
        ),
    };
    format!(
        "{}-{} {change} {}: up to {} will be repeated.{deleted}",
        step.topic,
        step.partition,
        step.to,
        plural(step.repeated_records_max, "committed record")
    )
}
