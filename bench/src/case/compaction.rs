//! W1: compacts one partition while a producer writes to another topic.
//!
//! The topic is filled under `cleanup.policy=delete`, and the clock runs from the change to `compact`. Both brokers clean
//! oldest first, so they are done when the first of two final records with one key is gone.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};

use super::{Numbers, Scale};
use crate::broker::Contender::{Durable, KafkaStock};
use crate::broker::{Broker, Contender, Places};
use crate::drive::admin::Admin;
use crate::drive::bytes::{Produce, batch, batch_end, batches, fetch, fetched, keyed_batch, produced};
use crate::drive::payload::payloads;
use crate::health::Watch;
use crate::table::{Against, Row, row};

const TOPIC: &str = "k1";
const NEIGHBOUR: &str = "k1-neighbour";
const VALUE_BYTES: usize = 100;
const BATCH_RECORDS: usize = 2_000;
/// A million keys for each gigabyte.
const BYTES_PER_KEY: u64 = 1_000;
/// The neighbour sends one record in this time.
const INTERVAL: Duration = Duration::from_millis(2);
const TIME_MAX: Duration = Duration::from_secs(600);

pub(crate) const ROWS: &[Row] = &[
    row(
        "W1",
        "compaction, MB/s",
        "k1.mb_s",
        Durable,
        Against::AtLeast(KafkaStock, 1.0),
    ),
    row(
        "W1",
        "compaction: extra memory, MB",
        "k1.extra_memory_mb",
        Durable,
        Against::Absolute(128.0),
    ),
];

/// Puts length and correlation id back in front of a response.
fn framed(response: &[u8]) -> Vec<u8> {
    [&[0; 8], response].concat()
}

/// Writes a batch to partition 0, and returns its offset.
fn write(admin: &mut Admin, topic: &str, batch: &[u8]) -> Result<i64> {
    let response = admin.call(Produce::new(topic, batch, -1).frame)?;
    let (error, offset) = produced(&framed(&response)).context("a malformed Produce response")?;
    ensure!(error == 0, "producing to {topic}: error {error}");
    Ok(offset)
}

/// Returns the last offset of the batch that a fetch at `offset` begins with.
fn first_batch_end(admin: &mut Admin, offset: i64) -> Result<i64> {
    let response = framed(&admin.call(fetch(TOPIC, 0, offset, 0, 1))?);
    let (error, _, records) = fetched(&response).context("a malformed Fetch response")?;
    ensure!(error == 0, "fetching {offset}: error {error}");
    let first = batches(records).next().and_then(batch_end);
    Ok(first.with_context(|| format!("no batch at {offset}"))?.0)
}

/// Writes at a fixed rate until `is_over`. Returns the p99 from when a record was due to its acknowledgement, in ms.
fn neighbour_p99_ms(address: &str, is_over: impl Fn() -> bool) -> Result<f64> {
    let (mut admin, record) = (Admin::connect(address)?, batch(&payloads(1, VALUE_BYTES)));
    let (mut due, mut times) = (Instant::now(), Vec::new());
    while times.is_empty() || !is_over() {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        write(&mut admin, NEIGHBOUR, &record)?;
        times.push(due.elapsed());
        due += INTERVAL;
    }
    times.sort_unstable();
    Ok(times[times.len() * 99 / 100].as_secs_f64() * 1e3)
}

/// Fills the topic. Returns its bytes, and the offset of the record whose removal ends the measurement.
fn fill(admin: &mut Admin, bytes: u64) -> Result<(u64, i64)> {
    let (values, keys) = (payloads(BATCH_RECORDS, VALUE_BYTES), bytes / BYTES_PER_KEY);
    let (mut written, mut state) = (0, 1_u64);
    while written < bytes {
        let batch = keyed_batch(&values, |_| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            Some(((state >> 24) % keys).to_be_bytes())
        });
        write(admin, TOPIC, &batch)?;
        written += batch.len() as u64;
    }
    let one = |key: &[u8; 8]| keyed_batch(&values[..1], |_| Some(*key));
    let obsolete = write(admin, TOPIC, &one(b"last key"))?;
    write(admin, TOPIC, &one(b"last key"))?;
    // Kafka rolls its active segment for a record that comes `segment.ms` after the first.
    admin.set_configs(Some(TOPIC), &[("segment.ms", "500")])?;
    thread::sleep(Duration::from_secs(1));
    write(admin, TOPIC, &one(b"roll key"))?;
    Ok((written, obsolete))
}

pub(crate) fn run(contender: Contender, places: &Places, scale: Scale, numbers: &mut Numbers) -> Result<()> {
    let broker = Broker::fresh(contender, places, None)?;
    let mut admin = Admin::connect(&broker.address)?;
    admin.set_configs(None, &[("log.cleaner.backoff.ms", "50")])?;
    admin.create_topic(TOPIC, 1, &[])?;
    admin.create_topic(NEIGHBOUR, 1, &[])?;
    let (bytes, obsolete) = fill(&mut admin, scale.compacted_mb * 1_000_000).context("filling")?;
    let quiet_until = Instant::now() + Duration::from_secs(scale.load_seconds);
    let p99_before_ms = neighbour_p99_ms(&broker.address, || Instant::now() > quiet_until)?;

    let (before_mb, watch) = (broker.memory_mb(), Watch::begin(&broker));
    let (address, is_done) = (broker.address.as_str(), AtomicBool::new(false));
    let mut compact = || {
        let (began, end, mut peak_mb) = (Instant::now(), first_batch_end(&mut admin, obsolete)?, before_mb);
        admin.set_configs(Some(TOPIC), &[("cleanup.policy", "compact")])?;
        while first_batch_end(&mut admin, obsolete)? == end {
            ensure!(began.elapsed() < TIME_MAX, "not compacted within {TIME_MAX:?}");
            peak_mb = peak_mb.max(broker.memory_mb());
            thread::sleep(Duration::from_millis(10));
        }
        Ok((began.elapsed().as_secs_f64(), peak_mb))
    };
    let (compacted, p99_ms) = thread::scope(|scope| {
        let neighbour = scope.spawn(|| neighbour_p99_ms(address, || is_done.load(Ordering::Relaxed)));
        let compacted: Result<(f64, f64)> = compact();
        is_done.store(true, Ordering::Relaxed);
        (compacted, neighbour.join())
    });
    let ((seconds, peak_mb), p99_ms) = (compacted?, p99_ms.map_err(|_| anyhow!("the producer panicked"))??);
    if contender.is_kafka() {
        watch.end().note("k1", numbers);
    }
    numbers.insert("k1.before_p99_ms".into(), p99_before_ms);
    numbers.insert("k1.mb_s".into(), bytes as f64 / 1e6 / seconds);
    numbers.insert("k1.extra_memory_mb".into(), peak_mb - before_mb);
    numbers.insert("k1.p99_ms".into(), p99_ms);
    numbers.insert("k1.p99_ratio".into(), p99_ms / p99_before_ms);
    Ok(())
}
