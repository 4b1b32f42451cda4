#!/usr/bin/env python3
"""Measures a group with an ordering key against the same records keyed by their id. Needs confluent-kafka."""

import argparse
import contextlib
import json
import multiprocessing
import os
import random
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "compat"))

# ruff: noqa: E402
from brokers import start_kafka
from confluent_kafka import Consumer, KafkaException, Producer

from runner import setup
from runner.figures import rounded, rounded_near

IDS = 1_000
VALUE_BYTES = 470
FIELD = "value:/account/id"
WAIT_SECONDS = 240
MEMBERS = 8
RECORD_SECONDS = 0.002
# The bits of a slice offset that are the log offset.
LOG_OFFSET = (1 << 46) - 1
PROCESSES = multiprocessing.get_context("spawn")


def until(what: str, is_done: Callable[[], bool]) -> None:
    """Waits for a condition, and ends the program if it does not come."""
    deadline = time.monotonic() + WAIT_SECONDS
    while not is_done():
        if time.monotonic() > deadline:
            sys.exit(f"not within {WAIT_SECONDS} s: {what}")
        time.sleep(0.1)


def document(noise: random.Random, account: str) -> bytes:
    """Returns an order of 470 bytes, with 24 names."""
    order = {
        "event": f"{noise.getrandbits(96):024x}",
        "time": 1_700_000_000_000 + noise.getrandbits(30),
        "status": noise.choice(["created", "paid", "shipped"]),
        "items": [{"sku": f"sku-{noise.getrandbits(12)}", "count": n, "price": 9.95} for n in range(4)],
        "account": {"tenant": "big", "id": account, "country": "DE"},
        "currency": "EUR",
        "channel": "web",
        "gift": False,
        "note": "",
    }
    text = json.dumps(order, separators=(",", ":"))[:-2] + "Leave it at the door. " * 10
    return text.encode()[: VALUE_BYTES - 2] + b'"}'


class Members:
    """The processes of a group, with what they have done and how long a record takes."""

    def __init__(self, address: str, topic: str, records: int) -> None:
        self.address = address
        self.topic = topic
        self.done = PROCESSES.RawArray("q", MEMBERS)
        self.seen = PROCESSES.RawArray("B", records)
        self.record_seconds = PROCESSES.RawValue("d", RECORD_SECONDS)

    def work(self, group: str, index: int) -> None:
        """Consumes and commits until the process is ended."""
        consumer = Consumer(
            {
                "bootstrap.servers": self.address,
                "group.id": group,
                "client.id": f"member-{index}",
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
                "heartbeat.interval.ms": 500,
                "fetch.queue.backoff.ms": 10,
            }
        )
        consumer.subscribe([self.topic], on_revoke=lambda *_: None)
        seen = memoryview(self.seen).cast("B")
        deadline = time.monotonic() + 2 * WAIT_SECONDS
        while time.monotonic() < deadline:
            seconds = self.record_seconds.value
            polled = consumer.consume(100 if seconds else 5_000, 0.05)
            offsets = [(record.offset() or 0) & LOG_OFFSET for record in polled if not record.error()]
            if not offsets:
                continue
            time.sleep(seconds * len(offsets))
            self.done[index] += sum(not seen[offset] for offset in offsets)
            for offset in offsets:
                seen[offset] = 1
            # It fails during a rebalance, and the records come again.
            with contextlib.suppress(KafkaException):
                consumer.commit(asynchronous=False)


