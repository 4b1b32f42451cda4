//! `anabranch group redrive`: appends the records of a group's dead letters to their partitions again.
//!
//! Letters stay in their topic. The consumer group `GROUP.redrive` stores how far they have been sent back.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::OnceLock;
use std::time::Duration;

use anabranch_wire::ErrorCode;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::{BorrowedMessage, DeliveryResult, Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::{ClientContext, Message, Offset, TopicPartitionList};
use serde::Serialize;

use super::group_failure;
use super::reset::bounds;
use crate::client::{
    Admin, ConfigOwner, Connection, OffsetSpec, TopicPartition, received, setup_error, tunnel,
};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, Table};
use crate::record::Received;

const TOPIC_SETTING: &str = "errors.deadletterqueue.topic.name";
const HEADER_PREFIX: &str = "__dlq.errors.";

/// Offsets of letters between two commits of the progress.
const PORTION: i64 = 500;

#[derive(Debug, clap::Args)]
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
}

#[derive(Serialize)]
struct Row<'a> {
    topic: &'a str,
    partition: i32,
    records: u64,
}

/// Keeps the first failed delivery.
#[derive(Default)]
struct Deliveries(OnceLock<String>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Err((error, message)) = result {
            self.0.get_or_init(|| {
                format!(
                    "cannot write to {}-{}: {error}",
                    message.topic(),
                    message.partition()
                )
            });
        }
    }
}

/// Reads one partition at a time.
struct Reader {
    consumer: BaseConsumer,
    timeout: Duration,
}

impl Reader {
    fn new(connection: &Connection, group: &str) -> Outcome<Self> {
        let mut config = connection.config()?;
        let needed = [
            ("group.id", group),
            ("enable.auto.commit", "false"),
            ("enable.partition.eof", "true"),
            ("auto.offset.reset", "earliest"),
            ("isolation.level", "read_uncommitted"),
            ("fetch.wait.max.ms", "10"),
            ("fetch.queue.backoff.ms", "20"),
        ];
        for (name, value) in needed {
            connection.insist(&mut config, name, value);
        }
        let consumer: BaseConsumer = config
            .create()
            .map_err(|error| Failure::usage(setup_error(&error)))?;
        tunnel::attach(consumer.client());
        Ok(Self {
            consumer,
            timeout: connection.timeout(),
        })
    }

    /// Visits the records that still exist at these offsets.
    fn read(
        &self,
        at: &TopicPartition,
        offsets: Range<i64>,
        mut visit: impl FnMut(&BorrowedMessage<'_>) -> Outcome,
    ) -> Outcome {
        let failed = |why: &dyn std::fmt::Display| {
            Failure::failed(format!("cannot read {}-{}: {why}", at.topic, at.partition))
        };
        let mut assignment = TopicPartitionList::new();
        let added = assignment.add_partition_offset(&at.topic, at.partition, Offset::Offset(offsets.start));
        added
            .and_then(|()| self.consumer.assign(&assignment))
            .map_err(|error| failed(&error))?;
        loop {
            match self.consumer.poll(self.timeout) {
                Some(Ok(message)) if offsets.contains(&message.offset()) => visit(&message)?,
                Some(Ok(_) | Err(KafkaError::PartitionEOF(_))) => return Ok(()),
                Some(Err(error)) => return Err(failed(&error)),
                None => return Err(failed(&"no response in time")),
            }
        }
    }
}

struct Redrive<'a> {
    args: &'a Args,
    /// The group's partitions. A letter cannot send a record elsewhere.
    sources: BTreeSet<TopicPartition>,
    originals: Reader,
    producer: BaseProducer<Deliveries>,
    sent: BTreeMap<TopicPartition, u64>,
    passed_over: u64,
}

/// Returns a header of a letter. Those of the copied record come before it.
fn header<'a>(letter: &Received<'a>, name: &str) -> Option<&'a str> {
    let (_, value) = letter
        .headers
        .iter()
        .rfind(|(key, _)| key.strip_prefix(HEADER_PREFIX) == Some(name))?;
    std::str::from_utf8((*value)?).ok()
}

