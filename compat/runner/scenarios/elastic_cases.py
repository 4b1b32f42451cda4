"""Divided groups of several libraries, with strangers in them, with hot keys, and under Kafka's own tools."""

from ..clients import named
from ..context import Record
from ..workers import FENCED_SECONDS, SOON_SECONDS, Workers
from . import tools
from .elastic import PLAIN, RECORDS
from .registry import check, scenario

RAW = ("raw",)
MIXED = ("librdkafka", "java-4.4", "kafkajs")


def several(context, count, **options):
    """A group of librdkafka's members in one process, and the names of so many."""
    return Workers(context, client=named("librdkafka"), **options), [f"m{number}" for number in range(1, count + 1)]


@scenario("elastic-mixed", who=RAW, others=(*MIXED, "aiokafka"), beyond_kafka=PLAIN)
def mixed(context):
    """Three libraries divide a partition; a member of an unknown one joins: the slices merge at a known one, and the reason is shown."""
    crew = Workers(context)
    crew.write(30_000)
    for name in MIXED:
        client = named(name)
        crew.join(name, driver=context.driver_of(client), client=client)
        crew.until_committed(name, FENCED_SECONDS)
    crew.spread(3)
    stranger = named("aiokafka")
    # Without a client id of its own making it is known to nobody.
    crew.join("stranger", driver=context.driver_of(stranger), client=stranger, client_id="somebody")
    crew.until(FENCED_SECONDS, "the group is not divided any further", lambda: not crew.shown()["elastic"]["eligible"])
    reason = crew.shown()["elastic"]["reason"]
    check("does not say what it is" in reason and "--accept client" in reason, f"the reason is said to be {reason!r}")
    splits = lambda: len(crew.decisions("split", done=True) + crew.decisions("steal", done=True))
    before = splits()
    crew.feed_until("the slices merge", lambda: crew.holders() == 1)
    crew.drain()
    crew.check()
    check(splits() == before, lambda: f"split after the stranger came: {crew.story()}")
    check(crew.done_by("stranger") == 0, "the stranger was given records")


@scenario("elastic-unfit", who=("platformatic",), beyond_kafka=PLAIN)
def unfit(context):
    """A library that is known not to go well with shares: its group stays plain, works as on Kafka, and says why."""
    crew = Workers(context)
    # The backlog comes after the rebalance: this library goes on committing a partition that it has lost, also on Kafka.
    crew.write(100)
    crew.join("first")
    crew.until(SOON_SECONDS, "the first records are done", lambda: len(crew.done()) == 100)
    crew.join("second")
    crew.until(SOON_SECONDS, "both are in the group", lambda: _is_stable(crew, 2))
    crew.write(RECORDS)
    crew.drain()
    check(not crew.moves(), lambda: f"divided: {crew.story()}")
    reason = crew.shown()["elastic"]["reason"]
    check("after it has given it up" in (reason or ""), f"the reason is said to be {reason!r}")


def _is_stable(crew, members):
    shown = crew.shown()
    return shown["state"] == "Stable" and len(shown["members"]) == members


@scenario("elastic-hot-key", who=RAW, others=("librdkafka",), beyond_kafka=PLAIN)
def hot_key(context):
    """Nine of ten records have one key, four members: that key stands alone and is named, the other keys do not wait for it."""
    # These members commit after the work. Unless that is declared, the key of the last commit stays beside the hot one.
    crew, names = several(context, 4, settings={"elastic_commit_evidence": "latest"})
    crew.write(RECORDS, key_of=lambda number: "hot" if number % 10 else f"k{number // 10 % 200}")
    crew.gather(*names)
    others = {place for place, (key, _) in crew.written.items() if key != "hot"}
    crew.until(SOON_SECONDS, "the other keys are done", lambda: others <= crew.done())
    check(crew.judge().missing(), "the hot key was done as soon as all others")
    crew.until(SOON_SECONDS, "the hot key is named", lambda: any(row["reason"] == "hot-key" for row in crew.decisions()))
    check(crew.moves() <= 10, lambda: f"{crew.moves()} moves: {crew.story()}")
    crew.drain()
    crew.check()


@scenario("elastic-one-key", who=RAW, others=("librdkafka",), beyond_kafka=PLAIN)
def one_key(context):
    """All records have one key, three members: two have nothing to do and stay calm; nothing is divided again and again."""
    crew, names = several(context, 3)
    crew.write(RECORDS, keys=1)
    for name in names:
        crew.join(name)
    crew.drain()
    crew.check()
    workers = [log.member for log in crew.logs if log.deliveries]
    check(crew.moves() <= 3, lambda: f"{crew.moves()} moves: {crew.story()}")
    context.log(f"worked: {workers}")


