"""Groups at a node: the way in from Kafka and back, fail-over, and what is refused."""

import contextlib
import copy
import subprocess
import time
from typing import Any

from .. import direct, messages
from ..context import Context
from ..errors import ClientError
from ..node import PORTS
from ..runbook import Runbook
from ..workers import FENCED_SECONDS, Workers, now_us
from ..worklog import Judge
from . import console
from .registry import check, scenario

# At the slow pace, one member needs two minutes for these.
RECORDS = 60_000
# At 2 ms each, one member needs 20 s for these.
CALM_RECORDS = 10_000
# Enough for the merge delay, a merge and a rebalance.
CALM_SECONDS = 25
# How long a member that must be kept out is watched.
KEPT_OUT_SECONDS = 3
INCONSISTENT_GROUP_PROTOCOL = 23


def _family(context: Context) -> dict[str, Any]:
    return {"assignor": context.client.eager} if context.client.eager else {}


def _mirrored(crew: Workers) -> int:
    """Returns the group's offset in Kafka, which must not pass a record that nobody has worked on."""
    offset = crew.context.broker.cluster.committed(crew.group, crew.topic)
    done = crew.done()
    passed = next((at for at in range(offset) if (0, at) not in done), None)
    check(passed is None, f"Kafka has the offset {offset}, but nobody has worked on {passed}")
    return offset


def _await_members(crew: Workers, at_node: int, in_kafka: int) -> None:
    """Waits until the group is passed through, with so many members on each side."""
    names = ("anabranch_group_members", "anabranch_upstream_group_direct_members")

    def is_so() -> bool:
        try:
            return [crew.context.broker.metric(name) for name in names] == [at_node, in_kafka]
        except KeyError:
            return False

    crew.until(FENCED_SECONDS, f"{at_node} members at the node and {in_kafka} in Kafka", is_so)


def _move_in(crew: Workers, in_kafka: str) -> int:
    """Replaces a member in Kafka by one at the node. Returns the offset at which that began."""
    crew.join("old", bootstrap=in_kafka)
    crew.until_committed("old", FENCED_SECONDS)
    crew.join("first")
    _await_members(crew, 1, 1)
    crew.leave("old")
    crew.until_begun("first", seconds=FENCED_SECONDS)
    old, first = crew.log_of("old").deliveries, crew.log_of("first").deliveries[0]
    # Whether both worked at once, or a committed record came again, is for the judge.
    check(0 < first.offset <= old[-1].offset + 1, f"after {old[-1]} came {first}")
    return first.offset


def _split(crew: Workers, in_kafka: str, begun_at: int) -> None:
    """Splits the group, while Kafka shows its progress and admits no member."""
    cluster = crew.context.broker.cluster
    crew.join("second")
    crew.spread(2)
    crew.until_committed("second", FENCED_SECONDS)
    members = cluster.members(crew.group)
    check([held for _, held in members.values()] == [[(crew.topic, 0)]], f"Kafka shows the members {members}")
    before = max(_mirrored(crew), begun_at)
    # Some libraries give up when they are refused, so this one has a process of its own.
    outsider = crew.context.spawn()
    try:
        crew.join("early", driver=outsider, bootstrap=in_kafka)
        crew.lose("early")
    except ClientError as error:
        check(error.is_kafka(INCONSISTENT_GROUP_PROTOCOL), f"a member in Kafka has failed with {error}")
    crew.context.stays(KEPT_OUT_SECONDS, "no work in Kafka", lambda: crew.done_by("early") == 0)
    crew.until(FENCED_SECONDS, "the offset in Kafka advances", lambda: _mirrored(crew) > before)
    outsider.kill()
    check(crew.done_by("early") == 0, "a member in Kafka has worked beside those at the node")


