//! E12: librdkafka members copy a backlog of one partition to another topic in transactions, a millisecond a record.
//!
//! Time counts from the first record begun to the last commit. The run fails unless the copy has each record once, and each
//! key in order.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::OwnedMessage;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, ClientContext, Message, Offset, TopicPartitionList};

use super::backlog::{Backlog, Keys, identity};
use super::crew::{Job, Protocol, config};
use super::join::COST;
use super::{Site, Stage};
use crate::case::Numbers;
use crate::drive::admin::Admin;

const SOURCE: &str = "e12";
const SINK: &str = "e12-copy";
const MEMBERS: u32 = 8;
/// Most records of a transaction: 100 ms of work, the commit interval of Kafka Streams with exactly-once.
const TRANSACTION_RECORDS: usize = 100;
const POLL: Duration = Duration::from_millis(20);
const CALL_MAX: Duration = Duration::from_secs(30);

/// What the members of one run share.
struct Progress {
    records: u32,
    deadline: Instant,
    committed: AtomicU32,
    began: OnceLock<Instant>,
    ended: OnceLock<Instant>,
    has_failed: AtomicBool,
}

/// Notes that the partition was revoked.
#[derive(Default)]
struct Revocations(AtomicBool);

impl ClientContext for Revocations {}

impl ConsumerContext for Revocations {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if matches!(rebalance, Rebalance::Revoke(_)) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
}

pub(super) fn run(stage: Stage<'_>, numbers: &mut Numbers, cpu: &mut f64) -> Result<()> {
    let each = if stage.quick { 15_000 } else { 25_000 };
    // One reader's rate does not need the whole backlog to be seen.
    if stage.contender.is_kafka() {
        numbers.insert("e12.records_s".into(), copy(stage, MEMBERS, each / 2, cpu)?);
        return Ok(());
    }
    let alone = copy(stage, 1, each / 2, cpu)?;
    let together = copy(stage, MEMBERS, each * MEMBERS, cpu)?;
    numbers.insert("e12_1.records_s".into(), alone);
    numbers.insert("e12.records_s".into(), together);
    numbers.insert("e12.speed_up".into(), together / alone);
    Ok(())
}

/// Returns the records per second.
fn copy(stage: Stage<'_>, members: u32, records: u32, cpu: &mut f64) -> Result<f64> {
    let site = Site::start(stage, cpu)?;
    let written = site.topic(SOURCE, Backlog::new(records, Keys::Uniform))?;
    Admin::connect(site.address())?.create_topic(SINK, 1, &[])?;
    let job = Job {
        address: site.address().into(),
        group: SOURCE.into(),
        topic: SOURCE.into(),
        protocol: Protocol::Consumer,
        cost: COST,
        commit_interval: None,
    };
    let progress = Progress {
        records,
        deadline: Instant::now() + 2 * CALL_MAX + COST * records,
        committed: AtomicU32::new(0),
        began: OnceLock::new(),
        ended: OnceLock::new(),
        has_failed: AtomicBool::new(false),
    };
    thread::scope(|scope| {
        let (job, progress) = (&job, &progress);
        let fail = |_: &anyhow::Error| progress.has_failed.store(true, Ordering::Relaxed);
        let start = |number| scope.spawn(move || member(job, number, progress).inspect_err(fail));
        let threads: Vec<_> = (0..members).map(start).collect();
        threads
            .into_iter()
            .try_for_each(|one| one.join().map_err(|_| anyhow!("a member panicked"))?)
    })?;
    verify(&job, &written)?;
    let (began, ended) = progress
        .began
        .get()
        .zip(progress.ended.get())
        .context("nothing was copied")?;
    Ok(f64::from(records) / ended.duration_since(*began).as_secs_f64())
}

