//! `anabranch produce`: sends lines of files or standard input, and counts what was acknowledged.
//!
//! ```text
//! files, stdin -> input::Records -> send -> librdkafka's queue ... acknowledgement -> Tally
//!                    (main thread)            (its own threads)
//! ```
//!
//! The exit code is the promise: 0 means that every record that was read is acknowledged.

mod csv;
mod input;
#[cfg(test)]
mod input_test;
pub(crate) mod json;
pub(crate) mod json_stream;
mod source;
mod tally;
mod transaction;

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_wire::ErrorCode;
use indicatif::{HumanBytes, HumanCount, ProgressBar, ProgressStyle};
use rdkafka::config::{ClientConfig, RDKafkaLogLevel};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Header as KafkaHeader, Headers, OwnedHeaders};
use rdkafka::producer::{BaseRecord, Producer, ThreadedProducer};
use rdkafka::util::Timeout;

use self::input::{Input, Notes, Reading};
use self::source::Source;
pub(crate) use self::tally::Tally;
use self::tally::{Summary, no_topic};
use crate::client::{Admin, Connection, DEBUG_PRODUCE, setup_error, tunnel};
use crate::failure::{Failure, Outcome};
use crate::number::number;
use crate::output::{self, Format};
use crate::record::{Header, Record};

const EXAMPLES: &str = "\
Examples:
  anabranch produce orders < orders.txt                      one record a line, byte for byte
  echo 'alice:1 apple' | anabranch produce orders --input kv
  anabranch produce orders --input csv --key-column customer orders.csv
  anabranch produce orders --input json                      {\"key\":\"k\",\"value\":\"v\"}, kcat -J, rpk
  echo hello | anabranch produce orders -k greeting -H lang=en -z zstd";

/// How long a record may wait for its acknowledgement.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Memory for records that wait, in KiB; full means that reading pauses.
const QUEUE_KIB: &str = "65536";

/// The most records that wait: librdkafka's default.
const QUEUE_RECORDS: u32 = 100_000;

/// The most batches that wait. An idempotent librdkafka sends a partition about one for each round trip, and the delivery
/// timeout runs meanwhile.
const QUEUE_BATCHES: u32 = 16;

/// How many records go by between two updates of the progress line.
const PROGRESS_RECORDS: u64 = 4096;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The topic to send to.
    topic: String,
    /// Files to send; - is standard input, which is also the default.
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// The key of records that have none.
    #[arg(short, long)]
    key: Option<String>,
    /// The partition of all records, instead of one chosen by the key.
    #[arg(short, long, value_name = "N", allow_negative_numbers = true, value_parser = number("the number of a partition", 0i32..))]
    partition: Option<i32>,
    /// Send each record to the partition that its JSON names [json only].
    #[arg(long, conflicts_with = "partition")]
    keep_partition: bool,
    /// A header of all records; may be given several times.
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<Header>,
    /// Compression: none, gzip, snappy, lz4 or zstd.
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none", hide_possible_values = true,
          value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    compression: String,
    /// The acknowledgement to wait for: all replicas, 1 (the leader), or 0 (none).
    #[arg(long, value_name = "all|1|0", default_value = "all", hide_possible_values = true,
          value_parser = ["all", "-1", "1", "0"], allow_hyphen_values = true)]
    acks: String,
    /// Insist on an idempotent producer, which is the default unless --acks or a property rules it out.
    #[arg(long)]
    idempotent: bool,
    /// Send all records in one transaction of this id: all are committed, or none.
    #[arg(long, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    transactional_id: Option<String>,
    #[command(flatten)]
    reading: Reading,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

