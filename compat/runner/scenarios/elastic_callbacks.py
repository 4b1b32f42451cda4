"""Applications that rely on the rebalance callbacks to learn that keys change owner."""

from typing import Any

from ..context import Context
from ..handovers import check_callbacks
from ..workers import BATCH, Workers
from .elastic import RECORDS, elastic
from .registry import check


def _until_batch(crew: Workers, name: str) -> None:
    """Waits until a member has processed as many records as a batch has."""
    crew.feed_until(f"{name} has processed {BATCH} records", lambda: crew.done_by(name) >= BATCH)


def _come_and_go(crew: Workers) -> None:
    """Moves keys to a newcomer and from a leaver, and back to a member that had them."""
    crew.write(RECORDS)
    # A key changes owner only if both members process it. So each processes a batch, which has all its keys,
    # before the next move.
    crew.gather("first")
    _until_batch(crew, "first")
    for newcomer in ("second", "third"):
        crew.join(newcomer)
        _until_batch(crew, newcomer)
    crew.leave("third")
    crew.spread(2)
    crew.drain()
    crew.check()
    changes = check_callbacks(crew.written, crew.logs)
    check(changes > 32, lambda: f"keys changed owner only {changes} times: {crew.story()}")


@elastic("key-cache", few=("librdkafka", "java-4.4"))
def key_cache(context: Context, **options: Any) -> None:
    """A cache by key that the callbacks clear is never stale: no key changes owner between them."""
    _come_and_go(Workers(context, **options))


@elastic("worker-queue", who=("librdkafka",), short=("-cooperative",))
def worker_queue(context: Context, **options: Any) -> None:
    """Members commit ahead of a worker's queue and drain it on revocation: each key stays in order."""
    _come_and_go(Workers(context, work={"queued": 5}, **options))
