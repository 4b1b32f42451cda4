"""Dead letters of a consumer group whose process ends at one record, and is started again."""

import json
import subprocess
import time
from pathlib import Path

from .. import batch, frameworks, messages
from ..context import Context
from ..guide import ROOT
from . import console
from .registry import check, scenario

WHO = ("librdkafka", "java-4.4")
BEYOND_KAFKA = "its consumer groups have no dead letters"
PARTITIONS, RECORDS, POISON = 2, 900, 400
FAILURES_MAX = 10
# More than the failures that make a letter.
RESTARTS = 6


def _program(context: Context) -> list[str]:
    if context.client.name == "librdkafka":
        python = context.environment.path("python", "bin", "python")
        return [python, "-B", f"{ROOT}/compat/clients/python/fragile.py"]
    jars, classes = context.environment.path("java", "jars-4.4.0", "*"), context.file("classes")
    source, quick = f"{ROOT}/compat/clients/java/Fragile.java", "-XX:TieredStopAtLevel=1"
    subprocess.run(["javac", f"-J{quick}", "-cp", jars, "-d", classes, source], check=True, timeout=120)
    return ["java", "-Xmx128m", quick, "-cp", f"{jars}:{classes}", "Fragile"]


def _consume(context: Context, arguments: list[str], values: set[str]) -> int:
    """Keeps a member running until it has seen all values. Returns how often it has failed."""
    path, command = Path(context.file("seen")), [*_program(context), context.broker.bootstrap, *arguments]
    with path.open("wb") as seen, Path(context.file("member.log")).open("wb") as log:
        members = [subprocess.Popen(command, stdout=seen, stderr=log)]

        def has_seen_all() -> bool:
            if members[-1].poll() is not None:
                check(len(members) <= FAILURES_MAX, f"{len(members)} members have failed")
                members.append(subprocess.Popen(command, stdout=seen, stderr=log))
            return set(path.read_text().split()) == values

        try:
            context.until(600, "all other records are processed", has_seen_all)
        finally:
            members[-1].kill()
            members[-1].wait()
    return len(members) - 1


def _give_letters(context: Context, group: str) -> str:
    """Gives a group a dead-letter topic, and returns its name."""
    letters = f"dlq.{group}"
    messages.create_topic(context.wire(), letters, configs={"errors.deadletterqueue.group.enable": "true"})
    console.run(context, "group", "config", group, f"errors.deadletterqueue.topic.name={letters}")
    return letters


def _park(context: Context, ending: str) -> None:
    topic, group, wire = context.topic(ending, PARTITIONS), context.name(ending), context.wire()
    letters = _give_letters(context, group)
    values = [[f"{partition}-{n}" for n in range(RECORDS)] for partition in range(PARTITIONS)]
    values[0][POISON] = "poison"
    for partition, own in enumerate(values):
        context.raw_write(topic, batch.build([(one.encode(), one.encode()) for one in own]), partition)
    failures = _consume(context, [group, topic, ending], {one for own in values for one in own})
    context.remark = f"{context.remark} {ending}: {failures} failures".strip()
    count = messages.list_offset(wire, letters, 0, -1)[-1]
    check(count == 1, f"{count} letters after {failures} failures")
    for options, end in (([], RECORDS), (["--execute"], RECORDS + 1), (["--execute"], RECORDS + 1)):
        console.run(context, "group", "redrive", group, *options)
        check(messages.list_offset(wire, topic, 0, -1)[-1] == end, f"the log does not end at {end}")
    last = console.run(context, "consume", topic, "-p0", "--from", str(RECORDS), "-n1", "--output", "json")
    check(json.loads(last)["value"] == "poison", f"the letter is for {last}")


@scenario("dead-letter-close", who=WHO, short=("librdkafka",), beyond_kafka=BEYOND_KAFKA)
def close(context: Context) -> None:
    """A record at which members close is parked within 10 failures, alone, and can be sent back."""
    _park(context, "close")
    if context.client.name == "java-4.4":
        # An exception ends the process without closing the consumer.
        _park(context, "throw")


@scenario("dead-letter-crash", who=WHO, short=False, beyond_kafka=BEYOND_KAFKA)
def crash(context: Context) -> None:
    """The same for members that commit by the library's timer, and crash."""
    _park(context, "crash")


def _run_until_paused(context: Context, command: list[str], value: str) -> None:
    """Runs the application until it has processed a value and paused its retry topic, and then closes it."""
    path = Path(context.file("seen"))
    with path.open("wb") as seen, Path(context.file("member.log")).open("ab") as log:
        member = subprocess.Popen(command, stdout=seen, stderr=log)
    try:
        expected = {value, "paused"}
        context.until(120, f"the output has {expected}", lambda: expected <= set(path.read_text().split()))
        time.sleep(2)
        member.terminate()
        member.wait(60)
    finally:
        member.kill()
        member.wait()


@scenario("dead-letter-retry-topic", who=("spring-3", "spring-4"), short=False, beyond_kafka=BEYOND_KAFKA)
def retry_topic(context: Context) -> None:
    """Restarts do not park the record that waits in a retry topic, and the main topic goes on."""
    topic, group = context.topic(), context.name("retries")
    messages.create_topic(context.wire(), f"{topic}-retry")
    letters = _give_letters(context, group)
    *java, _ = frameworks.named(context.client.name).command(context.environment)
    context.raw_write(topic, batch.build([(None, b"later")]))
    for run in range(RESTARTS):
        context.raw_write(topic, batch.build([(None, b"%d" % run)]))
        _run_until_paused(context, [*java, "RetryTopic", context.broker.bootstrap, group, topic], str(run))
    count = messages.list_offset(context.wire(), letters, 0, -1)[-1]
    check(count == 0, f"{count} letters after {RESTARTS} restarts")
