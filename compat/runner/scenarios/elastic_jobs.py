"""Backlogs of few and slow records, and a newcomer beside a stalled member."""

import time
from typing import Any

from ..context import Context
from ..workers import Workers
from .elastic import PLAIN, RECORDS, elastic
from .elastic_cases import RAW, several
from .registry import check, scenario

ONE_AT_A_TIME = {"batch": 1}
# A stalled member stays in its group.
PATIENT = {"group.consumer.session.timeout.ms": "30000"}


@scenario("elastic-slow-jobs", who=RAW, others=("librdkafka",), beyond_kafka=PLAIN)
def slow_jobs(context: Context) -> None:
    """Eight members share 200 jobs of a second (96 in a short run) with default settings, in 10 s extra."""
    jobs = 96 if context.short else 200
    crew, names = several(context, 8, record_us=1_000_000, work=ONE_AT_A_TIME)
    crew.write(jobs, keys=jobs)
    for name in names:
        crew.join(name)
    crew.drain(jobs / 8 + 10)
    crew.check()
    done = [crew.done_by(name) for name in names]
    check(min(done) >= jobs // 16, lambda: f"members did {done}: {crew.story()}")


@scenario("elastic-trickle", who=RAW, others=("librdkafka",), short=False, beyond_kafka=PLAIN)
def trickle(context: Context) -> None:
    """Slow jobs arrive no faster than one member does them: the partition is not split."""
    crew, names = several(context, 3, record_us=600_000, work=ONE_AT_A_TIME)
    crew.write(1)
    crew.gather(*names)
    for _ in range(5):
        crew.write(4)
        time.sleep(3)
    crew.drain()
    crew.check()
    check(not crew.moves(), lambda: f"it was split: {crew.story()}")


@elastic("stalled", variants=("-cooperative",), who=("librdkafka",), short=(), seamless=True)
@elastic(
    "stalled", variants=("-cooperative", "-kip848"), who=("librdkafka",), short=("-kip848",), settings=PATIENT
)
def stalled(context: Context, **options: Any) -> None:
    """The member with the most records stalls as a newcomer joins: another member serves the newcomer."""
    crew = Workers(context, session_ms=30_000, **options)
    crew.write(2 * RECORDS)
    slow = context.spawn()
    crew.join("slow", driver=slow, record_us=4_000)
    crew.until_committed("slow")
    crew.join("healthy")
    crew.spread(2)
    crew.until(20, "the healthy member is ahead", lambda: crew.done_by("healthy") > 1_500)
    slow.pause()
    try:
        crew.join("newcomer")
        crew.until_begun("newcomer", seconds=10)
    finally:
        slow.resume()
    crew.leave("slow")
    crew.drain()
    crew.check()
