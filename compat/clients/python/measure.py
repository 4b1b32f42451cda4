"""Loads for bench/upstream.py. Usage: measure.py LOAD BOOTSTRAP TOPIC COUNT. Prints one number."""

import statistics
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

SECONDS_MAX = 300


def _write(bootstrap: str, topic: str, count: int, size: int, pause: float) -> tuple[list[float], float]:
    """Returns the seconds until each record's acknowledgement, and those until the last."""
    producer, value = Producer({"bootstrap.servers": bootstrap}), b"x" * size
    waits: list[float] = []

    def delivered(error: KafkaError | None, message: Message) -> None:
        if error is None:
            waits.append(message.latency() or 0)

    producer.produce(topic, value)
    producer.flush(SECONDS_MAX)
    begun = time.perf_counter()
    for number in range(count):
        producer.produce(topic, value, b"%d" % number, on_delivery=delivered)
        while (left := begun + number * pause - time.perf_counter()) > 0 or len(producer) > 50_000:
            producer.poll(max(left, 0.001))
    producer.flush(SECONDS_MAX)
    if len(waits) < count:
        sys.exit(f"{len(waits)} of {count} records were acknowledged")
    return waits, time.perf_counter() - begun


def acknowledge(bootstrap: str, topic: str, count: int) -> float:
    """Returns the median milliseconds until an acknowledgement, at 300 records a second."""
    return 1000 * statistics.median(_write(bootstrap, topic, count, 200, 1 / 300)[0])


def produce(bootstrap: str, topic: str, count: int) -> float:
    """Returns the records of 1 KB that are written per second."""
    return count / _write(bootstrap, topic, count, 1000, 0)[1]


def read(bootstrap: str, topic: str, count: int) -> float:
    """Returns the MB/s of one reader of all partitions."""
    options = {"group.id": "none", "enable.auto.commit": "false", "fetch.queue.backoff.ms": "10"}
    reader, size, begun = Consumer({"bootstrap.servers": bootstrap, **options}), 0, time.perf_counter()
    partitions = reader.list_topics(topic, SECONDS_MAX).topics[topic].partitions
    reader.assign([TopicPartition(topic, index, 0) for index in partitions])
    while count > 0:
        if time.perf_counter() > begun + SECONDS_MAX:
            sys.exit(f"{count} records are missing")
        sizes = [len(one) for one in reader.consume(min(count, 500), 0.05) if not one.error()]
        count, size = count - len(sizes), size + sum(sizes)
    rate = size / (time.perf_counter() - begun) / 1e6
    reader.close()
    return rate


def commit(bootstrap: str, topic: str, count: int) -> float:
    """Returns the median milliseconds of an offset commit, with four members on four partitions."""
    options = {"bootstrap.servers": bootstrap, "group.id": str(uuid.uuid4()), "enable.auto.commit": "false"}
    members, deadline = [Consumer({**options}) for _ in range(4)], time.monotonic() + SECONDS_MAX
    for member in members:
        member.subscribe([topic])
    while any(len(member.assignment()) != 1 for member in members):
        if time.monotonic() > deadline:
            sys.exit("not every member has one partition")
        for member in members:
            member.poll(0.05)

    def work(member: Consumer) -> list[float]:
        index, waits = member.assignment()[0].partition, []
        for offset in range(count):
            begun = time.perf_counter()
            member.commit(offsets=[TopicPartition(topic, index, offset)], asynchronous=False)
            waits.append(time.perf_counter() - begun)
        return waits

    with ThreadPoolExecutor(len(members)) as threads:
        median = statistics.median(wait for waits in threads.map(work, members) for wait in waits)
    for member in members:
        member.close()
    return 1000 * median


def visit(bootstrap: str, topic: str, count: int) -> float:
    """Subscribes by a pattern that the broker evaluates, and leaves after so many records."""
    options = {"group.id": "visitor", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    member = Consumer({"bootstrap.servers": bootstrap, **options})
    member.subscribe([f"^{topic}$"])
    received = sum(not one.error() for one in member.consume(count, SECONDS_MAX))
    member.close()
    return received


def follow(bootstrap: str, topics: str, count: int) -> float:
    """Has a group for each of these topics read so many records. Returns the records of all."""

    def work(topic: str) -> int:
        options = {"group.id": topic, "auto.offset.reset": "earliest", "log_level": "3"}
        member = Consumer({"bootstrap.servers": bootstrap, **options})
        member.subscribe([topic])
        received = sum(not one.error() for one in member.consume(count, SECONDS_MAX))
        member.close()
        return received

    names = topics.split(",")
    with ThreadPoolExecutor(len(names)) as threads:
        return sum(threads.map(work, names))


if __name__ == "__main__":
    LOADS = {load.__name__: load for load in (acknowledge, produce, read, commit, visit, follow)}
    print(LOADS[sys.argv[1]](sys.argv[2], sys.argv[3], int(sys.argv[4])))
