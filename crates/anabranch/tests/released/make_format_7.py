"""Writes the fixture for data format 7. It needs the package confluent-kafka.

    python3 make_format_7.py BINARY ARCHIVE

The groups `old` (in a snapshot) and `new` (only in the log) have each read the topic of their name.
The client `first` committed offsets 0 to 2 of the whole partition. Then offset 5 was skipped, the
client `second` committed the rest in a slice, and a tool reset the group to offset 1.
"""

import sys
from pathlib import Path

from confluent_kafka import Consumer
from make_data import Broker, Json
from make_format_2 import write_archive


def consume(broker: Broker, name: str, client: str, records: int) -> None:
    settings = {"group.id": name, "client.id": client, "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": broker.address, "enable.auto.commit": "false", **settings})
    consumer.subscribe([name])
    for _ in range(records):
        consumer.commit(message=consumer.consume(1, 30)[0], asynchronous=False)
    consumer.close()


def fill(binary: Path, data: Path) -> Json:
    for name in ("old", "new"):
        broker = Broker(binary, data)
        try:
            broker.run("topic", "create", name, "-p", "1", "-c", "retention.ms=-1")
            broker.run("produce", name, stdin="a\n" * 9)
            consume(broker, name, "first", 3)
            broker.run("group", "skip", name, f"{name}:0", "5")
            consume(broker, name, "second", 5)
            broker.run("group", "reset", name, "--topic", name, "--to-offset", "1", "--execute")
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
