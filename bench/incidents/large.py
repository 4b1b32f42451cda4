#!/usr/bin/env python3
"""Drains large compressed backlogs through a node and from 64 partitions on Kafka, and prints two tables."""

import argparse
import contextlib
import os
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
sys.path.insert(0, str(ROOT / "compat"))

# ruff: noqa: E402
from group import classpath
from loads import JAVA

from runner import messages, setup
from runner.cluster import Cluster, OptimisedServer
from runner.errors import Failure
from runner.figures import rounded, rounded_near
from runner.node import PORTS, Node
from runner.scenarios.registry import check
from runner.wire import Wire

PARTITIONS = 64
DOUBLING_SECONDS = 20
STALL_SECONDS = 120
# Kafka's time over the node's.
SPEED_MIN = 0.9


class Topic(NamedTuple):
    """A backlog, with its size in Kafka."""

    name: str
    partitions: int
    records: int
    log_bytes: int


class Members(NamedTuple):
    """A group that doubles from `first` to `last` members, of a mean speed in records a second."""

    first: int
    last: int
    per_second: float


class Sample(NamedTuple):
    """A group's progress, and what its node has used so far."""

    seconds: float
    records: int
    repeats: int
    cpu_seconds: float = 0
    peak_bytes: float = 0
    spill_bytes: float = 0
    sent_bytes: float = 0


def with_usage(sample: Sample, node: Node) -> Sample:
    """Adds a node's figures to a sample."""
    process = Path(f"/proc/{node.pid}")
    ticks = (process / "stat").read_text().rsplit(")", 1)[1].split()[11:13]
    return sample._replace(
        cpu_seconds=sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK"),
        peak_bytes=int((process / "status").read_text().split("VmHWM:")[1].split()[0]) * 1024,
        spill_bytes=node.metric("anabranch_slice_spill_bytes"),
        sent_bytes=node.metric("anabranch_fetched_bytes_total"),
    )


class Bench:
    """Writes backlogs to one Kafka, and drains them."""

    def __init__(self, environment: setup.Environment, cluster: Cluster) -> None:
        self._environment = environment
        self._cluster = cluster
        path = classpath(environment, JAVA)
        sources = [str(HERE / "LargeBacklog.java"), str(HERE / "CountingMembers.java")]
        subprocess.run(["javac", "-proc:none", "-cp", path, "-d", environment.logs, *sources], check=True)
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
        self._java = ["java", "-Xmx1g", "-XX:+UseSerialGC", quiet, "-cp", path]

    @contextlib.contextmanager
    def backlog(self, records: int, partitions: int = 1, producers: int = 1) -> Iterator[Topic]:
        """Fills a new topic, and deletes it afterwards."""
        name = uuid.uuid4().hex
        with Wire(self._cluster.host, self._cluster.port) as wire:
            error, why = messages.create_topic(wire, name, partitions)
        check(error == 0, f"Kafka has not created a topic: {why}")
        leaders = [self._cluster.leader(name, partition) for partition in range(partitions)]
        arguments = [self._cluster.bootstrap, name, str(records), str(producers)]
        subprocess.run([*self._java, "LargeBacklog", *arguments], check=True)
        segments = Path(leaders[0].folder).glob(f"*/{name}-*/*.log")
        yield Topic(name, partitions, records, sum(segment.stat().st_size for segment in segments))
        self._cluster.delete_topic(name)

    def _start_node(self, group: str, stack: contextlib.ExitStack) -> Node:
        binary = self._environment.binary
        settings = {"upstream.name": group, "elastic.mode": "off", "upstream.cache.bytes": "128MiB"}
        directory = os.path.join(self._environment.logs, "anabranch")
        node = Node(directory, PORTS.take(), binary, settings, self._cluster)
        stack.callback(node.remove)
        stack.callback(node.stop)
        node.start()
        addresses = ["-b", node.bootstrap, "--admin", f"http://{node.host}:{node.port + 1}"]
        # A sample may be too small for one of the backlog's many keys to repeat.
        command = [binary, "group", "enable", group, "--accept", "unique-keys", *addresses]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        return node

    def drain(self, topic: Topic, members: Members) -> list[Sample]:
        """Samples a new group each second until it is done. It reads one partition through a new node."""
        group = uuid.uuid4().hex
        self._cluster.members(group)
        with Wire(self._cluster.host, self._cluster.port) as wire:
            start = [(topic.name, partition, 0, "") for partition in range(topic.partitions)]
            check(not any(error for _, error in messages.offset_commit(wire, group, start)), "no offsets")
        with contextlib.ExitStack() as stack:
            node = self._start_node(group, stack) if topic.partitions == 1 else None
            command = [*self._java, "CountingMembers", (node or self._cluster).bootstrap, topic.name, group]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            stack.callback(process.wait)
            stack.callback(process.kill)
            samples = [Sample(0, 0, 0)]
            began = time.monotonic()
            started = 0
            while samples[-1].records < topic.records:
                while started < min(
                    members.first << int(samples[-1].seconds / DOUBLING_SECONDS), members.last
                ):
                    # Each four members have the mean speed.
                    print(members.per_second * (0.75 + started % 4 / 6), file=process.stdin, flush=True)
                    started += 1
                time.sleep(1)
                print(file=process.stdin, flush=True)
                counts = process.stdout.readline().split() if process.stdout else []
                check(bool(counts), "the members have failed")
                records, repeats, out_of_order = map(int, counts)
                check(out_of_order == 0, f"{out_of_order} records came after a later one of their key")
                is_stalled = len(samples) > STALL_SECONDS and samples[-STALL_SECONDS].records == records
                check(not is_stalled, f"{topic.records - records} records were not delivered")
                sample = Sample(time.monotonic() - began, records, repeats)
                samples.append(with_usage(sample, node) if node else sample)
            return samples


