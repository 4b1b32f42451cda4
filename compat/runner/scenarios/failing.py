"""One key fails until the scenario mends it. Nobody runs a command, and all other keys are worked on."""

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from .. import frameworks
from ..application import Application
from ..context import Context
from ..workers import Workers
from .elastic import elastic
from .frameworks import clients_of, run_application
from .registry import check, scenario

KEY = "k3"
LOOPS = ("java-4.4", "librdkafka", "franz-go")
# So many records are written at a time. Each such round has several of the failing key.
RECORDS = 600
# Five times the 25 s in which a key steps aside.
ASIDE_SECONDS = 125
# A key that is not set aside by then is left alone.
WATCH_SECONDS = 25


def _others_go_on(context: Context, group: Workers | Application, committed: Callable[[], int]) -> str:
    """Writes two rounds of records while the key fails. Returns a remark on how long the first one took."""
    before = set(group.written)

    def is_round_done() -> bool:
        return {place for place, (key, _) in group.written.items() if key != KEY} <= group.done()

    began = time.monotonic()
    group.write(RECORDS)
    context.until(ASIDE_SECONDS, "all other keys are worked on", is_round_done)
    seconds = time.monotonic() - began
    group.write(RECORDS)
    context.until(ASIDE_SECONDS, "later records of the other keys are worked on", is_round_done)
    waiting = {place for place, (key, _) in group.written.items() if key == KEY} - before
    check(not waiting & group.done(), "a record of the failing key was worked on")
    _, first = min(waiting)
    offset = committed()
    check(offset <= first, f"{offset} is committed, and the record at {first} fails")
    return f"the other keys were done after {seconds:.0f} s"


def _loop(context: Context, whole_batch: bool, options: dict[str, Any]) -> None:
    failing = Path(context.file("failing"))
    failing.write_text("", encoding="ascii")
    crew = Workers(context, work={"failing": str(failing), "whole_batch": whole_batch}, **options)
    crew.write(RECORDS)
    crew.gather("first", "second", "third")
    crew.drain()
    failing.write_text(KEY, encoding="ascii")
    context.remark = _others_go_on(context, crew, lambda: crew.shown()["partitions"][0]["committed"])
    failing.write_text("", encoding="ascii")
    crew.drain()
    crew.check()


@elastic("failing-key", who=LOOPS, short=())
def failing_key(context: Context, **options: Any) -> None:
    """Members seek back to a record that fails: the other keys go on, and that key continues in order."""
    _loop(context, False, options)


@elastic("failing-batch", variants=("",), who=LOOPS, short=())
def failing_batch(context: Context, **options: Any) -> None:
    """Members seek back to the start of a batch in which a record fails, with the same result."""
    _loop(context, True, options)


def _spring(context: Context, name: str, meanwhile: Callable[[Application], str]) -> None:
    def fail_and_mend(application: Application) -> str:
        application.set_pace(0)
        application.write(RECORDS)
        context.until(ASIDE_SECONDS, "the first commits", lambda: application.committed() == application.end)
        application.set_failing(KEY)
        remark = meanwhile(application)
        application.set_failing("")
        return remark

    run_application(context, name, load=fail_and_mend)


def _stalls(context: Context, application: Application) -> str:
    application.write(RECORDS)
    context.stays(WATCH_SECONDS, "no member gets a slice", lambda: not application.members_with_slices())
    check(len(application.done()) < len(application.written), "no record has failed")
    return ""


def _declare_listener(name: str, listener: str) -> None:
    def run(context: Context) -> None:
        if context.ours:
            _spring(context, name, lambda group: _others_go_on(context, group, group.committed))
        else:
            _spring(context, name, lambda group: _stalls(context, group))

    run.__doc__ = f"`DefaultErrorHandler` retries {listener}: the other keys go on, and that key is in order."
    scenario(frameworks.SCENARIO_PREFIX + name, who=clients_of(name), short=False)(run)


_declare_listener("failing-record", "a record listener")
_declare_listener("failing-batch", "a batch listener that names its failed record")


@scenario("framework-failing-paused", who=clients_of("failing-paused"), short=False)
def failing_paused(context: Context) -> None:
    """A batch listener that names no record is retried with its consumer paused, and is not moved."""
    _spring(context, "failing-paused", lambda group: _stalls(context, group))