fn member(job: &Job, number: u32, progress: &Progress) -> Result<()> {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", &job.address)
        .set("transactional.id", format!("member-{number}"))
        // The records of a transaction are handed over together, and nothing follows them.
        .set("linger.ms", "1")
        .create()?;
    producer.init_transactions(CALL_MAX)?;
    let consumer: BaseConsumer<Revocations> =
        config(job, number).create_with_context(Revocations::default())?;
    consumer.subscribe(&[SOURCE])?;
    while progress.ended.get().is_none() && !progress.has_failed.load(Ordering::Relaxed) {
        let committed = progress.committed.load(Ordering::Relaxed);
        ensure!(
            Instant::now() < progress.deadline,
            "only {committed} of {} records were copied",
            progress.records
        );
        let batch = gather(&consumer)?;
        let Some(first) = batch.first() else { continue };
        progress.began.get_or_init(Instant::now);
        let count = u32::try_from(batch.len())?;
        thread::sleep(job.cost * count);
        match transact(&consumer, &producer, &batch) {
            Ok(()) => {
                if progress.committed.fetch_add(count, Ordering::Relaxed) + count >= progress.records {
                    progress.ended.get_or_init(Instant::now);
                }
            }
            Err(KafkaError::Transaction(error)) if error.txn_requires_abort() => {
                producer.abort_transaction(CALL_MAX)?;
                if consumer.assignment()?.count() > 0 {
                    consumer.seek(SOURCE, 0, Offset::Offset(first.offset()), CALL_MAX)?;
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Takes the records of the next transaction. Those from before a revocation are left to the next owner.
fn gather(consumer: &BaseConsumer<Revocations>) -> Result<Vec<OwnedMessage>> {
    let mut batch = Vec::new();
    while batch.len() < TRANSACTION_RECORDS {
        let polled = consumer.poll(if batch.is_empty() { POLL } else { Duration::ZERO });
        if consumer.context().0.swap(false, Ordering::Relaxed) {
            batch.clear();
        }
        match polled {
            Some(Ok(message)) => batch.push(message.detach()),
            Some(Err(error @ KafkaError::MessageConsumptionFatal(_))) => return Err(error.into()),
            Some(Err(_)) | None => break,
        }
    }
    Ok(batch)
}

fn transact(
    consumer: &BaseConsumer<Revocations>,
    producer: &BaseProducer,
    batch: &[OwnedMessage],
) -> KafkaResult<()> {
    producer.begin_transaction()?;
    for message in batch {
        let copy = BaseRecord::to(SINK)
            .key(message.key().unwrap_or_default())
            .payload(message.payload().unwrap_or_default());
        producer.send(copy).map_err(|(error, _)| error)?;
    }
    if let Some((last, group)) = batch.last().zip(consumer.group_metadata()) {
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(SOURCE, 0, Offset::Offset(last.offset() + 1))?;
        producer.send_offsets_to_transaction(&offsets, &group, CALL_MAX)?;
    }
    // The crate's own flush, which a commit begins with, polls in steps of 100 ms.
    let began = Instant::now();
    while producer.in_flight_count() > 0 && began.elapsed() < CALL_MAX {
        producer.poll(Duration::from_millis(1));
    }
    producer.commit_transaction(CALL_MAX)
}

/// Reads the committed copy to its end, and compares it with the number of records that each key has.
fn verify(job: &Job, written: &[u32]) -> Result<()> {
    let reader: BaseConsumer = config(job, MEMBERS).set("group.id", SINK).create()?;
    let mut start = TopicPartitionList::new();
    start.add_partition_offset(SINK, 0, Offset::Beginning)?;
    reader.assign(&start)?;
    let (mut copied, mut last) = (vec![0; written.len()], Instant::now());
    while last.elapsed() < 10 * POLL || copied != written {
        match reader.poll(POLL) {
            Some(Ok(message)) => {
                let (key, seq) = message.payload().and_then(identity).context("a foreign record")?;
                let next = &mut copied[key as usize];
                ensure!(
                    seq == *next,
                    "the copy has record {seq} of key {key} where {next} belongs"
                );
                (*next, last) = (seq + 1, Instant::now());
            }
            None => ensure!(last.elapsed() < CALL_MAX, "the copy lacks records"),
            Some(Err(error)) => return Err(error.into()),
        }
    }
    Ok(())
}
