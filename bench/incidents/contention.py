#!/usr/bin/env python3
"""Measures members that are slower together than one alone, at a node and on Kafka, and prints a table."""

import contextlib
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "compat"))

# ruff: noqa: E402
import script
from brokers import KAFKA, NODE, SETTLE_SECONDS, STANDING, Brokers
from group import Group
from loads import JAVA, Incident

from runner import setup
from runner.scenarios.registry import check

INCIDENT = Incident("4 members, one partition with 45,000 records of 40 ms", 4, 40, backlog=45_000)
SIDES = {NODE: "through a node", STANDING: "standing split", KAFKA: "Kafka alone"}
POWER = 1.7
WATCHED_SECONDS = 300
# The name of each figure, and the seconds after the backlog's arrival that it covers.
SPANS = {
    "the first minute": (0, 60),
    "the fifth minute": (WATCHED_SECONDS - 60, WATCHED_SECONDS),
    "all five minutes": (0, WATCHED_SECONDS),
}
# The target: the part of Kafka's rate that a group has in the fifth minute.
RATE_MIN = 0.85
BATCH_RECORDS = 5_000


class Contending(Group):
    """A group whose members share the store."""

    def _command(self, environment: setup.Environment) -> list[str]:
        return script.java_members(environment, f"-Dcontention={POWER}")

    def rates(self) -> dict[str, float]:
        """Writes the backlog, and returns the records a second in each of `SPANS`."""
        began = time.time()
        for _ in range(INCIDENT.backlog // BATCH_RECORDS):
            self._write(0, BATCH_RECORDS)
        time.sleep(began + WATCHED_SECONDS - time.time())
        check(self._process.poll() is None, f"the members of {self._topic} have ended")
        self.stop()
        first = {number: at - began for at, number in sorted(self._begun, reverse=True)}
        # Each key must have had its first records, in order.
        latest: dict[int, float] = {}
        for number, (_, key, _) in enumerate(self._sent):
            at = first.get(number, float("inf"))
            check(at >= latest.get(key, 0), f"key {key} of {self._topic} is out of order, or lacks a record")
            latest[key] = at
        return {
            name: sum(start <= at < end for at in first.values()) / (end - start)
            for name, (start, end) in SPANS.items()
        }


def print_table(environment: setup.Environment) -> None:
    """Runs all sides at once, and prints them with the targets."""
    with ThreadPoolExecutor(len(SIDES)) as pool, contextlib.ExitStack() as stack:
        brokers = Brokers(environment, set(SIDES), stack)
        groups = {side: Contending(INCIDENT, JAVA, side, brokers) for side in SIDES}
        list(pool.map(Group.form, groups.values()))
        groups[STANDING].await_standing_split()
        time.sleep(SETTLE_SECONDS)
        rates = dict(zip(SIDES, pool.map(Contending.rates, groups.values()), strict=True))
    print(f"| incident | in | {' | '.join(SIDES.values())} |")
    print("|---" * (2 + len(SIDES)) + "|")
    for span in SPANS:
        print(f"| {INCIDENT.title} | {span} | {' | '.join(f'{rates[side][span]:.1f}' for side in SIDES)} |")
    print("\n| target | side | measured | met |\n|---|---|---|---|")
    for side in (NODE, STANDING):
        part = rates[side]["the fifth minute"] / rates[KAFKA]["the fifth minute"]
        verdict = "yes" if part >= RATE_MIN else "**no**"
        print(f"| the fifth minute has {RATE_MIN} of Kafka's rate | {SIDES[side]} | {part:.2f} | {verdict} |")


if __name__ == "__main__":
    sys.exit(script.run(__doc__, "contention", print_table))
