"""Groups that divide a partition, with each client library as it is.

Members work by themselves and write down what they do; see workers.py. Every scenario ends with the same check of what was
written down, and proves from the broker's own interface that the partition was divided.
"""

import time

from ..workers import BATCH, FENCED_SECONDS, SOON_SECONDS, Workers
from .. import messages
from . import console
from .groups import resubscribe
from .registry import check, scenario

PLAIN = "a real Kafka does not divide a partition"
PROTOCOLS = {"": {}, "-cooperative": {"assignor": "cooperative-sticky"}, "-kip848": {"protocol": "consumer"}}
NEEDS = {"": ("shares",), "-cooperative": ("shares", "cooperative"), "-kip848": ("shares", "kip848")}
RECORDS = 20_000


def _family(context, variant):
    """The options that make members of a variant."""
    if variant == "" and context.client.eager:
        return {"assignor": context.client.eager}
    return PROTOCOLS[variant]


def elastic(name, variants=("", "-cooperative", "-kip848"), short=("", "-cooperative", "-kip848"), few=True, seamless=False, **details):
    """Declares a scenario for each way in which a library can be a member; `short` are those that every run has, with the clients
    `few` if they are named. With `seamless` its members get that option, and its name says so."""

    def register(run):
        for variant in variants:

            def one(context, variant=variant):
                run(context, **_family(context, variant), **({"seamless": True} if seamless else {}))

            how = {"": "classic, eager", "-cooperative": "classic, cooperative", "-kip848": "KIP-848"}[variant]
            handover = "-seamless" if seamless else ""
            one.__doc__ = f"{run.__doc__.split(chr(10))[0]} ({how}{', seamless' if seamless else ''})"
            scenario(f"elastic-{name}{handover}{variant}", needs=NEEDS[variant], short=variant in short and few, beyond_kafka=PLAIN, **details)(one)
        return run

    return register


@elastic("resubscribe", variants=("-cooperative",), who=("librdkafka",))
def resubscribe_while_split(context, **options):
    """A member of a split group that changes its subscription gets the new topic, and the other one its slots."""
    crew = Workers(context, **options)
    crew.write(RECORDS)
    crew.gather("first", "second")
    crew.until_shared("second")
    resubscribe(context, crew.members["second"])
    crew.drain()
    crew.check()


