//! `anabranch verify`, `backup` and `accept-loss`: commands that work on the files of a data directory.

use std::ops::Range;
use std::path::{Path, PathBuf};

use anabranch_server::offline::{self, Loss, OpenError, PartitionReport, Report};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};

use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, Table, human_bytes, plural};

const VERIFY_EXAMPLES: &str = "\
Examples:
  anabranch verify /var/lib/anabranch               while the broker is stopped
  anabranch verify /backup/monday --format json

Exit codes: 0 intact, 1 corrupt, incomplete or in use, 3 no data directory";

const BACKUP_EXAMPLES: &str = "\
Examples:
  anabranch backup /var/lib/anabranch /backup/monday

Run it on the broker's machine. To restore, start a broker on the copy.";

const ACCEPT_EXAMPLES: &str = "\
Examples:
  anabranch verify /var/lib/anabranch         first: what is missing
  anabranch accept-loss /var/lib/anabranch";

#[derive(Debug, clap::Args)]
#[command(after_help = VERIFY_EXAMPLES)]
pub(crate) struct VerifyArgs {
    /// The data directory of a stopped broker, or a backup.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

#[derive(Debug, clap::Args)]
#[command(after_help = BACKUP_EXAMPLES)]
pub(crate) struct BackupArgs {
    /// The data directory; its broker may be running.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// A new or empty directory for the copy.
    target: PathBuf,
}

#[derive(Debug, clap::Args)]
#[command(after_help = ACCEPT_EXAMPLES)]
pub(crate) struct AcceptArgs {
    /// The data directory on which the broker does not start.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

/// Runs `work` under a progress bar, which is drawn only if standard error is a terminal.
fn with_progress<T>(what: &'static str, work: impl FnOnce(offline::Progress<'_>) -> T) -> T {
    let bar = ProgressBar::no_length().with_message(what);
    if let Ok(style) = ProgressStyle::with_template("{msg} {wide_bar} {bytes}/{total_bytes}  {eta} left") {
        bar.set_style(style);
    }
    let result = work(&mut |done, total| {
        bar.set_length(total);
        bar.set_position(done);
    });
    bar.finish_and_clear();
    result
}

fn require_directory(directory: &Path) -> Outcome {
    match directory.join("META").try_exists() {
        Ok(false) => Err(Failure::not_found(format!(
            "{} is not a data directory, or is an unfinished backup: it has no file META",
            directory.display()
        ))),
        _ => Ok(()),
    }
}

fn failure(error: &OpenError) -> Failure {
    match error {
        OpenError::Locked { folder, .. } => {
            Failure::failed(format!("{} is in use by another process", folder.display())).hint(
                "stop the broker first; `anabranch backup` copies a running broker and verifies the copy",
            )
        }
        other => Failure::failed(other.to_string()),
    }
}

pub(crate) fn verify(args: &VerifyArgs, format: Format) -> Outcome {
    require_directory(&args.directory)?;
    check(&args.directory, format)
}

pub(crate) fn backup(args: &BackupArgs, format: Format) -> Outcome {
    require_directory(&args.directory)?;
    with_progress("copying", |progress| {
        offline::backup(&args.directory, &args.target, progress)
    })
    .map_err(|error| Failure::failed(error.to_string()))?;
    check(&args.target, format)
}

pub(crate) fn accept_loss(args: &AcceptArgs, format: Format) -> Outcome {
    require_directory(&args.directory)?;
    let loss = offline::accept_loss(&args.directory).map_err(|error| failure(&error))?;
    if format == Format::Json {
        return output::print_json(&json!({ "accepted": loss.as_ref().map(loss_json) }));
    }
    let Some(loss) = loss else {
        return output::print("nothing is missing\n");
    };
    let mut lines = vec!["the broker will start without the missing records".to_owned()];
    lines.extend(loss.offsets().iter().map(|line| format!("  {line}")));
    lines.extend(stranded(&loss).map(|file| format!("renamed {file} to {file}.stranded")));
    output::print(&(lines.join("\n") + "\n"))
}

/// Verifies a directory and prints the report. Fails unless it is intact.
fn check(directory: &Path, format: Format) -> Outcome {
    let report = with_progress("verifying", |progress| offline::verify(directory, progress))
        .map_err(|error| failure(&error))?;
    match format {
        Format::Text => output::print(&report_text(directory, &report))?,
        Format::Json => output::print_json(&report_json(directory, &report))?,
    }
    let directory = directory.display();
    if report.is_intact() {
        Ok(())
    } else if report.loss.is_some() {
        Err(Failure::failed(format!(
            "files are missing from {directory}; a broker does not start on it"
        ))
        .hint(format!(
            "restore them, or go on without them: anabranch accept-loss {directory}"
        )))
    } else {
        let start = if report.starts {
            "starts on it and serves what is intact"
        } else {
            "does not start on it"
        };
        Err(
            Failure::failed(format!("{directory} is corrupt; a broker {start}"))
                .hint("restore the directory from a backup, and check the disk"),
        )
    }
}

fn stranded(loss: &Loss) -> impl Iterator<Item = String> + '_ {
    let files = loss.cutoff.iter().flat_map(|cutoff| &cutoff.stranded);
    files.map(|file| file.display().to_string())
}

