"""The transactional operations of the confluent-kafka driver."""

import itertools
import threading
import time
import traceback
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Message, Producer, TopicPartition

from base import unpack

BATCH = 20
ABORT_EVERY = 7
QUICK = {"reconnect.backoff.ms": 50, "reconnect.backoff.max.ms": 500}


def open_producer(bootstrap: str, transactional_id: str) -> Producer:
    """Starts a transactional producer, which fences any other of its id."""
    config = {
        "bootstrap.servers": bootstrap,
        "transactional.id": transactional_id,
        "transaction.timeout.ms": 20000,
        # After a new bootstrap, TxnOffsetCommit waits for a broker handle that librdkafka has dropped.
        "metadata.recovery.strategy": "none",
    }
    producer = Producer({**config, **QUICK})
    producer.init_transactions(30)
    return producer


def write(producer: Producer, topic: str, records: list[dict[str, Any]]) -> None:
    """Begins a transaction and writes the records."""
    producer.begin_transaction()
    for record in records:
        producer.produce(topic, unpack(record["value"]), unpack(record["key"]), record["partition"])
    producer.flush(30)


class Pipeline(threading.Thread):
    """Copies records from one topic to another exactly once, until the process ends."""

    def __init__(self, options: dict[str, Any]) -> None:
        super().__init__(daemon=True)
        self._options = options
        self._batch: list[Message] = []

    def run(self) -> None:
        """Starts again after a fatal error, as a supervised application does."""
        options = self._options
        config = {
            "bootstrap.servers": options["bootstrap"],
            "group.id": options["group"],
            "enable.auto.commit": False,
        }
        config |= {"auto.offset.reset": "earliest", "fetch.wait.max.ms": 200, **QUICK}
        if options.get("protocol") == "consumer":
            config["group.protocol"] = "consumer"
        else:
            config |= {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500}
        while True:
            consumer = Consumer(config)
            try:
                self._copy(consumer, open_producer(options["bootstrap"], options["transactional_id"]))
            except KafkaException:
                traceback.print_exc()
                consumer.close()

    def _revoked(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        gone = {row.partition for row in partitions}
        self._batch = [message for message in self._batch if message.partition() not in gone]

    def _copy(self, consumer: Consumer, producer: Producer) -> None:
        consumer.subscribe([self._options["topic"]], on_revoke=self._revoked, on_lost=self._revoked)
        numbers = itertools.count(1)
        while True:
            self._batch = []
            while len(self._batch) < BATCH and (message := consumer.poll(0.05)) is not None:
                if not message.error():
                    self._batch.append(message)
            if self._batch and not self._transact(consumer, producer, next(numbers) % ABORT_EVERY != 0):
                producer.abort_transaction(30)
                for row in consumer.committed(consumer.assignment(), 30):
                    consumer.seek(
                        TopicPartition(
                            row.topic, row.partition, row.offset if row.offset >= 0 else OFFSET_BEGINNING
                        )
                    )

    def _transact(self, consumer: Consumer, producer: Producer, is_commit: bool) -> bool:
        producer.begin_transaction()
        offsets = {}
        for message in self._batch:
            marks = [("by", self._options["transactional_id"])]
            producer.produce(self._options["sink"], message.value(), message.key(), 0, headers=marks)
            partition, offset = message.partition() or 0, message.offset() or 0
            offsets[partition] = TopicPartition(self._options["topic"], partition, offset + 1)
        time.sleep(len(self._batch) * self._options["record_us"] / 1e6)
        try:
            producer.flush(30)
            producer.send_offsets_to_transaction(
                list(offsets.values()), consumer.consumer_group_metadata(), 30
            )
            if is_commit:
                producer.commit_transaction(30)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            traceback.print_exc()
            return False
        return is_commit
