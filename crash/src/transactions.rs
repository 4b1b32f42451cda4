//! A counter that lives in transactions: each writes its number to two partitions and commits the next as a group's offset.
//!
//! After an error the producer starts anew and goes on at the committed offset. So each partition must hold every number below
//! that offset exactly once, and the offset must never be below one whose commit was acknowledged.

use crate::journal::Journal;
use anyhow::{Context, Result, ensure};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The topic, and also the name of the group and the transactional id.
pub(crate) const TOPIC: &str = "counter";
pub(crate) const PARTITIONS: i32 = 2;

const ABORT_EVERY: u64 = 5;
const TIMEOUT: Duration = Duration::from_secs(10);

type Writer = ThreadedProducer<DefaultProducerContext>;

/// Counts until told to stop, and leaves no transaction open.
pub(crate) fn run(address: &str, journal: &Journal, stop: &AtomicBool) -> Result<()> {
    let group = consumer(address)?;
    while !stop.load(Ordering::Relaxed) {
        let Ok(writer) = writer(address) else { continue };
        let Ok(next) = committed(&group) else { continue };
        check_acknowledged(journal, next)?;
        // An error promises nothing: the next producer finds out.
        let _ = count(&writer, &group, next, journal, stop);
    }
    writer(address)
        .map(drop)
        .context("cannot end the last transaction")
}

/// Verifies both partitions against the committed offset; returns a line of counts.
pub(crate) fn verify(address: &str, journal: &Journal) -> Result<String> {
    let next = committed(&consumer(address)?)?;
    check_acknowledged(journal, next)?;
    for partition in 0..PARTITIONS {
        let found = read(address, partition)?;
        let wrong = found.iter().zip(0..).find(|(found, expected)| *found != expected);
        ensure!(
            wrong.is_none(),
            "{TOPIC}-{partition}: found and expected {wrong:?}"
        );
        let records = i64::try_from(found.len())?;
        ensure!(
            records == next,
            "{TOPIC}-{partition} has {records} committed records of {next} transactions"
        );
    }
    Ok(format!("{next} transactions committed"))
}

fn check_acknowledged(journal: &Journal, next: i64) -> Result<()> {
    let acknowledged = journal.lock().transactions;
    ensure!(
        next >= acknowledged,
        "{acknowledged} transactions were acknowledged, but the offset is {next}"
    );
    Ok(())
}

fn count(
    writer: &Writer,
    group: &BaseConsumer,
    mut next: i64,
    journal: &Journal,
    stop: &AtomicBool,
) -> Result<()> {
    let metadata = group.group_metadata().context("no group metadata")?;
    for attempt in (1_u64..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        writer.begin_transaction()?;
        for partition in 0..PARTITIONS {
            let value = next.to_string();
            let record = BaseRecord::<(), str>::to(TOPIC)
                .partition(partition)
                .payload(&value);
            writer.send(record).map_err(|(error, _)| error)?;
        }
        writer.flush(TIMEOUT)?;
        writer.send_offsets_to_transaction(&at(0, Offset::Offset(next + 1))?, &metadata, TIMEOUT)?;
        if attempt % ABORT_EVERY == 0 {
            writer.abort_transaction(TIMEOUT)?;
        } else {
            writer.commit_transaction(TIMEOUT)?;
            next += 1;
            journal.lock().transactions = next;
        }
    }
    Ok(())
}

/// Returns the committed numbers of a partition.
fn read(address: &str, partition: i32) -> Result<Vec<i64>> {
    let reader = consumer(address)?;
    reader.assign(&at(partition, Offset::Beginning)?)?;
    let (mut numbers, mut heard) = (Vec::new(), Instant::now());
    loop {
        match reader.poll(Duration::from_millis(200)) {
            Some(Err(KafkaError::PartitionEOF(_))) => return Ok(numbers),
            Some(message) => {
                numbers.push(std::str::from_utf8(message?.payload().unwrap_or_default())?.parse()?);
                heard = Instant::now();
            }
            None => ensure!(heard.elapsed() < 2 * TIMEOUT, "{TOPIC}-{partition} does not end"),
        }
    }
}

fn committed(group: &BaseConsumer) -> KafkaResult<i64> {
    let found = group.committed_offsets(at(0, Offset::Invalid)?, TIMEOUT)?;
    let mut next = 0;
    for one in found.elements() {
        one.error()?;
        if let Offset::Offset(offset) = one.offset() {
            next = offset;
        }
    }
    Ok(next)
}

fn at(partition: i32, offset: Offset) -> KafkaResult<TopicPartitionList> {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(TOPIC, partition, offset)?;
    Ok(list)
}

fn config(address: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", address)
        .set("reconnect.backoff.max.ms", "100");
    config
}

/// Returns a producer that has fenced the one before it.
fn writer(address: &str) -> KafkaResult<Writer> {
    let writer: Writer = config(address)
        .set("transactional.id", TOPIC)
        .set("linger.ms", "0")
        // After a new bootstrap librdkafka can hang: see docs/standalone/transactions.md.
        .set("metadata.recovery.strategy", "none")
        .create()?;
    writer.init_transactions(TIMEOUT)?;
    Ok(writer)
}

fn consumer(address: &str) -> KafkaResult<BaseConsumer> {
    config(address)
        .set("group.id", TOPIC)
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("isolation.level", "read_committed")
        .create()
}