def _move_out(crew: Workers, in_kafka: str) -> None:
    """Replaces the members at the node, in mid-split, by one in Kafka."""
    context, cluster = crew.context, crew.context.broker.cluster
    crew.leave("second")
    crew.leave("first")
    crew.until(FENCED_SECONDS, "the placeholder has left", lambda: not cluster.members(crew.group))
    Judge({place: crew.written[place] for place in crew.done()}, crew.logs).check()
    offset, shown = _mirrored(crew), crew.shown()["partitions"][0]["committed"]
    check(offset == shown, f"Kafka has the offset {offset}, and the node {shown}")
    check(offset < RECORDS, "the backlog has ended before the group left")
    crew.hurry()
    crew.join("back", bootstrap=in_kafka)
    context.until(120, "all is worked on in Kafka", lambda: crew.done_by("back") >= RECORDS - offset)
    # What faster members had done above the offset comes again, so this is a history of its own.
    rest = {place: identity for place, identity in crew.written.items() if place[1] >= offset}
    Judge(rest, [crew.log_of("back")]).check()


def _move(context: Context, **options: Any) -> None:
    crew = direct.workers(context, **options)
    crew.write(RECORDS)
    # Not every driver takes a list of addresses.
    in_kafka = context.broker.cluster.servers[0].bootstrap
    _split(crew, in_kafka, _move_in(crew, in_kafka))
    _move_out(crew, in_kafka)


@scenario("upstream-move", needs=("shares",))
def move(context: Context) -> None:
    """A group moves to a node, is split, and moves back: its offsets follow, and only one side works."""
    _move(context, **_family(context))


@scenario("upstream-move-kip848", needs=("shares", "kip848"))
def move_kip848(context: Context) -> None:
    """The same by KIP-848."""
    _move(context, protocol="consumer")


def _split_and_release(crew: Workers) -> str:
    """Returns what `group release` prints."""
    crew.write(RECORDS)
    crew.gather("first", "second")
    crew.spread(2)
    crew.until_committed("second", FENCED_SECONDS)
    command = console.command(crew.context, "group", "release", crew.group, "--wait", "90s")
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    printed = done.stdout + done.stderr
    check("No committed record is repeated" in done.stdout, f"group release: {printed}")
    check("offsets will fall" in printed, f"group release does not warn: {printed}")
    return printed


def _release(context: Context, **options: Any) -> None:
    crew = direct.workers(context, **options)
    _split_and_release(crew)
    crew.join("back", bootstrap=context.broker.cluster.servers[0].bootstrap)
    _await_members(crew, 2, 1)
    crew.leave("second")
    crew.leave("first")
    crew.drain()
    crew.check()


@scenario("upstream-release", needs=("shares",))
def release(context: Context) -> None:
    """A split group is released and moves back one member at a time, and no committed record is repeated."""
    _release(context, **_family(context))


@scenario("upstream-release-kip848", needs=("shares", "kip848"))
def release_kip848(context: Context) -> None:
    """The same by KIP-848."""
    _release(context, protocol="consumer")


@scenario("upstream-release-uncommitted", who=("librdkafka",))
def release_uncommitted(context: Context) -> None:
    """`group release` names the member that reads on, and commits no offset below its slice offsets."""
    crew = direct.workers(context, work={"above": -1}, **_family(context))
    printed = _split_and_release(crew)
    named = [line for line in printed.splitlines() if f"has not committed {crew.topic}-0" in line]
    check(len(named) == 1 and named[0].startswith("Member rdkafka-"), f"group release: {printed}")


@scenario("upstream-calm", needs=("shares",), settings={"elastic.merge.delay.ms": "5000"})
def calm(context: Context) -> None:
    """An enabled group stays at the node when its backlog is gone, until its members have left."""
    crew = direct.workers(context, record_us=2_000, **_family(context))
    cluster = context.broker.cluster
    crew.write(CALM_RECORDS)
    crew.gather("first", "second")
    for more in (0, CALM_RECORDS):
        if more:
            crew.write(more)
        crew.spread(2)
        crew.drain()
        time.sleep(CALM_SECONDS)
        check(len(cluster.members(crew.group)) == 1, "Kafka has other members than the placeholder")
    crew.leave("first")
    crew.leave("second")
    crew.until(FENCED_SECONDS, "Kafka has the group back", lambda: not cluster.members(crew.group))
    check(_mirrored(crew) == len(crew.written), "the offset in Kafka is not at the end")
    check(crew.check().repeats() == 0, "records were delivered again")


