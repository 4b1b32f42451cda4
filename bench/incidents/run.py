#!/usr/bin/env python3
"""Runs lag incidents with default consumers on Anabranch and on Kafka, side by side, and prints a table."""

import argparse
import contextlib
import os
import random
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
sys.path.insert(0, str(ROOT / "compat"))

# ruff: noqa: E402
from runner import batch, clients, messages, setup
from runner.context import Context, Pool
from runner.errors import Failure
from runner.scenarios.registry import check
from runner.target import Anabranch, Broker, Kafka, Ports

LIBRARIES = ("Java", "librdkafka")
STREAM_SECONDS, JUDGED_SECONDS, SETTLE_SECONDS, JOIN_SECONDS, LONGEST_SECONDS = 120, 30, 10, 10, 900


class Incident(NamedTuple):
    """A backlog that arrives at once, or a stream with so many records a second for each partition."""

    title: str
    members: int
    work_ms: int
    backlog: int = 0
    stream: tuple[int, ...] = ()
    keys: int = 5_000
    # So many of the members start only `JOIN_SECONDS` after the backlog.
    late: int = 0
    order: str = "auto"

    def ideal_seconds(self) -> float:
        """Returns the time for the backlog if no member is ever idle."""
        return (self.backlog * self.work_ms / 1000 + self.late * JOIN_SECONDS) / self.members


INCIDENTS = {
    "backlog": Incident("3,600 records of 100 ms, 8 members", 8, 100, backlog=3_600),
    "burst": Incident("32 jobs of 2 s, 8 members", 8, 2_000, backlog=32),
    "scale-out": Incident("3,000 records of 100 ms; 7 members join the first", 8, 100, backlog=3_000, late=7),
    "surge": Incident("a stream for 3 members, with 5", 5, 100, stream=(30,)),
    "hot-partition": Incident("4 members and partitions, one has work for 2", 4, 50, stream=(40, 6, 6, 6)),
    "one-key": Incident("the backlog with one key, `order=none`", 8, 100, 3_600, keys=1, order="none"),
}