@dataclass
class Run:
    """A new node with one group."""

    pid: int
    group_url: str
    members: Members

    def cpu_seconds(self) -> float:
        """Returns the user and system time of the node."""
        fields = Path(f"/proc/{self.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def drain(self, records: int) -> None:
        """Waits until the members have processed so many records."""
        until("the backlog is done", lambda: sum(self.members.done) >= records)

    def check(self, order_by: str) -> None:
        """Ends the program unless the group had this ordering key, and all members have worked."""
        with urllib.request.urlopen(f"{self.group_url}/ordering", timeout=30) as response:
            found = "".join(topic["order_by"] for topic in json.load(response)["topics"])
        if found != order_by or not all(self.members.done):
            sys.exit(f"the ordering key was {found!r}, and the members did {list(self.members.done)}")


@dataclass
class Bench:
    """The options of the command."""

    binary: str
    kafka: str
    rounds: int
    scale: float

    def cli(self, address: str, *arguments: str) -> None:
        """Runs a command against a broker."""
        command = [self.binary, *arguments, "-b", address]
        done = subprocess.run(command, check=False, capture_output=True, text=True)
        if done.returncode:
            sys.exit(done.stderr)

    @contextlib.contextmanager
    def topic(self, records: int, key: str = "") -> Iterator[str]:
        """Writes a backlog. Each record has its id in a header, a field and, without `key`, the key."""
        name = f"ordering-{uuid.uuid4().hex[:8]}"
        self.cli(self.kafka, "topic", "create", name, "-p", "1")
        try:
            producer = Producer({"bootstrap.servers": self.kafka, "compression.type": "zstd"})
            noise = random.Random(1)
            accounts = [f"account-{noise.randrange(IDS)}" for _ in range(min(records, 50_000))]
            values = [document(noise, account) for account in accounts]
            for number in range(records):
                at = number % len(accounts)
                producer.produce(name, values[at], key or accounts[at], headers={"id": accounts[at]})
                if (at == 0 or number == records - 1) and producer.flush(WAIT_SECONDS):
                    sys.exit("Kafka has not taken the records")
            yield name
        finally:
            self.cli(self.kafka, "topic", "delete", name)

    @contextlib.contextmanager
    def run(self, topic: str, order_by: str, records: int) -> Iterator[Run]:
        """Starts a node and the members."""
        name = f"ordering-{uuid.uuid4().hex[:8]}"
        with contextlib.ExitStack() as stack:
            command = [self.binary, "serve", "--format", "json", "--log-level", "error"]
            command += ["--upstream", self.kafka, "--set", f"upstream.name={name}"]
            command += ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
            command += ["--data", stack.enter_context(tempfile.TemporaryDirectory())]
            node = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
            stack.callback(node.kill)
            assert node.stdout
            started = json.loads(node.stdout.readline())
            members = Members(started["kafka"][0]["address"], topic, records)
            settings = ["elastic.mode=slices", "elastic.order=key"]
            settings += [f"elastic.order.by={topic}={order_by}"] if order_by else []
            self.cli(members.address, "group", "config", name, *settings)
            for index in range(MEMBERS):
                process = PROCESSES.Process(target=members.work, args=(name, index))
                process.start()
                stack.callback(process.kill)
            http = started["http"].removeprefix("http://")
            run = Run(node.pid, f"http://{http}/api/v1/groups/{name}", members)
            yield run
            run.check(order_by)


def report(name: str, ours: list[float], keyed: list[float], target: float) -> bool:
    """Prints a row with the ratio of the medians, and returns whether it meets its target."""
    ratio = statistics.median(ours) / statistics.median(keyed)
    measured = " against ".join(", ".join(map(rounded, side)) for side in (ours, keyed))
    verdict = "met" if ratio <= target else "MISSED"
    print(
        f"| {name} | {measured} | {rounded_near(ratio, target)} | at most {target} | {verdict} |", flush=True
    )
    return ratio <= target


def drain(bench: Bench) -> bool:
    """8 members, 2 ms a record: from the first record to the last."""
    records = int(80_000 * bench.scale)

    def seconds(topic: str, order_by: str) -> float:
        with bench.run(topic, order_by, records) as run:
            run.drain(1)
            begun = time.monotonic()
            run.drain(records)
            return time.monotonic() - begun

    with bench.topic(records) as by_id, bench.topic(records, "tenant") as by_tenant:
        times = [seconds(*side) for side in [(by_tenant, FIELD), (by_id, "")] * bench.rounds]
    return report("one tenant with 1,000 ids: seconds to drain", times[::2], times[1::2], 1.1)


def cpu(bench: Bench) -> bool:
    """8 members that do no work, once all have a slice: the node's CPU time for each record."""
    records = int(2_000_000 * bench.scale)

    def microseconds(topic: str, order_by: str) -> float:
        with bench.run(topic, order_by, records) as run:
            until("all members work", lambda: all(run.members.done))
            left = records - sum(run.members.done)
            before = run.cpu_seconds()
            run.members.record_seconds.value = 0
            run.drain(records)
            return (run.cpu_seconds() - before) / left * 1e6

    with bench.topic(records) as topic:
        costs = [microseconds(topic, order_by) for order_by in ["", "header:id", FIELD] * bench.rounds]
    by_header = report("a header: the node's µs of CPU per record", costs[1::3], costs[::3], 1.1)
    return report("a JSON field: the node's µs of CPU per record", costs[2::3], costs[::3], 2) and by_header


def main() -> int:
    """Runs the cases and prints the table. The exit code is 3 if a row is missed."""
    cases = {"drain": drain, "cpu": cpu}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=str(ROOT / "target" / "dist" / "anabranch"))
    parser.add_argument("--cache", default=str(ROOT / ".cache" / "compat"), help="where Kafka is kept")
    parser.add_argument("--kafka", help="a scratch Kafka, where state topics stay; by default one is started")
    parser.add_argument("--only", choices=list(cases))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1, help="a factor for the number of records")
    options = parser.parse_args()
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: run `cargo build --profile dist -p anabranch`")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with contextlib.ExitStack() as stack:
        kafka = options.kafka
        if not kafka:
            environment = setup.Environment(options.cache, options.binary, "ordering-key")
            setup.ensure(environment, {"tools"})
            kafka = start_kafka(environment, stack).bootstrap
        bench = Bench(options.binary, kafka, options.rounds, options.scale)
        print("| figure | with an ordering key against without | ratio | target | |\n|---|---|---|---|---|")
        results = [case(bench) for name, case in cases.items() if options.only in (None, name)]
    return 0 if all(results) else 3


if __name__ == "__main__":
    sys.exit(main())