fn source_of(letter: &Received<'_>) -> Option<(TopicPartition, i64)> {
    let at = TopicPartition {
        topic: header(letter, "topic")?.to_owned(),
        partition: header(letter, "partition")?.parse().ok()?,
    };
    Some((
        at,
        header(letter, "offset")?
            .parse()
            .ok()
            .filter(|offset| (0..i64::MAX).contains(offset))?,
    ))
}

impl Redrive<'_> {
    fn take(&mut self, letter: &Received<'_>) -> Outcome {
        if header(letter, "group") != Some(self.args.group.as_str()) {
            return Ok(());
        }
        let Some((at, offset)) = source_of(letter).filter(|(at, _)| self.sources.contains(at)) else {
            self.pass_over(letter, "it names no partition of the group");
            return Ok(());
        };
        let mut is_found = letter.key.or(letter.value).is_some();
        if is_found {
            self.send(&at, letter)?;
        } else {
            self.originals.read(&at, offset..offset + 1, |message| {
                is_found = true;
                self.send(&at, &received(message))
            })?;
        }
        if is_found {
            *self.sent.entry(at).or_default() += 1;
        } else {
            self.pass_over(letter, "it has no copy, and its record is deleted");
        }
        Ok(())
    }

    fn pass_over(&mut self, letter: &Received<'_>, why: &str) {
        self.passed_over += 1;
        output::say(&format!(
            "the letter at offset {} of {}-{} is passed over: {why}",
            letter.offset, letter.topic, letter.partition
        ));
    }

    fn send(&self, at: &TopicPartition, record: &Received<'_>) -> Outcome {
        if !self.args.execute {
            return Ok(());
        }
        let own = record
            .headers
            .iter()
            .filter(|(key, _)| !key.starts_with(HEADER_PREFIX));
        let headers = own.fold(OwnedHeaders::new(), |all, &(key, value)| {
            all.insert(Header { key, value })
        });
        let mut sent = BaseRecord::<[u8], [u8]>::to(&at.topic)
            .partition(at.partition)
            .headers(headers);
        (sent.key, sent.payload) = (record.key, record.value);
        self.producer.poll(Duration::ZERO);
        self.producer.send(sent).map_err(|(error, _)| {
            Failure::failed(format!("cannot write to {}-{}: {error}", at.topic, at.partition))
        })
    }

    fn flush(&self) -> Outcome {
        let flushed = self
            .producer
            .flush(self.originals.timeout)
            .err()
            .map(|error| format!("the records were not confirmed: {error}"));
        self.producer
            .context()
            .0
            .get()
            .cloned()
            .or(flushed)
            .map_or(Ok(()), |why| {
                Err(Failure::failed(why)
                    .hint("another run repeats the records since the last stored progress"))
            })
    }

    fn print(&self, format: Format) -> Outcome {
        let rows = Vec::from_iter(self.sent.iter().map(|(at, records)| Row {
            topic: &at.topic,
            partition: at.partition,
            records: *records,
        }));
        if format == Format::Json {
            return output::print_json(
                &serde_json::json!({ "executed": self.args.execute, "partitions": rows, "passed_over": self.passed_over }),
            );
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
        if !self.args.execute {
            output::say("nothing was changed; add --execute to do it");
        }
        Ok(())
    }
}

