//! Topics that are created, grown and deleted in Kafka, while two groups subscribe to them by a pattern.

use std::time::{Duration, Instant};

use anabranch_peer::Connection;
use anabranch_wire::msg::{CreatePartitionsRequest, create_partitions};
use anyhow::{Result, ensure};
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message};

use super::client_log::ClientLog;
use crate::drive::admin::Admin;
use crate::elastic::backlog::{Backlog, Keys};
use crate::soak::workloads::{Cycle, LIMIT};

/// A topic is deleted after so many cycles.
const LIFETIME: usize = 3;

/// A topic that is deleted and created again in each cycle.
const RECREATED: &str = "events-again";

/// A member of each group. With the classic protocol the client evaluates the pattern, and with KIP-848 the broker.
pub(super) struct Patterns(Vec<(&'static str, BaseConsumer<ClientLog>)>);

impl Patterns {
    pub(super) fn subscribe(address: &str) -> Result<Self> {
        let mut members = Vec::new();
        for protocol in ["classic", "consumer"] {
            let consumer: BaseConsumer<ClientLog> = ClientConfig::new()
                .set("bootstrap.servers", address)
                .set("group.id", format!("pattern-{protocol}"))
                .set("group.protocol", protocol)
                .set("auto.offset.reset", "earliest")
                .set("topic.metadata.refresh.interval.ms", "3000")
                .set("debug", "cgrp")
                .set_log_level(RDKafkaLogLevel::Debug)
                .create_with_context(ClientLog::default())?;
            consumer.subscribe(&["^events-.*"])?;
            members.push((protocol, consumer));
        }
        Ok(Self(members))
    }

    /// Changes the topics, and waits until both members have a record of the new one.
    pub(super) fn change_topics(&mut self, cycle: &Cycle<'_>) -> Result<()> {
        let name = |number: usize| format!("events-{number}");
        let mut admin = Admin::connect(cycle.log_address)?;
        if cycle.number > 0 {
            admin.delete_topic(RECREATED)?;
            grow(cycle.log_address, name(cycle.number - 1))?;
        }
        if let Some(oldest) = cycle.number.checked_sub(LIFETIME) {
            admin.delete_topic(&name(oldest))?;
        }
        let newest = name(cycle.number);
        for topic in [&newest, RECREATED] {
            admin.create_topic(topic, 1, &[])?;
            Backlog::new(5, Keys::Uniform).write(cycle.log_address, topic)?;
        }
        let began = Instant::now();
        let mut waiting = Vec::from_iter(&self.0);
        while let Some((protocol, consumer)) = waiting.first() {
            ensure!(
                began.elapsed() < LIMIT,
                "the member with the {protocol} protocol has no record of {newest}; its log:\n{}",
                consumer.context().text()
            );
            waiting.retain(|(_, consumer)| {
                let polled = consumer.poll(Duration::from_millis(100));
                !polled.is_some_and(|polled| polled.is_ok_and(|record| record.topic() == newest))
            });
        }
        Ok(())
    }
}

fn grow(address: &str, name: String) -> Result<()> {
    let request = CreatePartitionsRequest {
        topics: vec![create_partitions::CreatePartitionsTopic {
            name,
            count: 2,
            assignments: None,
        }],
        timeout_ms: 60_000,
        validate_only: false,
    };
    let results = Connection::open(address, "soak")?.call(3, &request)?.results;
    let error = results.first().map(|result| result.error_code);
    ensure!(error == Some(0), "CreatePartitions: error {error:?}");
    Ok(())
}
