#!/usr/bin/env python3
"""Measures how long the other tenants wait during one tenant's import or outage, and prints a table."""

import contextlib
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "compat"))

# ruff: noqa: E402
import script
from brokers import KAFKA, NODE, SETTLE_SECONDS, Brokers
from group import HERE, Group, Outcome, classpath, p99
from loads import JAVA, PARALLEL, Incident

from runner import setup

TENANTS = 200
# The tenant that imports or fails. `Members.java` knows it too.
LOUD = 0
OUTAGE = Incident(
    "one tenant's records fail for 100 s: 4 members and partitions, 40 ms a record, 16 others a second",
    4,
    40,
    backlog=400,
    stream=(4,) * 4,
    partitions=4,
    has_ordering_key=True,
)
IMPORT = OUTAGE._replace(
    title="one tenant imports 10,000 records into that group",
    backlog=10_000,
    settings=("elastic.keepers=1",),
)
OUTAGE_SECONDS = 100
# Waits count from so long after the start of an incident.
COUNTED_FROM_SECONDS = 30
WAIT_MAX_SECONDS = 5
# In the outage they wait at most this fraction of their wait with Parallel Consumer.
OF_PARALLEL_MAX = 0.5


class Import(Group):
    """A group whose backlog is that of one tenant. The ordering key `id` is the tenant."""

    def _record(self, number: int, key: int) -> tuple[bytes, bytes]:
        tenant = LOUD if key >= self.incident.keys else LOUD + 1 + key % (TENANTS - 1)
        return b"%d" % key, b'{"id":%d,"number":%d}' % (tenant, number)

    def _act(self) -> None:
        """Does what happens beside the stream."""

    def run(self) -> Outcome:
        """Returns the other tenants' p99 wait, and the time until the one tenant is done."""
        incident, began = self.incident, time.time()
        for partition in range(incident.partitions):
            self._write(partition, incident.backlog // incident.partitions, first_key=incident.keys)
        with ThreadPoolExecutor(1) as pool:
            acted = pool.submit(self._act)
            self._write_stream(began)
            acted.result()
        first = self._await_all(began)
        self._check_order(first, range(len(self._sent)))
        counted_from = began + COUNTED_FROM_SECONDS
        waits = [first[number] - at for number, (_, _, at) in enumerate(self._sent) if at >= counted_from]
        done = max(first[number] for number in range(incident.backlog)) - began
        return Outcome([p99(waits), done], len(self._begun) - len(first))


class Outage(Import):
    """A group whose members retry that tenant's records for as long as a file exists."""

    def _command(self, environment: setup.Environment) -> list[str]:
        self._flag = Path(self._context.file(f"{self._topic}.outage"))
        self._flag.touch()
        java, *arguments = super()._command(environment)
        return [java, f"-Doutage={self._flag}", *arguments]

    def _act(self) -> None:
        time.sleep(OUTAGE_SECONDS)
        self._flag.unlink()


def print_table(environment: setup.Environment) -> None:
    """Runs all cells at once, and prints them with the targets."""
    setup.ensure(environment, {"parallel-consumer"})
    javac = ["javac", "-proc:none", "-cp", classpath(environment, PARALLEL), "-d", environment.logs]
    subprocess.run([*javac, str(HERE.parent / "parallel" / "ParallelMember.java")], check=True)
    columns = {
        "through a node": (JAVA, NODE),
        "Kafka alone": (JAVA, KAFKA),
        "Parallel Consumer": (PARALLEL, KAFKA),
    }
    rows: dict[Incident, type[Import]] = {OUTAGE: Outage, IMPORT: Import}
    with ThreadPoolExecutor(len(rows) * len(columns)) as pool, contextlib.ExitStack() as stack:
        brokers = Brokers(environment, {NODE, KAFKA}, stack)
        groups = [kind(one, *column, brokers) for one, kind in rows.items() for column in columns.values()]
        list(pool.map(Group.form, groups))
        time.sleep(SETTLE_SECONDS)
        outcomes = pool.map(Import.run, groups)
        table = {incident: [next(outcomes) for _ in columns] for incident in rows}
    print(f"| incident | figure | {' | '.join(columns)} |")
    print("|---" * (2 + len(columns)) + "|")
    figures = [f"the others' p99 wait, from {COUNTED_FROM_SECONDS} s on", "time until that tenant is done"]
    for incident, row in table.items():
        for index, figure in enumerate(figures):
            print(f"| {incident.title} | {figure} | {' | '.join(one.text(index) for one in row)} |")
    wait = max(row[0].seconds[0] for row in table.values())
    node, _, parallel = table[OUTAGE]
    fraction = node.seconds[0] / parallel.seconds[0]
    targets = [
        (f"through a node the others wait at most {WAIT_MAX_SECONDS} s", wait, WAIT_MAX_SECONDS),
        (f"in the outage, at most {OF_PARALLEL_MAX} of Parallel Consumer's wait", fraction, OF_PARALLEL_MAX),
    ]
    print("\n| target | measured | met |\n|---|---|---|")
    for target, measured, limit in targets:
        print(f"| {target} | {measured:.2f} | {'yes' if measured <= limit else '**no**'} |")


if __name__ == "__main__":
    sys.exit(script.run(__doc__, "tenants", print_table))
