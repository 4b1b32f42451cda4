"""One group in one incident: its members, its load, and the check of every record."""

import hashlib
import json
import random
import statistics
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from brokers import KAFKA, NODE, OWN_LOG, STANDING, WIDE, WIDE_PARTITIONS, Brokers
from loads import CLASSIC, JOIN_SECONDS, LAST_SECONDS, LIBRDKAFKA, PARALLEL, STREAM_SECONDS, Incident

from runner import batch, messages, setup
from runner.figures import rounded
from runner.scenarios import console
from runner.scenarios.registry import check
from runner.shown import Shown
from runner.wire import Wire

HERE = Path(__file__).resolve().parent
FORM_SECONDS, LONGEST_SECONDS = 180, 1_500
# The default of auto.commit.interval.ms.
COMMIT_SECONDS = 5
# A backlog is split by then.
SPLIT_SECONDS = 30
# The broker's bounds on the slices of one partition, and of a standing split.
SLICES_MAX = 64
STANDING_SLICES_MAX = 512
# The value of a record that comes before the incident, and is not measured.
EARLIER = "earlier"
CONSUMER_GROUP_DESCRIBE = 69
JVM = ("java", "-Xmx512m", "-Xms32m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")


class Outcome(NamedTuple):
    """The values of `Incident.figures`, and the records that were processed again."""

    seconds: list[float]
    repeats: int
    # The second figure of an incident with quiet partitions, which is no time.
    spare_capacity_used: float | None = None

    @classmethod
    def of_runs(cls, runs: list[Outcome], pick: Callable[[list[float]], float]) -> Outcome:
        """Picks each figure from those of several runs, such that `max` gives the worst."""
        seconds = [pick(list(figure)) for figure in zip(*(run.seconds for run in runs), strict=True)]
        unused = [1 - run.spare_capacity_used for run in runs if run.spare_capacity_used is not None]
        return cls(seconds, int(pick([run.repeats for run in runs])), 1 - pick(unused) if unused else None)

    def text(self, figure: int) -> str:
        """Formats the figure with this index."""
        if figure == 1 and self.spare_capacity_used is not None:
            return f"{self.spare_capacity_used:.2f}"
        seconds = self.seconds[figure]
        shown = f"{rounded(seconds * 1000)} ms" if seconds < 0.05 else f"{rounded(seconds)} s"
        return shown + (f", {self.repeats} repeats" if self.repeats and figure == 0 else "")


def with_range(runs: list[Outcome], figure: int) -> str:
    """Formats the median of a figure, and its best and worst value if they differ."""
    median, best, worst = (Outcome.of_runs(runs, pick).text(figure) for pick in (statistics.median, min, max))
    return median if best == worst else f"{median} ({best} to {worst} in {len(runs)} runs)"


