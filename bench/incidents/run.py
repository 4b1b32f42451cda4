#!/usr/bin/env python3
"""Runs lag incidents with default consumers on Anabranch and on Kafka, side by side, and prints a table."""

import argparse
import contextlib
import json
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
PARALLEL = "parallel"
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
    # The members start spread over so long, or else they commit and heartbeat in step with the planner.
    start_seconds: int = 0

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
# The benchmark's rows I1, by their members.
BACKLOGS = {
    "8": Incident("4,800 records of 100 ms", 8, 100, backlog=4_800, keys=2_000, start_seconds=10),
    "64": Incident("5,760 records of 1 s", 64, 1_000, backlog=5_760, keys=50_000, start_seconds=10),
}


class Outcome(NamedTuple):
    """The time to drain a backlog, or the p99 wait of a stream."""

    seconds: float
    repeats: int

    def __str__(self) -> str:
        return f"{self.seconds:.1f} s" + (f", {self.repeats} repeats" if self.repeats else "")


class Group:
    """The members of one library on a new topic of one broker."""

    def __init__(self, context: Context, name: str, library: str, stack: contextlib.ExitStack) -> None:
        incident = self.incident = (INCIDENTS | BACKLOGS)[name]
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
            [*command(context.environment, library, incident.members), *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
        )
        stack.callback(self._process.kill)
        threading.Thread(target=self._listen, daemon=True).start()
        self._first_members = 1 if library == PARALLEL else incident.members - incident.late

    def form(self) -> None:
        """Starts the first members, and waits until they have joined."""
        for _ in range(self._first_members):
            self._start(1)
            time.sleep(random.uniform(0, self.incident.start_seconds / self.incident.members))
        self._context.until(120, "all members have joined", self.is_formed)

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

    def run(self) -> Outcome:
        """Runs the incident until all records are done."""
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

    def _judge(self, began: float) -> Outcome:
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
        return Outcome(seconds, len(self._begun) - len(first))


def classpath(environment: setup.Environment, library: str) -> str:
    """Returns the class path of the members of a Java library."""
    part = "parallel-consumer" if library == PARALLEL else "tools"
    return f"{environment.logs}:{environment.path(part, 'jars', '*')}"


def command(environment: setup.Environment, library: str, members: int) -> list[str]:
    """Returns the command that runs members of a library."""
    if library == "librdkafka":
        return [environment.path("python", "bin", "python"), str(HERE / "members.py")]
    java = ["java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
    program = ["ParallelMember", str(members)] if library == PARALLEL else ["Members"]
    return [*java, "-cp", classpath(environment, library), *program]


def measure(environment: setup.Environment, rows: list[tuple[str, str, str]]) -> list[Outcome]:
    """Runs each (incident, library, broker), all at once: the members mostly sleep."""
    ports, logs, jars = Ports(), environment.logs, environment.path("tools", "jars")
    sources = {"Java": HERE / "Members.java", PARALLEL: HERE.parent / "parallel" / "ParallelMember.java"}
    for library in sources.keys() & {library for _, library, _ in rows}:
        javac = ["javac", "-proc:none", "-cp", classpath(environment, library), "-d", logs]
        subprocess.run([*javac, str(sources[library])], check=True)
    brokers: dict[str, Broker] = {
        "anabranch": Anabranch(os.path.join(logs, "anabranch"), ports.take(), environment.binary),
        "kafka": Kafka(os.path.join(logs, "kafka"), ports.take(), jars),
    }
    with ThreadPoolExecutor(len(rows)) as pool, contextlib.ExitStack() as stack:
        for broker in brokers.values():
            stack.callback(broker.remove)
            stack.callback(broker.stop)
            broker.start()
        groups, client = [], clients.named("librdkafka")
        for name, library, side in rows:
            context = Context(client, brokers[side], False, Pool(environment, logs), logs, environment)
            stack.callback(context.close)
            groups.append(Group(context, name, library, stack))
        list(pool.map(Group.form, groups))
        time.sleep(SETTLE_SECONDS)
        return list(pool.map(Group.run, groups))


def print_table(environment: setup.Environment, names: list[str]) -> None:
    """Prints the incidents with the same consumers on both brokers."""
    rows = [(name, library) for name in names for library in LIBRARIES]
    cells = map(str, measure(environment, [(*row, side) for row in rows for side in ("anabranch", "kafka")]))
    print("| incident | consumers | figure | Anabranch | Kafka | ideal |\n" + "|---" * 6 + "|")
    for name, library in rows:
        incident = INCIDENTS[name]
        figure = "time to drain" if incident.backlog else "p99 wait"
        ideal = f"{incident.ideal_seconds():.0f} s" if incident.backlog else "below 0.5 s"
        print("|", " | ".join((incident.title, library, figure, next(cells), next(cells), ideal)), "|")


def print_efficiency(environment: setup.Environment) -> None:
    """Prints the ideal time of each backlog over its time: split, and with Parallel Consumer on Kafka."""
    setup.ensure(environment, {"parallel-consumer"})
    rows = [(name, *side) for name in BACKLOGS for side in (("librdkafka", "anabranch"), (PARALLEL, "kafka"))]
    numbers = {}
    for (name, library, _), outcome in zip(rows, measure(environment, rows), strict=True):
        numbers[f"{name}.{library}"] = BACKLOGS[name].ideal_seconds() / outcome.seconds
        numbers[f"{name}.{library}_repeats"] = outcome.repeats
    print(json.dumps(numbers))


def main() -> int:
    """Runs the incidents. The exit code is 1 if a record is lost or a key is out of order."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=str(ROOT / "target" / "dist" / "anabranch"))
    parser.add_argument("--cache", default=str(ROOT / ".cache" / "compat"), help="where clients are kept")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--efficiency", action="store_true", help="the benchmark's rows I1 instead, as JSON")
    choice.add_argument("--only", action="append", choices=list(INCIDENTS), help="only this one (repeatable)")
    options = parser.parse_args()
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: run `cargo build --profile dist -p anabranch`")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    environment = setup.Environment(options.cache, os.path.abspath(options.binary), "incidents")
    setup.ensure(environment, {"tools", "python"})
    try:
        if options.efficiency:
            print_efficiency(environment)
        else:
            print_table(environment, options.only or list(INCIDENTS))
    except Failure as error:
        print(f"{error}; logs in {environment.logs}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
