"""Applications of frameworks: each is right record by record, and is split or not as its row says."""

import time
from collections.abc import Callable

from .. import frameworks, repeats
from ..application import Application
from ..context import Context
from ..errors import Failure
from ..frameworks import MEMBERS, Row
from ..shown import Shown
from . import console
from .registry import check, scenario

# At the slow pace this backlog takes one member 80 s, which outlasts the commits and heartbeats of a split.
RECORDS, SLOW_US = 20_000, 4_000
START_SECONDS, OUTCOME_SECONDS, DRAIN_SECONDS = 120, 90, 180
# The frameworks that are quickest to install and run. `--sample` and `--short` have their listeners.
SAMPLED = ("faststream", "nestjs")


def _reason(shown: Shown, row: Row) -> bool:
    """Returns whether the broker refuses to split the group, with the row's reason."""
    return any(one["outcome"] != "decided" and row.reason in one["text"] for one in shown.decisions())


def _await_outcome(context: Context, application: Application, shown: Shown, row: Row) -> None:
    """Waits, while the members are slow, until the broker has done what the row expects."""
    if row.splits:
        context.until(
            OUTCOME_SECONDS,
            "every member works on a slice",
            lambda: application.members_with_slices() == MEMBERS,
        )
    if row.reason:
        context.until(OUTCOME_SECONDS, f"a refusal with {row.reason!r}", lambda: _reason(shown, row))


def _check(context: Context, application: Application, shown: Shown, row: Row) -> None:
    """Lets the members finish the backlog, and checks each record and the group's final offset."""
    application.set_pace(0)
    context.until(
        DRAIN_SECONDS,
        "all records are worked on",
        lambda: len(application.done()) >= len(application.written),
    )
    context.until(
        row.commit_seconds, "all records are committed", lambda: application.committed() == application.end
    )
    judge = application.judge()
    judge.check()
    context.repeats, cause = judge.repeats(), row.repeats_because if context.ours else ""
    repeats.check_framework(context.repeats, len(application.written), cause)
    if cause and row.repeats_once:
        # For one decision each member revokes at most once.
        most = MEMBERS * len(shown.decisions(done=True))
        check(context.repeats <= most, f"{context.repeats} repeats in at most {most} revocations")
    context.remark = f"{context.repeats} of {len(application.written)} records repeated"
    if context.repeats:
        context.remark += f", because {cause}"
    if row.splits is False:
        check(application.members_with_slices() == 0, "the partition was split")


def run_application(
    context: Context,
    name: str,
    prepare: Callable[[Application], None] | None = None,
    load: Callable[[Application], str] | None = None,
) -> None:
    """Starts the client's application `name`, and writes a backlog once its group has formed.

    `load` writes other records instead, checks the outcome itself, and returns a remark for the row.
    """
    row = next(
        row for row in frameworks.ROWS if (row.framework, row.application) == (context.client.name, name)
    )
    application = Application(context, frameworks.named(row.framework), name)
    shown = Shown(context, application.topic, application.group)
    has_passed = False
    try:
        if row.is_enabled:
            console.enable(context, application.group)
        application.start(SLOW_US)
        context.until(START_SECONDS, f"the group has {MEMBERS} members", application.is_formed)
        if prepare:
            prepare(application)
        remark = ""
        if load:
            remark = load(application)
        else:
            application.write(RECORDS)
            if context.ours:
                _await_outcome(context, application, shown, row)
        _check(context, application, shown, row)
        context.remark = "; ".join(filter(None, [context.remark, remark]))
        has_passed = True
    except Failure:
        if context.ours and context.broker.alive():
            for decision in shown.decisions()[-8:]:
                context.log(f"{decision['kind']}: {decision['text']} ({decision['result']})")
        raise
    finally:
        application.close(keep_files=not has_passed)


def clients_of(name: str) -> tuple[str, ...]:
    """Returns the frameworks that have an application of this name."""
    return tuple(row.framework for row in frameworks.ROWS if row.application == name)


@scenario("framework-listener", who=clients_of("listener"), short=SAMPLED)
def listener(context: Context) -> None:
    """A stateless listener with the framework's defaults is right, and is split unless a reason is shown."""
    run_application(context, "listener")


@scenario("framework-sink", who=clients_of("sink"), short=False)
def sink(context: Context) -> None:
    """A sink of a distributed Connect worker is split once the operator has named its connector."""

    def enable(application: Application) -> None:
        application.write(10)
        context.until(START_SECONDS, "the first commit", lambda: application.committed() > 0)
        if not context.ours:
            return
        explained = console.run(context, "group", "explain", application.group)
        check(b"depends on its connector" in explained, f"`group explain` says: {explained}")
        command = ("group", "enable", application.group)
        check(b"--connector CLASS" in console.run(context, *command, fails=1), "the option is not named")
        console.run(context, *command, "--connector", "WorkSink", "--vouch")
        console.run(context, *command)

    run_application(context, "sink", enable)


@scenario("framework-async-acks", who=clients_of("async-acks"), short=False)
def async_acks(context: Context) -> None:
    """A listener whose commits wait for an unbroken run of acknowledged offsets gets to the end."""
    run_application(context, "async-acks")


@scenario("framework-stored-offsets", who=clients_of("stored-offsets"), short=False)
def stored_offsets(context: Context) -> None:
    """A listener that seeks to offsets of its own on assignment does not read the others' records again."""
    run_application(context, "stored-offsets")


@scenario("framework-seek-to-end", who=clients_of("seek-to-end"), short=False)
def seek_to_end(context: Context) -> None:
    """A listener that seeks to the end on assignment gets every record that is written after its start."""

    def await_first_record(application: Application) -> None:
        def is_reading() -> bool:
            application.write(1)
            time.sleep(0.2)
            return bool(application.done())

        # The seek is lazy, so only a delivered record shows that it is over. Earlier records are not owed.
        context.until(START_SECONDS, "the owner works on a record", is_reading)
        first = min(application.done())
        application.written = {place: one for place, one in application.written.items() if place >= first}

    run_application(context, "seek-to-end", await_first_record)


@scenario("framework-state", who=clients_of("state"), short=False)
def state(context: Context) -> None:
    """An application that counts each key's records in state with a changelog gets every count right."""
    run_application(context, "state")
