#!/usr/bin/env python3
"""Measures clients of a node against clients of the same Kafka, in one run, and prints ratios."""

import argparse
import contextlib
import itertools
import os
import random
import re
import shutil
import signal
import statistics
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "compat"))

# ruff: noqa: E402
import haproxy

from runner import batch, clients, direct, messages, setup
from runner.cluster import Cluster, Listener, OptimisedServer
from runner.context import Context, Pool
from runner.errors import Failure
from runner.figures import rounded, rounded_near
from runner.link import DelayingLink
from runner.node import PORTS, Node
from runner.outages import Site
from runner.rounds import Round
from runner.scenarios import console
from runner.scenarios.registry import check
from runner.wire import Out, Wire
from runner.workers import Workers, now_us

CLIENT = clients.named("librdkafka")
MEMBERS = [f"m{number}" for number in range(8)]
GB, MB = 10**9, 10**6
LARGE_RECORD_BYTES = 10_000
CACHE_BYTES = 128 << 20
SLOW_SECONDS = 900
ROUND_TRIP_SECONDS = 0.010


class Figure(NamedTuple):
    """A row of the table. Its value must be at least, or at most, the target."""

    name: str
    measured: str
    value: float
    bound: str
    target: float

    def is_met(self) -> bool:
        """Returns whether it reaches its target."""
        return self.value >= self.target if self.bound == "at least" else self.value <= self.target


class Bench:
    """One Kafka broker, and a new node for each measurement. `scale` shrinks sizes and times."""

    def __init__(self, environment: setup.Environment, scale: float, stack: contextlib.ExitStack) -> None:
        self.environment, self.scale, self._nodes = environment, scale, 0
        self.pool = Pool(environment, environment.logs)
        directory, jars = os.path.join(environment.logs, "one"), environment.path("tools", "jars")
        port = PORTS.take()
        far = Listener("FAR", "PLAINTEXT", [port], [port + 1])
        # The same broker, behind a delay.
        self.far, self.link = far.bootstrap, DelayingLink(far.advertised, far.ports, ROUND_TRIP_SECONDS)
        stack.callback(self.link.close)
        self.cluster = Cluster(directory, jars, [PORTS.take()], [far], server=OptimisedServer, heap="1g")
        stack.callback(self.cluster.close)
        stack.callback(self.pool.close)
        self.cluster.start()

    @contextlib.contextmanager
    def node(self, upstream: str = "", /, **settings: str) -> Iterator[Context]:
        """Runs a node with an empty cache, which reaches Kafka at `upstream` if that is given."""
        self._nodes += 1
        environment, name = self.environment, f"bench{self._nodes}"
        own = {"upstream.name": name, "group.consumer.session.timeout.ms": "45000", **settings}
        directory = os.path.join(environment.logs, name)
        node = Node(directory, PORTS.take(), environment.binary, own, self.cluster, upstream)
        context = Context(CLIENT, node, False, self.pool, environment.logs, environment)
        try:
            node.start()
            yield context
        finally:
            context.close()
            node.stop()
            node.remove()

    def run(self, load: str, bootstrap: str, topic: str, count: int) -> float:
        """Returns the result of a load of measure.py, or for "java" the records/s of Kafka's own test."""
        if load != "java":
            python = self.environment.path(CLIENT.part, "bin", "python")
            script = ROOT / "compat" / "clients" / "python" / "measure.py"
            command = [python, str(script), load, bootstrap, topic, str(count)]
            return float(subprocess.check_output(command, timeout=SLOW_SECONDS))
        command = ["java", "-Xmx256m", "-cp", self.environment.path("tools", "jars", "*")]
        command += ["org.apache.kafka.tools.ProducerPerformance", "--bootstrap-server", bootstrap]
        command += ["--topic", topic, "--num-records", str(count), "--record-size=1000", "--throughput=-1"]
        output = subprocess.check_output(command, text=True, stderr=subprocess.STDOUT, timeout=SLOW_SECONDS)
        rates = re.findall(rf"^{count} records sent, ([0-9.]+) records/sec", output, re.MULTILINE)
        check(rates, f"Java's producer has not written {count} records")
        return float(rates[-1])

    def compare(self, load: str, kafka: str, topic: str, count: int) -> tuple[float, float]:
        """Returns a load's result through a new node and directly: the median of three pairs, by ratio."""
        # Warms up Kafka.
        self.run(load, kafka, topic, count)
        pairs = []
        for _ in range(3):
            with self.node(kafka) as context:
                theirs = self.run(load, kafka, topic, count)
                pairs.append((self.run(load, context.broker.bootstrap, topic, count), theirs))
        return sorted(pairs, key=lambda pair: pair[0] / pair[1])[1]

    @contextlib.contextmanager
    def topic(self, partitions: int) -> Iterator[tuple[Context, str]]:
        """Creates a topic in Kafka, and deletes it afterwards."""
        kafka = Context(CLIENT, self.cluster, False, self.pool, self.environment.logs, self.environment)
        with contextlib.closing(kafka):
            topic = kafka.topic(partitions=partitions)
            yield kafka, topic
        self.cluster.delete_topic(topic)