@elastic("split", variants=("-cooperative", "-kip848"), seamless=True)
@elastic("split")
def split(context, **options):
    """A member joins while another works off a backlog in one partition; where members are not eager, a third one, too: all work."""
    quiet = options.get("assignor") == "cooperative-sticky" or "protocol" in options
    crew = Workers(context, **options)
    crew.write(RECORDS)
    crew.gather("first", "second")
    crew.until_shared("second")
    if quiet:
        crew.join("third")
        crew.feed_until("third at work", lambda: crew.done_by("third"))
    crew.feed_until(f"second has worked on {RECORDS // 10} records", lambda: crew.done_by("second") > RECORDS // 10)
    crew.drain()
    crew.check()
    check(crew.decisions("split", done=True), "no split in the log of decisions")
    if quiet:
        (_undisturbed if crew.seamless else _only_those_involved)(crew)


def _undisturbed(crew):
    """Nobody had to give anything up for the third member, nor later, unless a decision says so: who is done may take from a share of
    which most was handed out."""
    begun = crew.log_of("third").deliveries[0].begun
    announced = [row for row in crew.decisions(done=True) if "is revoked from its owner" in row["text"]]
    given_up = [(moment, log.member) for log in crew.logs for moment in log.given_up if log.first_in_slice and moment > log.first_in_slice]
    for_third = [member for moment, member in given_up if moment < begun]
    check(not for_third, lambda: f"{for_third} had to give up their shares for the third member: {crew.story()}")
    check(len(given_up) <= len(announced), lambda: f"given up {len(given_up)} times, decided {len(announced)}: {crew.story()}")


def _only_those_involved(crew):
    """One member at most had the partition revoked for the third, and later only the sources and receivers of steals."""
    begun = crew.log_of("third").deliveries[0].begun
    given_up = [moment for log in crew.logs for moment in log.given_up if log.first_in_slice and moment > log.first_in_slice]
    steals = crew.decisions("steal", done=True)
    # A third member that starts slowly can get its first record after a steal has begun.
    until = min([begun, *(row["time_ms"] * 1000 for row in steals)])
    check(sum(moment < until for moment in given_up) <= 1, lambda: f"both were revoked for the third member: {crew.story()}")
    involved = 1 + sum(1 + len(row["to"]) for row in steals)
    check(len(given_up) <= involved, lambda: f"revoked {len(given_up)} times, decided {involved}: {crew.story()}")


def _two(context, **options):
    """Two members that share, the second in a process of its own, which may be killed."""
    crew = Workers(context, **options)
    crew.write(RECORDS)
    crew.gather("first")
    victim = context.spawn()
    crew.join("second", driver=victim)
    crew.spread(2)
    crew.until_committed("second")
    return crew, victim


@elastic("grow", short=(), seamless=True)
@elastic("grow", short=("",))
def grow(context, **options):
    """One member, then three more at once: a cut in four; they leave one by one, and what they had flows to the others."""
    count = 4 if context.short else 8
    crew = Workers(context, **options)
    crew.write(30_000 if context.short else 100_000)
    names = [f"m{number}" for number in range(2, count + 1)]
    # Where to begin is the group's matter, never again the reset policy's.
    crew.gather("m1", *names, reset="latest")
    crew.spread(count)
    crew.until_begun(*names)
    for left, name in enumerate(names):
        crew.leave(name)
        crew.spread(count - 1 - left)
    # Most of it is left to one member.
    crew.drain(90)
    crew.check()
    kinds = {row["kind"] for row in crew.decisions(done=True)}
    check("split" in kinds, f"decisions {kinds}")


@elastic("stream", few=("java-4.4", "sarama"))
def stream(context, **options):
    """Records keep coming while members join, share, and leave: each comes to somebody, in order, and no offset is out of range."""
    crew = Workers(context, **_no_reset(context), **options)
    crew.write(12_000)
    # Who has no reset policy begins where the group says.
    console.run(context, "group", "reset", crew.group, "--topic", crew.topic, "--to-earliest", "--execute")
    with crew.writing(1_000):
        crew.gather("m1", "m2", "m3")
        crew.spread(3)
        crew.until_begun("m2", "m3")
        crew.leave("m2")
        crew.join("m4")
        crew.until_begun("m4", seconds=FENCED_SECONDS)
        crew.leave("m1")
        crew.spread(2)
        crew.hurry()
        crew.until(FENCED_SECONDS, "the members have caught up", lambda: len(crew.written) - len(crew.done()) < 1_000)
    crew.drain()
    crew.check()
    check(crew.decisions("split", done=True), "no split in the log of decisions")
    lost = [(log.member, what) for log in crew.logs for _, what in log.failures if not what.startswith("commit")]
    check(not lost, f"members could not read on: {lost[:3]}")


@elastic("steal", variants=("",), few=("librdkafka", "kafkajs"), seamless=True)
@elastic("steal", variants=("",), few=("librdkafka", "kafkajs"))
def steal(context, **options):
    """One member is slow, the other quick: who is done with its share takes from the other's, and each key stays in order."""
    crew = Workers(context, **options)
    crew.write(RECORDS)
    # The quick member's first slice is too short to show its speed, so a steal may give it only half of what is left.
    # This one is slow enough for that half to be a sixth of all records.
    crew.join("slow", record_us=3000)
    crew.until_committed("slow")
    # Through a node it is quick only after the split: with the whole partition from Kafka's assignor it would need no help.
    crew.join("quick", record_us=100 if context.broker.has_log else None)
    crew.until_shared("quick")
    crew.hurry()
    crew.feed_until("keys are taken from the slow member", lambda: crew.decisions("steal", done=True))
    crew.drain()
    crew.check()
    check(crew.done_by("quick") > 0.6 * RECORDS, f"the quick member had only {crew.done_by('quick')} records")


@elastic("rewind", variants=("",), few=("java-3.9", "franz-go"))
def rewind(context, **options):
    """A divided group is reset: refused while members live, as Kafka does it; once they have left, another member goes on from there."""
    crew = Workers(context, **options)
    crew.write(RECORDS)
    crew.gather("first", "second")
    crew.spread(2)
    ask = ["group", "reset", crew.group, "--topic", crew.topic, "--to-offset", "5000", "--execute"]
    console.run(context, *ask, fails=1)
    said = messages.offset_commit(context.wire(), crew.group, [(crew.topic, 0, 5000, "")])
    check(said == [(0, 25)], f"a commit of somebody who is no member: {said}")
    crew.leave("first")
    crew.leave("second")
    console.run(context, *ask)
    crew.begin_at(5000)
    crew.join("third")
    crew.drain()
    judge = crew.check()
    check(judge.deliveries[0].offset == 5000, f"went on with {judge.deliveries[0]}")


def _no_reset(context):
    """The option of members that stop when their offset is out of range, for libraries that can."""
    return {"reset": "none"} if context.client.can("no_reset") else {}


SESSION = {
    "group.min.session.timeout.ms": "3000",
    "group.consumer.min.session.timeout.ms": "4000",
    "group.consumer.session.timeout.ms": "4000",
}
SESSION_MS = 4000


@elastic("death", short=("", "-kip848"), settings=SESSION)
def death(context, **options):
    """A member's process is killed in the middle of its share: the other goes on where its commits ended."""
    crew, victim = _two(context, session_ms=SESSION_MS, **options)
    victim.kill()
    crew.lose("second")
    crew.drain(SESSION_MS / 1000 + 20)
    crew.check()


@elastic("pause", short=(), settings=SESSION)
def pause(context, **options):
    """A member's process stands still past its session, is expelled, and comes back: nothing is lost, its late work has no effect."""
    crew, victim = _two(context, session_ms=SESSION_MS, **options)
    crew.stop("second", victim)
    crew.spread(1)
    crew.go_on(victim)
    crew.drain()
    crew.check()


# Its owners stand still while a third member starts.
KILL_SESSIONS = {"group.consumer.session.timeout.ms": "20000"}


@elastic("broker-kill", short=("",), settings=KILL_SESSIONS, seamless=True)
@elastic("broker-kill", short=("", "-kip848"), settings=KILL_SESSIONS)
def broker_kill(context, **options):
    """The broker is killed in the phases of a division, and comes back: what was committed stays so, each key in order."""
    # Kafka's coordinator goes on while a node is down, and the next one takes 6 s to own the shard: sessions must outlast that.
    crew = Workers(context, session_ms=10_000 if context.broker.has_log else 20_000, **options)
    if not context.broker.has_log:
        context.broker.cluster.configure_group(crew.group, {"consumer.session.timeout.ms": "20000"})
    crew.write(30_000)
    owners = context.spawn()
    crew.join("first", driver=owners)
    crew.until_committed("first")
    begun = time.monotonic()
    crew.join("second", driver=owners)
    # A librdkafka consumer that loses its only broker before its first JoinGroup may stay away for over a minute.
    crew.until(SOON_SECONDS, "the second has joined", lambda: len(crew.shown()["members"]) == 2)
    # At once: somewhere between the join and the first division.
    _kill(crew)
    crew.until_begun("second", seconds=FENCED_SECONDS)
    crew.spread(2)
    # The broker revokes nothing from owners that it has not seen at work since its start: they may have paused.
    before = _positions(crew)
    crew.until(SOON_SECONDS, "both owners commit again", lambda: len(_positions(crew) - before) == 2)
    # A heartbeat or two commits would end the move sooner than anybody can look and kill: so the owners stand still meanwhile.
    crew.until(SOON_SECONDS, "the owners stand still with records in hand", lambda: _stop_at_work(crew, owners))
    crew.join("third")
    moved = crew.until(FENCED_SECONDS, "slots are on their way", crew.under_way)[-1]
    _kill(crew)
    owners.resume()
    crew.until_begun("third", seconds=FENCED_SECONDS)
    _kill(crew)
    context.log(f"three kills within {time.monotonic() - begun:.1f} s")
    ended = next((row["result"] for row in crew.decisions() if row["seq"] == moved["seq"]), "nothing any more")
    check(ended == "overtaken", f"the second kill was to meet slots on their way; of {moved['text']} it says {ended}")
    crew.drain()
    crew.check()
    check(crew.decisions("split", done=True), "no split in the log of decisions")


def _positions(crew: Workers) -> set[tuple[str, int]]:
    """Returns each slice holder with its position."""
    return {(member, shares[0]["position"]) for member, shares in crew.shares().items()}


def _stop_at_work(crew, owners):
    """Stops the process of the members if each has a batch in hand. One that has only just got its share has none, and its slots
    would leave without a fence."""

    def at_work():
        handed = [sum(share["handed_out"] for share in shares) for shares in crew.shares().values()]
        return len(handed) == 2 and min(handed) >= BATCH and not crew.under_way()

    if not at_work():
        return False
    owners.pause()
    if at_work():
        return True
    owners.resume()
    return False


def _kill(crew):
    crew.context.broker.kill()
    crew.context.broker.start()
    # What was searched in vain between two records of a share is not durable: outsiders may see an offset before that gap.
    crew.forget_committed()


@elastic("rolling", variants=("", "-cooperative"), short=())
def rolling(context, **options):
    """Three members are restarted one after the other while they share: each time what one had flows to the others and back."""
    crew = Workers(context, **options)
    crew.write(60_000)
    crew.gather("m1", "m2", "m3")
    crew.spread(3)
    for number, name in enumerate(("m1", "m2", "m3")):
        crew.leave(name)
        crew.spread(2)
        crew.join(f"n{number}")
        crew.spread(3)
    crew.drain()
    crew.check()


@scenario("elastic-rolling-static", needs=("shares", "static"), beyond_kafka=PLAIN, short=False)
def rolling_static(context):
    """Static members are restarted one after the other: each finds its share again, and nothing is divided anew."""
    crew = Workers(context, session_ms=30_000, **_family(context, ""))
    # A member that has caught up would take keys from the others, so the backlog must outlast six starts of a process.
    crew.write(5 * RECORDS)
    drivers = {}
    for number in (1, 2, 3):
        drivers[number] = context.spawn()
        crew.join(f"m{number}", driver=drivers[number], instance=f"i{number}")
        crew.until_committed(f"m{number}")
    crew.spread(3)
    before = crew.moves()
    for number in (1, 2, 3):
        drivers[number].kill()
        crew.lose(f"m{number}")
        crew.join(f"n{number}", driver=context.spawn(), instance=f"i{number}")
        crew.until_begun(f"n{number}", seconds=FENCED_SECONDS)
    check(crew.moves() == before, lambda: f"{crew.moves() - before} decisions during the restarts: {crew.story()}")
    crew.drain()
    crew.check()


@scenario("elastic-forms", needs=("shares",), beyond_kafka=PLAIN)
def forms(context):
    """Compressed batches, no keys, no values, records larger than the fetch limit, read_committed if the library has it: divided."""
    isolation = {"isolation": "read_committed"} if context.client.can("read_committed") else {}
    crew = Workers(context, fetch_bytes=16_384, **isolation, **_family(context, ""))
    console.enable(context, crew.group, "elastic.accept=missing-keys")
    crew.write(4_000)
    for codec in ("gzip", "snappy", "lz4", "zstd"):
        crew.write(3_000, keys=41, codec=codec, null_every=7)
    crew.write(3_000, key_of=lambda number: None)
    for _ in range(3):
        crew.write(1, key_of=lambda number: "k1", size=200_000)
        crew.write(500, keys=3)
    crew.gather("first", "second")
    crew.until_shared("second")
    crew.drain()
    crew.check()
    check(crew.decisions("split", done=True), "no split in the log of decisions")


@scenario("elastic-beside", needs=("shares",), short=False, beyond_kafka=PLAIN)
def beside(context):
    """While a group divides a partition, another group and a reader without a group see the plain log, and lag is true."""
    crew = Workers(context, **_family(context, ""))
    crew.write(RECORDS)
    crew.gather("first", "second")
    crew.spread(2)
    readers = [context.consumer("plain", group=context.name("plain"), topics=[crew.topic])]
    if context.client.can("assign"):
        readers.append(context.consumer("assigned", assign=[[crew.topic, 0, -2]]))
    for reader in readers:
        got = []
        crew.until(40, f"{reader.name} has read all", lambda: got.extend(reader.take(50, 5000)) or len(got) >= len(crew.written))
        check([record.offset for record in got] == list(range(len(crew.written))), f"{reader.name} read other offsets than the log has")
        reader.close()
    crew.drain()
    crew.check()
    check(crew.decisions("split", done=True), "no split in the log of decisions")
