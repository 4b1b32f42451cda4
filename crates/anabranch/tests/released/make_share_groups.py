"""Writes the fixture for share groups, which data format 4 adds. It needs the package confluent-kafka.

    python3 make_share_groups.py BINARY ARCHIVE [--upstream]

The topic `jobs` has the keys a b c d a b c d. The groups `old` (in a snapshot) and `new` (only in the log)
read it in key order. Each has one member, which released offset 0, accepted 1 and 3, rejected 2, and holds 5
and 7. Offset 0 waits for its retry, and offset 2 for the topic `dlq.jobs`.

With --upstream the directory is that of a broker which stands in for Kafka. A node has written both groups to
its state topic, and their placeholders and mirrored offsets, before it was killed.
"""

import sys
import time
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from make_data import Broker, Json
from make_format_2 import write_archive

SETTINGS = (
    "share.auto.offset.reset=earliest",
    "elastic.share.order=key",
    "elastic.share.retry.backoff.ms=900000",
    "errors.deadletterqueue.topic.name=dlq.jobs",
)
VERDICTS = [AcknowledgeType.RELEASE, AcknowledgeType.ACCEPT, AcknowledgeType.REJECT, AcknowledgeType.ACCEPT]
# A consumer that is collected tries to leave its group.
CONSUMERS = []


def consume(broker: Broker, group: str) -> None:
    broker.run("group", "config", group, *SETTINGS)
    consumer = ShareConsumer(
        {"bootstrap.servers": broker.address, "group.id": group, "share.acknowledgement.mode": "explicit"}
    )
    CONSUMERS.append(consumer)
    consumer.subscribe(["jobs"])
    for record, verdict in zip(consumer.poll(30), VERDICTS, strict=True):
        consumer.acknowledge(record, verdict)
    assert [record.offset() for record in consumer.poll(30)] == [5, 7]


def produce(broker: Broker) -> None:
    broker.run("topic", "create", "jobs", "-p", "1", "-c", "retention.ms=-1")
    producer = Producer({"bootstrap.servers": broker.address})
    for key in "abcdabcd":
        producer.produce("jobs", key, key)
    producer.flush(30)


def fill_upstream(binary: Path, data: Path) -> Json:
    with ExitStack() as running:
        kafka = Broker(binary, data, "elastic.mode=off")
        running.callback(kafka.kill)
        produce(kafka)
        node = Broker(binary, data.with_name("node"), f"upstream={kafka.address}")
        running.callback(node.kill)
        consume(node, "old")
        consume(node, "new")
        # The offsets are mirrored every second.
        time.sleep(3)
    return {}


def fill(binary: Path, data: Path) -> Json:
    first = Broker(binary, data)
    try:
        produce(first)
        consume(first, "old")
        first.process.terminate()
        first.process.wait(60)
    finally:
        first.kill()
    second = Broker(binary, data)
    try:
        consume(second, "new")
    finally:
        second.kill()
    return {}


if __name__ == "__main__":
    if len(sys.argv) < 3 or sys.argv[3:] not in ([], ["--upstream"]):
        sys.exit(__doc__)
    write_archive(fill_upstream if sys.argv[3:] else fill, Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
