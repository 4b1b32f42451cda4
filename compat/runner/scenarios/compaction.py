"""Compacted topics: a library reads batches that have lost records, and gets over the gaps between them."""

import struct
import time

from .. import messages
from ..clients import named
from ..context import Context, Record
from ..wire import Wire
from .registry import check, scenario
from .transactions import Writer

KEYS = 20
EAGER = {
    "cleanup_policy": "compact",
    "segment_ms": 100,
    "min_cleanable_dirty_ratio": 0,
    "delete_retention_ms": 100,
}
Entry = tuple[int, bytes, bytes | None]


def _stored(context: Context, topic: str) -> int:
    """Returns how many records the partition has, by the headers of its batches."""
    count = offset = 0
    with Wire(context.broker.host, context.broker.port) as wire:
        for _ in range(1_000):
            _, end, data = messages.fetch(wire, topic, 0, offset, version=10, wait_ms=0)
            while len(data) >= 61:
                base, length = struct.unpack_from(">qi", data)
                offset = base + struct.unpack_from(">i", data, 23)[0] + 1
                count += struct.unpack_from(">i", data, 57)[0]
                data = data[12 + length :]
            if offset >= end:
                break
    return count


def _write(
    context: Context, topic: str, pairs: list[tuple[bytes, bytes | None]], codec: str = "none"
) -> list[Entry]:
    places = context.produce(
        topic, [Record(value, key, partition=0) for key, value in pairs], compression=codec
    )
    return [(offset, key, value) for (_, offset), (key, value) in zip(places, pairs, strict=True)]


def _check_read(context: Context, topic: str, start: int | str, expected: list[Entry]) -> None:
    reader = context.reader(f"from-{start}", topic, start=start)
    found = [
        (record.offset, record.key, record.value or None) for record in reader.take_exactly(len(expected))
    ]
    reader.close()
    check(found == expected, f"from {start}: read {found}, expected {expected}")


@scenario("compaction-latest")
def latest(context: Context) -> None:
    """Latest values and tombstones stay at their offsets, in every codec; a reader may start in a gap."""
    can = context.client.can
    topic = context.topic(**{**EAGER, "delete_retention_ms": 3_600_000})
    written: list[Entry] = []
    for turn, codec in enumerate(["none", *filter(can, ("gzip", "snappy", "lz4", "zstd"))]):
        # Each batch loses its first and its last records, and keeps some in between.
        keys = [b"%d" % number for number in range(KEYS)]
        keys[KEYS // 2 : KEYS // 2] = [b"only-%d" % turn, b"0", b"also-%d" % turn]
        written += _write(context, topic, [(key, b"value %d of " % turn * 20 + key) for key in keys], codec)
    written += _write(context, topic, [(b"3", None)] if can("null_value") else [(b"3", b"again")])
    # Kafka rolls its active segment only for a later record.
    time.sleep(0.3)
    written += _write(context, topic, [(b"last", b"value")])
    table = {key: (offset, key, value) for offset, key, value in written}
    expected = sorted(table.values())
    context.until(30, "the topic is compacted", lambda: _stored(context, topic) == len(expected))
    _check_read(context, topic, "earliest", expected)
    if can("assign"):
        gap = expected[1][0] + 1
        _check_read(context, topic, gap, [entry for entry in expected if entry[0] >= gap])


@scenario(
    "compaction-ends-in-tombstone", needs=("null_value",), beyond_kafka="it never compacts the active segment"
)
def ends_in_tombstone(context: Context) -> None:
    """An expired tombstone stays while it is the last record, so that a reader gets to the end offset."""
    topic = context.topic(**EAGER)
    written = _write(context, topic, [(b"a", b"1"), (b"b", b"1"), (b"c", b"1"), (b"b", None), (b"c", None)])
    context.until(30, "the first tombstone has expired", lambda: _stored(context, topic) == 2)
    _check_read(context, topic, "earliest", [written[0], written[-1]])
    if context.client.can("assign") and not context.short:
        for start in range(1, len(written)):
            _check_read(context, topic, start, [written[-1]])


@scenario(
    "compaction-transactions",
    needs=("read_committed", "aborts"),
    others=("librdkafka",),
    beyond_kafka="it never compacts the active segment, and keeps markers longer",
)
def transactions(context: Context) -> None:
    """An aborted value replaces no committed one, and a reader gets past a marker whose records are gone."""
    topic = context.topic(**EAGER)
    writer = Writer(context, context.driver_of(named("librdkafka")), "writer", "tx")
    for value, commit in [("first", True), ("lost", False), ("kept", True), ("aborted", False)]:
        writer.write(topic, value)
        writer.end(commit)
    context.until(30, "one value and the last marker are left", lambda: _stored(context, topic) == 2)
    reader = context.reader("all", topic, isolation="read_committed")
    check([record.value for record in reader.take_exactly(1)] == [b"kept"], "not the committed value")
    # After the value come its marker, an aborted record and that one's marker.
    starts = (5, 6, 7) if context.client.can("assign") and not context.short else ()
    late = [context.reader(f"from-{at}", topic, start=at, isolation="read_committed") for at in starts]
    writer.write(topic, "later")
    writer.end(True)
    for one in [reader, *late]:
        check([record.value for record in one.take_exactly(1)] == [b"later"], "not the next committed value")
