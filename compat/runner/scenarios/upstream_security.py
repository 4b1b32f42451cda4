"""A node in front of a Kafka with SASL_SSL and ACLs: it relays logins, and widens nobody's rights."""

import contextlib
from collections.abc import Callable, Iterator

from .. import batch, direct, messages
from ..clients import named
from ..context import Context
from ..secured_cluster import MECHANISMS, USERS, LoginRefused, SecureWire, password
from ..wire import Closed, Wire
from .registry import check, scenario

SETTINGS = {"secured_cluster": True}
# The authorization of a topic, a group or the cluster has failed.
REFUSED = (29, 30, 31)
SASL_AUTHENTICATION_FAILED = 58
# A node remembers Kafka's answer for 10 s.
REVOKED_SECONDS = 30
# What a user with the rights gets from a node too, by every mechanism.
READS = ("Metadata", "all topics", "Fetch", "ListOffsets", "FindCoordinator", "OffsetFetch", "DescribeGroups")


@contextlib.contextmanager
def _connect(context: Context, port: int, mechanism: str, user: str, secret: str = "") -> Iterator[Wire]:
    with SecureWire(port, context.broker.cluster.certificates.path("ca.crt")) as wire:
        wire.log_in(mechanism, user, secret or password(user))
        yield wire


def _requests(topic: str, group: str) -> dict[str, Callable[[Wire], int]]:
    """Returns requests that give their error code. A list that leaves the name out counts as a refusal."""

    def fetch(wire: Wire) -> int:
        error, _, records = messages.fetch(wire, topic, 0, 0)
        check(not (error and records), f"records came with error {error}")
        return error

    def join(wire: Wire) -> int:
        # Version 4 only hands out a member id, so nobody joins.
        return messages.read_join(wire, messages.send_join(wire, group, "", [topic], 4), 4)["error"]

    return {
        "Metadata": lambda wire: messages.metadata(wire, [topic], 4, False)["topics"][topic][0],
        "all topics": lambda wire: 0 if topic in messages.metadata(wire)["topics"] else 29,
        "Fetch": fetch,
        "ListOffsets": lambda wire: messages.list_offset(wire, topic, 0, -1)[0],
        "Produce": lambda wire: messages.produce(wire, topic, 0, batch.build([(b"key", b"value")]))[0],
        "CreateTopics": lambda wire: messages.create_topic(wire, f"{topic}-new")[0],
        "DeleteRecords": lambda wire: messages.delete_records(wire, topic, 0, 1)[1],
        "DeleteTopics": lambda wire: messages.delete_topic(wire, topic),
        "FindCoordinator": lambda wire: messages.find_coordinator(wire, group)[0],
        "OffsetFetch": lambda wire: messages.offset_fetch(wire, group, topic, [0])[0][2],
        "OffsetCommit": lambda wire: messages.offset_commit(wire, group, [(topic, 0, 1, "")])[0][1],
        "OffsetDelete": lambda wire: messages.offset_delete(wire, group, topic, 0)[0],
        "DescribeGroups": lambda wire: messages.describe_group(wire, group)["error"],
        "ListGroups": lambda wire: 0 if group in messages.list_groups(wire)[1] else 30,
        "Heartbeat": lambda wire: messages.heartbeat(wire, group, 1, "nobody"),
        "LeaveGroup": lambda wire: messages.leave_group(wire, group, "nobody"),
        "JoinGroup": join,
        "DeleteGroups": lambda wire: messages.delete_group(wire, group),
    }


def _grant(context: Context, topic: str, group: str) -> None:
    """Gives each user the rights that its name says, and waits until Kafka applies them."""
    cluster = context.broker.cluster
    cluster.allow("writer", "topic", topic, "Write")
    cluster.allow("describer", "topic", topic, "Describe")
    cluster.allow("describer", "group", group, "Describe")
    cluster.allow("groupless", "topic", topic, "Read")
    cluster.allow("reader", "group", group, "Read")
    cluster.allow("reader", "topic", topic, "Read")
    with _connect(context, cluster.secure.ports[0], "PLAIN", "reader") as wire:
        context.until(30, "the last right counts", lambda: messages.fetch(wire, topic, 0, 0)[0] == 0)


