//! T1: one producer commits transactions of ten records, in each of the two protocols.
//!
//! The producer has no timers: what Kafka answers with CONCURRENT_TRANSACTIONS is sent again at once, where a client library
//! would wait 20 ms.

use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anabranch_peer::Connection;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchBuilder, BatchIter};
use anabranch_wire::msg::add_partitions_to_txn::AddPartitionsToTxnTopic;
use anabranch_wire::msg::fetch::{FetchPartition, FetchTopic};
use anabranch_wire::msg::produce::{PartitionProduceData, TopicProduceData};
use anabranch_wire::msg::{
    AddPartitionsToTxnRequest, EndTxnRequest, FetchRequest, FindCoordinatorRequest, InitProducerIdRequest,
    ProduceRequest,
};
use anyhow::{Context, Result, anyhow, bail, ensure};

use super::{Numbers, Scale};
use crate::broker::Contender::{Durable, KafkaStock};
use crate::broker::{Broker, Contender, Places};
use crate::drive::admin::Admin;
use crate::drive::now_ms;
use crate::drive::payload::payloads;
use crate::health::{self, Watch};
use crate::table::{Against, Row, row};

const RECORDS: usize = 10;
const VALUE_BYTES: usize = 100;
/// Commits whose way to a reader is timed.
const SAMPLES: usize = 200;
/// Before each of those the broker gets this time to finish the last one, and the reader to wait again.
const REST: Duration = Duration::from_millis(5);
const TIME_MAX: Duration = Duration::from_secs(30);

const FASTER: Against = Against::AtLeast(KafkaStock, 3.0);
const SOONER: Against = Against::AtMost(KafkaStock, 0.5);

pub(crate) const ROWS: &[Row] = &[
    row(
        "T1",
        "transactions of 10 records, KIP-890, commits/s",
        "t1_v2.commits_s",
        Durable,
        FASTER,
    ),
    row(
        "T1",
        "transactions of 10 records, older protocol, commits/s",
        "t1_v1.commits_s",
        Durable,
        FASTER,
    ),
    row(
        "T1",
        "commit to read_committed reader, KIP-890, median, us",
        "t1_v2.visible_p50_us",
        Durable,
        SOONER,
    ),
    row(
        "T1",
        "commit to read_committed reader, older protocol, median, us",
        "t1_v1.visible_p50_us",
        Durable,
        SOONER,
    ),
];

/// Repeats a request while the coordinator is not ready, or busy with the transaction before.
fn until_accepted<T>(what: &str, mut call: impl FnMut() -> Result<(i16, T)>) -> Result<T> {
    let passing = [
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotCoordinator,
        ErrorCode::ConcurrentTransactions,
    ];
    let began = Instant::now();
    loop {
        match call()? {
            (0, response) => return Ok(response),
            (code, _) if passing.iter().any(|one| one.code() == code) && began.elapsed() < TIME_MAX => {}
            (code, _) => bail!("{what}: error {code}"),
        }
    }
}

/// A transactional producer that writes to partition 0 of the topic whose name is its id.
struct Producer {
    connection: Connection,
    name: String,
    is_kip_890: bool,
    id: i64,
    epoch: i16,
    sequence: i32,
    values: Vec<Vec<u8>>,
}

impl Producer {
    fn start(address: &str, name: &str, is_kip_890: bool) -> Result<Self> {
        Admin::connect(address)?.create_topic(name, 1, &[])?;
        let mut connection = Connection::open(address, "bench")?;
        let find = FindCoordinatorRequest {
            key: name.to_owned(),
            key_type: 1,
            ..Default::default()
        };
        until_accepted("FindCoordinator", || {
            Ok((connection.call(3, &find)?.error_code, ()))
        })?;
        let init = InitProducerIdRequest {
            transactional_id: Some(name.to_owned()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let given = until_accepted("InitProducerId", || {
            let response = connection.call(4, &init)?;
            Ok((response.error_code, response))
        })?;
        Ok(Self {
            connection,
            name: name.to_owned(),
            is_kip_890,
            id: given.producer_id,
            epoch: given.producer_epoch,
            sequence: 0,
            values: payloads(RECORDS, VALUE_BYTES),
        })
    }

    fn add_partition(&mut self) -> Result<()> {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.clone(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: self.name.clone(),
                partitions: vec![0],
            }],
            ..Default::default()
        };
        until_accepted("AddPartitionsToTxn", || {
            let topics = self.connection.call(3, &request)?.results_by_topic_v3_and_below;
            let result = topics
                .first()
                .and_then(|topic| topic.results_by_partition.first());
            Ok((
                result
                    .context("no partition in the response")?
                    .partition_error_code,
                (),
            ))
        })
    }

