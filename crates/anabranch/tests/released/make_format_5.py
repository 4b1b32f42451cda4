"""Writes the fixture for data format 5. It needs the package confluent-kafka.

    python3 make_format_5.py BINARY ARCHIVE

The topic `jobs` has the keys a, n, a, n, where n is another key of a's slot. The groups `old` (in a
snapshot) and `new` (only in the log) read it in key order. Each has released offset 0, whose key has
left its slot to wait for a retry, and has accepted offsets 1 and 3.
"""

import sys
from pathlib import Path

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from make_data import Broker, Json
from make_format_2 import write_archive

NEIGHBOUR = "1219"
SETTINGS = (
    "share.auto.offset.reset=earliest",
    "elastic.share.order=key",
    "elastic.share.retry.backoff.ms=900000",
)
VERDICTS = {0: AcknowledgeType.RELEASE, 1: AcknowledgeType.ACCEPT, 3: AcknowledgeType.ACCEPT}


def consume(broker: Broker, group: str) -> None:
    broker.run("group", "config", group, *SETTINGS)
    settings = {"group.id": group, "share.acknowledgement.mode": "explicit"}
    with ShareConsumer({"bootstrap.servers": broker.address, **settings}) as consumer:
        consumer.subscribe(["jobs"])
        for offset, verdict in VERDICTS.items():
            (record,) = consumer.poll(30)
            assert record.offset() == offset
            consumer.acknowledge(record, verdict)
        consumer.commit_sync()


def fill(binary: Path, data: Path) -> Json:
    first = Broker(binary, data)
    try:
        first.run("topic", "create", "jobs", "-p", "1", "-c", "retention.ms=-1")
        producer = Producer({"bootstrap.servers": first.address})
        for key in ["a", NEIGHBOUR] * 2:
            producer.produce("jobs", key, key)
        producer.flush(30)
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
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    write_archive(fill, Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
