"""What users of such systems ran into: records without keys, a few hot keys, consumers that come and go, a record that takes too
long, a record that cannot be worked on."""

import time
from typing import Any

from ..context import Context
from ..errors import Late
from ..workers import FENCED_SECONDS, SOON_SECONDS, Workers, now_us
from . import console
from .elastic import PLAIN, RECORDS, SESSION, SESSION_MS, elastic
from .elastic_cases import RAW, several
from .registry import check, scenario

# The default leaves a backlog of a few seconds to one member, and cuts a longer one by the members' speeds.
BY_NUMBER = {"elastic_split_min_remaining": "1000"}


def _done_by(crew, since):
    """{member: records that it was the first to work on, from the time `since` on}."""
    first = {}
    for one in crew.judge().deliveries:
        first.setdefault(one.place, one)
    counts = {}
    for one in first.values():
        if one.begun >= since:
            counts[one.member] = counts.get(one.member, 0) + 1
    return counts


@scenario("elastic-no-keys", who=RAW, others=("librdkafka",), beyond_kafka=PLAIN)
def no_keys(context):
    """No record has a key, four members: each does its part, in whatever order."""
    crew, names = several(context, 4, record_us=1000, settings=BY_NUMBER)
    console.enable(context, crew.group, "elastic.accept=missing-keys")
    more = lambda: crew.write(RECORDS, key_of=lambda number: None, batch=20)
    more()
    # All are there when it is divided: who comes a moment later gets half of what one of the others got.
    crew.gather(names[0])
    crew.order("pause")
    for name in names[1:]:
        crew.join(name)
    crew.until(SOON_SECONDS, "all are members", lambda: len(crew.shown()["members"]) == len(names))
    check(not crew.shares(), "a paused group was divided")
    # The first member has worked alone for as long as the others took to start.
    more()
    crew.order("resume")
    crew.feed_until("all work on a slice", lambda: all(crew.log_of(name).first_in_slice for name in names), more, RECORDS // 2)
    since = max(log.first_in_slice for log in crew.logs)
    crew.drain()
    crew.check()
    counts = _done_by(crew, since)
    shares = {member: count / sum(counts.values()) for member, count in counts.items()}
    check(len(shares) == 4 and all(0.15 <= share <= 0.35 for share in shares.values()), f"shares {shares}")


@scenario("elastic-hot-keys", who=RAW, others=("librdkafka",), beyond_kafka=PLAIN)
def hot_keys(context):
    """Four keys have nearly all records, four members: at least three of the keys end up with members of their own."""
    crew, names = several(context, 4, record_us=600)
    more = lambda: crew.write(RECORDS, key_of=lambda number: f"hot{number % 4}" if number % 9 else f"k{number // 9 % 200}")
    more()
    crew.gather(*names)
    crew.feed_until("three members have hot keys", lambda: len(set(_hot_owners(crew).values())) >= 3, more, RECORDS // 2)
    crew.drain()
    crew.check()
    owners = _hot_owners(crew)
    check(len(set(owners.values())) >= 3, lambda: f"the hot keys ended with {owners}: {crew.story()}")


def _hot_owners(crew: Workers) -> dict[str, str]:
    """Returns for each hot key the member that has last worked on it."""
    crew.read()
    recent = sorted((one for log in crew.logs for one in log.deliveries[-2000:]), key=lambda one: one.begun)
    last = {crew.written[one.place][0]: one.member for one in recent}
    return {key: member for key, member in last.items() if key.startswith("hot")}


CALM_SECONDS, FLAPPING_SECONDS, VISIT_SECONDS = 10, 45, 3
# As `elastic.split.cooldown.ms` is by default, less what the clock of another process may be off.
COOLDOWN_MS = 990
STILL_MS_MAX = 500


@scenario("elastic-flapping", needs=("shares", "cooperative"), short=False, beyond_kafka=PLAIN)
def flapping(context):
    """Four members work, a fifth comes and goes every three seconds: it costs the others little, and one revocation each way."""
    _flapping(context, seamless=False)


@scenario("elastic-flapping-seamless", needs=("shares", "cooperative"), short=False, beyond_kafka=PLAIN)
def flapping_seamless(context):
    """Four members work, a fifth comes and goes every three seconds: it costs the others little, and they never stand still for it."""
    _flapping(context, seamless=True)


def _flapping(context, seamless):
    crew = Workers(context, record_us=2000, assignor="cooperative-sticky", seamless=seamless)
    # So many that no share runs out during the visits: a member that is done waits for a reason of its own.
    crew.write(200_000)
    steady = [f"m{number}" for number in range(1, 5)]
    crew.gather(*steady)
    crew.spread(4)
    crew.until_begun(*steady)
    calm = (now_us(), now_us() + CALM_SECONDS * 1_000_000)
    time.sleep(CALM_SECONDS)
    # The visitor is a process of its own, as a pod would be.
    visitor = context.spawn()
    before, begun, visits = crew.moves(), now_us(), 0
    while now_us() - begun < FLAPPING_SECONDS * 1_000_000:
        name = f"visitor{visits}"
        crew.join(name, driver=visitor)
        crew.watch()
        time.sleep(VISIT_SECONDS)
        crew.leave(name)
        visits += 1
    flapping = (begun, now_us())
    rate = lambda window: len([one for one in crew.judge().deliveries if window[0] <= one.ended < window[1]]) / (window[1] - window[0])
    kept = rate(flapping) / rate(calm)
    still = {name: _stood_still(crew.log_of(name), flapping) for name in steady}
    times = [row["time_ms"] for row in crew.decisions(done=True) if row["kind"] in ("split", "steal")]
    # One plan may divide several slices for steady members that have joined together. A visitor comes alone.
    divisions = sorted([*{ms for ms in times if ms * 1000 < begun}, *(ms for ms in times if ms * 1000 >= begun)])
    context.log(f"{visits} visits, {crew.moves() - before} moves, kept {kept:.2f} of the speed, longest pauses {still} ms")
    close = [late - early for early, late in zip(divisions, divisions[1:]) if late - early < COOLDOWN_MS]
    check(not close, f"divisions {close} ms after another")
    check(kept >= 0.7, f"{kept:.2f} of the speed was left")
    revoked = sum(flapping[0] <= moment < flapping[1] for name in steady for moment in crew.log_of(name).given_up)
    check(revoked <= 2 * visits, lambda: f"{revoked} revocations for {visits} visits: {crew.story()}")
    crew.drain(120)
    crew.check()
    # Last, and as something that is late: a machine that stood still is no fault.
    if seamless and max(still.values()) > STILL_MS_MAX:
        raise Late(f"steady members stood still for {still} ms")


def _stood_still(log, window):
    """The longest time between two batches of a member, in milliseconds."""
    within = [one for one in log.deliveries if window[0] <= one.begun and one.ended < window[1]]
    return max((late.begun - early.ended for early, late in zip(within, within[1:])), default=0) // 1000


# So that what lies behind a record that holds its member up is not too little to be moved.
FINE = {"elastic_split_min_remaining": "50", "elastic_steal_min_remaining": "50"}
SLOW = ("aiokafka", "librdkafka", "kafka-python-3")
# The search for a record advances when a member is removed. By default the second member that times out is waited for.
NO_WAIT = {"elastic_removed_wait_ms": "0"}


def _meet_slow_record(context: Context, settings: dict[str, str], options: dict[str, Any]) -> tuple[Workers, int]:
    """Splits a partition among three members, and writes a record that outlasts their poll interval. Returns them and its offset."""
    work = {"slow_key": "slow", "slow_ms": 8000}
    crew = Workers(context, record_us=500, work=work, settings=settings, max_poll_ms=5000, session_ms=SESSION_MS, **options)
    crew.write(12_000, keys=200)
    crew.gather("m1", "m2", "m3", apart=True)
    crew.spread(3)
    crew.drain()
    at = len(crew.written) + 500
    crew.write(4_500, key_of=lambda number: "slow" if number == 500 else f"k{number % 200}")
    return crew, at


@elastic("slow-record-awaited", variants=("", "-cooperative"), who=("librdkafka",), short=(), settings=SESSION)
def slow_record_awaited(context: Context, **options: Any) -> None:
    """A record takes 8 s, the poll interval is 5: a member is waited for until it has done the record, and the group catches up."""
    crew, _ = _meet_slow_record(context, BY_NUMBER, options)
    crew.until(FENCED_SECONDS, "everything is committed", lambda: crew.shown()["partitions"][0]["lag"] == 0)
    check(not crew.judge().missing(), "a record came to nobody")


# In the consumer protocol librdkafka stays a member until the record is done, and its commit counts.
@elastic("slow-record", variants=("", "-cooperative"), who=SLOW, short=(), settings=SESSION, seamless=True)
@elastic("slow-record", variants=("", "-cooperative"), who=SLOW, short=(), settings=SESSION)
def slow_record(context, **options):
    """A record takes 8 s, the poll interval is 5, nobody is waited for: other keys are done in time, it is named, late commits have no effect."""
    crew, at = _meet_slow_record(context, {**BY_NUMBER, **NO_WAIT}, options)
    begun = now_us()
    # A second member keeps the other keys of its slice until its own poll interval is over.
    crew.until(20, "the other keys are done", lambda: set(crew.judge().missing()) <= {(0, at)})
    context.log(f"the other keys took {(now_us() - begun) / 1e6:.1f} s")
    crew.until(SOON_SECONDS, "all but that record is committed", lambda: crew.remaining() == 1)
    check(crew.is_set_aside(at), lambda: f"it is not named: {crew.story()}")
    late = [one for one in crew.judge().deliveries if one.place == (0, at)]
    check(late and all(one.committed is None for one in late), f"the late commit of {late} was taken")
    check(crew.shown()["partitions"][0]["committed"] <= at, "what is not done is committed")
    given_up = {log.member: len(log.given_up) for log in crew.logs}
    check(max(given_up.values()) <= 10, f"members gave up {given_up} times")
    for name in list(crew.members):
        crew.leave(name)
    crew.join("patient", max_poll_ms=60_000)
    crew.until(FENCED_SECONDS, "everything is committed", lambda: crew.shown()["partitions"][0]["lag"] == 0)
    check(not crew.judge().missing(), "a record came to nobody")


@elastic("slow-skipped", variants=("",), who=("librdkafka",), short=(), settings=SESSION, seamless=True)
@elastic("slow-skipped", variants=("",), who=("librdkafka",), short=(), settings=SESSION)
def slow_skipped(context, **options):
    """Two members do not come back from a record: the third is kept from it and does the rest, and an operator skips it."""
    work = {"slow_key": "slow", "slow_ms": 600_000}
    crew = Workers(context, record_us=500, work=work, settings=BY_NUMBER, max_poll_ms=5000, session_ms=SESSION_MS, **options)
    crew.write(12_000, keys=200)
    drivers = {name: context.spawn() for name in ("m1", "m2", "m3")}
    for name, driver in drivers.items():
        crew.join(name, driver=driver)
        crew.feed_until(f"{name} works and commits", lambda: crew.log_of(name).last_commit is not None)
    crew.drain()
    at = len(crew.written) + 500
    crew.write(4_500, key_of=lambda number: "slow" if number == 500 else f"k{number % 200}")
    admin = ("--admin", f"http://{context.broker.host}:{context.broker.port + 1}")
    # A member that a move meets at the record may be in a long batch, so it is waited for three poll intervals.
    seconds = SOON_SECONDS + 3 * 5
    stuck: set[str] = set()

    def count_stuck() -> int:
        stuck.update(row["member"] for row in crew.shown()["members"] if row["state"] == "stuck")
        return len(stuck)

    crew.until(seconds, "a member is shown as stuck", count_stuck)
    is_isolated = lambda: crew.remaining() == 1 and crew.holders() == 1
    # A member whose commits took 120 ms or more gets several suspects at a time. If it stalls at those, the search takes one more member.
    is_ambiguous = lambda: count_stuck() > 1 and len(crew.shown()["members"]) == 1
    crew.until(seconds, "only that record is left, with nobody", lambda: is_isolated() or is_ambiguous())
    if not is_isolated():
        context.log("the second member stalled at several suspects")
        drivers["m4"] = context.spawn()
        crew.join("m4", driver=drivers["m4"])
        crew.until(seconds, "a third member has stalled", lambda: crew.is_set_aside(at))
        crew.until(seconds, "only that record is left, with nobody", is_isolated)
    console.run(context, "group", "skip", crew.group, crew.topic, str(at), *admin)
    crew.until(SOON_SECONDS, "everything is committed", lambda: crew.shown()["partitions"][0]["lag"] == 0)
    del crew.written[0, at]
    crew.check()
    for name, driver in drivers.items():
        driver.kill()
        crew.lose(name)


@scenario("elastic-poison", who=("kafkajs",), short=False, beyond_kafka=PLAIN)
def poison(context):
    """No member can work on a certain record: the other keys go on, nothing is divided again and again; skipped by an operator, the rest of
    its share follows in order, and no member was stopped for that."""
    crew = Workers(context, work={"poison_key": "bad"}, settings={**FINE, **NO_WAIT})
    drivers = {name: context.spawn() for name in ("m1", "m2", "m3")}
    crew.write(12_000, keys=500)
    for name, driver in drivers.items():
        crew.join(name, driver=driver)
    crew.spread(3)
    crew.drain()

    def splits() -> int:
        return sum(row["kind"] in ("split", "steal", "isolate") for row in crew.decisions(done=True))

    def slot_grants() -> int:
        return sum(" gets 1 slot of " in row["text"] for row in crew.decisions(done=True))

    # The record comes only now, or a member could reach it before the partition is split.
    at = len(crew.written)
    before = splits()
    crew.write(4_000, key_of=lambda number: f"k{number % 500}" if number else "bad")
    # Two other keys of 8 records each have its slot. The search takes a session timeout for each member that fails.
    # kafkajs first goes back to the record and then leaves, so either can show it.
    signs = ("failing", "leaving")
    crew.until(FENCED_SECONDS, "only that record's slot is left", lambda: crew.remaining() <= 17 and crew.is_set_aside(at, signs))
    committed = lambda: crew.shown()["partitions"][0]["committed"]
    crew.until(10, "the group is seen to stand at that record", lambda: committed() == at)
    isolated = splits()
    check(isolated - before <= 8, lambda: f"{isolated - before} splits: {crew.story()}")
    grants = slot_grants()
    crew.until(FENCED_SECONDS, "a member has failed at it again", lambda: slot_grants() > grants)
    check(splits() == isolated, lambda: f"the partition was split again: {crew.story()}")
    admin = f"http://{context.broker.host}:{context.broker.port + 1}"
    console.run(context, "group", "skip", crew.group, crew.topic, str(at), "--admin", admin)
    crew.until(FENCED_SECONDS, "all but that record is done", lambda: crew.judge().missing() == [(0, at)])
    del crew.written[0, at]
    crew.check()
