"""An operator suspends, rewinds and limits a group whose members keep running."""

import time
from typing import Any

from ..context import Context
from ..workers import BATCH, FENCED_SECONDS, SOON_SECONDS, Workers, now_us
from . import console
from .elastic import NEEDS, RECORDS, _family, elastic
from .registry import check, scenario

NO_BRAKES = "a real Kafka can neither suspend a group nor limit its records"
REWOUND_TO = 50
RATE = 200
KEY = "k3"


def _unsplit(context: Context, records: int, **options: Any) -> Workers:
    crew = Workers(context, enabled=False, **options)
    # A node gives such a group back to Kafka, and then shows no offset until a member has asked for it.
    crew.has_moved = lambda: not context.our_log
    crew.write(records)
    return crew


def _suspend_and_rewind(context: Context, crew: Workers) -> None:
    console.run(context, "group", "suspend", crew.group)
    if not context.client.can("revoke_callback"):
        most = len(crew.judge().deliveries) + BATCH
        context.stays(2, "only the batch in work is finished", lambda: len(crew.judge().deliveries) <= most)
    worked = len(crew.judge().deliveries)
    crew.write(100)
    context.stays(3, "no member works", lambda: len(crew.judge().deliveries) == worked)
    check(len(crew.shown()["members"]) == len(crew.members), lambda: f"a member has left: {crew.story()}")
    console.run(
        context,
        "group",
        "reset",
        crew.group,
        "--topic",
        crew.topic,
        "--to-offset",
        str(REWOUND_TO),
        "--execute",
    )
    logs = list(crew.logs)
    crew.begin_at(REWOUND_TO)
    for log in logs:
        log.deliveries.clear()
    crew.logs.extend(logs)
    console.run(context, "group", "continue", crew.group)
    crew.drain()
    crew.check()


@elastic("suspend", short=("",))
def suspend_split(context: Context, **options: Any) -> None:
    """A split group is suspended, rewound and continued: its members stop, and then get every record from
    there on."""
    crew = Workers(context, **options)
    crew.write(RECORDS)
    crew.gather("first", "second")
    crew.until_shared("second")
    _suspend_and_rewind(context, crew)


@elastic("suspend-key", short=("",))
def suspend_key(context: Context, **options: Any) -> None:
    """One key is suspended: all others go on, the committed offset waits, and the key continues in order."""
    crew = Workers(context, **options)
    crew.write(RECORDS)
    crew.gather("first", "second")
    console.run(context, "group", "suspend", crew.group, "--key", KEY)
    stopped_us = now_us()
    end = len(crew.written)
    crew.write(1_000)
    crew.hurry()
    own = {place for place, (key, _) in crew.written.items() if key == KEY}
    others = set(crew.written) - own
    crew.until(FENCED_SECONDS, "all other keys are worked on", lambda: others <= crew.done())
    # A library without a revocation callback finishes the batch that it has in work.
    has_callback = context.client.can("revoke_callback")
    late = [
        one
        for one in crew.judge().deliveries
        if one.place in own and (one.offset >= end or (has_callback and one.begun > stopped_us))
    ]
    check(not late, lambda: f"{len(late)} records of a suspended key were worked on, first {late[0]}")
    _, waiting = min(own - crew.done())
    committed = crew.shown()["partitions"][0]["committed"]
    check(committed <= waiting, f"{committed} is committed, and the record at {waiting} is suspended")
    console.run(context, "group", "continue", crew.group, "--key", KEY)
    crew.drain()
    crew.check()


def _declare_suspend(variant: str) -> None:
    needs = tuple(need for need in NEEDS[variant] if need != "shares")

    @scenario(f"group-suspend{variant}", needs=needs, short=not variant, beyond_kafka=NO_BRAKES)
    def suspend(context: Context) -> None:
        """A group that is never split is suspended, rewound and continued without a restart of its member."""
        crew = _unsplit(context, 5_000, **_family(context, variant))
        crew.gather("first")
        _suspend_and_rewind(context, crew)


for _variant in NEEDS:
    _declare_suspend(_variant)


@scenario("group-rate-limit", beyond_kafka=NO_BRAKES)
def rate_limit(context: Context) -> None:
    """A member with a compressed backlog gets no more records than the group's limit allows, and the rest
    once that is removed."""
    crew = _unsplit(context, 100)
    crew.write(10_000, codec="gzip")
    crew.hurry()
    console.run(context, "group", "limit", crew.group, "--records-per-second", str(RATE))
    began = time.monotonic()
    crew.join("first")
    crew.until(FENCED_SECONDS, "the member works", lambda: crew.done_by("first") >= 3 * RATE)
    done = crew.done_by("first")
    seconds = time.monotonic() - began
    check(done <= RATE * (seconds + 1) + 1, f"{done} records in {seconds:.1f} s")
    console.run(context, "group", "limit", crew.group, "--records-per-second", "none")
    crew.drain()
    crew.check()


@scenario("group-rate-limit-prefetched", who=("java-4.4", "librdkafka"), beyond_kafka=NO_BRAKES)
def rate_limit_prefetched(context: Context) -> None:
    """A new limit also slows a member that is still in its first response, with 40 s of work."""
    crew = _unsplit(context, 100)
    crew.write(20_000, codec="gzip")
    crew.gather("first")
    console.run(context, "group", "limit", crew.group, "--records-per-second", "40")
    crew.until(SOON_SECONDS, "the member drops its records", lambda: crew.log_of("first").given_up)
    began = time.monotonic()
    done = crew.done_by("first")
    context.stays(
        3, "the limit holds", lambda: crew.done_by("first") - done <= 40 * (time.monotonic() - began + 2)
    )
    console.run(context, "group", "limit", crew.group, "--records-per-second", "none")
    crew.drain()
    crew.check()
