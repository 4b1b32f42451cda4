"""Small applications for `group drill`: safe ones, and one that breaks each item of the safety checklist.

Usage: drilled.py APPLICATION BOOTSTRAP GROUP TOPIC SECOND_TOPIC [PROPERTY=VALUE]...

Three members and a producer run until standard input ends. It prints `ready` once all have joined, and at
the end its own faults as a JSON list. Each application is right on Kafka while its members stay.
"""

import json
import queue
import sys
import threading
import time
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

MEMBERS, PARTITIONS, KEYS, RATE = 3, 2, 60, 100
RECORDS_MAX = 600 * RATE
LOG_OFFSETS = 1 << 46


@dataclass(frozen=True)
class Record:
    """Record `number` has the key `number % KEYS`."""

    number: int
    partition: int
    offset: int


@dataclass
class Database:
    """The state that all members share."""

    topics: list[str]
    lock: threading.Lock = field(default_factory=threading.Lock)
    applied: set[int] = field(default_factory=set)
    table: dict[object, int] = field(default_factory=dict)
    faults: set[str] = field(default_factory=set)
    joined: set[int] = field(default_factory=set)
    written: int = 0
    is_over: bool = False

    def apply(self, number: int) -> None:
        """Has a record's effect, which must come once, and after that of its key's previous record."""
        if number in self.applied:
            self.faults.add("applied twice")
        if number + KEYS in self.applied:
            self.faults.add("out of key order")
        self.applied.add(number)


class Safe(threading.Thread):
    """Commits automatically, and removes duplicates by the record's own number."""

    auto_commit = True
    topic_count = 1

    def __init__(self, database: Database, properties: dict[str, Any]) -> None:
        super().__init__(daemon=True)
        self.db, self.topic = database, database.topics[0]
        self.consumer = Consumer({**properties, "enable.auto.commit": self.auto_commit})
        self.state: dict[int, int] = {}
        self.is_done = False

    def run(self) -> None:
        """Consumes until the end of the test."""
        self.consumer.subscribe(self.db.topics, on_assign=lambda _, given: self.assigned(given))
        while not self.db.is_over and not self.is_done:
            message = self.consumer.poll(0.2)
            if message is not None and not message.error():
                self.take(Record(int(message.value() or 0), message.partition() or 0, message.offset() or 0))
        self.consumer.close()

    def assigned(self, partitions: list[TopicPartition]) -> None:
        """Is the assignment callback."""
        self.db.joined.add(id(self))
        self.state |= {one.partition: self.db.table.get(one.partition, 0) for one in partitions}

    def take(self, record: Record) -> None:
        """Handles a record that was polled."""
        with self.db.lock:
            if self.accepts(record):
                self.db.apply(record.number)

    def accepts(self, record: Record) -> bool:
        """Returns whether a record is to have its effect."""
        return record.number not in self.db.applied

    def commit(self, partition: int, offset: int) -> None:
        """Commits without waiting."""
        self.consumer.commit(offsets=[TopicPartition(self.topic, partition, offset)])

    def is_highest(self, row: object, offset: int) -> bool:
        """Stores an offset in a row of the table, unless that has as high a one. Returns whether it did."""
        before = self.db.table.get(row, -1)
        self.db.table[row] = max(before, offset)
        return offset > before


class Strict(Safe):
    """Is safe too, but takes no record twice."""

    def accepts(self, record: Record) -> bool:
        """Accepts all."""
        return True


class CrossKeyOrder(Safe):
    """Item 1."""

    def accepts(self, record: Record) -> bool:
        """Refers to a record of another key, which was written to the partition two seconds before."""
        if record.number >= 2 * RATE and record.number - 2 * RATE not in self.db.applied:
            self.db.faults.add("a reference is missing")
        return super().accepts(record)


class Queued(Safe):
    """Item 2: a worker continues after a revocation."""

    def run(self) -> None:
        """Starts the worker."""
        self.queue: queue.Queue[Record] = queue.Queue()
        threading.Thread(target=self._work, daemon=True).start()
        super().run()

    def take(self, record: Record) -> None:
        """Queues the record."""
        self.queue.put(record)

    def _work(self) -> None:
        while record := self.queue.get():
            time.sleep(0.01)
            super().take(record)


class OffsetAsId(Safe):
    """Item 3."""

    def accepts(self, record: Record) -> bool:
        """Removes duplicates by their offsets."""
        return self.is_highest((record.partition, record.offset), 0)


class OffsetAsIdInBatches(OffsetAsId):
    """Item 3, in an application that relies on its table in place of a commit at a revocation."""

    auto_commit = False

    def take(self, record: Record) -> None:
        """Commits every twentieth record of a partition."""
        super().take(record)
        self.state[record.partition] += 1
        if self.state[record.partition] % 20 == 0:
            self.commit(record.partition, record.offset + 1)


