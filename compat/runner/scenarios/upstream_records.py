"""What happens to a log in Kafka, behind the back of a node and its cache."""

import time

from .. import direct, messages
from ..clients import named
from ..context import Consumer, Context, Record
from ..driver import Driver
from ..workers import FENCED_SECONDS, SOON_SECONDS, Workers
from ..worklog import Judge, head
from .registry import check, scenario

RECORDS, KEYS = 20_000, 64
TRANSACTION_RECORDS = 500
OFFSET_OUT_OF_RANGE = 1
Row = tuple[int, bytes]


def _crew(context: Context, **options: str) -> Workers:
    eager = {"assignor": context.client.eager} if context.client.eager else {}
    return direct.workers(context, **eager, **options)


def _read(reader: Consumer, count: int) -> list[Row]:
    """Returns the offsets and values of exactly so many records, and closes the reader."""
    rows = [(record.offset, record.value) for record in reader.take_exactly(count, FENCED_SECONDS)]
    reader.close()
    return rows


def _check_same(what: str, got: list[Row], expected: list[Row]) -> None:
    wrong = next(((one, other) for one, other in zip(got, expected, strict=True) if one != other), None)
    check(wrong is None, f"{what}: (read, expected) = {wrong}")


class Transactions:
    """Two producers in Kafka whose transactions overlap."""

    def __init__(self, context: Context, topic: str) -> None:
        self.driver: Driver = context.driver_of(named("librdkafka"))
        self._topic, self.count, self.committed = topic, 0, 0
        for name in ("one", "two"):
            self.driver.call(
                "transactions_open",
                name=name,
                bootstrap=context.broker.cluster.bootstrap,
                transactional_id=context.name(name),
            )

    def write(self, name: str) -> None:
        """Begins a transaction, and writes its records."""
        rows = [(f"k{n % KEYS}", n) for n in range(self.count, self.count + TRANSACTION_RECORDS)]
        records = [Record(f"{head(*row)}|".encode(), row[0].encode(), partition=0).to_json() for row in rows]
        self.driver.call("transaction_write", name=name, topic=self._topic, records=records)
        self.count += TRANSACTION_RECORDS

    def end(self, name: str, commit: bool) -> None:
        """Commits or aborts."""
        self.driver.call("transaction_end", name=name, commit=commit)
        self.committed += commit * TRANSACTION_RECORDS


@scenario("upstream-aborted", needs=("shares", "read_committed", "aborts"), others=("librdkafka",))
def aborted(context: Context) -> None:
    """Plain readers get what Kafka gives them; slices hold no aborted record, and none of an open one."""
    crew = _crew(context, isolation="read_committed")
    writers = Transactions(context, crew.topic)
    for turn in range(30):
        writers.write("one")
        writers.write("two")
        writers.end("one", turn % 3 != 0)
        writers.end("two", turn % 4 != 1)

    def in_kafka(isolation: str, count: int, start: int = -2) -> list[Row]:
        options = {"assign": [[crew.topic, 0, start]], "isolation": isolation}
        return _read(direct.directly(context).consumer("kafka", writers.driver, **options), count)

    def expect(rows: list[Row]) -> None:
        for offset, value in rows:
            key, number = value.decode().rstrip("|").split(":")
            crew.written[0, offset] = (key, int(number))

    committed = in_kafka("read_committed", writers.committed)
    everything = in_kafka("read_uncommitted", writers.count)
    for isolation, rows in (("read_committed", committed), ("read_uncommitted", everything)):
        reader = context.reader(isolation, crew.topic, isolation=isolation)
        _check_same(isolation, _read(reader, len(rows)), rows)
    if context.client.can("assign"):
        # In the middle of an aborted transaction, which Kafka names although it began earlier.
        start = everything[6 * TRANSACTION_RECORDS + 7][0]
        rows = [row for row in committed if row[0] >= start]
        reader = context.reader("inside", crew.topic, start=start, isolation="read_committed")
        _check_same(f"from {start}", _read(reader, len(rows)), rows)

    expect(committed)
    crew.gather("first", "second")
    crew.until_shared("second")
    crew.drain()

    # A committed transaction behind an open one is not readable yet.
    writers.write("one")
    writers.write("two")
    writers.end("two", True)
    context.stays(2, "no work behind an open transaction", lambda: len(crew.done()) == len(committed))
    writers.end("one", False)
    expect(in_kafka("read_committed", TRANSACTION_RECORDS, committed[-1][0] + 1))
    crew.drain()
    crew.check()
    check(crew.log_of("second").first_in_slice, "the second member has worked on no slice")


@scenario("upstream-recreated", needs=("shares",))
def recreated(context: Context) -> None:
    """A topic is deleted and created again: nothing of the old one is read, or skips records of the new."""
    old = _crew(context)
    old.write(RECORDS)
    old.gather("first", "second")
    old.until_committed("second")
    old.leave("first")
    old.leave("second")
    context.broker.cluster.delete_topic(old.topic)
    # The same names of topic and group, with other keys.
    new = _crew(context)
    new.write(RECORDS, key_of=lambda number: f"new{number % KEYS}")
    rows = _read(context.reader("plain", new.topic), RECORDS)
    heads = [(offset, value.split(b"|")[0]) for offset, value in rows]
    _check_same("plain", heads, [(place[1], head(*one).encode()) for place, one in new.written.items()])
    new.gather("third", "fourth")
    new.until_shared("fourth")
    new.drain()
    new.check()


@scenario("upstream-deleted-records", needs=("shares",))
def deleted_records(context: Context) -> None:
    """Records are deleted in mid-split: the members do the rest, and the cache serves none of them."""
    crew = _crew(context)
    crew.write(2 * RECORDS)
    crew.gather("first", "second")
    crew.until_committed("second")
    context.broker.cluster.delete_records(crew.topic, RECORDS)
    begun, wire = time.monotonic(), context.wire()
    crew.until(
        SOON_SECONDS,
        "a fetch of a deleted record is out of range",
        lambda: messages.fetch(wire, crew.topic, 0, 0, wait_ms=0)[0] == OFFSET_OUT_OF_RANGE,
    )
    context.log(f"deleted records were served for {time.monotonic() - begun:.1f} s")
    error, _, start = messages.list_offset(wire, crew.topic, 0, -2)
    check((error, start) == (0, RECORDS), f"the log starts at {start}, error {error}")
    crew.hurry()
    rest = {place for place in crew.written if place[1] >= RECORDS}
    crew.until(FENCED_SECONDS, "the other records are worked on", lambda: rest <= crew.done())
    # Members may have had deleted records in hand.
    Judge({place: crew.written[place] for place in crew.done()}, crew.logs).check()
    rows = _read(context.reader("plain", crew.topic), RECORDS)
    check([row[0] for row in rows] == list(range(RECORDS, 2 * RECORDS)), f"a reader began at {rows[0][0]}")
