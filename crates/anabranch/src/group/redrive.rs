//! `anabranch group redrive`: appends the records of a group's dead letters to their partitions again.
//!
//! Letters stay in their topic. The consumer group `GROUP.redrive` stores which of them are done.

mod batches;
mod filter;
mod letter;
mod pass;
mod permissions;
mod progress;
mod reader;
mod report;
mod safety;
mod topics;

use std::collections::BTreeSet;

use super::reset::bounds;
use crate::client::{Admin, Connection, OffsetSpec, TopicPartition};
use crate::failure::{Failure, Outcome};
use crate::number::number;
use crate::output::Format;
use filter::Filter;
use pass::Pass;
use progress::Store;
use reader::Reader;
use report::Report;
use safety::Readers;
use topics::{Topic, Topics};

const EXAMPLES: &str = "\
Examples:
  anabranch group redrive billing                                  shows what would be sent, and who else gets it
  anabranch group redrive billing --limit 10 --execute
  anabranch group redrive billing --since -2h --to billing.retry --execute";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The consumer group or share group.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// Send the records. Every group that reads their topic gets them again. Without this, it is a dry run.
    #[arg(long, conflicts_with = "dry_run")]
    execute: bool,
    /// Only show what would be done; the default.
    #[arg(long)]
    dry_run: bool,
    /// Send the records to this topic instead of their own.
    #[arg(long, value_name = "TOPIC", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    to: Option<String>,
    /// Send at most N records. The others stay for a later run, as do those that a filter leaves out.
    #[arg(long, value_name = "N", value_parser = number::<u64>("a number of records", 1..))]
    limit: Option<u64>,
    /// Pass over the letters whose records cannot be sent safely, so that no later run offers them.
    #[arg(long)]
    skip_unsafe: bool,
    #[command(flatten)]
    filter: Filter,
}

/// One run.
struct Redrive<'a> {
    admin: &'a Admin,
    args: &'a Args,
    /// The group's partitions.
    sources: BTreeSet<TopicPartition>,
    topics: Topics,
    readers: Readers,
    report: Report,
}

impl Redrive<'_> {
    /// Returns how many more records may be sent.
    fn room(&self) -> u64 {
        self.args.limit.unwrap_or(u64::MAX) - self.report.total()
    }

    fn target(&mut self, name: &str) -> Outcome<&Topic> {
        let topic = self.topics.get(self.admin, name)?;
        topic.ok_or_else(|| Failure::not_found(format!("topic \"{name}\" does not exist")))
    }

    /// Checks the topic of `--to`.
    fn check_target(&mut self, name: &str, letters: &str) -> Outcome {
        if name == letters {
            return Err(Failure::usage(format!(
                "--to: {name} is the dead-letter topic itself"
            )));
        }
        if self.target(name)?.is_compacted {
            let text = format!("--to: {name} is compacted, so the records could replace newer values");
            return Err(Failure::usage(text).hint("name a topic with cleanup.policy=delete"));
        }
        Ok(())
    }

    /// Handles the letters that exist now. Those that this run causes come after them.
    fn run(&mut self, partitions: &[TopicPartition], progress_group: &str) -> Outcome {
        let starts = bounds(self.admin, partitions, OffsetSpec::Earliest)?;
        let ends = bounds(self.admin, partitions, OffsetSpec::Latest)?;
        for at in partitions {
            let (start, end) = starts.get(at).zip(ends.get(at)).ok_or_else(|| {
                Failure::failed(format!(
                    "the broker does not report the offsets of {}-{}",
                    at.topic, at.partition
                ))
            })?;
            let (store, progress) = Store::open(self.admin, progress_group, at)?;
            let mut pass = Pass {
                redrive: self,
                at,
                store,
                progress,
            };
            pass.run(*start..*end)?;
        }
        Ok(())
    }
}

pub(super) fn run(admin: &Admin, connection: &Connection, args: &Args, format: Format) -> Outcome {
    let letters = topics::of_letters(admin, &args.group)?;
    let sources = topics::read_by(admin, &args.group)?;
    if sources.is_empty() && args.to.is_none() {
        let text = format!("there is no group \"{}\" that has read a topic", args.group);
        return Err(Failure::not_found(text).hint("--to TOPIC sends the copies in its letters to that topic"));
    }
    let progress_group = format!("{}.redrive", args.group);
    let mut redrive = Redrive {
        admin,
        args,
        sources,
        topics: Topics::default(),
        readers: Readers {
            all: Reader::new(connection, &progress_group, "read_uncommitted")?,
            committed: Reader::new(connection, &progress_group, "read_committed")?,
        },
        report: Report::default(),
    };
    if let Some(name) = &args.to {
        redrive.check_target(name, &letters.name)?;
    }
    let result = redrive.run(&topics::partitions(&letters), &progress_group);
    let mut report = redrive.report;
    if !args.execute && result.is_ok() {
        let mut groups = topics::readers(admin, &report.topics())?;
        groups.remove(&args.group);
        report.other_groups = Some(groups);
    }
    // After a failure, the operator must still learn what was sent.
    if result.is_ok() || report.total() > 0 {
        report.print(args.execute, format)?;
    }
    if result.is_ok() && report.total() == 0 {
        for note in args.filter.doubts() {
            crate::output::note(&note, format);
        }
    }
    result.and_then(|()| report.verdict())
}
