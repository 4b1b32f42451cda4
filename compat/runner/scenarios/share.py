"""Share groups, with the programs of docs/reference/share-groups.md and with Kafka's tools."""

import subprocess
from collections import Counter
from pathlib import Path

from .. import batch, frameworks, messages
from ..context import Context
from ..guide import ROOT
from . import tools
from .registry import check, scenario

WHO = ("librdkafka", "java-4.4", "franz-go", "spring-share")
RECORDS, KEYS, PARTITIONS, MEMBERS = 600, 20, 2, 2
# Each has its key, its number, and what the programs do with it.
PAYMENTS = [
    f"{n % KEYS} {n} {'busy' if n % 17 == 0 else 'invalid' if n % 41 == 0 else 'good'}"
    for n in range(RECORDS)
]
VALID = [payment for payment in PAYMENTS if not payment.endswith("invalid")]


def _group(context: Context, settings: dict[str, str]) -> str:
    group: str = context.name("share")
    settings = {"share.auto.offset.reset": "earliest", **settings}
    error, message = messages.set_group_configs(context.wire(), group, settings)
    check(error == 0, f"the settings are rejected: {message}")
    return group


def _program(context: Context) -> list[str]:
    if context.client.name == "librdkafka":
        # With PYTHONUNBUFFERED a line would take two writes.
        python = context.environment.path("python", "bin", "python")
        return [python, "-E", f"{ROOT}/docs/guide/python/payments.py"]
    if context.client.name == "franz-go":
        return [context.environment.path("go", "driver"), "payments"]
    if context.client.kind == "framework":
        return frameworks.named(context.client.name).command(context.environment)
    return _java(context, "docs/guide/java/Payments.java")


def _java(context: Context, source: str) -> list[str]:
    jars = context.environment.path("java", "jars-4.4.0", "*")
    return ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-cp", jars, f"{ROOT}/{source}"]


def _book(context: Context, settings: dict[str, str], letters: str | None = None) -> list[str]:
    """Returns the payments in the order in which the members booked them."""
    topic, group = context.topic(partitions=PARTITIONS), _group(context, settings)
    for partition in range(PARTITIONS):
        records = [(one.split()[0].encode(), one.encode()) for one in PAYMENTS[partition::PARTITIONS]]
        context.raw_write(topic, batch.build(records), partition)
    path, wire = Path(context.file("booked")), context.wire()
    path.unlink(missing_ok=True)
    command = [*_program(context), context.broker.bootstrap, group, topic]
    with path.open("ab") as booked, Path(context.file("members.log")).open("ab") as log:
        members = [subprocess.Popen(command, stdout=booked, stderr=log) for _ in range(MEMBERS)]
    try:
        context.until(90, "all are booked", lambda: len(path.read_text().splitlines()) >= len(VALID))
        if letters:
            rejected = RECORDS - len(VALID)
            context.until(
                20,
                "each rejected one has a letter",
                lambda: messages.list_offset(wire, letters, 0, -1)[-1] == rejected,
            )
        # Read first: once a member is killed, the other gets its unacknowledged records again.
        return path.read_text().splitlines()
    finally:
        for member in members:
            member.kill()
            member.wait()


@scenario("share-group", who=WHO, short=("librdkafka",))
def unordered(context: Context) -> None:
    """Members of a share group accept, release and reject; each valid record is booked once."""
    booked, valid = Counter(_book(context, {})), Counter(VALID)
    check(booked == valid, f"missing: {list(valid - booked)}; extra: {list(booked - valid)}")


@scenario("share-rules", who=("java-4.4",), short=False)
def rules(context: Context) -> None:
    """Delivery limit, isolation, record limit, renewal, close, an expired lock and fetch.min.bytes."""
    settings = {"share.isolation.level": "read_committed", "share.record.lock.duration.ms": "15000"}
    program = _java(context, "compat/clients/java-share/ShareRules.java")
    command = [*program, context.broker.bootstrap, _group(context, settings), context.topic()]
    done = subprocess.run(command, capture_output=True, text=True, timeout=240, check=False)
    context.log(done.stderr[-2000:])
    expected = [f"released:{count}" for count in range(1, 6)]
    expected += ["rejected:1", "accepted:1", *["renewed:1"] * 4, "closed:1", "closed:2", "closed:3"]
    expected += ["InvalidRecordStateException", "small:1", "waits"]
    check(done.stdout.split() == expected, f"the members got {done.stdout.split()}")


@scenario("share-key-order", who=WHO, short=("librdkafka",), beyond_kafka="its share groups keep no order")
def key_order(context: Context) -> None:
    """Each key stays in order through delayed retries, and rejected records get dead letters."""
    letters = f"dlq.{context.name('letters')}"
    messages.create_topic(context.wire(), letters, configs={"errors.deadletterqueue.group.enable": "true"})
    settings = {
        "elastic.share.order": "key",
        "elastic.share.retry.backoff.ms": "50",
        "errors.deadletterqueue.topic.name": letters,
    }
    found, expected = (
        sorted(lines, key=lambda line: line.split()[0])
        for lines in (_book(context, settings, letters), VALID)
    )
    check(found == expected, f"booked by key: {found}")


@scenario("tools-share-groups", who=tools.WHO, short=False)
def share_tools(context: Context) -> None:
    """The console share consumer; kafka-share-groups: list, describe, reset, delete of offsets, delete."""
    topic, group = context.topic(), _group(context, {})
    context.raw_write(topic, batch.build([(None, b"%d" % n) for n in range(10)]))
    both = ["--topic", topic, "--group", group]
    read = tools.run(
        context, "share-consumer", *both, "--max-messages", "10", "--timeout-ms", tools.PATIENCE_MS
    )
    check(read.split() == [str(n) for n in range(10)], f"read {read!r}")

    def words(*arguments: str) -> list[str]:
        return str(tools.run(context, "share-groups", *arguments)).split()

    check(group in words("--list"), "not listed")
    start, lag = words("--describe", "--group", group)[-2:]
    # Kafka reports a start offset that is behind the acknowledgements.
    check(lag == "0" and (start == "10" or not context.ours), f"start offset {start}, lag {lag}")
    words("--reset-offsets", *both, "--to-earliest", "--execute")
    check(words("--describe", "--group", group)[-2] == "0", "not reset")
    check("Successful" in words("--delete-offsets", *both), "the offsets are not deleted")
    check("successful." in words("--delete", "--group", group), "not deleted")
