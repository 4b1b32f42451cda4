"""Two co-partitioned topics in a group with the range assignor: they are split together."""

import json
import time
import urllib.error
from collections import Counter
from pathlib import Path

from ..context import Context
from ..shown import Shown
from ..workers import ARRANGING_US, BATCH, DRAINING_US, FENCED_SECONDS
from ..worklog import Delivery, WorkLog
from . import console
from .elastic import PLAIN
from .registry import check, scenario

SIDES = ("orders", "payments")
RECORDS = 15_000
KEYS = 200
# A second of work: the members that join after it find the group in the middle of its backlog.
RUNNING_RECORDS = 1_000_000 // ARRANGING_US
MEMBERS = ("first", "second", "third")
# Pairs of records with a key of their own.
PAIRS = 6_000


class Joiners:
    """The members of one group on both topics. The head of a record's value is `key:number:side`."""

    def __init__(self, context: Context, options: dict[str, str]) -> None:
        self.context, self.options = context, options
        self.topics = [context.topic(side) for side in SIDES]
        self.group = context.name("group")
        self.logs: list[WorkLog] = []
        self._pace = Path(context.file("pace"))
        self.set_pace(ARRANGING_US)

    def set_pace(self, record_us: int) -> None:
        """Sets the microseconds that a member needs for a record."""
        fresh = self._pace.with_name(f"{self._pace.name}.new")
        fresh.write_text(str(record_us), encoding="ascii")
        fresh.replace(self._pace)

    def write(self, records: int, keys: int) -> None:
        """Writes the same keys to both topics."""
        for side, topic in zip(SIDES, self.topics, strict=True):
            rows = (
                json.dumps({"key": f"k{n % keys}", "value": f"k{n % keys}:{n}:{side}|".ljust(120, "x")})
                for n in range(records)
            )
            console.run(self.context, "produce", topic, "--input", "json", data="\n".join(rows).encode())

    def commit_start(self) -> None:
        """Commits the start of both topics for the group."""
        for topic in self.topics:
            reset = ("--topic", topic, "--to-earliest", "--execute")
            console.run(self.context, "group", "reset", self.group, *reset)

    def start(self, name: str) -> WorkLog:
        """Starts a member."""
        log = WorkLog(name, self.context.file(f"work-{name}.log"))
        Path(log.path).unlink(missing_ok=True)
        self.logs.append(log)
        work = {"log": log.path, "batch": BATCH, "pace": str(self._pace)}
        options = dict(self.options)
        if self.context.client.client_ids:
            options["client_id"] = f"{self.group}-{name}"
        self.context.consumer(
            name, group=self.group, topics=self.topics, work=work, session_ms=6000, **options
        )
        return log

    def join(self, name: str) -> None:
        """Starts a member, and waits until it has processed a record."""
        self.context.until(FENCED_SECONDS, f"{name} is at work", self.start(name).read)

    def until_stable(self) -> None:
        """Waits until all members have joined, and one has its assignment."""

        def is_stable() -> bool:
            try:
                shown = Shown(self.context, self.topics[0], self.group).shown()
            except urllib.error.HTTPError:
                return False
            return bool(shown["state"] == "Stable" and len(shown["members"]) == len(self.logs))

        # Kafka may assign a second after the last join, and a node sees that only then.
        changed_at = time.monotonic()

        def has_settled() -> bool:
            nonlocal changed_at
            if not is_stable():
                changed_at = time.monotonic()
            return time.monotonic() - changed_at > 1

        has_joined = is_stable if self.context.our_log else has_settled
        self.context.until(FENCED_SECONDS, "all members have joined", has_joined)
        self.context.stays(1, "the group is stable", is_stable)

    def drain(self, records: int) -> None:
        """Waits until so many records of each topic are processed, and checks that every member had both."""
        self.set_pace(DRAINING_US)
        self.context.until(
            FENCED_SECONDS,
            "all records are processed",
            lambda: len({one.head for one in self.deliveries()}) == records * len(SIDES),
        )
        done = Counter((one.member, one.head.split(":")[2]) for one in self.deliveries())
        self.context.log(f"processed {dict(done)}")
        check(len(done) == len(self.logs) * len(SIDES), f"not every member had both topics: {done}")

    def until_split(self) -> None:
        """Waits until every member holds a slice of both topics."""
        shown = [Shown(self.context, topic, self.group) for topic in self.topics]
        self.context.until(
            FENCED_SECONDS,
            "every member holds a slice of both topics",
            lambda: all(one.holders() == len(self.logs) for one in shown),
        )

    def deliveries(self) -> list[Delivery]:
        """Returns what all members have processed, in the order of time."""
        for log in self.logs:
            log.read()
        return sorted((one for log in self.logs for one in log.deliveries), key=lambda one: one.begun)


