//! `anabranch txn`: lists, describes and aborts transactions.

use std::time::Duration;

use clap::Subcommand;
use rdkafka::producer::{BaseProducer, Producer};
use serde_json::json;

use crate::client::{Connection, Transaction, Transactions, setup_error};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, Table};
use crate::time::{format_time_ms, now_ms};

const EXAMPLES: &str = "\
Examples:
  anabranch txn list                  the open transactions, oldest first
  anabranch txn list --all            every transactional id
  anabranch txn describe billing-1
  anabranch txn abort billing-1       its producer is fenced, and must be started again";

/// The shortest transaction timeout that librdkafka accepts, in milliseconds.
const TIMEOUT_MS_MIN: i32 = 1_000;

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
    let mut brokers = Transactions::connect(&args.connection)?;
    match &args.command {
        TxnCommand::List { all } => {
            let mut found = brokers.list(*all)?;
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
            let found = brokers.describe(id)?;
            match format {
                Format::Json => output::print_json(&found),
                Format::Text => output::print(&details(&found)),
            }
        }
        TxnCommand::Abort { id } => {
            abort(&args.connection, &brokers.describe(id)?)?;
            match format {
                Format::Json => output::print_json(&json!({ "transactional_id": id, "aborted": true })),
                Format::Text => output::print(&format!(
                    "aborted the transaction of {id:?} and fenced its producer\n"
                )),
            }
        }
    }
}

/// Aborts by InitProducerId, as a new producer of that id would.
fn abort(connection: &Connection, found: &Transaction) -> Outcome {
    let id = &found.transactional_id;
    if !found.is_open() {
        let state = found.state.escape_debug();
        return Err(Failure::failed(format!(
            "{id:?} has no open transaction: its state is {state}"
        )));
    }
    let producer: BaseProducer = connection
        .config()?
        .set("transactional.id", id)
        .set(
            "transaction.timeout.ms",
            found.timeout_ms.max(TIMEOUT_MS_MIN).to_string(),
        )
        .create()
        .map_err(|error| Failure::usage(setup_error(&error)))?;
    producer
        .init_transactions(connection.timeout())
        .map_err(|error| Failure::failed(format!("cannot abort the transaction of {id:?}: {error}")))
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
