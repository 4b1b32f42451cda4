"""Transactions: what readers get, fencing, and pipelines that copy each record exactly once."""

from collections import Counter
from itertools import pairwise

from ..clients import named
from ..context import Consumer, Context, Record
from ..driver import Driver
from ..errors import ClientError
from ..shown import Shown
from . import console
from .registry import check, scenario

# The clients whose drivers have the transactional operations.
WRITERS = ("librdkafka", "franz-go", "java-4.4", "java-3.9")
KEYS = 50
PLAIN = "Kafka gives a partition to one member"


class Writer:
    """A transactional producer inside a driver."""

    def __init__(self, context: Context, driver: Driver, name: str, transactional_id: str) -> None:
        self._driver, self._name = driver, name
        own_id = context.name(transactional_id)
        driver.call(
            "transactions_open", name=name, bootstrap=context.broker.bootstrap, transactional_id=own_id
        )

    def write(self, topic: str, *values: str, partitions: int = 1) -> None:
        """Begins a transaction, and writes the values to each partition."""
        records = [
            Record(value.encode(), b"k", partition=one).to_json()
            for one in range(partitions)
            for value in values
        ]
        self._driver.call("transaction_write", name=self._name, topic=topic, records=records)

    def end(self, commit: bool) -> None:
        """Commits or aborts."""
        self._driver.call("transaction_end", name=self._name, commit=commit)


def _expect(reader: Consumer, *values: str) -> None:
    got = [record.value.decode() for record in reader.take_exactly(len(values))]
    check(got == list(values), f"read {got}, not {list(values)}")


@scenario("transactions", who=WRITERS)
def transactions(context: Context) -> None:
    """A commit shows in all partitions, and a new producer aborts and fences the old one."""
    topic = context.topic(partitions=2)
    readers = [
        context.reader(f"c{one}", topic, partitions=(one,), isolation="read_committed") for one in range(2)
    ]
    old = Writer(context, context.driver, "old", "tx")
    old.write(topic, "a", "b", partitions=2)
    _expect(context.reader("dirty", topic, isolation="read_uncommitted"), "a", "b")
    _expect(readers[0])
    old.end(True)
    old.write(topic, "aborted", partitions=2)
    old.end(False)
    old.write(topic, "fenced", partitions=2)
    new = Writer(context, context.driver, "new", "tx")
    try:
        old.end(True)
        check(False, "a fenced producer has committed")
    except ClientError as error:
        check(error.code in (47, 90, -144), f"the fenced producer got {error}")
    new.write(topic, "c", partitions=2)
    new.end(True)
    for reader in readers:
        _expect(reader, "a", "b", "c")


@scenario("transactions-read", needs=("read_committed", "aborts"), others=("librdkafka",))
def read(context: Context) -> None:
    """A read_committed consumer gets the committed ones of interleaved transactions, from any offset."""
    topic = context.topic()
    driver = context.driver_of(named("librdkafka"))
    one, two = Writer(context, driver, "one", "one"), Writer(context, driver, "two", "two")
    for number in range(4):
        one.write(topic, f"one-{number}", f"one-{number}")
        two.write(topic, f"two-{number}")
        one.end(number % 2 == 1)
        two.end(number >= 2)
    committed = ("one-1", "one-1", "two-2", "one-3", "one-3", "two-3")
    _expect(context.reader("all", topic, isolation="read_committed"), *committed)
    if context.client.can("assign"):
        # Each turn takes five offsets: three records and two markers.
        places = list(zip((5, 6, 12, 15, 16, 17), committed, strict=True))
        for start in (1, 2) if context.short else range(1, 18):
            reader = context.reader(f"from-{start}", topic, start=start, isolation="read_committed")
            _expect(reader, *(value for offset, value in places if offset >= start))
            reader.close()


def _pipeline(
    context: Context, partitions: int, protocol: str, kills_broker: bool, is_split: bool = False
) -> None:
    source, sink = context.topic("source", partitions), context.topic("sink")
    count = 3_000 if context.short and not is_split else 6_000
    rows = [Record(b"%d" % n, b"%d" % (n % KEYS), partition=n % KEYS % partitions) for n in range(count)]
    context.produce(source, rows, idempotent=True)
    options = {
        "bootstrap": context.broker.bootstrap,
        "group": context.name("group"),
        "topic": source,
        "sink": sink,
    }
    if is_split:
        console.enable(context, options["group"])

    def start(name: str) -> Driver:
        driver = context.spawn()
        driver.call(
            "pipeline_start",
            transactional_id=context.name(name),
            protocol=protocol,
            record_us=2_000,
            **options,
        )
        return driver

    reader = context.reader("result", sink, isolation="read_committed")
    got: list[Record] = []

    def reach(records: int) -> None:
        def look() -> bool:
            try:
                got.extend(reader.take(100))
            except ClientError:
                if not kills_broker:
                    raise
            return len(got) >= records

        context.until(120, f"{records} records are copied", look)

    first = start("a")
    reach(count // 10)
    start("b")
    start("c")
    reach(count // 3)
    if is_split:
        shown = Shown(context, source, options["group"])
        context.until(30, "the partition is split before the kill", lambda: shown.holders() >= 2)
    if kills_broker:
        context.broker.kill()
        context.broker.start()
    else:
        first.kill()
        start("a")
    reach(count)
    got.extend(reader.take(500))
    copies = Counter(int(record.value) for record in got)
    wrong = {n: copies[n] for n in range(count) if copies[n] != 1}
    check(not wrong, f"{len(wrong)} records were not copied once: {list(wrong.items())[:10]}")
    last: dict[bytes, int] = {}
    for record in got:
        check(
            last.get(record.key, -1) < int(record.value),
            f"record {int(record.value)} is out of its key's order",
        )
        last[record.key] = int(record.value)
    turns = sum(one.headers != other.headers for one, other in pairwise(got))
    check(
        not is_split or turns > 20,
        f"the members took only {turns} turns, so they did not share the partition",
    )


@scenario("transactions-pipeline", who=WRITERS, short=False)
def pipeline(context: Context) -> None:
    """Members on one partition copy each record exactly once, while they join, abort and are killed."""
    _pipeline(context, 1, "classic", False)


@scenario("transactions-pipeline-kip848", who=("librdkafka", "java-4.4"), short=False, own_broker=True)
def pipeline_848(context: Context) -> None:
    """The same by KIP-848, on two partitions and through a kill of the broker."""
    _pipeline(context, 2, "consumer", True)


@scenario("transactions-pipeline-restart", who=WRITERS, short=False, own_broker=True)
def pipeline_restart(context: Context) -> None:
    """The same on two partitions through a kill of the broker."""
    _pipeline(context, 2, "classic", True)


@scenario("transactions-split", who=WRITERS, short=False, beyond_kafka=PLAIN)
def split(context: Context) -> None:
    """Members that share one partition copy each record exactly once, while they join, abort and die."""
    _pipeline(context, 1, "classic", False, is_split=True)


@scenario(
    "transactions-split-restart",
    who=("librdkafka", "java-4.4"),
    short=False,
    own_broker=True,
    beyond_kafka=PLAIN,
)
def split_restart(context: Context) -> None:
    """The same by KIP-848 and through a kill of the broker."""
    _pipeline(context, 1, "consumer", True, is_split=True)