class Group:
    """The members of one library on a new topic of one broker."""

    def __init__(self, context: Context, name: str, library: str, stack: contextlib.ExitStack) -> None:
        incident = self.incident = INCIDENTS[name]
        self._context, self._wire, self._dice = context, context.wire(), random.Random(name)
        partitions = len(incident.stream) or 1
        settings = {"elastic_order": incident.order} if context.ours else {}
        self._topic = context.topic(name, partitions, **settings)
        # Like a service that has run before.
        start = [(self._topic, partition, 0, "") for partition in range(partitions)]
        context.until(60, "the group has offsets", lambda: self._commit(start))
        # The partition, key and time of each record, by its number.
        self._sent: list[tuple[int, int, float]] = []
        self._begun: list[tuple[float, int]] = []
        self._members = 0
        arguments = [context.broker.bootstrap, self._topic, str(incident.work_ms)]
        errors = stack.enter_context(Path(context.file(f"{name}-{library}.log")).open("w"))  # noqa: SIM115
        self._process = subprocess.Popen(
            [*command(context.environment, library), *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
        )
        stack.callback(self._process.kill)
        threading.Thread(target=self._listen, daemon=True).start()
        self._start(incident.members - incident.late)

    def _commit(self, offsets: list[tuple[str, int, int, str]]) -> bool:
        messages.find_coordinator(self._wire, self._topic)
        return not any(error for _, error in messages.offset_commit(self._wire, self._topic, offsets))

    def _listen(self) -> None:
        for line in self._process.stdout or ():
            number, begun_ms = line.split()
            self._begun.append((int(begun_ms) / 1000, int(number)))

    def _start(self, count: int) -> None:
        for _ in range(count):
            self._members += 1
            print(f"{self._topic}-{self._members}", file=self._process.stdin, flush=True)

    def _write(self, partition: int, count: int) -> None:
        records = []
        for _ in range(count):
            key = self._dice.randrange(self.incident.keys)
            records.append((b"%d" % key, b"%d" % len(self._sent)))
            self._sent.append((partition, key, time.time()))
        error, _ = messages.produce(self._wire, self._topic, partition, batch.build(records))
        check(error == 0, f"a write to {self._topic} failed with error {error}")

    def is_formed(self) -> bool:
        """Returns whether all members that were started have joined."""
        group = messages.describe_group(self._wire, self._topic)
        return bool(group["state"] == "Stable" and len(group["members"]) == self._members)

    def run(self) -> str:
        """Runs the incident until all records are done. Returns the cell of the table."""
        incident, began = self.incident, time.time()
        if incident.backlog:
            self._write(0, incident.backlog)
            time.sleep(JOIN_SECONDS)
            self._start(incident.late)
        for half_second in range(2 * STREAM_SECONDS if incident.stream else 0):
            time.sleep(max(0, began + half_second / 2 - time.time()))
            for partition, rate in enumerate(incident.stream):
                self._write(partition, rate // 2)
        while len({number for _, number in list(self._begun)}) < len(self._sent):
            check(self._process.poll() is None, f"the members of {self._topic} have ended")
            check(time.time() < began + LONGEST_SECONDS, f"records of {self._topic} are missing")
            time.sleep(1)
        return self._judge(began)

    def _judge(self, began: float) -> str:
        first = {number: at for at, number in sorted(self._begun, reverse=True)}
        latest: dict[tuple[int, int], float] = {}
        waits = []
        for number, (partition, key, sent) in enumerate(self._sent):
            is_in_order = first[number] >= latest.get((partition, key), 0)
            check(is_in_order or self.incident.order == "none", f"key {key} of {self._topic} is out of order")
            latest[partition, key] = first[number]
            if sent >= began + STREAM_SECONDS - JUDGED_SECONDS:
                waits.append(first[number] - sent)
        done = max(first.values()) + self.incident.work_ms / 1000 - began
        seconds = sorted(waits)[len(waits) * 99 // 100] if waits else done
        repeats = len(self._begun) - len(first)
        return f"{seconds:.1f} s" + (f", {repeats} repeats" if repeats else "")


def command(environment: setup.Environment, library: str) -> list[str]:
    """Returns the command that runs members of a library."""
    if library == "librdkafka":
        return [environment.path("python", "bin", "python"), str(HERE / "members.py")]
    classpath = f"{environment.logs}:{environment.path('tools', 'jars', '*')}"
    return ["java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classpath, "Members"]


def measure(environment: setup.Environment, names: list[str]) -> None:
    """Starts both brokers and all groups, and then all incidents at once: the members mostly sleep."""
    ports, logs, jars = Ports(), environment.logs, environment.path("tools", "jars")
    subprocess.run(["javac", "-proc:none", "-cp", f"{jars}/*", "-d", logs, HERE / "Members.java"], check=True)
    brokers: list[Broker] = [
        Anabranch(os.path.join(logs, "anabranch"), ports.take(), environment.binary),
        Kafka(os.path.join(logs, "kafka"), ports.take(), jars),
    ]
    rows = [(name, library) for name in names for library in LIBRARIES]
    with ThreadPoolExecutor(len(rows) * len(brokers)) as pool, contextlib.ExitStack() as stack:
        for broker in brokers:
            stack.callback(broker.remove)
            stack.callback(broker.stop)
            broker.start()
        groups, client = [], clients.named("librdkafka")
        for name, library in rows:
            for broker in brokers:
                context = Context(client, broker, False, Pool(environment, logs), logs, environment)
                stack.callback(context.close)
                groups.append(Group(context, name, library, stack))
        for group in groups:
            context.until(120, "all members have joined", group.is_formed)
        time.sleep(SETTLE_SECONDS)
        cells = pool.map(Group.run, groups)
        print("| incident | consumers | figure | Anabranch | Kafka | ideal |\n" + "|---" * 6 + "|")
        for name, library in rows:
            incident = INCIDENTS[name]
            figure = "time to drain" if incident.backlog else "p99 wait"
            ideal = f"{incident.ideal_seconds():.0f} s" if incident.backlog else "below 0.5 s"
            print("|", " | ".join((incident.title, library, figure, next(cells), next(cells), ideal)), "|")


def main() -> int:
    """Runs the incidents. The exit code is 1 if a record is lost or a key is out of order."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=str(ROOT / "target" / "dist" / "anabranch"))
    parser.add_argument("--cache", default=str(ROOT / ".cache" / "compat"), help="where clients are kept")
    parser.add_argument("--only", action="append", choices=list(INCIDENTS), help="only this one (repeatable)")
    options = parser.parse_args()
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: run `cargo build --profile dist -p anabranch`")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    environment = setup.Environment(options.cache, os.path.abspath(options.binary), "incidents")
    setup.ensure(environment, {"tools", "python"})
    try:
        measure(environment, options.only or list(INCIDENTS))
    except Failure as error:
        print(f"{error}; logs in {environment.logs}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