def p99(waits: list[float]) -> float:
    """Returns the 99th percentile."""
    return sorted(waits)[len(waits) * 99 // 100]


def classpath(environment: setup.Environment, library: str) -> str:
    """Returns the class path of the members of a Java library."""
    part = "parallel-consumer" if library == PARALLEL else "tools"
    return f"{environment.logs}:{environment.path(part, 'jars', '*')}"


def command(environment: setup.Environment, library: str, incident: Incident) -> list[str]:
    """Returns the command that runs members of a library."""
    if library == LIBRDKAFKA:
        return [environment.path("python", "bin", "python"), str(HERE / "members.py")]
    threads, cores = incident.members, incident.cores or incident.members
    parallel = ["ParallelMember", str(threads), str(cores), incident.order]
    program = parallel if library == PARALLEL else ["Members"]
    return [*JVM, "-cp", classpath(environment, library), *program]


def wide_partition(partition: int, key: bytes) -> int:
    """Hashes a key to one of `WIDE_PARTITIONS`. Each partition of an incident has keys of its own."""
    return hashlib.sha256(b"%d/%s" % (partition, key)).digest()[0] % WIDE_PARTITIONS


def stable_consumers(wire: Wire, group: str) -> int | None:
    """Counts the members of a KIP-848 group; `None` unless it is stable.

    A length takes one byte, so the group's name and its members must number less than 127.
    """
    name = group.encode()
    request = bytes([0, 2, len(name) + 1]) + name + bytes([0, 0])
    response = wire.call(CONSUMER_GROUP_DESCRIBE, 0, request)

    def text() -> bytes:
        return bytes(response.raw(max(response.unpack("B") - 1, 0)))

    *_, error = response.unpack("BiBh")
    if error:
        return None
    _message, _name, state = text(), text(), text()
    response.unpack("ii")
    text()
    return int(response.unpack("B")) - 1 if state == b"Stable" else None


class Group:
    """The members of one library on a new topic, which they read from one side."""

    def __init__(self, incident: Incident, library: str, side: str, brokers: Brokers) -> None:
        log = brokers.context(OWN_LOG if side == OWN_LOG else KAFKA)
        served = brokers.context(side)
        stack = brokers.stack
        self._side = side
        self.incident, self._context = incident, served
        self._writer, self._wire, self._dice = log.wire(), served.wire(), random.Random(incident.title)
        partitions = WIDE_PARTITIONS if side == WIDE else len(incident.stream) or incident.partitions
        self._topic = log.topic("incident", partitions)
        # Like a service that has run before.
        start = [(self._topic, partition, 0, "") for partition in range(partitions)]
        log.until(60, "the group has offsets", lambda: self._commit(start))
        self._library = library
        self._partitions = partitions
        self._costs = incident.costs()
        # The partition, key and time of each record, by its number.
        self._sent: list[tuple[int, int, float]] = []
        self._begun: list[tuple[float, int]] = []
        self._members = 0
        errors = stack.enter_context(Path(served.file(f"{self._topic}-{library}.log")).open("w"))  # noqa: SIM115
        self._process = subprocess.Popen(
            [*self._command(served.environment), served.broker.bootstrap, self._topic],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
        )
        stack.callback(self.stop)
        threading.Thread(target=self._listen, daemon=True).start()
        self._late = 0 if library == PARALLEL else incident.late
        self._first_members = incident.processes if library == PARALLEL else incident.members - self._late
        if side in (NODE, STANDING, OWN_LOG):
            self._enable()

    def _command(self, environment: setup.Environment) -> list[str]:
        return command(environment, self._library, self.incident)

    def _enable(self) -> None:
        node = self._context.broker
        options = ["--admin", f"http://{node.host}:{node.port + 1}"]
        if self.incident.has_ordering_key:
            options += ["--order-by", "value:/id", "--accept", "ordering-key"]
        else:
            options += ["--order", self.incident.order]
        if self._side == STANDING:
            options.append("--standing")
        for setting in self.incident.settings:
            console.run(self._context, "group", "config", self._topic, setting)
        console.run(self._context, "group", "enable", self._topic, *options)

    def await_standing_split(self) -> None:
        """Waits until all partitions are spread over the members.

        The split needs a commit of the owner, and librdkafka sends none before it has had a record.
        """
        readers = min(self._members, SLICES_MAX, STANDING_SLICES_MAX // self._partitions)
        slices = max(self._members, readers * self._partitions)

        def is_spread() -> bool:
            if self._library == LIBRDKAFKA:
                for partition in range(self._partitions):
                    self._produce(partition, batch.build([(b"0", EARLIER.encode())]))
            time.sleep(COMMIT_SECONDS)
            partitions = Shown(self._context, self._topic, self._topic).shown()["partitions"]
            owners = sum(
                len({share["member"] for share in one["shares"]} - {None}) or 1 for one in partitions
            )
            return owners >= slices and self._is_formed()

        if self._members > 1:
            self._context.until(FORM_SECONDS, f"{self._topic} has a standing split", is_spread)

    def form(self) -> None:
        """Starts the first members, and waits until they have joined."""
        for _ in range(self._first_members):
            self._start(1)
            time.sleep(random.uniform(0, self.incident.start_seconds / self.incident.members))
        self._context.until(FORM_SECONDS, "all members have joined", self._is_formed)

    def _commit(self, offsets: list[tuple[str, int, int, str]]) -> bool:
        messages.find_coordinator(self._writer, self._topic)
        return not any(error for _, error in messages.offset_commit(self._writer, self._topic, offsets))

    def _listen(self) -> None:
        for line in self._process.stdout or ():
            value, begun_us = line.split()
            if value != EARLIER:
                self._begun.append((int(begun_us) / 10**6, self._number(value)))

    def _number(self, value: str) -> int:
        return int(json.loads(value)["number"] if self.incident.has_ordering_key else value.partition("@")[0])

    def _start(self, count: int) -> None:
        for _ in range(count):
            work_ms = self.incident.work_ms * (1 if self._members else self.incident.slowness)
            self._members += 1
            words: list[object] = [f"{self._topic}-{self._members}", work_ms]
            if self.incident.call_records > 1:
                words += [self.incident.protocol, self.incident.call_records]
            elif self.incident.protocol != CLASSIC:
                words.append(self.incident.protocol)
            print(*words, file=self._process.stdin, flush=True)

    def _record(self, number: int, key: int) -> tuple[bytes, bytes]:
        if self.incident.has_ordering_key:
            return b"tenant", b'{"id":%d,"number":%d}' % (key, number)
        return b"%d" % key, b"%d@%.4f" % (number, self._costs[number]) if self._costs else b"%d" % number

    def _write(self, partition: int, count: int, first_key: int = 0) -> None:
        keys = [first_key + self._dice.randrange(self.incident.keys) for _ in range(count)]
        records: dict[int, list[tuple[bytes, bytes]]] = {}
        for number, key in enumerate(keys, len(self._sent)):
            record = self._record(number, key)
            target = wide_partition(partition, record[0]) if self._side == WIDE else partition
            records.setdefault(target, []).append(record)
        batches = {target: batch.build(part) for target, part in records.items()}
        now = time.time()
        self._sent.extend((partition, key, now) for key in keys)
        for target, data in batches.items():
            self._produce(target, data)

    def _produce(self, partition: int, data: bytes) -> None:
        error, _ = messages.produce(self._writer, self._topic, partition, data)
        check(error == 0, f"a write to {self._topic} failed with error {error}")

    def _is_formed(self) -> bool:
        time.sleep(0.5)
        if self.incident.protocol != CLASSIC:
            return stable_consumers(self._wire, self._topic) == self._members
        group = messages.describe_group(self._wire, self._topic)
        return bool(group["state"] == "Stable" and len(group["members"]) == self._members)

    def _write_stream(self, began: float) -> None:
        rates = self.incident.stream
        if self.incident.is_healthy:
            while time.time() < began + STREAM_SECONDS:
                # Not by the group's own dice, or all groups would write at the same moments.
                time.sleep(random.uniform(0, 2 / sum(rates)))
                self._write(self._dice.choices(range(len(rates)), rates)[0], 1)
            return
        for half_second in range(2 * STREAM_SECONDS):
            time.sleep(max(0, began + half_second / 2 - time.time()))
            for partition, rate in enumerate(rates):
                self._write(partition, rate // 2)

    def run(self) -> Outcome:
        """Runs the incident until all records are done."""
        incident, began = self.incident, time.time()
        if incident.has_quiet_partitions():
            self._write(0, incident.backlog)
            self._write_stream(began)
        elif incident.backlog:
            for partition in range(incident.partitions):
                self._write(partition, incident.backlog // incident.partitions)
            time.sleep(JOIN_SECONDS)
            self._start(self._late)
        else:
            self._write_stream(began)
        return self._judge(began, self._await_all(began))

    def _await_all(self, began: float) -> dict[int, float]:
        """Waits until each record has been processed. Returns when that first began, by its number."""
        count = len(self._sent)
        while len(self._begun) < count or len({number for _, number in list(self._begun)}) < count:
            check(self._process.poll() is None, f"the members of {self._topic} have ended")
            check(time.time() < began + LONGEST_SECONDS, f"records of {self._topic} are missing")
            time.sleep(1)
        return {number: at for at, number in sorted(self._begun, reverse=True)}

    def _check_order(self, first: dict[int, float], numbers: range) -> None:
        latest: dict[tuple[int, int], float] = {}
        for number in numbers:
            partition, key, _ = self._sent[number]
            is_in_order = first[number] >= latest.get((partition, key), 0)
            check(is_in_order, f"key {key} of {self._topic} is out of order")
            latest[partition, key] = first[number]

    def stop(self) -> None:
        """Ends the members."""
        self._process.kill()

    def _judge(self, began: float, first: dict[int, float]) -> Outcome:
        if self.incident.order != "none":
            self._check_order(first, range(len(self._sent)))
        waits = []
        last_waits = []
        for number, (_, _, sent) in enumerate(self._sent):
            waits.append(first[number] - sent)
            if sent >= began + STREAM_SECONDS - LAST_SECONDS:
                last_waits.append(waits[-1])
        repeats = len(self._begun) - len(first)
        if self.incident.has_quiet_partitions():
            return Outcome(
                [p99(waits[self.incident.backlog :])], repeats, self._spare_capacity_used(first, began)
            )
        if self.incident.backlog:
            costs = self._costs or [1.0] * len(first)
            ends = (at + costs[number] * self.incident.work_ms / 1000 for number, at in first.items())
            seconds = [max(ends) - began]
        elif self.incident.is_healthy:
            seconds = [statistics.median(waits)]
        else:
            seconds = [p99(waits), p99(last_waits)]
        return Outcome(seconds, repeats)

    def _spare_capacity_used(self, first: dict[int, float], began: float) -> float:
        """Returns the backlog's rate from `SPLIT_SECONDS` on, over the rate that the stream leaves."""
        begun = [first[number] - began for number in range(self.incident.backlog)]
        end = min(STREAM_SECONDS, max(begun))
        done = sum(SPLIT_SECONDS <= at < end for at in begun)
        return done / max(end - SPLIT_SECONDS, 1) / self.incident.spare_per_second()