def cpu_seconds(pid: int | None) -> float:
    """Returns the user and system time of a process."""
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def traffic(node: Node) -> tuple[float, float]:
    """Returns the bytes that a node has read from Kafka, and those that it has delivered."""
    return node.metric("anabranch_upstream_read_bytes_total"), node.metric("anabranch_fetched_bytes_total")


def fill(kafka: Context, topic: str, size: float, partitions: int = 1) -> int:
    """Writes so many bytes in batches of 100 records of 1 KB, the partitions in turn. Returns the records."""
    data = batch.build([(b"%d" % key, b"x" * 1000) for key in range(100)])
    return 100 * write_batches(kafka, topic, data, size, partitions)


def write_batches(kafka: Context, topic: str, data: bytes, size: float, partitions: int) -> int:
    """Writes so many bytes in copies of one batch, the partitions in turn. Returns the batches."""
    wire, count = kafka.wire(), int(size / len(data))
    for number in range(count):
        kafka.until(
            60,
            "Kafka takes a batch",
            lambda n=number: not messages.produce(wire, topic, n % partitions, data)[0],
        )
    return count


def split_rate(bench: Bench) -> Iterator[Figure]:
    """8 members on 1 partition, 1 ms a record: the rate once all that can work do."""
    seconds = 20 * bench.scale

    def rate(context: Context, **options: str) -> float:
        crew = direct.workers(context, record_us=1000, session_ms=45_000, **options)
        for _ in range(int(seconds / 5) + 3):
            crew.write(50_000, keys=1_000)
        for name in MEMBERS:
            crew.join(name)
        workers = 1 if options else len(MEMBERS)
        context.until(120, "members work", lambda: sum(crew.done_by(name) > 0 for name in MEMBERS) >= workers)
        time.sleep(2)
        begun = now_us()
        time.sleep(seconds)
        ended = now_us()
        for name in MEMBERS:
            crew.leave(name)
        check(len(crew.done()) < len(crew.written), "the backlog has ended within the measurement")
        done = {one.place for one in crew.judge().deliveries if begun <= one.ended < ended}
        return len(done) / (ended - begun) * 1e6

    with bench.node() as context:
        theirs = rate(context, bootstrap=bench.cluster.bootstrap)
    with bench.node() as context:
        ours = rate(context)
    measured = f"{rounded(ours)} against {rounded(theirs)} records/s"
    yield Figure("8 members, 1 partition, 1 ms a record: rate", measured, ours / theirs, "at least", 6.3)