def _check_one_owner(crew: Joiners) -> None:
    """Checks that each key, in whichever topic, left a member only after a revocation."""
    revoked = {log.member: log.given_up for log in crew.logs}
    last: dict[str, Delivery] = {}
    for one in crew.deliveries():
        key = one.head.split(":")[0]
        before = last.get(key, one)
        if before.member != one.member:
            has_revoked = any(before.ended <= moment <= one.begun for moment in revoked[before.member])
            check(has_revoked, f"{before}, then {one}, with no revocation between them")
        last[key] = one


def _split_together(context: Context, **options: str) -> None:
    crew = Joiners(context, {"assignor": "range", **options})
    crew.write(RECORDS, KEYS)
    crew.commit_start()
    crew.join(MEMBERS[0])
    context.until(FENCED_SECONDS, "the group is running", lambda: len(crew.deliveries()) >= RUNNING_RECORDS)
    for name in MEMBERS[1:]:
        crew.join(name)
    crew.until_split()
    crew.drain(RECORDS)
    _check_one_owner(crew)


def _check_pairs(crew: Joiners) -> None:
    """Checks that the members share the backlog, and that no order went to another one than its payment."""
    crew.until_split()
    crew.drain(PAIRS)
    members: dict[str, set[str]] = {}
    for one in crew.deliveries():
        members.setdefault(one.head.split(":")[0], set()).add(one.member)
    apart = sum(len(both) > 1 for both in members.values())
    check(apart == 0, f"{apart} of {PAIRS} orders went to another member than their payment")


def _split_burst(context: Context, **options: str) -> None:
    crew = Joiners(context, {"assignor": "range", **options})
    for name in MEMBERS:
        crew.start(name)
    crew.until_stable()
    crew.write(PAIRS, PAIRS)
    _check_pairs(crew)


def _split_start(context: Context, **options: str) -> None:
    crew = Joiners(context, {"assignor": "range", **options})
    crew.write(PAIRS, PAIRS)
    for name in MEMBERS:
        crew.start(name)
    _check_pairs(crew)


def eager(context: Context) -> None:
    """Members join before a backlog in two topics; each key of both is with one member (classic, eager)"""
    _split_together(context)


def kip848(context: Context) -> None:
    """Members join before a backlog in two topics; each key of both is with one member (KIP-848)"""
    _split_together(context, protocol="consumer")


def burst(context: Context) -> None:
    """A burst in two topics is split among waiting members, and no pair is separated (classic, eager)"""
    _split_burst(context)


def burst_kip848(context: Context) -> None:
    """A burst in two topics is split among waiting members, and no pair is separated (KIP-848)"""
    _split_burst(context, protocol="consumer")


def start(context: Context) -> None:
    """Members start together beside a backlog in two topics, and no pair is separated (classic, eager)"""
    _split_start(context)


def start_kip848(context: Context) -> None:
    """Members start together beside a backlog in two topics, and no pair is separated (KIP-848)"""
    _split_start(context, protocol="consumer")


_WHO = ("librdkafka", "java-4.3")
scenario("elastic-join", who=_WHO, needs=("shares",), beyond_kafka=PLAIN)(eager)
scenario("elastic-join-kip848", who=_WHO, needs=("shares", "kip848"), beyond_kafka=PLAIN)(kip848)
# Each library with a range assignor that is split must take a batch that was cut after its first record.
_ALL = (*_WHO, "franz-go", "sarama", "kafka-go", "kafka-python-3", "aiokafka")
scenario("elastic-join-burst", who=_ALL, needs=("shares",), beyond_kafka=PLAIN)(burst)
scenario("elastic-join-burst-kip848", who=_WHO, needs=("shares", "kip848"), beyond_kafka=PLAIN)(burst_kip848)
scenario("elastic-join-start", who=_WHO, needs=("shares",), beyond_kafka=PLAIN)(start)
scenario("elastic-join-start-kip848", who=_WHO, needs=("shares", "kip848"), beyond_kafka=PLAIN)(start_kip848)