    /// Begins a transaction and writes its records.
    fn write(&mut self) -> Result<()> {
        if !self.is_kip_890 {
            self.add_partition()?;
        }
        let (mut batch, timestamp) = (BatchBuilder::new(), now_ms());
        batch
            .producer(self.id, self.epoch, self.sequence)
            .transactional(true);
        for value in &self.values {
            batch.append(timestamp, None, Some(value), &[]);
        }
        self.sequence += i32::try_from(RECORDS)?;
        let request = ProduceRequest {
            transactional_id: Some(self.name.clone()),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![TopicProduceData {
                name: self.name.clone(),
                partition_data: vec![PartitionProduceData {
                    index: 0,
                    records: Some(batch.finish()?.into()),
                }],
                ..Default::default()
            }],
        };
        let version = if self.is_kip_890 { 12 } else { 9 };
        until_accepted("Produce", || {
            let topics = self.connection.call(version, &request)?.responses;
            let result = topics.first().and_then(|topic| topic.partition_responses.first());
            Ok((result.context("no partition in the response")?.error_code, ()))
        })
    }

    fn commit(&mut self) -> Result<()> {
        let request = EndTxnRequest {
            transactional_id: self.name.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed: true,
        };
        let version = if self.is_kip_890 { 5 } else { 3 };
        let next = until_accepted("EndTxn", || {
            let response = self.connection.call(version, &request)?;
            Ok((response.error_code, response))
        })?;
        if self.is_kip_890 {
            (self.id, self.epoch, self.sequence) = (next.producer_id, next.producer_epoch, 0);
        }
        Ok(())
    }

    fn commits_per_second(&mut self, time: Duration) -> Result<f64> {
        let (began, mut commits) = (Instant::now(), 0_u32);
        while commits == 0 || began.elapsed() < time {
            self.write()?;
            self.commit()?;
            commits += 1;
        }
        Ok(f64::from(commits) / began.elapsed().as_secs_f64())
    }
}

/// Reads [`SAMPLES`] transactions with `read_committed`, and reports when each arrived.
fn read(address: &str, topic: &str, arrivals: &Sender<Instant>) -> Result<()> {
    let mut connection = Connection::open(address, "bench")?;
    let (mut fetch_offset, mut left, mut last) = (0, SAMPLES, Instant::now());
    while left > 0 {
        ensure!(last.elapsed() < TIME_MAX, "no transaction within {TIME_MAX:?}");
        let request = FetchRequest {
            max_wait_ms: 500,
            min_bytes: 1,
            isolation_level: 1,
            topics: vec![FetchTopic {
                topic: topic.to_owned(),
                partitions: vec![FetchPartition {
                    fetch_offset,
                    partition_max_bytes: 1 << 20,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let (response, arrived) = (connection.call(12, &request)?, Instant::now());
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            ensure!(data.error_code == 0, "Fetch: error {}", data.error_code);
            for batch in BatchIter::new(&data.records.unwrap_or_default().into_bytes()) {
                let header = batch?.1;
                fetch_offset = header.next_offset();
                if !header.is_control() {
                    (left, last) = (left.saturating_sub(1), arrived);
                    arrivals.send(arrived)?;
                }
            }
        }
    }
    Ok(())
}

/// Returns the median time from sending EndTxn until a waiting reader has the records, in microseconds.
fn visible_p50_us(address: &str, topic: &str, is_kip_890: bool) -> Result<f64> {
    let mut producer = Producer::start(address, topic, is_kip_890)?;
    let (sender, arrivals) = channel::<Instant>();
    let mut sample = || {
        producer.write()?;
        thread::sleep(REST);
        let began = Instant::now();
        producer.commit()?;
        let took = arrivals.recv()?.checked_duration_since(began);
        thread::sleep(REST);
        took.context("the reader got records before their commit")
    };
    let (times, read) = thread::scope(|scope| {
        let reader = scope.spawn(move || read(address, topic, &sender));
        let times: Result<Vec<Duration>> = (0..SAMPLES).map(|_| sample()).collect();
        (times, reader.join())
    });
    let mut times = match (times, read.map_err(|_| anyhow!("the reader panicked"))?) {
        (Err(producing), Err(reading)) => bail!("producer: {producing:#}; reader: {reading:#}"),
        (times, read) => read.and(times)?,
    };
    times.sort_unstable();
    Ok(times[SAMPLES / 2].as_secs_f64() * 1e6)
}

pub(crate) fn run(contender: Contender, places: &Places, scale: Scale, numbers: &mut Numbers) -> Result<()> {
    let broker = Broker::fresh(contender, places, None)?;
    // The older protocol goes first: Kafka has no backoff of its own in it, so its JVM gets more to warm up with.
    for (name, is_kip_890) in [("t1_v1", false), ("t1_v2", true)] {
        let mut producer = Producer::start(&broker.address, name, is_kip_890)?;
        producer.commits_per_second(Duration::from_secs(scale.warm_up_seconds))?;
        health::measure(&broker, scale, name, numbers, |topic, numbers| {
            let watch = Watch::begin(&broker);
            let rate = producer.commits_per_second(Duration::from_secs(scale.load_seconds))?;
            numbers.insert(format!("{name}.commits_s"), rate);
            let visible_us = visible_p50_us(&broker.address, topic, is_kip_890)?;
            numbers.insert(format!("{name}.visible_p50_us"), visible_us);
            Ok(watch.end())
        })?;
    }
    Ok(())
}