fn header(text: &str) -> Result<Header, String> {
    let (key, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok(Header {
        key: key.to_owned(),
        value: Some(value.as_bytes().to_vec()),
    })
}

type Sender = Arc<ThreadedProducer<Tally>>;

pub(crate) fn run(args: &Args, format: Format) -> Outcome {
    crate::topic::check_name(&args.topic)?;
    args.reading.check()?;
    if args.keep_partition && args.reading.input != Input::Json {
        return Err(Failure::usage("--keep-partition needs --input json"));
    }
    let sources = source::open(&args.files)?;
    sources
        .iter()
        .try_for_each(|source| source.check(&args.reading))?;
    let begin = Instant::now();
    let producer: Sender = Arc::new(connect(args)?);
    check_broker(args)?;
    tunnel::attach(producer.client());
    if args.transactional_id.is_some() {
        transaction::begin(&producer, args.connection.timeout())?;
    }
    finish_on_interrupt(&producer, args, begin, format)?;
    let progress = Progress::new(&args.files);
    let read = send_all(&producer, args, &sources, &progress);
    // Ends for certain: a record that nobody acknowledges is given up after the delivery timeout.
    let flushed = producer.flush(Timeout::Never);
    progress.clear();
    let summary = Summary::new(&args.topic, producer.context(), begin.elapsed());
    if let Err(error) = flushed {
        producer.context().refused(&error);
    }
    if let Some((code, _)) = producer.client().fatal_error() {
        producer.context().note_fatal(code);
    }
    let sent = producer
        .context()
        .verdict(&args.topic, args.connection.broker())
        .and(read);
    if args.transactional_id.is_some() {
        transaction::end(&producer, sent, DELIVERY_TIMEOUT)?;
        return summary.print(format);
    }
    let finished = finish(args);
    summary.print(format)?;
    sent.and(finished)
}

/// With `acks=0` a record counts once librdkafka has written it, and it may still be in the tunnel.
fn finish(args: &Args) -> Outcome {
    match args.connection.last_value(&["acks", "request.required.acks"]) == Some("0") || args.acks == "0" {
        true => tunnel::finish(args.connection.timeout()),
        false => Ok(()),
    }
}

/// `\t`, `\n`, `\r`, `\0` and `\\` in a separator that was typed.
pub(crate) fn unescape(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let next = if c == '\\' { chars.clone().next() } else { None };
        let escaped = match next {
            Some('t') => Some(b'\t'),
            Some('n') => Some(b'\n'),
            Some('r') => Some(b'\r'),
            Some('0') => Some(0),
            Some('\\') => Some(b'\\'),
            _ => None,
        };
        match escaped {
            Some(byte) => {
                bytes.push(byte);
                chars.next();
            }
            None => bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    bytes
}

fn connect(args: &Args) -> Outcome<ThreadedProducer<Tally>> {
    let is_idempotent = args.idempotent || args.transactional_id.is_some();
    if is_idempotent && !matches!(args.acks.as_str(), "all" | "-1") {
        let flag = if args.idempotent {
            "--idempotent"
        } else {
            "--transactional-id"
        };
        return Err(Failure::usage(format!("{flag} needs --acks all")));
    }
    let mut config = args.connection.config()?;
    if let Some(id) = &args.transactional_id {
        config.set("transactional.id", id);
    }
    // A flag at its default leaves the choice to a file.
    let flags = [
        ("acks", args.acks.as_str(), args.acks != "all" || is_idempotent),
        (
            "compression.type",
            args.compression.as_str(),
            args.compression != "none",
        ),
        ("enable.idempotence", "true", is_idempotent),
    ];
    for (name, value, _) in flags.into_iter().filter(|(.., is_given)| *is_given) {
        args.connection.insist(&mut config, name, value);
    }
    let own = [
        ("acks", args.acks.as_str()),
        ("compression.type", args.compression.as_str()),
        ("queue.buffering.max.kbytes", QUEUE_KIB),
        ("debug", DEBUG_PRODUCE),
        // In a cluster not every broker has heard of a new topic; one that is not there after this will not come.
        ("topic.metadata.propagation.max.ms", "5000"),
        // Only the broker knows how large a record may be.
        ("message.max.bytes", "1000000000"),
        // The partitioner that all Kafka clients but librdkafka use: same key, same partition, whoever sends.
        ("partitioner", "murmur2_random"),
    ];
    for (name, value) in own {
        if config.get(name).is_none() {
            config.set(name, value);
        }
    }
    if config.get("enable.idempotence").is_none() {
        config.set("enable.idempotence", allows_idempotence(&config).to_string());
    }
    let batch_records = config
        .get("batch.num.messages")
        .and_then(|count| count.parse::<u32>().ok());
    if let Some(records) = batch_records.filter(|records| *records < QUEUE_RECORDS / QUEUE_BATCHES)
        && config.get("enable.idempotence") != Some("false")
        && config.get("queue.buffering.max.messages").is_none()
    {
        config.set(
            "queue.buffering.max.messages",
            (records * QUEUE_BATCHES).to_string(),
        );
    }
    // In a transaction the default is its timeout.
    if config.get("message.timeout.ms").is_none() && args.transactional_id.is_none() {
        config.set("message.timeout.ms", DELIVERY_TIMEOUT.as_millis().to_string());
    }
    config.set_log_level(RDKafkaLogLevel::Debug);
    config
        .create_with_context(Tally::default())
        .map_err(|error| Failure::usage(setup_error(&error)))
}

/// Returns whether no property rules idempotence out. Without it, a retry after a broken connection repeats records.
fn allows_idempotence(config: &ClientConfig) -> bool {
    let values = |names: [&'static str; 2]| names.into_iter().filter_map(|name| config.get(name));
    let numbers = |names| values(names).filter_map(|value| value.parse::<i64>().ok());
    values(["acks", "request.required.acks"]).all(|acks| matches!(acks, "all" | "-1"))
        && numbers(["retries", "message.send.max.retries"]).all(|retries| retries > 0)
        && numbers(["max.in.flight", "max.in.flight.requests.per.connection"]).all(|requests| requests <= 5)
        && config.get("queuing.strategy") != Some("lifo")
}

/// Ends it before anything is read if the listener or the login is wrong, or if the topic is not there and nothing will change
/// that: librdkafka would wait for the news of it (`topic.metadata.propagation.max.ms`), which only in a cluster of several
/// brokers can be under way.
fn check_broker(args: &Args) -> Outcome {
    // A broker that does not answer is found, and told about, with the first record.
    let Ok(admin) = Admin::open(&args.connection)? else {
        return Ok(());
    };
    let described = admin.describe_topics(std::slice::from_ref(&args.topic));
    let mut errors = described
        .into_iter()
        .flatten()
        .filter_map(|(_, topic)| topic.err());
    let is_unknown = errors.any(|error| error.is(ErrorCode::UnknownTopicOrPartition));
    if is_unknown && !args.connection.may_create_topics() && admin.told_nodes()?.len() == 1 {
        return Err(no_topic(&args.topic));
    }
    Ok(())
}

/// On Ctrl-C: waits for the acknowledgements of what was sent, says how much that was, and ends. A transaction is aborted.
fn finish_on_interrupt(producer: &Sender, args: &Args, begin: Instant, format: Format) -> Outcome {
    let mut signals =
        signal_hook::iterator::Signals::new([signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM])
            .map_err(|error| Failure::failed(format!("cannot handle signals: {error}")))?;
    let (producer, topic) = (Arc::clone(producer), args.topic.clone());
    let is_transactional = args.transactional_id.is_some();
    std::thread::spawn(move || {
        if let Some(signal) = signals.forever().next() {
            if is_transactional {
                transaction::abort(&producer);
            } else {
                let _ = producer.flush(Duration::from_secs(5));
                let _ = tunnel::finish(Duration::from_secs(1));
                let _ = Summary::new(&topic, producer.context(), begin.elapsed()).print(format);
            }
            std::process::exit(128 + signal);
        }
    });
    Ok(())
}

fn send_all(producer: &Sender, args: &Args, sources: &[Source], progress: &Progress) -> Outcome {
    let mut sent = 0;
    for Source { name, file } in sources {
        let mut records = args
            .reading
            .records(name, source::buffered(progress.0.wrap_read(file)))?;
        while let Some(mut record) = records.next()? {
            adjust(&mut record, args, &mut records.notes);
            for note in records.notes.pending.drain(..) {
                progress.0.suspend(|| output::say(&note));
            }
            send(producer, args, &record)?;
            sent += 1;
            progress.show(sent);
            if producer.context().is_hopeless() {
                producer.context().give_up();
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Reports the fields of a record that are not sent as they were read.
fn adjust(record: &mut Record, args: &Args, notes: &mut Notes) {
    if record.partition.is_some() && !args.keep_partition && args.partition.is_none() {
        let text =
            "note: partitions are chosen by key; --keep-partition uses the field `partition` of the input";
        notes.once("partition", || text.to_owned());
    }
    if record.timestamp_ms == Some(0) {
        record.timestamp_ms = Some(1);
        let text =
            "warning: the timestamp 0 is sent as 1, because librdkafka would replace 0 with the current time";
        notes.once("timestamp", || text.to_owned());
    }
}

/// Hands one record to librdkafka; waits while its queue is full.
fn send(producer: &Sender, args: &Args, record: &Record) -> Outcome {
    let mut headers = OwnedHeaders::new_with_capacity(args.headers.len() + record.headers.len());
    for header in args.headers.iter().chain(&record.headers) {
        headers = headers.insert(KafkaHeader {
            key: &header.key,
            value: header.value.as_deref(),
        });
    }
    let mut message: BaseRecord<'_, [u8], [u8]> = BaseRecord::to(&args.topic);
    message.key = record.key.as_deref().or(args.key.as_deref().map(str::as_bytes));
    message.payload = record.value.as_deref();
    message.partition = record
        .partition
        .filter(|_| args.keep_partition)
        .or(args.partition);
    message.timestamp = record.timestamp_ms;
    message.headers = (headers.count() > 0).then_some(headers);
    loop {
        match producer.send(message) {
            Ok(()) => return Ok(()),
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), back)) => {
                message = back;
                producer.poll(Duration::from_millis(20));
            }
            Err((error, _)) => {
                producer.context().refused(&error);
                return Ok(());
            }
        }
    }
}

/// The progress line on the terminal; nothing if there is none, or if someone types the records.
struct Progress(ProgressBar);

impl Progress {
    fn new(files: &[PathBuf]) -> Progress {
        let from_stdin = files.is_empty() || files.iter().any(|path| path.as_os_str() == "-");
        if !io::stderr().is_terminal() || (from_stdin && io::stdin().is_terminal()) {
            return Progress(ProgressBar::hidden());
        }
        let sizes = files
            .iter()
            .map(|path| std::fs::metadata(path).map(|metadata| metadata.len()));
        let total: Option<u64> = if from_stdin {
            None
        } else {
            sizes.sum::<io::Result<u64>>().ok()
        };
        let (bar, template) = match total {
            Some(total) => (
                ProgressBar::new(total),
                "{wide_bar} {msg}  {bytes}/{total_bytes}  {eta} left",
            ),
            None => (ProgressBar::new_spinner(), "{spinner} {msg}"),
        };
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        Progress(bar)
    }

    fn show(&self, sent: u64) {
        let bar = &self.0;
        if sent.is_multiple_of(PROGRESS_RECORDS) {
            bar.set_message(format!(
                "{} records, {}",
                HumanCount(sent),
                HumanBytes(bar.position())
            ));
        }
    }

    fn clear(&self) {
        self.0.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_property_that_contradicts_idempotence_turns_it_off() {
        for (name, allowing, contradicting) in [
            ("acks", "-1", "1"),
            ("request.required.acks", "all", "0"),
            ("retries", "3", "0"),
            ("max.in.flight.requests.per.connection", "5", "6"),
        ] {
            assert!(
                allows_idempotence(ClientConfig::new().set(name, allowing)),
                "{name}"
            );
            assert!(
                !allows_idempotence(ClientConfig::new().set(name, contradicting)),
                "{name}"
            );
        }
    }

    #[test]
    fn separators_may_be_escaped() {
        for (typed, bytes) in [
            (":", b":".as_slice()),
            ("\\t", b"\t"),
            ("\\0|", b"\0|"),
            ("\\\\", b"\\"),
            ("\\x", b"\\x"),
        ] {
            assert_eq!(unescape(typed), bytes, "{typed}");
        }
    }
}
