//! P6: what a user of ordinary clients sees: Kafka's own Java tool, and librdkafka.

use super::throughput::{prepare_page_cache, with_topic};
use super::{Numbers, Scale};
use crate::broker::{Broker, Places};
use crate::drive::payload::payloads;
use crate::health::{self, Watch};
use anyhow::{Context, Result, ensure};
use rdkafka::ClientConfig;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use std::process::Command;
use std::time::{Duration, Instant};

/// Records sent by each client, per size.
const RECORDS: [(usize, u64); 2] = [(100, 4_000_000), (1024, 800_000)];

pub(crate) fn run(broker: &Broker, places: &Places, scale: Scale, numbers: &mut Numbers) -> Result<()> {
    let tenths = if scale.rounds > 1 { 10 } else { 3 };
    for (size, records) in RECORDS.map(|(size, records)| (size, records * tenths / 10)) {
        for client in ["java", "librdkafka"] {
            let name = format!("p6_{client}_{size}");
            if !scale.has(&name) {
                continue;
            }
            health::measure(broker, scale, &name, numbers, |topic, numbers| {
                with_topic(broker, topic, 1, |admin| {
                    prepare_page_cache(broker);
                    let watch = Watch::begin(broker);
                    let rate = match client {
                        "java" => java(broker, places, topic, size, records),
                        _ => librdkafka(broker, topic, size, records),
                    };
                    let (vitals, rate, stored) =
                        (watch.end(), rate.context(client)?, admin.end_offset(topic, 0)?);
                    ensure!(
                        stored.unsigned_abs() == records,
                        "{client} has stored {stored} of {records} records"
                    );
                    numbers.insert(format!("{name}.records_s"), rate);
                    numbers.insert(format!("{name}.mb_s"), rate * size as f64 / 1e6);
                    Ok(vitals)
                })
            })?;
        }
    }
    Ok(())
}

/// Kafka's ProducerPerformance with its own defaults but for acks and batch size; returns records a second.
fn java(broker: &Broker, places: &Places, topic: &str, size: usize, records: u64) -> Result<f64> {
    let output = Command::new("java")
        .arg("-cp")
        .arg(places.jars.join("*"))
        .arg("org.apache.kafka.tools.ProducerPerformance")
        .args(["--topic", topic, "--throughput", "-1"])
        .args([
            "--num-records",
            &records.to_string(),
            "--record-size",
            &size.to_string(),
        ])
        .args([
            "--producer-props",
            &format!("bootstrap.servers={}", broker.address),
            "acks=all",
            "linger.ms=5",
        ])
        .args(["batch.size=131072"])
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8_lossy(&output.stdout);
    let last = text
        .lines()
        .rev()
        .find(|line| line.contains("records/sec"))
        .context("no summary")?;
    let rate = last
        .split(", ")
        .nth(1)
        .and_then(|part| part.split(' ').next())
        .context("no rate in the summary")?;
    Ok(rate.parse()?)
}

fn librdkafka(broker: &Broker, topic: &str, size: usize, records: u64) -> Result<f64> {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", &broker.address)
        .set("acks", "all")
        .set("linger.ms", "5")
        .set("batch.size", "1000000")
        .set("queue.buffering.max.messages", "1000000")
        .create()?;
    let payloads = payloads(1000, size);
    let begin = Instant::now();
    for number in 0..records {
        let payload = &payloads[usize::try_from(number % 1000)?];
        let mut record = BaseRecord::<(), [u8]>::to(topic).payload(payload);
        while let Err((error, back)) = producer.send(record) {
            ensure!(
                matches!(error, KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull)),
                "{error}"
            );
            producer.poll(Duration::from_millis(1));
            record = back;
        }
        if number % 1000 == 0 {
            producer.poll(Duration::ZERO);
        }
    }
    producer.flush(Duration::from_secs(60))?;
    Ok(records as f64 / begin.elapsed().as_secs_f64())
}