/// Returns the offsets of the letters that no earlier run has seen. Those that this run causes come after them.
fn unseen(admin: &Admin, group: &str, progress: &str) -> Outcome<Vec<(TopicPartition, Range<i64>)>> {
    let configs = admin
        .configs_of(ConfigOwner::Group(group))?
        .map_err(|error| group_failure(&error, group, "redrive"))?;
    let Some(setting) = configs
        .into_iter()
        .find(|one| one.name == TOPIC_SETTING && !one.value.is_empty())
    else {
        return Err(Failure::not_found(format!(
            "group \"{group}\" has no dead-letter topic ({TOPIC_SETTING})"
        )));
    };
    let mut scope = Vec::new();
    for (topic, described) in admin.describe_topics(&[setting.value])? {
        let found = described.map_err(|error| crate::topic::topic_failure(&error, &topic, "describe"))?;
        scope.extend(found.partitions.iter().map(|one| TopicPartition {
            topic: topic.clone(),
            partition: one.partition,
        }));
    }
    let committed = match admin.committed(progress)? {
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => Vec::new(),
        committed => committed.map_err(|error| group_failure(&error, progress, "describe"))?,
    };
    let (starts, ends) = (
        bounds(admin, &scope, OffsetSpec::Earliest)?,
        bounds(admin, &scope, OffsetSpec::Latest)?,
    );
    let range = |at: TopicPartition| {
        let (start, end) = starts.get(&at).zip(ends.get(&at)).ok_or_else(|| {
            Failure::failed(format!(
                "the broker does not report the offsets of {}-{}",
                at.topic, at.partition
            ))
        })?;
        let seen = committed
            .iter()
            .find(|one| one.at == at)
            .map_or(0, |one| one.offset);
        Ok((at, seen.max(*start)..*end))
    };
    scope.into_iter().map(range).collect()
}

/// Returns the partitions in which a group of either kind has a position.
fn sources(admin: &Admin, group: &str) -> Outcome<BTreeSet<TopicPartition>> {
    let found = match admin.share_offsets(group)? {
        Ok(all) if !all.is_empty() => return Ok(all.into_iter().map(|one| one.start.at).collect()),
        Err(error) if !error.is(ErrorCode::GroupIdNotFound) => Err(error),
        _ => admin.committed(group)?,
    };
    let committed = found.map_err(|error| group_failure(&error, group, "redrive"))?;
    Ok(committed.into_iter().map(|one| one.at).collect())
}

fn store_progress(admin: &Admin, progress: &str, at: &TopicPartition, offset: i64) -> Outcome {
    let results = admin.commit(progress, &[(at.clone(), offset)])?;
    let error = results.map_or_else(Some, |results| results.into_iter().find_map(|one| one.error));
    error.map_or(Ok(()), |error| Err(group_failure(&error, progress, "commit for")))
}

pub(super) fn run(admin: &Admin, connection: &Connection, args: &Args, format: Format) -> Outcome {
    let progress = format!("{}.redrive", args.group);
    let unseen = unseen(admin, &args.group, &progress)?;
    let sources = sources(admin, &args.group)?;
    if sources.is_empty() {
        return Err(Failure::not_found(format!(
            "there is no group \"{}\" that has read a topic",
            args.group
        )));
    }
    let mut config = connection.config()?;
    // Only the broker knows how large a record may be.
    for (name, value) in [
        ("enable.idempotence", "true"),
        ("acks", "all"),
        ("message.max.bytes", "1000000000"),
    ] {
        connection.insist(&mut config, name, value);
    }
    let producer: BaseProducer<Deliveries> = config
        .create_with_context(Deliveries::default())
        .map_err(|error| Failure::usage(setup_error(&error)))?;
    tunnel::attach(producer.client());
    let mut redrive = Redrive {
        args,
        sources,
        originals: Reader::new(connection, &progress)?,
        producer,
        sent: BTreeMap::new(),
        passed_over: 0,
    };
    let letters = Reader::new(connection, &progress)?;
    for (at, offsets) in unseen {
        // A missing permission must show before a record is sent.
        if args.execute {
            store_progress(admin, &progress, &at, offsets.start)?;
        }
        for from in offsets.clone().step_by(PORTION as usize) {
            let upto = offsets.end.min(from + PORTION);
            letters.read(&at, from..upto, |letter| redrive.take(&received(letter)))?;
            if args.execute {
                redrive.flush()?;
                store_progress(admin, &progress, &at, upto)?;
            }
        }
    }
    redrive.print(format)?;
    match redrive.passed_over {
        0 => Ok(()),
        count => Err(Failure::failed(format!(
            "{} cannot be sent back",
            output::plural(count, "letter")
        ))),
    }
}
