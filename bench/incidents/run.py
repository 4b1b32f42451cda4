#!/usr/bin/env python3
"""Runs lag incidents through a node, on Kafka alone and with Parallel Consumer, and prints a table."""

import argparse
import contextlib
import json
import os
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
sys.path.insert(0, str(ROOT / "compat"))

# ruff: noqa: E402
from brokers import KAFKA, NODE, OWN_LOG, SETTLE_SECONDS, STANDING, WIDE, WIDE_PARTITIONS, Brokers
from group import Group, Outcome, classpath, with_range
from loads import BACKLOGS, CLASSIC, INCIDENTS, JAVA, LIBRDKAFKA, PARALLEL, Incident

from runner import setup
from runner.errors import Failure
from runner.scenarios.registry import check

# The targets: the backlog's ideal time over its time, and what a node adds to a healthy group's median wait.
EFFICIENCY_MIN, ADDED_MS_MAX = 0.9, 1
# What KIP-848 adds to the backlog's time, in seconds.
KIP848_SECONDS_MAX = 6
# The quiet partitions' p99 wait in seconds, and the backlog's part of the capacity that they leave.
QUIET_WAIT_MAX, SPARE_CAPACITY_MIN = 3, 0.95
# Their p99 wait beside long calls: by default, and in a group that never mixes.
LONG_CALLS_WAIT_MAX, SEPARATED_WAIT_MAX = 30, 10
# The p99 waits of a standing split beside the slow machine, in seconds: in all, and at the end.
STANDING_WAITS_MAX = (12, 1)
# On a busier machine, members and brokers also wait for a core.
BUSY_MAX = 0.8

# Its text, the measured value, and whether that meets it.
Target = tuple[str, float, bool]


class Cell(NamedTuple):
    """One measurement: an incident with the members of a library, which connect to one side."""

    incident: Incident
    library: str
    side: str
    # Tells the runs of a repeated cell apart.
    run: int = 0

    def is_measured(self) -> bool:
        """Returns whether the cell is run. More partitions are tried for Java groups that lag in order."""
        is_variant = self.incident.protocol != CLASSIC or self.incident.call_records > 1
        if is_variant and (self.library == PARALLEL or self.side == WIDE):
            return False
        if self.side != WIDE:
            return True
        return self.library == JAVA and not self.incident.is_healthy and self.incident.order != "none"

    def is_awaited(self) -> bool:
        """Returns whether the next stage waits for the cell. The others take minutes, and little CPU time."""
        if self.library == PARALLEL:
            return not self.incident.has_ordering_key
        if self.side == WIDE:
            return self.incident == INCIDENTS["200-members"]
        return self.side != KAFKA

    def stage(self, side_by_side: int) -> tuple[int, int]:
        """Returns the stage in which the cell starts, and the turn of its run within that."""
        if self.incident != INCIDENTS["200-members"] or self.library == PARALLEL:
            return self.incident.stage, self.run // side_by_side
        # Even idle, so many members take CPU time that the other groups need.
        return self.incident.stage + {NODE: 0, STANDING: 1, WIDE: 2, KAFKA: 2}[self.side], self.run


class Selection(NamedTuple):
    """Which cells are run, and how often."""

    incidents: list[str]
    libraries: list[str]
    sides: list[str]
    # Of each cell at a node. Kafka alone varies little.
    runs: int
    side_by_side: int

    def runs_of(self, cell: Cell) -> list[Cell]:
        """Returns a cell once for each of its runs."""
        if not cell.is_measured() or cell.library not in self.libraries or cell.side not in self.sides:
            return []
        return [cell._replace(run=run) for run in range(self.runs if cell.side in (NODE, STANDING) else 1)]


class CpuTime(NamedTuple):
    """The clock ticks of all cores since the machine started."""

    idle: int
    total: int

    @classmethod
    def now(cls) -> CpuTime:
        """Reads the kernel's counters."""
        ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
        idle, waiting_for_io = ticks[3:5]
        return cls(idle + waiting_for_io, sum(ticks))

    def busy_since(self, earlier: CpuTime) -> float:
        """Returns the part of the cores' time in which they worked."""
        return 1 - (self.idle - earlier.idle) / (self.total - earlier.total)


class Measured(NamedTuple):
    """The outcome of each cell, and how busy the machine was in the busiest stage."""

    outcomes: dict[Cell, Outcome]
    busy: float


def run_cell(cell: Cell, group: Group) -> Outcome:
    """Runs a cell's incident, and logs its figure."""
    outcome = group.run()
    group.stop()
    sys.stderr.write(f"{cell.incident.title}; {cell.library}, {cell.side}: {outcome.text(0)}\n")
    return outcome


