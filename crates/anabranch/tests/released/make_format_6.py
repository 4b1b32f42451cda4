"""Writes the fixture for data format 6. It needs the package confluent-kafka.

    python3 make_format_6.py BINARY ARCHIVE

The groups `old` (in a snapshot) and `new` (only in the log) each read the topic of their name, with
one member. It has a slice of partition 0. It began partition 1 at offset 7, and has committed nothing
there. That partition ends at 9.
"""

import os
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from make_data import Broker, Json
from make_format_2 import write_archive

# They stay open, since a member that is closed leaves its group.
MEMBERS: list[Consumer] = []


def poll(consumer: Consumer) -> None:
    deadline = time.monotonic() + 10
    while time.monotonic() < deadline:
        consumer.poll(0.1)


def consume(broker: Broker, name: str) -> None:
    broker.run("topic", "create", name, "-p", "2", "-c", "retention.ms=-1")
    for partition in "01":
        broker.run("produce", name, "-p", partition, stdin="a\n" * 7)
    settings = {"group.id": name, "client.id": "released", "enable.auto.commit": "false"}
    consumer = Consumer({"bootstrap.servers": broker.address, "session.timeout.ms": 300_000, **settings})
    MEMBERS.append(consumer)
    consumer.subscribe([name])
    poll(consumer)
    consumer.commit(offsets=[TopicPartition(name, 0, 1)], asynchronous=False)
    broker.run("produce", name, "-p", "1", stdin="b\n" * 2)
    broker.run("group", "skip", name, f"{name}:0", "5")
    poll(consumer)


def fill(binary: Path, data: Path) -> Json:
    for name in ("old", "new"):
        broker = Broker(binary, data)
        try:
            consume(broker, name)
            if name == "old":
                broker.process.terminate()
                broker.process.wait(60)
        finally:
            broker.kill()
    return {}


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    write_archive(fill, Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
    os._exit(0)  # The members would wait for their brokers.
