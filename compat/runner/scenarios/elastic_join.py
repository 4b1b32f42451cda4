"""Two co-partitioned topics in a group with the range assignor: they are split together."""

import json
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


class Joiners:
    """The members of one group on both topics. The head of a record's value is `key:number:side`."""

    def __init__(self, context: Context, options: dict[str, str]) -> None:
        self.context, self.options = context, options
        self.topics = [context.topic(side) for side in SIDES]
        self.group = context.name("group")
        console.enable(context, self.group)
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


def eager(context: Context) -> None:
    """Members join before a backlog in two topics; each key of both is with one member (classic, eager)"""
    _split_together(context)


def kip848(context: Context) -> None:
    """Members join before a backlog in two topics; each key of both is with one member (KIP-848)"""
    _split_together(context, protocol="consumer")


_WHO = ("librdkafka", "java-4.4")
scenario("elastic-join", who=_WHO, needs=("shares",), beyond_kafka=PLAIN)(eager)
scenario("elastic-join-kip848", who=_WHO, needs=("shares", "kip848"), beyond_kafka=PLAIN)(kip848)