def _drill_in_staging(context: Context, page: Runbook, group: str) -> None:
    """Runs the page's drill, with short steps, on another group than `group`."""
    staging = copy.copy(context)
    # Names and files go by this id.
    staging.run_id = -context.run_id
    crew = direct.workers(staging, enabled=False, **_family(context))
    step = page.steps[0]
    step.command = f"{step.command.replace(group, crew.group)} --yes --step-time 500ms"
    names = ("staged-1", "staged-2", "staged-3")
    with crew.writing(100, pace=0.1):
        crew.gather(*names)
        page.run("group drill")
    crew.drain()
    for name in names:
        crew.leave(name)
    crew.check()


@scenario("upstream-runbook", who=("librdkafka",))
def runbook(context: Context) -> None:
    """The commands of docs/upstream.md split a group and give it back, and print what the page shows."""
    crew = direct.workers(context, enabled=False, **_family(context))
    crew.write(2 * RECORDS)
    node, in_kafka = context.broker.bootstrap, context.broker.cluster.servers[0].bootstrap
    names = {"kafka1:9092": in_kafka, "node1:9092": node, "billing": crew.group, "orders": crew.topic}
    names["staging-node:9092"] = node
    # `doctor` would otherwise look at the default ports and data directory.
    places = {"BOOTSTRAP": node, "LISTEN": "127.0.0.1:0", "HTTP": "none", "DATA": context.file("doctor")}
    environment = {f"ANABRANCH_{name}": value for name, value in places.items()}
    page = Runbook(context.environment.binary, names, environment)

    def await_explanation() -> None:
        step = page.take("group explain")

        def is_printed() -> bool:
            # Each look starts a process.
            time.sleep(1)
            return not step.lacking(page.output(step))

        crew.until(2 * FENCED_SECONDS, f"the lines {step.shown}", is_printed)

    crew.join("old", bootstrap=in_kafka)
    crew.until_committed("old", FENCED_SECONDS)
    page.run("doctor")
    # The runner has started the node.
    page.take(f"serve --upstream {in_kafka} --listen {node}")
    crew.join("first")
    _await_members(crew, 1, 1)
    page.run("group describe")
    crew.leave("old")
    crew.join("second")
    crew.join("third")
    await_explanation()
    page.run(f"group enable {crew.group} --dry-run")
    # The node waits meanwhile for the direct member to have been gone long enough.
    _drill_in_staging(context, page, crew.group)
    page.run(f"group enable {crew.group} -b")
    await_explanation()
    crew.spread(3)
    page.run("group release")
    check(not page.steps, f"the runbook has further steps: {page.steps}")
    crew.join("back", bootstrap=in_kafka)
    _await_members(crew, 3, 1)
    for name in ("third", "second", "first"):
        crew.leave(name)
    crew.drain(2 * FENCED_SECONDS)
    crew.check()


def _await_commits(crew: Workers, *names: str) -> None:
    since = now_us()
    crew.context.until(
        120,
        f"{' and '.join(names)} commit again",
        lambda: all((crew.log_of(name).last_commit or 0) > since for name in names),
    )