fn is_cut_off(report: &Report) -> bool {
    report.loss.as_ref().is_some_and(|loss| loss.cutoff.is_some())
}

fn offsets(range: &Range<i64>) -> String {
    if range.is_empty() {
        return "none".to_owned();
    }
    format!("{} to {}", range.start, range.end - 1)
}

fn status(found: &PartitionReport, report: &Report) -> String {
    let kinds = [
        ("corrupt", &found.corrupt),
        ("missing", &found.missing),
        ("accepted as lost", &found.accepted),
    ];
    let mut parts: Vec<String> = kinds
        .iter()
        .flat_map(|(kind, ranges)| {
            ranges
                .iter()
                .map(move |range| format!("{kind}: {}", offsets(range)))
        })
        .collect();
    let end = found.partition.offsets.end;
    if is_cut_off(report) {
        parts.push(format!("missing: any from {end} on"));
    } else if !report.starts && report.loss.is_none() {
        parts.push(format!("unknown: any from {end} on"));
    }
    if parts.is_empty() {
        "ok".to_owned()
    } else {
        parts.join("; ")
    }
}

fn report_text(directory: &Path, report: &Report) -> String {
    let mut table = Table::new(&["TOPIC", "PARTITION", "OFFSETS", "STATUS"]);
    for found in &report.partitions {
        let partition = &found.partition;
        table.row(vec![
            partition.topic.clone(),
            partition.index.to_string(),
            offsets(&partition.offsets),
            status(found, report),
        ]);
    }
    let mut lines: Vec<String> = report
        .corruption
        .iter()
        .map(|what| format!("corrupt: {what}"))
        .collect();
    if let Some(loss) = &report.loss {
        lines.extend(loss.files().iter().map(|files| format!("missing: {files}")));
        lines.extend(stranded(loss).map(|file| format!("unusable without them: {file}")));
    }
    lines.push(format!(
        "{}: {}, {}, {}\n",
        directory.display(),
        plural(report.files, "file"),
        human_bytes(report.bytes),
        if report.is_intact() {
            "intact"
        } else {
            "not intact"
        }
    ));
    table.render() + &lines.join("\n")
}

fn ranges_json(ranges: &[Range<i64>]) -> Value {
    let range = |range: &Range<i64>| json!({ "first": range.start, "last": range.end - 1 });
    ranges.iter().map(range).collect()
}

fn loss_json(loss: &Loss) -> Value {
    json!({ "files": loss.files(), "records": loss.offsets(), "stranded": stranded(loss).collect::<Vec<_>>() })
}

fn report_json(directory: &Path, report: &Report) -> Value {
    let partition = |found: &PartitionReport| {
        json!({
            "topic": found.partition.topic,
            "partition": found.partition.index,
            "start_offset": found.partition.offsets.start,
            "end_offset": found.partition.offsets.end,
            "corrupt": ranges_json(&found.corrupt),
            "missing": ranges_json(&found.missing),
            "accepted": ranges_json(&found.accepted),
        })
    };
    json!({
        "directory": directory.display().to_string(),
        "intact": report.is_intact(),
        "starts": report.starts,
        "cut_off": is_cut_off(report),
        "files": report.files,
        "bytes": report.bytes,
        "corruption": report.corruption,
        "loss": report.loss.as_ref().map(loss_json),
        "partitions": report.partitions.iter().map(partition).collect::<Vec<_>>(),
    })
}
