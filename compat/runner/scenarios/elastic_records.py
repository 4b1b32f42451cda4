"""What users ran into with the records themselves, where a partition is divided: writers that hash differently, large records,
long stretches of other members' records, every codec."""

import random
import re
import urllib.request

from ..clients import named
from ..context import Record
from ..shown import Shown
from ..worklog import LOG_BITS
from ..workers import SOON_SECONDS, Workers
from . import console
from .elastic import PLAIN
from .elastic_cases import RAW, several
from .elastic_users import FINE
from .records import TIME
from .registry import check, scenario

WRITERS = ("java-4.4", "librdkafka", "kafkajs")


@scenario("elastic-hashes", who=RAW, others=WRITERS, short=False, beyond_kafka=PLAIN)
def hashes(context):
    """Java, librdkafka and kafkajs write the same keys to twelve partitions, each by its own hash; six members: order holds for all."""
    crew, names = several(context, 6, partitions=12, record_us=2000)
    chosen = {}
    drivers = {name: context.driver_of(named(name)) for name in WRITERS}
    for name, driver in drivers.items():
        driver.call("producer_open", name="p", bootstrap=context.broker.bootstrap)
        # A key at a time: kafkajs says no more than where a partition's first record went.
        for number in range(100):
            key = f"k{number}"
            chosen[name, key] = crew.append([(key, 120, None)] * 80, producer="p", driver=driver)
    check(all(len(partitions) == 1 for partitions in chosen.values()), "records of one key and writer are in several partitions")
    moved = [number for number in range(100) if chosen["librdkafka", f"k{number}"] != chosen["java-4.4", f"k{number}"]]
    check(len(moved) > 50, f"librdkafka and Java differ only about the keys {moved}")
    # Members of one speed are done at about the same time, with nothing left that is worth a division: one of them is slow.
    crew.gather(*names[:-1])
    crew.join(names[-1], record_us=10_000)
    rows = [(f"k{number % 100}", 120, None) for number in range(8000)]
    more = lambda: crew.append(rows, producer="p", driver=drivers["java-4.4"])
    crew.feed_until("a partition is split", crew.moves, more)
    crew.drain()
    crew.check()


LARGE = 5_000_000
# Those of the case; the others read what is larger than their limit in `fetch-limit`.
FIVE = ("java-4.4", "librdkafka", "kafka-python-3", "kafkajs", "franz-go")


@scenario("elastic-large", who=FIVE, short=False, beyond_kafka=PLAIN)
def large(context):
    """Three records of 5 MB among small ones, and a fetch limit of 64 KB: two members read all of it."""
    crew = Workers(context, settings={"max_message_bytes": 6_000_000}, fetch_bytes=65_536)
    for key in ("k1", "k2", "large"):
        crew.write(4000)
        crew.append([(key, LARGE, 0)], max_bytes=8_000_000)
    crew.write(4000)
    crew.gather("first", "second")
    crew.until_shared("second")
    crew.drain()
    crew.check()
    check(crew.decisions("split", done=True), "no split in the log of decisions")


HOLE = 10_000
HOLE_SECONDS, FETCHES_MAX = 10, 200


def _fetches(context):
    """How many fetches the broker was asked for."""
    url = f"http://{context.broker.host}:{context.broker.port + 1}/metrics"
    with urllib.request.urlopen(url, timeout=10) as answer:
        found = re.search(r'anabranch_requests_total\{api="Fetch"\} (\d+)', answer.read().decode())
    return int(found.group(1)) if found else 0


@scenario("elastic-hole", who=FIVE, short=False, beyond_kafka=PLAIN)
def hole(context):
    """A member starts where 10 MB of another one's records follow: it is behind them at once, and does not ask again and again."""
    crew = Workers(context, record_us=1500)
    crew.write(HOLE, keys=1, size=1000)
    crew.write(2000, key_of=lambda number: f"behind{number % 100}")
    crew.join("first")
    crew.until_committed("first")
    before = _fetches(context)
    crew.join("second")
    behind = {(0, offset) for offset in range(HOLE, HOLE + 2000)}
    crew.until(HOLE_SECONDS, "what is behind the hole is done", lambda: behind <= crew.done())
    fetches = _fetches(context) - before
    context.log(f"{fetches} fetches")
    check(crew.judge().missing(), "the hole was worked off as soon as what is behind it")
    check(fetches < FETCHES_MAX, f"{fetches} fetches")
    crew.drain()
    crew.check()


def _odd(noise, number):
    """A record of whose bytes none can be guessed from another one's."""
    headers = [(f"h{at}", noise.randbytes(noise.randrange(20))) for at in range(number % 4)]
    key = b"k%d" % noise.randrange(200)
    return Record(noise.randbytes(noise.randrange(1, 300)), key, headers, TIME + number, partition=0)


@scenario("elastic-codecs", who=FIVE, beyond_kafka=PLAIN)
def codecs(context):
    """Each codec, in batches of many keys: two members have keys, values, headers and timestamps byte for byte."""
    topic = context.topic("shared", **FINE)
    group = Shown(context, topic, context.name("group"))
    console.enable(context, group.group)
    noise, sent = random.Random(21), []
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        for _ in range(10):
            rows = [_odd(noise, len(sent) + at) for at in range(100)]
            context.produce(topic, rows, compression=codec)
            sent += rows
    members = [context.consumer(name, group=group.group, topics=[topic], client_id=f"{group.group}-{name}") for name in ("m1", "m2")]
    came, sharing = {member.name: {} for member in members}, set()

    def all_came():
        for member in members:
            # A little at a time until both read a share, as if there were work to do: something has to be left to be divided.
            for record in member.take(limit=500 if len(sharing) == len(members) else 20):
                if record.offset >> LOG_BITS:
                    sharing.add(member.name)
                came[member.name][record.offset & (1 << LOG_BITS) - 1] = record
            member.commit_unless_overtaken()
        return len(set().union(*came.values())) == len(sent)

    context.until(SOON_SECONDS, "every record came", all_came)
    check(group.decisions("split", done=True) and len(sharing) == len(members), "the partition was not divided")
    can = context.client.can
    for offset, record in [row for rows in came.values() for row in rows.items()]:
        wanted, found = sent[offset].content(can), record.content(can)
        check(wanted == found, lambda: f"offset {offset}: wrote {str(wanted)[:300]}, read {str(found)[:300]}")