def incident_table(bench: Bench, records: int) -> Iterator[list[str]]:
    """Yields the head, and a row each for a tenth of the backlog and for all of it."""
    yield [
        "records",
        "1 partition through a node",
        f"{PARTITIONS} partitions on Kafka",
        f"speed, target {SPEED_MIN}",
        "the node's CPU time",
        "its peak memory",
        "its largest spill",
    ]
    members = Members(8, PARTITIONS, 1_000)
    for size in (records // 10, records):
        with bench.backlog(size) as narrow:
            ours = bench.drain(narrow, members)
        with bench.backlog(size, PARTITIONS) as wide:
            theirs = bench.drain(wide, members)
        speed = theirs[-1].seconds / ours[-1].seconds
        yield [
            f"{size:,}, {narrow.log_bytes / 1e6:,.0f} MB",
            *(f"{rounded(last.seconds)} s, {last.repeats:,} repeats" for last in (ours[-1], theirs[-1])),
            rounded_near(speed, SPEED_MIN) + ("" if speed >= SPEED_MIN else ", **missed**"),
            f"{rounded(ours[-1].cpu_seconds)} s",
            f"{rounded(ours[-1].peak_bytes / 1e6)} MB",
            f"{rounded(max(sample.spill_bytes for sample in ours) / 1e6)} MB",
        ]


def sizing_table(bench: Bench, records: int) -> Iterator[list[str]]:
    """Yields the head, and a node's costs between 40 and 90 % of a backlog, when it is split."""
    yield ["producers", "members", "records a second and core", "bytes sent for each byte of the log"]
    for producers in (1, 8):
        with bench.backlog(records // 10, producers=producers) as topic:
            for count in (4, 64):
                samples = bench.drain(topic, Members(count, count, 40_000 / count))
                first, last = (
                    next(one for one in samples if one.records >= part * topic.records) for part in (0.4, 0.9)
                )
                done = last.records - first.records
                per_core = done / (last.cpu_seconds - first.cpu_seconds)
                sent = (last.sent_bytes - first.sent_bytes) / done / (topic.log_bytes / topic.records)
                yield [str(producers), str(count), rounded(per_core), rounded(sent)]


TABLES = {"incident": incident_table, "sizing": sizing_table}


def main() -> int:
    """Prints the tables. The exit code is 1 if a record is lost or a key is out of order."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=str(ROOT / "target" / "dist" / "anabranch"))
    parser.add_argument("--cache", default=str(ROOT / ".cache" / "compat"), help="where clients are kept")
    parser.add_argument("--records", type=int, default=20_000_000, help="of the largest backlog")
    parser.add_argument("--only", choices=list(TABLES), help="only this table")
    options = parser.parse_args()
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: run `cargo build --profile dist -p anabranch`")
    if not 10**7 <= options.records <= 10**9:
        parser.error("--records must be between 10 million and a billion")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    environment = setup.Environment(options.cache, os.path.abspath(options.binary), "large-incident")
    setup.ensure(environment, {"tools"})
    directory = os.path.join(environment.logs, "kafka")
    jars = environment.path("tools", "jars")
    cluster = Cluster(directory, jars, [PORTS.take()], server=OptimisedServer, heap="1g")
    try:
        cluster.start()
        bench = Bench(environment, cluster)
        names = [options.only] if options.only else list(TABLES)
        tables = [list(TABLES[name](bench, options.records)) for name in names]
    except Failure as error:
        print(f"{error}; logs in {environment.logs}", file=sys.stderr)
        return 1
    finally:
        cluster.close()
    for head, *rows in tables:
        print("", *(f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *rows)), sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