def read_all(wire: Wire, topic: str, end: int) -> tuple[int, float]:
    """Fetches partition 0 by 1 MiB, as the libraries do by default. Returns the bytes and the seconds."""
    offset, size, begun = 0, 0, time.perf_counter()
    while offset < end:
        error, _, data = messages.fetch(wire, topic, 0, offset, version=10)
        check(not error and time.perf_counter() - begun < SLOW_SECONDS, f"at {offset}: error {error}")
        at = 0
        while at + 61 <= len(data):
            base, length = struct.unpack_from(">qi", data, at)
            if at + 12 + length > len(data):
                break
            offset = base + struct.unpack_from(">i", data, at + 23)[0] + 1
            at += 12 + length
        size += at
    return size, time.perf_counter() - begun


def catch_up(bench: Bench) -> Iterator[Figure]:
    """One raw reader on 2 GB, three times on each side in turn, through a new node and a new HAProxy."""
    with bench.node() as context:
        kafka = direct.directly(context)
        topic = kafka.topic()
        end = fill(kafka, topic, 2 * GB * bench.scale)
        os.sync()
        # Warms up Kafka.
        direct_reads = [read_all(kafka.wire(), topic, end) for _ in range(3)]

    def read_through(wire: Wire, pid: int | None) -> tuple[float, float]:
        """Returns the bytes a second, and the process's CPU time for each GB."""
        before = cpu_seconds(pid)
        size, seconds = read_all(wire, topic, end)
        return size / seconds, (cpu_seconds(pid) - before) / size * GB

    node_runs, proxy_runs = [], []
    for _ in range(3):
        with bench.node() as context:
            direct_reads.append(read_all(direct.directly(context).wire(), topic, end))
            node_runs.append(read_through(context.wire(), context.broker.pid))
        with haproxy.in_front_of(bench.cluster.bootstrap, bench.environment.logs) as proxy:
            proxy_runs.append(read_through(proxy.wire, proxy.pid))
    bench.cluster.delete_topic(topic)
    ours, cpu = map(statistics.median, zip(*node_runs, strict=True))
    proxied, proxy_cpu = map(statistics.median, zip(*proxy_runs, strict=True))
    # Kafka's best read counts, so that a cold JVM or page cache does not flatter the node.
    theirs = max(size / seconds for size, seconds in direct_reads)
    # src/case/scripts.rs parses the numbers of the first two rows.
    measured = f"{rounded(ours / MB)} against {rounded(theirs / MB)} MB/s".replace(",", "")
    yield Figure("unsplit catch-up: rate", measured, ours / theirs, "at least", 0.85)
    yield Figure("unsplit catch-up: CPU-seconds per GB", f"{rounded(cpu)} s", cpu, "at most", 1)
    measured = f"{rounded(ours / MB)} against {rounded(proxied / MB)} MB/s"
    yield Figure("the same beside HAProxy: rate", measured, ours / proxied, "at least", 0.9)
    measured = f"{rounded(cpu)} against {rounded(proxy_cpu)} s"
    yield Figure("the same beside HAProxy: CPU-seconds per GB", measured, cpu / proxy_cpu, "at most", 1.25)