@scenario("elastic-few-keys", who=RAW, others=("librdkafka",), beyond_kafka=PLAIN)
def few_keys(context):
    """Three keys; a slow member gets two, in a share of two slots: the other takes one of them when it is done with its own."""
    # These members commit after the work. Unless that is declared, the owner also keeps the key of its last commit.
    crew, names = several(context, 1, assignor="cooperative-sticky", settings={"elastic_commit_evidence": "latest"})
    crew.write(RECORDS, key_of=lambda number: "most" if number % 50 == 0 else ("most", "b", "c")[number % 3])
    crew.gather(*names)
    crew.join("slow", record_us=5000)
    crew.until_begun("slow")
    crew.hurry()
    crew.until(SOON_SECONDS, "a key is taken from the slow member", lambda: crew.decisions("steal", done=True))
    crew.leave("slow")
    crew.drain()
    crew.check()


@scenario("elastic-own-assignor", who=("java-4.4",), beyond_kafka=PLAIN)
def own_assignor(context):
    """An assignor that the broker does not know, without user data: it assigns, as on Kafka, and the group is not split."""
    _plain(context, "own-silent", [0, 2])


@scenario("elastic-client-led", who=("java-4.4",), beyond_kafka=PLAIN)
def client_led(context):
    """An assignor with data of its own: a client deals the partitions, the group stays plain and works as on Kafka."""
    _plain(context, "own", [0, 2])


def _plain(context, assignor, shares):
    """Two members with an assignor of their own, which are to hold so many partitions, work off one of two."""
    crew = Workers(context, partitions=2, assignor=assignor)
    crew.write(RECORDS // 2)
    crew.gather("first", "second")
    crew.until(SOON_SECONDS, f"members hold {shares} partitions", lambda: _held(crew) == shares)
    crew.drain()
    crew.check()
    check(not crew.moves(), lambda: f"divided: {crew.story()}")
    return crew


def _held(crew):
    """How many partitions each member has, the least first."""
    for member in crew.members.values():
        member.take()
    return sorted(len(member.assignment) for member in crew.members.values())


@scenario("elastic-reset", who=("kafka-tools",), others=("librdkafka",), beyond_kafka=PLAIN)
def reset(context):
    """kafka-consumer-groups on a divided group: lag is exact; a reset is refused while members live, and ends the division after that."""
    crew, names = several(context, 2)
    crew.write(RECORDS)
    crew.gather(*names)
    crew.spread(2)
    crew.until_committed("m2")
    _described(crew)
    ask = ["groups", "--reset-offsets", "--group", crew.group, "--topic", crew.topic, "--to-offset", "5000", "--execute"]
    said = tools.run(context, *ask)
    check("can only be reset if the group" in said, f"a reset of a group with members: {said}")
    for name in names:
        crew.leave(name)
    check(crew.shares() or crew.shown()["partitions"], "the group is gone")
    tools.run(context, *ask)
    crew.begin_at(5000)
    crew.join("m3")
    crew.drain()
    judge = crew.check()
    check(judge.deliveries[0].offset == 5000, f"went on with {judge.deliveries[0]}")


def _described(crew):
    """What the tool says of a group at work: offsets of the log, and as lag what lies between them."""
    committed = lambda: crew.shown()["partitions"][0]["committed"]
    before = committed()
    said = tools.run(crew.context, "groups", "--describe", "--group", crew.group)
    after = committed()
    rows = [row.split() for row in said.splitlines() if row.startswith(crew.group)]
    check(rows, f"described as {said}")
    for row in rows:
        current, end, lag = map(int, row[3:6])
        check(before <= current <= after, f"{current} is committed, which went from {before} to {after}: {said}")
        check(end == len(crew.written) and lag == end - current >= 0, f"described as {said}")


@scenario("elastic-writers", who=RAW, others=("librdkafka", "java-4.4"), beyond_kafka=PLAIN)
def writers(context):
    """Two libraries write the same keys, each with its own hash: the broker's own divides, so that order holds for both."""
    # One member more than partitions: a steal at the end of so short a backlog would not pay for its revocations.
    crew, names = several(context, 5, partitions=4, record_us=1000)
    drivers = [context.driver_of(named(name)) for name in ("librdkafka", "java-4.4")]

    def more() -> None:
        for driver in drivers:
            records = [Record(b"-|%d" % number, b"k%d" % (number % 100)) for number in range(6000)]
            # Where it wants: what was written is known by the place that was acknowledged alone.
            for number, (partition, offset) in enumerate(context.produce(crew.topic, records, driver=driver)):
                crew.written[(partition, offset)] = (f"k{number % 100}", None)
        _number(crew)

    more()
    crew.gather(*names)
    crew.feed_until("a partition is split", crew.moves, more, 6000)
    crew.drain()
    crew.check()


def _number(crew):
    """Numbers the records of each key in each partition in the order in which they lie there."""
    seqs = {}
    for place in sorted(crew.written):
        key, _ = crew.written[place]
        seq = seqs.get((place[0], key), 0)
        seqs[(place[0], key)] = seq + 1
        crew.written[place] = (key, seq)