def _fail_over(context: Context, **options: Any) -> None:
    first = context.broker
    second = first.peer(PORTS.take())
    try:
        second.start()
        check(first.is_owner() and not second.is_owner(), "the second node is no standby")
        context.until(30, "two nodes", lambda: len(messages.metadata(context.wire(), [])["brokers"]) == 2)
        crew = direct.workers(context, bootstrap=f"{first.bootstrap},{second.bootstrap}", **options)
        crew.write(RECORDS)
        crew.gather("first", "second")
        crew.spread(2)
        for owner, standby, end in ((first, second, first.kill), (second, first, second.stop)):
            end()
            context.broker = standby
            crew.forget_committed()
            context.until(60, "the standby owns the shard", standby.is_owner)
            _await_commits(crew, "first", "second")
            crew.spread(2)
            owner.start()
            check(standby.is_owner() and not owner.is_owner(), "a node that came back has taken the shard")
        crew.drain()
        crew.check()
        crew.until(FENCED_SECONDS, "Kafka has the last offset", lambda: _mirrored(crew) == RECORDS)
    finally:
        context.log(f"the second node's log: {second.log_path}")
        second.stop()
        second.remove()
        PORTS.give_back(second.port)


LONG_SESSIONS = {"group.consumer.session.timeout.ms": "45000"}
FAIL_OVER: dict[str, Any] = {
    "who": ("librdkafka", "java-4.4"),
    "settings": {**LONG_SESSIONS, "upstream.shards": "1"},
}


@scenario("upstream-fail-over", **FAIL_OVER)
def fail_over(context: Context) -> None:
    """A split goes on at the standby after a kill of the owner, and again after an orderly stop."""
    _fail_over(context, session_ms=45_000)


@scenario("upstream-fail-over-kip848", **FAIL_OVER)
def fail_over_kip848(context: Context) -> None:
    """The same by KIP-848."""
    _fail_over(context, protocol="consumer")


def _spread(context: Context, **options: Any) -> None:
    first, twin = context.broker, copy.copy(context)
    twin.run_id = -context.run_id
    second = first.peer(PORTS.take())
    crews = [direct.workers(one, **options) for one in (context, twin)]
    for number, crew in enumerate(crews):
        crew.write(RECORDS)
        crew.gather(f"first{number}", f"second{number}")
    for crew in crews:
        crew.spread(2)

    def work_at(*ports: int) -> None:
        def is_placed() -> bool:
            return {first.coordinator_port(crew.group) for crew in crews} == set(ports)

        context.until(60, f"the groups are at the ports {ports}", is_placed)
        for crew in crews:
            crew.forget_committed()
            _await_commits(crew, *crew.members)

    with contextlib.ExitStack() as stack:
        stack.callback(PORTS.give_back, second.port)
        stack.callback(second.remove)
        stack.callback(second.stop)
        context.log(f"the second node's log: {second.log_path}")
        for end in (second.kill, second.stop):
            second.start()
            work_at(first.port, second.port)
            end()
            work_at(first.port)
    for crew in crews:
        crew.hurry()
    for crew in crews:
        crew.drain()
        crew.check()
        crew.until(FENCED_SECONDS, "Kafka has the last offset", lambda crew=crew: _mirrored(crew) == RECORDS)


@scenario("upstream-spread", who=FAIL_OVER["who"], settings=LONG_SESSIONS)
def spread(context: Context) -> None:
    """One of two splits moves to an added node, and back when that is killed or stopped."""
    _spread(context, session_ms=45_000)


@scenario("upstream-spread-kip848", who=FAIL_OVER["who"], settings=LONG_SESSIONS)
def spread_kip848(context: Context) -> None:
    """The same by KIP-848."""
    _spread(context, protocol="consumer")


@scenario("upstream-refusals", who=("raw",))
def refusals(context: Context) -> None:
    """Queue mode is refused with a final error, and leaves nothing in Kafka."""
    wire, topic = context.wire(), context.name("queues")
    error, text = messages.create_topic(wire, topic, 4, {"elastic.mode": "queues"})
    check(error == 40 and "queue" in text, f"a topic in queue mode: error {error} ({text})")
    in_kafka = messages.metadata(direct.directly(context).wire(), [topic], 4, False)["topics"]
    check(in_kafka[topic][0] == 3, "the refused topic was created in Kafka")
