//! What a redrive has done, or would do.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::safety::Reason;
use crate::client::TopicPartition;
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, Table};

#[derive(Serialize)]
struct Row<'a> {
    topic: &'a str,
    partition: i32,
    records: u64,
}

/// A letter whose record is not sent.
#[derive(Serialize)]
struct Unsent {
    partition: i32,
    offset: i64,
    reason: String,
    /// Whether a later run offers it again.
    kept: bool,
}

#[derive(Default)]
pub(super) struct Report {
    sent: BTreeMap<TopicPartition, u64>,
    unsent: Vec<Unsent>,
    /// The other groups that get the records; only a dry run looks for them.
    pub(super) other_groups: Option<BTreeSet<String>>,
}

impl Report {
    pub(super) fn note_sent(&mut self, target: &TopicPartition, records: usize) {
        *self.sent.entry(target.clone()).or_default() += records as u64;
    }

    /// Names a letter whose record is not sent.
    pub(super) fn note_unsent(&mut self, at: &TopicPartition, offset: i64, reason: &Reason, kept: bool) {
        let reason = reason.text();
        let fate = if kept { "left" } else { "passed over" };
        output::say(&format!(
            "the letter at offset {offset} of {}-{} is {fate}: {reason}",
            at.topic, at.partition
        ));
        self.unsent.push(Unsent {
            partition: at.partition,
            offset,
            reason,
            kept,
        });
    }

    pub(super) fn total(&self) -> u64 {
        self.sent.values().sum()
    }

    pub(super) fn topics(&self) -> BTreeSet<&str> {
        self.sent.keys().map(|at| at.topic.as_str()).collect()
    }

    pub(super) fn print(&self, is_executed: bool, format: Format) -> Outcome {
        let rows = Vec::from_iter(self.sent.iter().map(|(at, records)| Row {
            topic: &at.topic,
            partition: at.partition,
            records: *records,
        }));
        if format == Format::Json {
            return output::print_json(&serde_json::json!({
                "executed": is_executed,
                "partitions": rows,
                "passed_over": self.unsent.len(),
                "unsent": self.unsent,
                "other_groups": self.other_groups,
            }));
        }
        let mut table = Table::new(&["TOPIC", "PARTITION", "RECORDS"]);
        for row in rows {
            table.row(vec![
                row.topic.to_owned(),
                row.partition.to_string(),
                row.records.to_string(),
            ]);
        }
        table.print()?;
        if let Some(groups) = self.other_groups.as_ref().filter(|groups| !groups.is_empty()) {
            let names = Vec::from_iter(groups.iter().map(|group| output::argument(group)));
            output::say(&format!(
                "these groups get the records too: {}; --to sends them to a topic of their own",
                names.join(", ")
            ));
        }
        if !is_executed {
            output::say("nothing was changed; add --execute to do it");
        }
        Ok(())
    }

    /// Fails if the record of a letter is not sent.
    pub(super) fn verdict(&self) -> Outcome {
        if self.unsent.is_empty() {
            return Ok(());
        }
        let count = output::plural(self.unsent.len() as u64, "letter");
        let failure = Failure::failed(format!("{count} cannot be sent back"));
        Err(if self.unsent.iter().any(|one| one.kept) {
            failure.hint("each run tries those that are left: --to TOPIC sends them elsewhere, and --skip-unsafe passes them over")
        } else {
            failure
        })
    }
}
