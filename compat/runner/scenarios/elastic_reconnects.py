"""Members that lose a connection at the moment when it alone says who they are."""

import contextlib
from typing import Any

from .. import messages
from ..context import Context
from ..link import DroppingLink
from ..workers import Workers
from .elastic import RECORDS, elastic
from .registry import check


@elastic("lost-offset-fetch", short=("",), few=("kafkajs",), own_broker=True)
def lost_offset_fetch(context: Context, **options: Any) -> None:
    """A member's connection breaks between its assignment and its OffsetFetch: it still gets its slice."""
    with contextlib.closing(DroppingLink(context.broker.port)) as link:
        context.broker.advertise(link.address)
        crew = Workers(context, bootstrap=link.address, session_ms=10_000, **options)
        crew.write(RECORDS)
        crew.gather("first")
        link.drop(messages.OFFSET_FETCH, 1)
        crew.join("second")
        crew.feed_until(
            "both work on a slice",
            lambda: all(crew.log_of(name).first_in_slice for name in crew.members),
        )
        crew.drain()
        judge = crew.check()
        check(link.dropped == 1, "no OffsetFetch was lost")
        split_at = min(log.first_in_slice for log in crew.logs)
        whole = [one for one in judge.deliveries if one.begun > split_at and not one.slice]
        check(not whole, lambda: f"a member read the split partition whole: {whole[0]}; {crew.story()}")
        for name in list(crew.members):
            crew.leave(name)