def measure(environment: setup.Environment, cells: list[Cell], side_by_side: int = 1) -> Measured:
    """Runs the cells of each stage at once, since the members mostly sleep."""
    logs = environment.logs
    sources = {JAVA: HERE / "Members.java", PARALLEL: HERE.parent / "parallel" / "ParallelMember.java"}
    setup.ensure(environment, {"parallel-consumer"})
    for library, source in sources.items():
        javac = ["javac", "-proc:none", "-cp", classpath(environment, library), "-d", logs]
        subprocess.run([*javac, str(source)], check=True)
    runs: dict[Cell, Future[Outcome]] = {}
    busy: list[float] = []
    with ThreadPoolExecutor(len(cells)) as pool, contextlib.ExitStack() as stack:
        brokers = Brokers(environment, {cell.side for cell in cells}, stack)
        for stage in sorted({cell.stage(side_by_side) for cell in cells}):
            due = [cell for cell in cells if cell.stage(side_by_side) == stage]
            groups = {cell: Group(cell.incident, cell.library, cell.side, brokers) for cell in due}
            list(pool.map(Group.form, groups.values()))
            list(
                pool.map(
                    Group.await_standing_split, (groups[cell] for cell in groups if cell.side == STANDING)
                )
            )
            time.sleep(SETTLE_SECONDS)
            began = CpuTime.now()
            runs |= {cell: pool.submit(run_cell, cell, group) for cell, group in groups.items()}
            for cell in groups:
                if cell.is_awaited():
                    runs[cell].result()
            busy.append(CpuTime.now().busy_since(began))
            sys.stderr.write(f"stage {stage[0]} kept the machine {busy[-1]:.0%} busy\n")
        return Measured({cell: run.result() for cell, run in runs.items()}, max(busy))


def print_table(environment: setup.Environment, selection: Selection) -> None:
    """Prints the incidents with the same consumers through a node and on Kafka, beside Parallel Consumer."""
    rows = [
        (
            Cell(one, library, NODE),
            Cell(one, library, STANDING),
            Cell(one, library, KAFKA),
            Cell(one, library, WIDE),
            Cell(one, PARALLEL, KAFKA),
        )
        for one in (INCIDENTS[name] for name in selection.incidents)
        for library in one.libraries
        if library in selection.libraries
    ]
    cells = list(dict.fromkeys(run for row in rows for cell in row for run in selection.runs_of(cell)))
    check(cells, "no incident has a cell with these libraries and sides")
    outcomes, busy = measure(environment, cells, selection.side_by_side)
    runs = {cell: [outcomes[run] for run in selection.runs_of(cell)] for cell in cells if cell.run == 0}
    wide = f"Kafka, {WIDE_PARTITIONS} partitions"
    sides = f"through a node | standing split | Kafka alone | {wide} | Parallel Consumer"
    print(f"| incident | consumers | figure | {sides} | ideal |")
    print("|---" * 9 + "|")
    for row in rows:
        incident, library, *_ = row[0]
        for index, (figure, ideal) in enumerate(incident.figures()):
            texts = (with_range(runs[cell], index) if cell in runs else "not run" for cell in row)
            shown = (incident.title, library, figure, *texts, ideal)
            print("|", " | ".join(shown), "|")
    print_targets(runs)
    print_target(f"no stage uses more than {BUSY_MAX} of the machine", "all", busy, busy <= BUSY_MAX)


def print_target(target: str, consumers: str, value: float, is_met: bool) -> None:
    """Prints a row of the table of targets."""
    print(f"| {target} | {consumers} | {value:.2f} | {'yes' if is_met else '**no**'} |")


def print_targets(runs: dict[Cell, list[Outcome]]) -> None:
    """Prints the targets of the incidents that were measured. The worst run of a cell counts."""
    outcomes = {cell: Outcome.of_runs(all_runs, max) for cell, all_runs in runs.items()}
    medians = {cell: Outcome.of_runs(all_runs, statistics.median) for cell, all_runs in runs.items()}
    print("\n| target | consumers | measured | met |\n|---|---|---|---|")
    for cell in (cell for cell in outcomes if cell.side == NODE):
        if cell.incident == INCIDENTS["backlog"]:
            value = cell.incident.ideal_seconds() / outcomes[cell].seconds[0]
            target, is_met = f"the backlog reaches {EFFICIENCY_MIN} of the ideal", value >= EFFICIENCY_MIN
        elif cell.incident.is_healthy and cell._replace(side=KAFKA) in outcomes:
            value = (outcomes[cell].seconds[0] - outcomes[cell._replace(side=KAFKA)].seconds[0]) * 1000
            target = f"a node adds at most {ADDED_MS_MAX} ms to a healthy group's median wait"
            is_met = value <= ADDED_MS_MAX
        else:
            continue
        print_target(target, cell.library, value, is_met)
    for cell, outcome in outcomes.items():
        for target, value, is_met in further_targets(cell, outcome, medians):
            print_target(target, cell.library, value, is_met)