def latency(bench: Bench) -> Iterator[Figure]:
    """From a write to Kafka until a waiting fetch has the record; three sides in turn, a topic for each."""
    record = batch.build([(b"key", b"x" * 100)])

    def one(reader: Wire, writer: Wire, topic: str, offset: int) -> float:
        fetch = Out().pack("iiiibi", -1, 10_000, 1, 1 << 20, 0, 1).text(topic)
        waiting = reader.send(messages.FETCH, 4, fetch.pack("iiqi", 1, 0, offset, 1 << 20).data())
        write = Out().text(None).pack("hii", -1, 15_000, 1).text(topic).pack("ii", 1, 0).blob(record)
        time.sleep(random.uniform(0.005, 0.015))
        begun = time.perf_counter()
        writing = writer.send(messages.PRODUCE, 3, write.data())
        answer = reader.receive(waiting)
        seconds = time.perf_counter() - begun
        writer.receive(writing)
        check(answer.raw(answer.left()).endswith(record[21:]), f"the fetch at {offset} lacks the record")
        return seconds * 1000

    with (
        bench.node() as context,
        haproxy.in_front_of(bench.cluster.bootstrap, bench.environment.logs) as proxy,
    ):
        kafka, count = direct.directly(context), int(2_000 * bench.scale)
        readers = {"ours": context.wire(), "theirs": kafka.wire(), "proxied": proxy.wire}
        sides = [(reader, kafka.topic(name)) for name, reader in readers.items()]
        for reader, topic in sides:
            kafka.raw_write(topic, record)
            read_all(reader, topic, 1)
        writer = kafka.wire()
        times = [[one(reader, writer, topic, n) for reader, topic in sides] for n in range(1, count)]
    # The first half warms up Kafka.
    ours, theirs, proxied = map(statistics.median, zip(*times[count // 2 :], strict=True))
    measured = f"{rounded(ours)} against {rounded(theirs)} ms; {rounded(proxied)} ms through HAProxy"
    yield Figure("end-to-end latency, median", measured, ours / theirs, "at most", 2)


def _amplification(name: str, target: float, crew: Workers, work: Callable[[], None]) -> Figure:
    before = traffic(crew.context.broker)
    work()
    crew.drain(SLOW_SECONDS)
    read, delivered = (now - then for now, then in zip(traffic(crew.context.broker), before, strict=True))
    crew.check()
    measured = f"{rounded(read / MB)} MB for {rounded(delivered / MB)} MB"
    return Figure(f"bytes read per byte delivered: {name}", measured, read / delivered, "at most", target)


def amplification(bench: Bench) -> Iterator[Figure]:
    """8 members, of which the slowest takes 8 times as long as the fastest: 2 GB, then a stream."""
    with bench.node(**{"upstream.cache.bytes": str(int((1 << 30) * bench.scale))}) as context:
        crew = direct.workers(context, session_ms=45_000)
        for _ in range(max(int(2 * GB * bench.scale / LARGE_RECORD_BYTES / 5_000), 1)):
            crew.write(5_000, keys=1_000, size=LARGE_RECORD_BYTES)

        def backlog() -> None:
            for number, name in enumerate(MEMBERS, 1):
                crew.join(name, record_us=500 * number)

        def stream() -> None:
            with crew.writing(1_000, keys=1_000, size=1_000):
                time.sleep(20 * bench.scale)

        yield _amplification("8 unequal members", 1.5, crew, backlog)
        check(crew.decisions("split", done=True), "the backlog was not split")
        yield _amplification("at the end of the log", 1.1, crew, stream)
    bench.cluster.delete_topic(crew.topic)


def fail_over(bench: Bench) -> Iterator[Figure]:
    """Rounds of `cargo xtask faults` in front of one broker: the median of the longest pauses."""
    environment = bench.environment
    with contextlib.ExitStack() as stack:
        site = Site(environment, os.path.join(environment.logs, "pair"), 1, stack)
        for fault, name, target in (("owner-kill", "kill -9", 10), ("owner-term", "an orderly hand-over", 2)):
            pauses = []
            for seed in range(max(int(5 * bench.scale), 1)):
                context = Context(CLIENT, site.nodes[0], False, bench.pool, environment.logs, environment)
                with contextlib.closing(context):
                    pause = Round(context, site, random.Random(seed), protocol="consumer").run(fault, 60)
                pauses.append(max(pause.split, pause.tail))
            measured, median = ", ".join(f"{one:.1f}" for one in pauses), statistics.median(pauses)
            yield Figure(f"seconds until reading again after {name}", measured, median, "at most", target)


def memory(bench: Bench) -> Iterator[Figure]:
    """The peak resident memory of a node through which a reader has taken several times its cache."""
    for partitions in (10, 1_000):
        with bench.node(**{"upstream.cache.bytes": str(CACHE_BYTES)}) as context:
            kafka = direct.directly(context)
            topic = kafka.topic(partitions=partitions)
            size = max(GB * bench.scale, 2 * CACHE_BYTES)
            fill(kafka, topic, size, partitions)
            command = console.command(context, "consume", topic, "--until-end")
            subprocess.run(command, stdout=subprocess.DEVNULL, check=True, timeout=SLOW_SECONDS)
            check(traffic(context.broker)[1] > 0.9 * size, "the reader has not read the topic")
            status = Path(f"/proc/{context.broker.pid}/status").read_text()
        bench.cluster.delete_topic(topic)
        peak = int(status.split("VmHWM:")[1].split()[0]) * 1024
        name = f"MB of memory beyond the cache, {partitions:,} partitions"
        measured = f"{rounded(peak / MB)} MB with a cache of {CACHE_BYTES / MB:.0f} MB"
        yield Figure(name, measured, (peak - CACHE_BYTES) / MB, "at most", 100)


def produce(bench: Bench) -> Iterator[Figure]:
    """Producers with default settings write to 48 partitions, with Kafka 10 ms away."""
    for load, count, name, unit, bound, target in (
        ("acknowledge", 3_000, "time to a produce's acknowledgement, median", "ms", "at most", 1.5),
        ("produce", 200_000, "produce rate, librdkafka", "records/s", "at least", 0.7),
        ("java", 200_000, "produce rate, Java", "records/s", "at least", 0.7),
    ):
        with bench.topic(48) as (_, topic):
            ours, theirs = bench.compare(load, bench.far, topic, int(count * bench.scale))
        measured = f"{rounded(ours)} against {rounded(theirs)} {unit}"
        yield Figure(f"Kafka 10 ms away: {name}", measured, ours / theirs, bound, target)


def commit(bench: Bench) -> Iterator[Figure]:
    """Four members of an unsplit group commit and wait, with Kafka 10 ms away."""
    with bench.topic(4) as (kafka, topic):
        fill(kafka, topic, 3 * MB, 4)
        ours, theirs = bench.compare("commit", bench.far, topic, int(500 * bench.scale))
    name = "Kafka 10 ms away: time of an offset commit, median"
    yield Figure(name, f"{rounded(ours)} against {rounded(theirs)} ms", ours / theirs, "at most", 1.5)


def wide_catch_up(bench: Bench) -> Iterator[Figure]:
    """One librdkafka reader on 1 GB in 400 partitions, in batches of three records of 20 KB."""
    data = batch.build([(b"%d" % key, b"x" * 20_000) for key in range(3)])
    with bench.topic(400) as (kafka, topic):
        count = 3 * write_batches(kafka, topic, data, GB * bench.scale, 400)
        for prefix, address in (("", bench.cluster.bootstrap), ("Kafka 10 ms away: ", bench.far)):
            ours, theirs = bench.compare("read", address, topic, count)
            name = f"{prefix}catch-up over 400 partitions: rate"
            yield Figure(
                name, f"{rounded(ours)} against {rounded(theirs)} MB/s", ours / theirs, "at least", 0.8
            )


def idle(bench: Bench) -> Iterator[Figure]:
    """The traffic to Kafka of a node with one waiting member, beside 2,000 partitions that no group reads."""

    def bytes_per_second() -> float:
        time.sleep(6)
        before, seconds = bench.link.carried_bytes, 60 * bench.scale
        time.sleep(seconds)
        return (bench.link.carried_bytes - before) / seconds

    with bench.node(bench.far) as context:
        others = [direct.directly(context).topic(f"other{n}", 4) for n in range(int(500 * bench.scale))]
        crew = direct.workers(context, session_ms=45_000)
        crew.write(10)
        crew.join("member")
        crew.drain()
        before = bytes_per_second()
        check(bench.run("visit", context.broker.bootstrap, crew.topic, 10) == 10, "the visitor lacks records")
        after = bytes_per_second()
    for topic in others:
        bench.cluster.delete_topic(topic)
    measured = f"{rounded(after)} against {rounded(before)} B/s before it"
    yield Figure("idle traffic after a pattern subscription", measured, after / before, "at most", 3)


def _pause(crew: Workers, since_us: int) -> float:
    """Waits for one more record, and returns the most seconds without any since a moment."""
    asked_us = now_us()

    def has_worked() -> bool:
        return any(one.begun > asked_us for name in crew.members for one in crew.log_of(name).deliveries[-1:])

    crew.until(180, "a member works again", has_worked)
    times = sorted(one.begun for one in crew.judge().deliveries if one.begun > since_us)
    return max(after - before for before, after in itertools.pairwise([since_us, *times])) / 1e6


def _split_crew(context: Context, **options: str) -> Workers:
    """Returns three members with librdkafka's default timeouts, once they share a backlog."""
    crew = direct.workers(context, record_us=10_000, session_ms=45_000, heartbeat_ms=3_000, **options)
    crew.write(50_000, keys=1_000)
    crew.gather(*MEMBERS[:3])
    crew.spread(3)
    return crew


def group_pauses(bench: Bench) -> Iterator[Figure]:
    """The pauses of a group that is taken from Kafka and released, with Kafka's default group settings."""
    environment = bench.environment
    directory, jars = os.path.join(environment.logs, "defaults"), environment.path("tools", "jars")
    timings = {"group.consumer.session.timeout.ms": "45000", "group.consumer.heartbeat.interval.ms": "5000"}
    settings = {**timings, "group.initial.rebalance.delay.ms": "3000"}
    with contextlib.closing(Cluster(directory, jars, [PORTS.take()], settings=settings)) as cluster:
        cluster.start()
        for protocol in ("classic", "consumer"):
            home, own = os.path.join(directory, protocol), {**timings, "upstream.name": protocol}
            node = Node(home, PORTS.take(), environment.binary, own, cluster)
            context = Context(CLIENT, node, False, bench.pool, environment.logs, environment)
            with contextlib.ExitStack() as stack:
                stack.callback(node.stop)
                stack.callback(context.close)
                node.start()
                crew = _split_crew(context, protocol=protocol)
                taken, begun = _pause(crew, crew.log_of(MEMBERS[0]).deliveries[0].begun), now_us()
                command = console.command(context, "group", "release", crew.group)
                subprocess.run(command, capture_output=True, check=True, timeout=SLOW_SECONDS)
                for verb, seconds in (("taken", taken), ("released", _pause(crew, begun))):
                    name = f"seconds of pause when a group is {verb}, {protocol} protocol"
                    yield Figure(name, f"{rounded(seconds)} s", seconds, "at most", 10)


def frozen_owner(bench: Bench) -> Iterator[Figure]:
    """The owner of a split group stops for good. librdkafka leaves it after its socket.timeout.ms."""
    client_seconds = 60
    with bench.node() as context, contextlib.ExitStack() as stack:
        owner, standby = context.broker, context.broker.peer(PORTS.take())
        stack.callback(standby.stop)
        standby.start()
        crew = _split_crew(context, bootstrap=f"{owner.bootstrap},{standby.bootstrap}")
        if owner.coordinator_port(crew.group) == standby.port:
            owner, standby = standby, owner
        owner.pause()
        stack.callback(owner.resume)
        context.broker, begun = standby, now_us()

        def has_committed() -> bool:
            # No standby takes over sooner.
            return any((crew.log_of(name).last_commit or 0) > begun + 5e6 for name in crew.members)

        context.until(180, "a member commits at the standby", has_committed)
        seconds = (now_us() - begun) / 1e6
    name = "seconds beyond the client's timeout until a commit after a frozen owner"
    yield Figure(
        name, f"{rounded(seconds)} against {client_seconds} s", seconds - client_seconds, "at most", 5
    )


def _add_nodes(nodes: list[Node], count: int, upstream: str, stack: contextlib.ExitStack) -> None:
    """Starts further nodes until there are `count`."""
    while len(nodes) < count:
        nodes.append(nodes[-1].peer(PORTS.take(), upstream))
        stack.callback(nodes[-1].remove)
        stack.callback(nodes[-1].stop)
        nodes[-1].start()


def spread(bench: Bench) -> Iterator[Figure]:
    """24 groups follow 24 equal topics through one node. Then two more nodes start."""
    data = batch.build([(b"%d" % key, b"x" * 1000) for key in range(10)])
    settling, measured = 40, max(int(60 * bench.scale), 10)
    with bench.node() as context, ThreadPoolExecutor(1) as thread, contextlib.ExitStack() as stack:
        kafka, nodes = direct.directly(context), [context.broker]
        topics, wire = [kafka.topic(f"equal{number}") for number in range(24)], kafka.wire()
        count = 10 * (2 * settling + measured)
        reading = thread.submit(bench.run, "follow", nodes[0].bootstrap, ",".join(topics), count)

        def write(rounds: int) -> list[float]:
            for _ in range(rounds):
                time.sleep(0.5)
                check(not any(messages.produce(wire, one, 0, data)[0] for one in topics), "a write failed")
            return [traffic(node)[1] for node in nodes]

        write(settling)
        _add_nodes(nodes, 3, "", stack)
        parts = [after - before for before, after in zip(write(settling), write(measured), strict=True)]
        check(reading.result() == count * len(topics), "the groups lack records")
    for topic in topics:
        bench.cluster.delete_topic(topic)
    name = "3 nodes, 24 equal topics: the busiest node's part of the bytes"
    sizes = ", ".join(f"{part / MB:.1f}" for part in parts)
    yield Figure(name, f"{sizes} MB", max(parts) / sum(parts), "at most", 0.45)


def connections(bench: Bench) -> Iterator[Figure]:
    """The connections to Kafka of a deployment without clients, with 2 nodes and with 6."""
    with bench.node(bench.far) as context, contextlib.ExitStack() as stack:
        nodes = [context.broker]

        def count_with(count: int) -> int:
            _add_nodes(nodes, count, bench.far, stack)
            context.until(60, "every node has a shard", lambda: all(node.is_owner() for node in nodes))
            time.sleep(10)
            return len(bench.link.connections)

        few, many = count_with(2), count_with(6)
    name = "connections to Kafka per node, 6 nodes against 2"
    yield Figure(name, f"{many} against {few} in all", many / 6 / (few / 2), "at most", 1.2)


CASES = {
    case.__name__.replace("_", "-"): case
    for case in (
        split_rate,
        catch_up,
        latency,
        amplification,
        fail_over,
        memory,
        produce,
        commit,
        wide_catch_up,
        idle,
        group_pauses,
        frozen_owner,
        spread,
        connections,
    )
}


def main() -> int:
    """Runs the cases and prints the table. The exit code is 3 if a row is missed or has failed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=str(ROOT / "target" / "dist" / "anabranch"))
    parser.add_argument(
        "--cache", default=str(ROOT / ".cache" / "compat"), help="where clients are installed"
    )
    parser.add_argument("--only", action="append", choices=list(CASES), help="only this case (repeatable)")
    parser.add_argument("--quick", action="store_true", help="a tenth of the sizes, to see that it runs")
    options = parser.parse_args()
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: run `cargo build --profile dist -p anabranch`")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    shutil.rmtree(os.path.join(options.cache, "bench"), ignore_errors=True)
    environment = setup.Environment(options.cache, os.path.abspath(options.binary), "bench")
    setup.ensure(environment, {"tools", CLIENT.part})
    is_met = True
    with contextlib.ExitStack() as stack:
        bench = Bench(environment, 0.1 if options.quick else 1, stack)
        print("| figure | measured | value | target | |\n|---|---|---|---|---|", flush=True)
        for name in options.only or CASES:
            try:
                for row in CASES[name](bench):
                    is_met &= row.is_met()
                    cells = (
                        row.name,
                        row.measured,
                        rounded_near(row.value, row.target),
                        f"{row.bound} {row.target}",
                    )
                    print("|", " | ".join(cells), "| met |" if row.is_met() else "| MISSED |", flush=True)
            except (Failure, subprocess.SubprocessError) as error:
                is_met = False
                print(f"| {name} | {error}; logs in {environment.logs} | | | FAILED |", flush=True)
    return 0 if is_met else 3


if __name__ == "__main__":
    sys.exit(main())
