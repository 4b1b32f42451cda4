//! A member with an unmodified librdkafka consumer.
//!
//! It polls, stores the offset of a record when the work on it is done, and leaves the commit to librdkafka's timer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{BorrowedMessage, Headers};
use rdkafka::{ClientContext, Message, Offset, TopicPartitionList};

use super::super::journal::{Came, Journal};
use super::super::place::Place;
use super::super::work::Work;
use super::{COMMIT_INTERVAL, Common, HEADER, POLL, number, slot};
use crate::client::setup_error;
use crate::failure::{Failure, Outcome};

/// A consumer that has subscribed to the topic.
pub(super) fn subscribe(
    name: &str,
    place: &Place,
    common: &Common,
    journal: &Arc<Journal>,
    work: Work,
) -> Outcome<BaseConsumer<Worker>> {
    let mut config = place.client()?;
    let commit_interval_ms = COMMIT_INTERVAL.as_millis().to_string();
    for (key, value) in [
        ("client.id", name),
        ("group.id", &place.group),
        ("group.protocol", common.protocol),
        ("auto.offset.reset", "earliest"),
        ("enable.auto.offset.store", "false"),
        ("auto.commit.interval.ms", &commit_interval_ms),
    ] {
        config.set(key, value);
    }
    let worker = Worker {
        name: name.to_owned(),
        topic: place.topic.clone(),
        common: common.clone(),
        journal: Arc::clone(journal),
        work: Mutex::new(work),
    };
    let consumer: BaseConsumer<Worker> = config
        .create_with_context(worker)
        .map_err(|error| Failure::usage(setup_error(&error)))?;
    crate::client::tunnel::attach(consumer.client());
    consumer
        .subscribe(&[&place.topic])
        .map_err(|error| Failure::failed(format!("cannot subscribe: {error}")))?;
    Ok(consumer)
}

/// The loop of an ordinary consumer.
pub(super) fn run(consumer: BaseConsumer<Worker>, stop: &AtomicBool) -> Outcome {
    while !stop.load(Ordering::Relaxed) {
        let polled = match consumer.poll(Duration::ZERO) {
            Some(polled) => Some(polled),
            None => {
                consumer.context().finish(&consumer);
                consumer.poll(POLL)
            }
        };
        match polled {
            Some(Ok(message)) => consumer.context().take(&consumer, &message),
            // librdkafka goes on by itself where it can.
            Some(Err(KafkaError::MessageConsumptionFatal(code))) => {
                return Err(Failure::failed(format!(
                    "{} cannot go on: {code}",
                    consumer.context().name
                )));
            }
            Some(Err(_)) | None => {}
        }
    }
    consumer.context().finish(&consumer);
    // Closing commits what is stored and leaves the group.
    drop(consumer);
    Ok(())
}

/// The consumer's context: librdkafka reports rebalances and commits to it, within `poll`, on the member's thread.
pub(super) struct Worker {
    name: String,
    topic: String,
    common: Common,
    journal: Arc<Journal>,
    work: Mutex<Work>,
}

impl Worker {
    /// Begins work on a record; sleeps once enough has come together.
    fn take(&self, consumer: &BaseConsumer<Self>, message: &BorrowedMessage<'_>) {
        let headers = message.headers();
        let header = headers.and_then(|headers| headers.iter().find(|header| header.key == HEADER));
        let came = Came {
            record: number(header.and_then(|header| header.value)),
            offset: message.offset(),
            slot: slot(message.key(), message.offset()),
        };
        let is_full = self
            .work
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take(came);
        if is_full {
            self.finish(consumer);
        }
    }

    /// Finishes the records that are in work, and stores the offset behind them.
    fn finish(&self, consumer: &BaseConsumer<Self>) {
        let mut work = self.work.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = work.finish(std::thread::sleep) {
            // The topic has one partition. Refused if it was taken away in the meantime; then the records come again, which is
            // the promise.
            let _ = consumer.store_offset(&self.topic, 0, last);
        }
    }

    fn tell(&self, what: &str) {
        self.common.tell(&self.name, what);
    }
}

impl ClientContext for Worker {
    fn log(&self, _level: RDKafkaLogLevel, _facility: &str, _message: &str) {}

    fn error(&self, _error: KafkaError, _reason: &str) {}
}

impl ConsumerContext for Worker {
    /// What is in work is finished before a partition goes to another member.
    fn pre_rebalance(&self, consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let places = |list: &TopicPartitionList| {
            let elements = list.elements();
            let names: Vec<String> = elements
                .iter()
                .map(|one| format!("{}-{}", one.topic(), one.partition()))
                .collect();
            names.join(" ")
        };
        match rebalance {
            Rebalance::Assign(list) if list.count() == 0 => {
                self.tell("is in the group and has nothing to read");
            }
            Rebalance::Assign(list) => self.tell(&format!("reads {}", places(list))),
            Rebalance::Revoke(list) => {
                self.finish(consumer);
                if list.count() > 0 {
                    self.tell(&format!("revokes {}", places(list)));
                }
            }
            Rebalance::Error(_) => {}
        }
        self.journal.reassigned();
    }

    fn commit_callback(&self, result: KafkaResult<()>, offsets: &TopicPartitionList) {
        if result.is_err() {
            return;
        }
        let now_us = self.common.clock.now_us();
        for one in offsets.elements() {
            if let (Ok(()), Offset::Offset(offset)) = (one.error(), one.offset()) {
                self.journal.committed(offset, now_us);
            }
        }
    }
}
