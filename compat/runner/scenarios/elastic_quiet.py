"""A split of one partition, and the other partitions of the members that help."""

from ..context import Context
from ..workers import BATCH, FENCED_SECONDS, Workers, now_us
from .elastic import elastic
from .registry import check

RECORD_US = 5_000
BACKLOG = 20_000
# A wait is counted in the records that the member works on meanwhile, so that a slow machine does not matter.
# These are 7.5 s of work. A slice has several times as many.
OVERTAKING_MAX = 1_500
QUIET = 1
PROBES = 2


def _overtaking(crew: Workers, place: tuple[int, int], since_us: int) -> int:
    """Returns how many records were begun from `since_us` on before the one at `place`, by its member.

    Until that record is done, it is the count of the member that has begun fewest.
    """
    crew.read()
    counts = []
    for log in crew.logs:
        later = [one.place for one in log.deliveries if one.begun >= since_us]
        if place in later:
            return later.index(place)
        counts.append(len(later))
    return min(counts)


def _probe(crew: Workers) -> int:
    """Writes a record to the quiet partition, and returns how many others overtake it."""
    crew.append([("quiet", 120, QUIET)])
    written_us = now_us()
    place = max(place for place in crew.written if place[0] == QUIET)

    def is_decided() -> bool:
        return place in crew.done() or _overtaking(crew, place, written_us) > OVERTAKING_MAX

    crew.until(FENCED_SECONDS, "the quiet partition's record is worked on", is_decided)
    return _overtaking(crew, place, written_us)


@elastic("quiet-partition", variants=("", "-kip848"))
def quiet_partition(context: Context, **options: str) -> None:
    """A member that helps with the backlog of one partition still gets to the records of its own soon."""
    crew = Workers(context, partitions=2, **options)
    crew.slow_down(RECORD_US)
    crew.append([("quiet", 120, QUIET)])
    crew.join("first")
    crew.until_begun("first")
    crew.join("second")
    crew.write(BACKLOG, keys=1_000)

    def is_helped() -> bool:
        crew.read()
        return all(sum(one.slice > 0 for one in log.deliveries) >= BATCH for log in crew.logs)

    crew.until(FENCED_SECONDS, "both members work on slices", is_helped)
    overtaking = max(_probe(crew) for _ in range(PROBES))
    check(overtaking <= OVERTAKING_MAX, f"a record of the quiet partition waited for {overtaking} others")
    check(len(crew.done()) < BACKLOG, "the backlog has ended before the quiet partition was watched")
    crew.drain()
    crew.check()