def further_targets(cell: Cell, outcome: Outcome, medians: dict[Cell, Outcome]) -> Iterator[Target]:
    """Yields a cell's targets for KIP-848, for quiet partitions and for a standing split."""
    incident = cell.incident
    if cell.side == STANDING and incident == INCIDENTS["slow-machine"]:
        for (figure, _), value, most in zip(
            incident.figures(), outcome.seconds, STANDING_WAITS_MAX, strict=True
        ):
            yield f"a standing split beside the slow machine: {figure} at most {most} s", value, value <= most
    on_demand = medians.get(cell._replace(side=NODE))
    if cell.side == STANDING and incident == INCIDENTS["200-members"] and on_demand:
        added = outcome.seconds[0] - on_demand.seconds[0]
        yield "200 members: a standing split adds no time to one on demand", added, added <= 0
    classic = medians.get(cell._replace(incident=INCIDENTS["backlog"]))
    if cell.side in (NODE, STANDING) and incident == INCIDENTS["backlog-kip848"] and classic:
        added = outcome.seconds[0] - classic.seconds[0]
        backlog = "the backlog" if cell.side == NODE else "the backlog of a standing split"
        yield f"KIP-848 adds at most {KIP848_SECONDS_MAX} s to {backlog}", added, added <= KIP848_SECONDS_MAX
    if cell.side != NODE:
        return
    if incident.call_records > 1:
        most = SEPARATED_WAIT_MAX if incident.settings else LONG_CALLS_WAIT_MAX
        name = "calls of 500 records" + (", never mixed" if incident.settings else "")
        yield f"{name}: p99 wait at most {most} s", outcome.seconds[0], outcome.seconds[0] <= most
    elif outcome.spare_capacity_used is not None:
        name = "quiet partitions" if incident.protocol == CLASSIC else "quiet partitions with KIP-848"
        wait = outcome.seconds[0]
        yield f"{name}: p99 wait at most {QUIET_WAIT_MAX} s", wait, wait <= QUIET_WAIT_MAX
        used = outcome.spare_capacity_used
        target = f"{name}: the backlog gets {SPARE_CAPACITY_MIN} of the capacity that they leave"
        yield target, used, used >= SPARE_CAPACITY_MIN


def print_efficiency(environment: setup.Environment) -> None:
    """Prints the ideal time of each backlog over its time: split, and with Parallel Consumer on Kafka."""
    sides = ((LIBRDKAFKA, OWN_LOG), (PARALLEL, KAFKA))
    names = {Cell(one, *side): f"{name}.{side[0]}" for name, one in BACKLOGS.items() for side in sides}
    numbers = {}
    for cell, outcome in measure(environment, list(names)).outcomes.items():
        numbers[names[cell]] = cell.incident.ideal_seconds() / outcome.seconds[0]
        numbers[f"{names[cell]}_repeats"] = outcome.repeats
    print(json.dumps(numbers))


def main() -> int:
    """Runs the incidents. The exit code is 1 if a record is lost or a key is out of order."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=str(ROOT / "target" / "dist" / "anabranch"))
    parser.add_argument("--cache", default=str(ROOT / ".cache" / "compat"), help="where clients are kept")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--efficiency", action="store_true", help="backlogs on the embedded log, as JSON")
    choice.add_argument("--only", action="append", choices=list(INCIDENTS), help="only this one (repeatable)")
    libraries = [JAVA, LIBRDKAFKA, PARALLEL]
    sides = [NODE, STANDING, KAFKA, WIDE]
    parser.add_argument("--library", action="append", choices=libraries, help="only this one (repeatable)")
    parser.add_argument("--side", action="append", choices=sides, help="only this column (repeatable)")
    parser.add_argument("--runs", type=int, default=1, help="run each cell at a node so many times")
    parser.add_argument("--side-by-side", type=int, default=1, help="so many of those runs at a time")
    options = parser.parse_args()
    if min(options.runs, options.side_by_side) < 1:
        parser.error("--runs and --side-by-side must be at least 1")
    selection = Selection(
        options.only or list(INCIDENTS),
        options.library or libraries,
        options.side or sides,
        options.runs,
        options.side_by_side,
    )
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: run `cargo build --profile dist -p anabranch`")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    environment = setup.Environment(options.cache, os.path.abspath(options.binary), "incidents")
    setup.ensure(environment, {"tools", "python"})
    try:
        if options.efficiency:
            print_efficiency(environment)
        else:
            print_table(environment, selection)
    except Failure as error:
        print(f"{error}; logs in {environment.logs}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
