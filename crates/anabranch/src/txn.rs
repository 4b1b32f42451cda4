//! `anabranch txn`: lists, describes and aborts transactions.

use std::time::Duration;

use clap::Subcommand;
use serde_json::json;

use crate::client::{Admin, Connection, Transaction};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, Table};
use crate::time::{format_time_ms, now_ms};

const EXAMPLES: &str = "\
Examples:
  anabranch txn list                  the open transactions, oldest first
  anabranch txn list --all            every transactional id
  anabranch txn describe billing-1
  anabranch txn abort billing-1       its producer is fenced, and must be started again";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, disable_help_subcommand = true)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(subcommand)]
    command: TxnCommand,
}

#[derive(Debug, Subcommand)]
enum TxnCommand {
    /// List the open transactions, oldest first.
    List {
        /// Also list transactional ids without an open transaction.
        #[arg(long)]
        all: bool,
    },
    /// Show a transactional id with its latest transaction.
    Describe {
        /// The transactional id.
        id: String,
    },
    /// Abort an open transaction and fence its producer.
    Abort {
        /// The transactional id.
        id: String,
    },
}

pub(crate) fn run(args: &Args, format: Format) -> Outcome {
    let admin = Admin::connect(&args.connection)?;
    match &args.command {
        TxnCommand::List { all } => {
            let mut found = admin.list_transactions(*all)?;
            found.sort_by_key(|one| (!one.is_open(), one.start_time_ms.filter(|_| one.is_open())));
            match format {
                Format::Json => output::print_json(&found),
                Format::Text if found.is_empty() => {
                    output::say(if *all {
                        "no transactional ids"
                    } else {
                        "no open transactions"
                    });
                    Ok(())
                }
                Format::Text => output::print(&table(&found)),
            }
        }
        TxnCommand::Describe { id } => {
            let found = admin.describe_transaction(id)?;
            match format {
                Format::Json => output::print_json(&found),
                Format::Text => output::print(&details(&found)),
            }
        }
        TxnCommand::Abort { id } => {
            abort(&admin, &admin.describe_transaction(id)?)?;
            match format {
                Format::Json => output::print_json(&json!({ "transactional_id": id, "aborted": true })),
                Format::Text => output::print(&format!(
                    "aborted the transaction of {id:?} and fenced its producer\n"
                )),
            }
        }
    }
}

fn abort(admin: &Admin, found: &Transaction) -> Outcome {
    let id = &found.transactional_id;
    if !found.is_open() {
        let state = found.state.escape_debug();
        return Err(Failure::failed(format!(
            "{id:?} has no open transaction: its state is {state}"
        )));
    }
    admin.abort_transaction(found)
}

fn open_for(one: &Transaction) -> String {
    let since_ms = one.start_time_ms.filter(|_| one.is_open());
    since_ms.map_or_else(
        || "-".to_owned(),
        |since_ms| seconds(now_ms().saturating_sub(since_ms)),
    )
}

fn seconds(ms: i64) -> String {
    format!(
        "{:.1} s",
        Duration::from_millis(ms.max(0).unsigned_abs()).as_secs_f64()
    )
}

fn table(found: &[Transaction]) -> String {
    let mut table = Table::new(&["TRANSACTIONAL ID", "STATE", "OPEN FOR", "TIMEOUT", "PARTITIONS"]);
    for one in found {
        table.row(vec![
            one.transactional_id.escape_debug().to_string(),
            one.state.escape_debug().to_string(),
            open_for(one),
            seconds(one.timeout_ms.into()),
            one.topics.values().map(Vec::len).sum::<usize>().to_string(),
        ]);
    }
    table.render()
}

fn details(one: &Transaction) -> String {
    let partitions = one.topics.iter().flat_map(|(topic, partitions)| {
        partitions
            .iter()
            .map(move |partition| format!("{}-{partition}", topic.escape_debug()))
    });
    let partitions = partitions.collect::<Vec<_>>().join(" ");
    let mut table = Table::new(&[
        "Transactional id",
        &one.transactional_id.escape_debug().to_string(),
    ]);
    for (name, value) in [
        ("State", one.state.escape_debug().to_string()),
        (
            "Producer",
            format!("{}, epoch {}", one.producer_id, one.producer_epoch),
        ),
        (
            "Started",
            one.start_time_ms.map_or_else(|| "-".to_owned(), format_time_ms),
        ),
        ("Open for", open_for(one)),
        ("Timeout", seconds(one.timeout_ms.into())),
        (
            "Partitions",
            if partitions.is_empty() {
                "-".to_owned()
            } else {
                partitions
            },
        ),
    ] {
        table.row(vec![name.to_owned(), value]);
    }
    table.render()
}