def _differences(context: Context, mechanism: str, user: str, topic: str, group: str) -> Iterator[str]:
    node = context.broker
    with contextlib.ExitStack() as stack:
        kafka = stack.enter_context(_connect(context, node.cluster.secure.ports[0], mechanism, user))
        ours = stack.enter_context(_connect(context, node.secure_port, mechanism, user))
        for name, request in _requests(topic, group).items():
            theirs = request(kafka)
            try:
                got = request(ours)
            except Closed:
                yield f"{name} of {user} by {mechanism}: Kafka says {theirs}, the node closes the connection"
                ours = stack.enter_context(_connect(context, node.secure_port, mechanism, user))
                continue
            # A SCRAM login cannot be repeated on further connections, so a node refuses its writes.
            must_pass = theirs == 0 and (name in READS or (name, mechanism) == ("Produce", "PLAIN"))
            if (theirs in REFUSED and got not in REFUSED) or (must_pass and got != 0):
                yield f"{name} of {user} by {mechanism}: Kafka says {theirs}, the node {got}"


@scenario("upstream-rights", who=("raw",), others=("librdkafka",), settings=SETTINGS)
def rights(context: Context) -> None:
    """What Kafka refuses a user, the node refuses, also of records in its cache and of a group at work."""
    node = context.broker
    crew = direct.workers(context, client=named("librdkafka"), **node.options("reader", "PLAIN"))
    crew.write(1_000)
    _grant(context, crew.topic, crew.group)

    def compare(when: str) -> list[str]:
        return [
            f"{when}: {line}"
            for mechanism in MECHANISMS
            for user in USERS[1:]
            for line in _differences(context, mechanism, user, crew.topic, crew.group)
        ]

    crew.join("member")
    crew.drain()
    crew.until_committed("member")
    wrong = compare("with a member")
    crew.leave("member")
    context.until(60, "the placeholder has left", lambda: not node.cluster.members(crew.group))
    wrong += compare("without a member")
    check(not wrong, "\n".join(wrong))


@scenario("upstream-logins", who=("raw",), settings=SETTINGS)
def logins(context: Context) -> None:
    """No login, a wrong password and an unknown user get nothing; a revoked right ends on a connection."""
    node, kafka = context.broker, direct.directly(context)
    topic = kafka.topic()
    kafka.raw_write(topic, batch.build([(b"key", b"value")]))
    _grant(context, topic, context.name("group"))
    for mechanism in MECHANISMS:
        for user, secret in (("reader", "wrong"), ("nobody", "wrong")):
            try:
                with _connect(context, node.secure_port, mechanism, user, secret):
                    check(False, f"{user} has logged in by {mechanism} with a wrong password")
            except LoginRefused as refusal:
                check(refusal.code == SASL_AUTHENTICATION_FAILED, f"{user} by {mechanism}: {refusal}")
    with SecureWire(node.secure_port, node.cluster.certificates.path("ca.crt")) as wire:
        with contextlib.suppress(Closed, OSError):
            error, _, records = messages.fetch(wire, topic, 0, 0)
            check(error and not records, "a fetch without a login was served")
    with _connect(context, node.secure_port, "SCRAM-SHA-256", "reader") as wire:
        context.until(30, "the record is read", lambda: messages.fetch(wire, topic, 0, 0)[2])
        node.cluster.revoke("reader", "topic", topic, "Read")
        context.until(REVOKED_SECONDS, "a refusal", lambda: messages.fetch(wire, topic, 0, 0)[0] in REFUSED)


@scenario("upstream-secured-split", needs=("shares",), settings={**SETTINGS, "elastic.order": "key"})
def split(context: Context) -> None:
    """Members that have logged in by PLAIN and by SCRAM, with only a reader's rights, split a backlog."""
    eager = {"assignor": context.client.eager} if context.client.eager else {}
    # The node's setting enables the group, since the runner's commands do not log in.
    crew = direct.workers(context, enabled=False, **eager, **context.broker.options("reader", "PLAIN"))
    crew.write(20_000)
    _grant(context, crew.topic, crew.group)
    crew.gather("first", "second", **context.broker.options("reader", "SCRAM-SHA-512"))
    crew.until_shared("second")
    crew.drain()
    crew.check()
    check(crew.decisions("split", done=True), "no split in the log of decisions")
