"""An operator defers a group's backlog, so that new records come first."""

from typing import Any

from ..context import Context
from ..workers import FENCED_SECONDS, Workers, now_us
from . import console
from .elastic import RECORDS, elastic
from .registry import check

MEMBERS = ("first", "second", "third")
KEYS = 64
# So the backlog lasts for over a minute, until the scenario lets the members hurry.
RECORD_US = 10_000
NEW_RECORDS = 3 * KEYS


def _check_roles(crew: Workers, boundary: int, since_us: int) -> None:
    """Fails unless one member has had all new records, and none of the backlog since `since_us`."""
    keepers = [log for log in crew.logs if any(one.offset >= boundary for one in log.deliveries)]
    check(len(keepers) == 1, f"new records came to {[log.member for log in keepers]}")
    old = [one for one in keepers[0].deliveries if one.offset < boundary and one.begun > since_us]
    check(not old, lambda: f"the keeper worked on {len(old)} records of the backlog, first {old[0]}")


@elastic("defer", short=("",), few=("java-4.4", "librdkafka", "franz-go", "sarama", "kafkajs"))
def defer(context: Context, **options: Any) -> None:
    """After `group defer` one member gets the new records while two drain the backlog, until that is gone."""
    crew = Workers(context, enabled=False, **options)
    route = f"groups/{crew.group}/deferral"
    crew.slow_down(RECORD_US)
    console.run(context, "group", "enable", crew.group)
    crew.write(RECORDS, keys=KEYS)
    crew.gather(*MEMBERS)
    crew.until(FENCED_SECONDS, "all have joined", lambda: len(crew.shown()["members"]) == len(MEMBERS))
    console.run(context, "group", "defer", crew.group, "--keepers", "1", "--execute")
    # Nothing was written during the command, so this is the end of the log.
    boundary = len(crew.written)
    crew.boundaries.append((0, boundary))
    deferred_us = now_us()

    crew.write(NEW_RECORDS, keys=KEYS)
    new = {(0, offset) for offset in range(boundary, boundary + NEW_RECORDS)}
    crew.until(FENCED_SECONDS, "the new records are worked on", lambda: new <= crew.done())
    last_of_each_key = {(0, offset) for offset in range(boundary - KEYS, boundary)}
    check(not last_of_each_key & crew.done(), "the new records have not overtaken the backlog")
    _check_roles(crew, boundary, deferred_us)
    shown = crew.get(route)
    check(
        (shown["phase"], shown["partitions"][0]["boundary"]) == ("running", boundary),
        f"the log ended at {boundary}, and the broker shows {shown}",
    )

    crew.hurry()
    with crew.writing(200, keys=KEYS):
        crew.until(2 * FENCED_SECONDS, "the deferral ends", lambda: crew.get(route)["phase"] == "none")
        left = [place for place in crew.judge().missing() if place[1] < boundary]
        check(not left, lambda: f"the deferral has ended before {len(left)} records, first {left[0]}")
    crew.write(NEW_RECORDS, keys=KEYS)
    crew.drain()
    crew.check()
