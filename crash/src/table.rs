//! A compacted topic: the latest value of each key survives every kill, and no deleted key returns.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rdkafka::consumer::Consumer;
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rdkafka::{ClientConfig, ClientContext};

use crate::rng::Rng;

pub(crate) const TOPIC: &str = "table";

/// Passes follow each other closely. A tombstone outlasts a verification, which would otherwise miss deletions.
pub(crate) const SETTINGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact"),
    ("segment.ms", "300"),
    ("segment.bytes", "1048576"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("delete.retention.ms", "15000"),
];

/// Half of the records have one of a few keys. The others have so many that there are several clean files, and that
/// tombstones live to expire.
const KEYS: [u64; 2] = [20, 20_000];

/// How long reading, or the wait for a pass, may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// A key, and the number of its value; `None` for a tombstone.
type Entry = (u64, Option<u64>);

/// What the writer was told.
#[derive(Default)]
pub(crate) struct History(Mutex<Told>);

#[derive(Default)]
struct Told {
    by_offset: BTreeMap<i64, Entry>,
    failure: Option<String>,
}

impl History {
    fn lock(&self) -> MutexGuard<'_, Told> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Acknowledgements(Arc<History>);

impl ClientContext for Acknowledgements {}

impl ProducerContext for Acknowledgements {
    type DeliveryOpaque = Box<Entry>;

    fn delivery(&self, result: &DeliveryResult<'_>, entry: Self::DeliveryOpaque) {
        let mut told = self.0.lock();
        let failure = match result {
            Ok(message) => told
                .by_offset
                .insert(message.offset(), *entry)
                .map(|_| format!("offset {} was given twice", message.offset())),
            Err((error, _)) => Some(format!("{entry:?} failed: {error}")),
        };
        told.failure = told.failure.take().or(failure);
    }
}

fn value(number: u64) -> String {
    format!("{number:0400}")
}

/// Writes values and tombstones until told to stop. The producer is idempotent and waits for every acknowledgement, so
/// the history has every offset.
pub(crate) fn write(address: &str, history: &Arc<History>, stop: &AtomicBool, seed: u64) -> Result<()> {
    let producer: BaseProducer<Acknowledgements> = ClientConfig::new()
        .set("bootstrap.servers", address)
        .set("enable.idempotence", "true")
        .set(
            "compression.type",
            if seed.is_multiple_of(2) { "lz4" } else { "none" },
        )
        .set("message.timeout.ms", "300000")
        .set("reconnect.backoff.max.ms", "100")
        .set("retry.backoff.ms", "20")
        .create_with_context(Acknowledgements(Arc::clone(history)))
        .context("cannot create the table's producer")?;
    let mut rng = Rng::new(seed);
    while !stop.load(Ordering::Relaxed) {
        for _ in 0..10 {
            let keys = KEYS[rng.below(2) as usize];
            let entry = (rng.below(keys), (rng.below(5) > 0).then(|| rng.below(u64::MAX)));
            let (key, payload) = (entry.0.to_string(), entry.1.map(value));
            let mut record = BaseRecord::with_opaque_to(TOPIC, Box::new(entry))
                .partition(0)
                .key(&key);
            record.payload = payload.as_ref();
            if let Err((error, _)) = producer.send(record) {
                bail!("the table's producer cannot enqueue: {error}");
            }
        }
        producer.poll(Duration::from_millis(20));
    }
    producer
        .flush(PATIENCE)
        .context("records of the table stayed unacknowledged")
}

/// Reads the topic to its end. Each record must be the one that was acknowledged at its offset.
fn read(address: &str, written: &BTreeMap<i64, Entry>) -> Result<Vec<Entry>> {
    let consumer = crate::verify::consumer(address, "verify")?;
    let (_, end) = consumer.fetch_watermarks(TOPIC, 0, Duration::from_secs(10))?;
    ensure!(
        usize::try_from(end) == Ok(written.len()),
        "it ends at {end} after {} records",
        written.len()
    );
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(TOPIC, 0, Offset::Beginning)?;
    consumer.assign(&list)?;
    let (mut entries, mut next, began) = (Vec::new(), 0, Instant::now());
    while next < end {
        ensure!(began.elapsed() < PATIENCE, "stuck at offset {next} of {end}");
        let Some(message) = consumer.poll(Duration::from_millis(200)).transpose()? else {
            continue;
        };
        let offset = message.offset();
        ensure!(offset >= next, "offset {offset} follows {}", next - 1);
        let is_it = |(key, number): &&Entry| {
            message.key() == Some(key.to_string().as_bytes())
                && message.payload() == number.map(value).as_deref().map(str::as_bytes)
        };
        let entry = written.get(&offset).filter(is_it);
        entries.push(
            *entry.with_context(|| format!("offset {offset} has a record that was not written there"))?,
        );
        next = offset + 1;
    }
    Ok(entries)
}

/// Returns the latest value of each key that is not deleted.
fn latest<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> BTreeMap<u64, u64> {
    let all: BTreeMap<u64, Option<u64>> = entries.into_iter().copied().collect();
    all.into_iter()
        .filter_map(|(key, value)| Some((key, value?)))
        .collect()
}

/// Checks the topic against the history, and that it is being compacted. Returns a line of counts.
pub(crate) fn verify(address: &str, history: &History) -> Result<String> {
    let told = history.lock();
    if let Some(failure) = &told.failure {
        bail!("the table's producer: {failure}");
    }
    let (expected, began) = (latest(told.by_offset.values()), Instant::now());
    loop {
        let stored = read(address, &told.by_offset).context("reading the compacted topic")?;
        let found = latest(&stored);
        let mut keys = expected.keys().chain(found.keys());
        if let Some(key) = keys.find(|key| found.get(key) != expected.get(key)) {
            bail!(
                "key {key} of the compacted topic has {:?} instead of {:?}",
                found.get(key),
                expected.get(key)
            );
        }
        // The few keys alone make nearly half of the records obsolete.
        if stored.len() <= told.by_offset.len() * 3 / 4 + 100 {
            return Ok(format!(
                "{} of {} records left by compaction",
                stored.len(),
                told.by_offset.len()
            ));
        }
        ensure!(
            began.elapsed() < PATIENCE,
            "the compacted topic still has {} records",
            stored.len()
        );
        std::thread::sleep(Duration::from_millis(200));
    }
}
