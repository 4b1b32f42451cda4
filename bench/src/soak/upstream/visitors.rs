//! Groups that have one member for a moment, as test jobs and console consumers do.
//!
//! They fill the bounds of histories, which no setting shortens: there are many of them, and their client ids are long.
//! They subscribe to the residents' topics, so they come to each node that has a resident.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use super::client_log::ClientLog;
use super::residents;
use crate::say;
use crate::soak::side_by_side;
use crate::soak::workloads::{Cycle, LIMIT};

/// So many come at a time, and that once in most cycles.
const VISITORS: usize = 20;

/// In the first cycles they come several times, until both nodes keep the histories of 1,000 groups.
const FILLING_CYCLES: usize = 30;
const FILLING_TURNS: usize = 5;

/// A classic member's id begins with its client id, and may have 4 KiB.
const CLIENT_ID_BYTES: usize = 4_000;

/// A visitor's session and offsets have expired, and the nodes have noticed, after so many cycles.
const EXPIRY_CYCLES: usize = 15;

/// librdkafka does not repeat a first Metadata request that has failed, and then joins only after this interval.
const METADATA_REFRESH: Duration = Duration::from_secs(30);

/// Returns whether a series is of a visitor that may still be reported. Their number varies with the length of the cycles.
pub(super) fn is_recent(series: &str, cycle: usize) -> bool {
    let came_in = series
        .split_once("consumergroup=\"visitor-")
        .and_then(|(_, rest)| rest.split('-').next()?.parse::<usize>().ok());
    came_in.is_some_and(|came_in| cycle < came_in + EXPIRY_CYCLES)
}

pub(super) fn visit(cycle: &Cycle<'_>) -> Result<()> {
    let turns = if cycle.number < FILLING_CYCLES {
        FILLING_TURNS
    } else {
        1
    };
    (0..turns).try_for_each(|turn| {
        side_by_side(turn * VISITORS..(turn + 1) * VISITORS, |number| {
            let name = format!("visitor-{}-{number}", cycle.number);
            visit_once(cycle, &name, number).context(name)
        })
    })
}

/// Of five visitors, one never commits and one ends without leaving. One of three uses KIP-848.
fn visit_once(cycle: &Cycle<'_>, name: &str, number: usize) -> Result<()> {
    let topics = residents::topics();
    let topic = topics[number % topics.len()];
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", cycle.address)
        .set("group.id", name)
        .set("client.id", format!("{name:.<CLIENT_ID_BYTES$}"))
        .set("enable.auto.commit", "false")
        .set(
            "topic.metadata.refresh.interval.ms",
            METADATA_REFRESH.as_millis().to_string(),
        )
        .set("debug", "cgrp,metadata,broker")
        .set_log_level(RDKafkaLogLevel::Debug);
    if number.is_multiple_of(3) {
        config.set("group.protocol", "consumer");
    }
    if number % 5 == 1 {
        // A static member keeps its place until its session ends.
        config.set("group.instance.id", name);
    }
    let began = Instant::now();
    let consumer = config.create_with_context(ClientLog::default())?;
    let joined = join_and_commit(&consumer, topic, number % 5 != 2);
    if began.elapsed() >= METADATA_REFRESH {
        let log = consumer.context().text().replace(&".".repeat(100), "");
        say(&format!(
            "{name} has taken {:.0?}; its log:\n{log}",
            began.elapsed()
        ));
    }
    joined
}

fn join_and_commit(consumer: &BaseConsumer<ClientLog>, topic: &str, commits: bool) -> Result<()> {
    consumer.subscribe(&[topic])?;
    let began = Instant::now();
    let mut last_error = None;
    loop {
        last_error = consumer
            .poll(Duration::from_millis(200))
            .and_then(Result::err)
            .or(last_error);
        if consumer.assignment()?.count() > 0 {
            let done = if commits { commit(consumer, topic) } else { Ok(()) };
            match done {
                Ok(()) => return Ok(()),
                // The group may be moving to the other node.
                Err(error) => last_error = Some(error),
            }
        }
        ensure!(
            began.elapsed() < LIMIT,
            "it has no assignment or no commit; the last error is {last_error:?}"
        );
    }
}

fn commit(consumer: &BaseConsumer<ClientLog>, topic: &str) -> rdkafka::error::KafkaResult<()> {
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset(topic, 0, Offset::Offset(0))?;
    consumer.commit(&offsets, CommitMode::Sync)
}