class OffsetAsVersion(Safe):
    """The second half of item 3."""

    def accepts(self, record: Record) -> bool:
        """Keeps the highest version of each key."""
        return self.is_highest(("key", record.number % KEYS), record.offset)


class HighestOffset(Safe):
    """Item 4."""

    def accepts(self, record: Record) -> bool:
        """Skips what is below the partition's highest offset."""
        return self.is_highest(record.partition, record.offset)


class PartitionState(Safe):
    """Item 5."""

    def accepts(self, record: Record) -> bool:
        """Numbers the records of a partition, with a counter that it loads on assignment."""
        if not super().accepts(record):
            return False
        self.state[record.partition] += 1
        if not self.is_highest(record.partition, self.state[record.partition]):
            self.db.faults.add("a number was used twice")
        return True


class EndOffset(Safe):
    """Item 6: a job whose end offset lies beyond the test."""

    def accepts(self, record: Record) -> bool:
        """Stops at that offset."""
        self.is_done = record.offset >= RECORDS_MAX
        return not self.is_done


class NoGaps(Safe):
    """Item 7."""

    auto_commit = False

    def take(self, record: Record) -> None:
        """Commits an offset only after the one before it."""
        super().take(record)
        if self.state[record.partition] in (0, record.offset):
            self.state[record.partition] = record.offset + 1
            self.commit(record.partition, record.offset + 1)


class OwnOffsets(Safe):
    """Item 8."""

    def assigned(self, partitions: list[TopicPartition]) -> None:
        """Starts at the database's log offsets. Without the lookup of the group's it is never split."""
        super().assigned(partitions)
        self.consumer.committed(partitions)
        self.consumer.assign(
            [TopicPartition(self.topic, one.partition, self.state[one.partition]) for one in partitions]
        )

    def accepts(self, record: Record) -> bool:
        """Stores the offset with the effect."""
        self.db.table[record.partition] = record.offset % LOG_OFFSETS + 1
        return True


class Pausing(Safe):
    """Item 9: a circuit breaker opens at the start of the test, and stays open."""

    def accepts(self, record: Record) -> bool:
        """Pauses partition 0 at its first record."""
        if record.number == 0:
            self.consumer.pause([TopicPartition(self.topic, 0)])
            self.db.applied.update(range(0, RECORDS_MAX, PARTITIONS))
        elif record.partition == 0:
            self.db.faults.add("processed during the pause")
        return super().accepts(record)


class Joining(Safe):
    """Item 10: each record comes in both topics, a second apart."""

    topic_count = 2

    def run(self) -> None:
        """Starts without unmatched records."""
        self.halves: Counter[int] = Counter()
        super().run()

    def accepts(self, record: Record) -> bool:
        """Accepts the second half."""
        self.halves[record.number] += 1
        return self.halves[record.number] == self.topic_count


class FloatOffsets(Safe):
    """Item 11."""

    def accepts(self, record: Record) -> bool:
        """Holds the offset in a double."""
        if int(float(record.offset)) != record.offset:
            self.db.faults.add("an offset was rounded")
        return super().accepts(record)


def produce(database: Database, bootstrap: str, stop: threading.Event) -> None:
    """Writes `RATE` records a second. A second topic gets the same ones a second later."""
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    sent = dict.fromkeys(database.topics, 0)

    def send(delay: int) -> None:
        for index, topic in enumerate(database.topics):
            for number in range(sent[topic], database.written - index * delay):
                producer.produce(topic, str(number), str(number % KEYS), number % PARTITIONS)
                sent[topic] += 1
        producer.poll(0)

    while not stop.wait(0.2) and database.written < RECORDS_MAX:
        database.written += RATE // 5
        send(RATE)
    send(0)
    producer.flush(30)


def main() -> None:
    """Runs the application, and prints its faults."""
    name, bootstrap, group, *rest = sys.argv[1:]
    application: type[Safe] = globals()[name]
    database = Database(rest[: application.topic_count])
    properties = {"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest"}
    properties.update(dict(pair.split("=", 1) for pair in rest[2:]))
    members = [application(database, properties) for _ in range(MEMBERS)]
    for member in members:
        member.start()
    for _ in range(200):
        time.sleep(0.1)
        if len(database.joined) == MEMBERS:
            break
    stop = threading.Event()
    producer = threading.Thread(target=produce, args=(database, bootstrap, stop))
    producer.start()
    print("ready", flush=True)
    sys.stdin.read()
    stop.set()
    producer.join()
    missing, idle_seconds = set(range(database.written)), 0
    while missing and idle_seconds < 8:
        time.sleep(1)
        with database.lock:
            idle_seconds = idle_seconds + 1 if missing.isdisjoint(database.applied) else 0
            missing -= database.applied
    print(json.dumps(sorted(database.faults) + ["records are lost"] * bool(missing)), flush=True)
    database.is_over = True
    for member in members:
        member.join(10)


if __name__ == "__main__":
    main()
