"""`group drill`: safe applications pass it with every client, and unsafe ones go wrong."""

import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from ..context import Context
from ..setup import CLIENTS
from ..workers import Workers
from . import console
from .elastic import elastic
from .registry import check, scenario

DRILL_SECONDS = 400
SIDE_BY_SIDE = 5
# How long an application runs on Kafka, where there is no drill.
UNDRILLED_SECONDS = 15


def run_drill(context: Context, group: str, *options: str) -> dict[str, Any]:
    """Drills a group, and returns the report. The group's settings must stay as they are."""
    settings = console.run(context, "group", "config", group)
    command = console.command(context, "group", "drill", group, "--yes", "--format", "json", *options)
    done = subprocess.run(command, capture_output=True, text=True, timeout=DRILL_SECONDS, check=False)
    check(done.stdout, done.stderr)
    report: dict[str, Any] = json.loads(done.stdout)
    context.log(json.dumps(report))
    check(report["passed"] == (done.returncode == 0), f"the drill ended with {done.returncode}")
    check(console.run(context, "group", "config", group) == settings, "the group's settings have changed")
    return report


@elastic("drill", variants=("-kip848",), short=(), seamless=True, who=("librdkafka",))
@elastic("drill", short=())
def drill(context: Context, **options: Any) -> None:
    """Three members pass a drill, and get each record once and in key order."""
    crew = Workers(context, enabled=False, **options)
    with crew.writing(100, pace=0.2):
        crew.gather("first", "second", "third")
        report = run_drill(context, crew.group, "--step-time", "1s", "--wait", "40s")
    check(report["passed"], f"the drill failed: {report['findings']}")
    crew.drain()
    crew.check()


@dataclass(frozen=True)
class Case:
    """An application of `drilled.py`, and what a drill must bring about."""

    application: str
    # What the application's own assertions report.
    fault: str = ""
    # What the broker sees.
    finding: str = ""
    options: tuple[str, ...] = ()


CASES = {
    "safe": Case("Strict"),
    "safe-failed-commits": Case("Safe", options=("--fail-commits",)),
    "cross-key-order": Case("CrossKeyOrder", "a reference is missing"),
    "queued-records": Case("Queued", "out of key order"),
    "offset-as-id": Case("OffsetAsIdInBatches", "applied twice"),
    "offset-as-id-failed-commits": Case("OffsetAsId", "applied twice", options=("--fail-commits",)),
    "offset-as-version": Case("OffsetAsVersion", "records are lost"),
    "highest-offset": Case("HighestOffset", "records are lost"),
    "partition-state": Case("PartitionState", "a number was used twice"),
    "end-offset": Case("EndOffset", finding="member_gone"),
    "no-gaps": Case("NoGaps", finding="stall"),
    "own-offsets": Case("OwnOffsets", finding="marked"),
    "pause": Case("Pausing", "processed during the pause", finding="stall"),
    "join": Case("Joining", "records are lost"),
    # The manual says that a drill cannot show this: its slice ids are small.
    "float-offsets": Case("FloatOffsets"),
}


def _run(context: Context, name: str, case: Case) -> None:
    group = context.name(name)
    topics = [context.topic(f"{name}-{topic}", 2) for topic in ("orders", "payments")]
    script = [
        context.environment.path("python", "bin", "python"),
        os.path.join(CLIENTS, "python", "drilled.py"),
    ]
    command = [*script, case.application, context.broker.bootstrap, group, *topics, "log_level=0"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            check(process.stdout and process.stdout.readline() == "ready\n", "the application did not start")
            if context.ours:
                report = run_drill(context, group, *case.options)
            else:
                time.sleep(UNDRILLED_SECONDS)
            faults = json.loads(process.communicate(timeout=DRILL_SECONDS)[0])
        finally:
            process.kill()
    if not context.ours:
        check(not faults, f"the application is wrong on Kafka: {faults}")
    elif case.finding:
        kinds = [finding["kind"] for finding in report["findings"]]
        check(case.finding in kinds and not report["passed"], f"the broker saw {kinds}")
        check(not case.fault or case.fault in faults, f"the application reports {faults}")
    else:
        check(report["passed"], f"the drill failed: {report['findings']}")
        check(case.fault in faults if case.fault else not faults, f"the application reports {faults}")


@scenario("drill-applications", who=("librdkafka",), short=False)
def applications(context: Context) -> None:
    """Applications that are right on Kafka go wrong in a drill, each by the checklist item that it breaks."""
    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        runs = {name: pool.submit(_run, context, name, case) for name, case in CASES.items()}
    failures = {name: run.exception() for name, run in runs.items() if run.exception()}
    check(not failures, str(failures))
