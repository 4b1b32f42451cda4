#!/usr/bin/env python3
"""Measures how long new records wait beside a backlog, with `group defer` and without, and prints a table."""

import contextlib
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "compat"))

# ruff: noqa: E402
import script
from brokers import KAFKA, NODE, SETTLE_SECONDS, Brokers
from group import Group, Outcome, p99
from loads import JAVA, Incident

from runner import messages, setup
from runner.scenarios import console
from runner.scenarios.registry import check

INCIDENT = Incident(
    "4 members and partitions, 6,000 old records of 40 ms, 16 new ones a second",
    4,
    40,
    backlog=6_000,
    stream=(4,) * 4,
    partitions=4,
)
# The operator acts so long after the backlog has arrived, and waits count from as long after that.
REACTION_SECONDS = 10
WAIT_MAX_SECONDS = 5


class Bystander(Group):
    """A group whose operator does nothing."""

    # The records from this number on are new for certain. Those written during a command may be either.
    _first_new = INCIDENT.backlog
    _keeps_order_across = True

    def _act(self) -> None:
        """Does what the operator does, beside the stream."""

    def run(self) -> Outcome:
        """Returns the new records' p99 wait, and the time until the backlog is done."""
        began = time.time()
        for partition in range(INCIDENT.partitions):
            self._write(partition, INCIDENT.backlog // INCIDENT.partitions)
        time.sleep(REACTION_SECONDS)
        with ThreadPoolExecutor(1) as pool:
            acted = pool.submit(self._act)
            self._write_stream(time.time())
            acted.result()
        first = self._await_all(began)
        if self._keeps_order_across:
            self._check_order(first, range(len(self._sent)))
        else:
            self._check_order(first, range(INCIDENT.backlog))
            self._check_order(first, range(self._first_new, len(self._sent)))
        counted_from = began + 2 * REACTION_SECONDS
        waits = [first[number] - at for number, (_, _, at) in enumerate(self._sent) if at >= counted_from]
        drained = max(first[number] for number in range(INCIDENT.backlog)) - began
        return Outcome([p99(waits), drained], len(self._begun) - len(first))


class Deferring(Bystander):
    """A group at a node whose operator defers the backlog."""

    _keeps_order_across = False

    def _act(self) -> None:
        node = self._context.broker
        admin = f"http://{node.host}:{node.port + 1}"
        options = ["--keepers", "1", "--execute", "--admin", admin]
        console.run(self._context, "group", "defer", self._topic, *options)
        self._first_new = len(self._sent)


class TwoGroups(Bystander):
    """A group on Kafka that passes over the new records, which a second one reads."""

    _keeps_order_across = False

    def __init__(self, brokers: Brokers) -> None:
        super().__init__(INCIDENT._replace(members=INCIDENT.members - 1), JAVA, KAFKA, brokers)
        self._second_group = f"{self._topic}-new"
        self._second = subprocess.Popen(
            [
                *script.java_members(self._context.environment, f"-Dgroup={self._second_group}"),
                self._context.broker.bootstrap,
                self._topic,
            ],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )
        brokers.stack.callback(self._second.kill)
        threading.Thread(target=self._listen_to_second, daemon=True).start()

    def _command(self, environment: setup.Environment) -> list[str]:
        return script.java_members(environment, f"-Ddrop.from={INCIDENT.backlog}")

    def _listen_to_second(self) -> None:
        for line in self._second.stdout or ():
            number, begun_us = line.split()
            self._begun.append((int(begun_us) / 10**6, int(number)))

    def _act(self) -> None:
        end = INCIDENT.backlog // INCIDENT.partitions
        offsets = [(self._topic, partition, end, "") for partition in range(INCIDENT.partitions)]
        errors = [error for _, error in messages.offset_commit(self._wire, self._second_group, offsets)]
        check(not any(errors), f"the second group's offsets were not stored: {errors}")
        print(self._second_group, INCIDENT.work_ms, file=self._second.stdin, flush=True)


def print_table(environment: setup.Environment) -> None:
    """Runs all columns at once, and prints them with the target."""
    with ThreadPoolExecutor(4) as pool, contextlib.ExitStack() as stack:
        brokers = Brokers(environment, {NODE, KAFKA}, stack)
        groups = {
            "`group defer`": Deferring(INCIDENT, JAVA, NODE, brokers),
            "a split": Bystander(INCIDENT, JAVA, NODE, brokers),
            "Kafka alone": Bystander(INCIDENT, JAVA, KAFKA, brokers),
            "a second group on Kafka": TwoGroups(brokers),
        }
        list(pool.map(Group.form, groups.values()))
        time.sleep(SETTLE_SECONDS)
        outcomes = list(pool.map(Bystander.run, groups.values()))
    print(f"| incident | figure | {' | '.join(groups)} |")
    print("|---" * (2 + len(groups)) + "|")
    for index, figure in enumerate(["p99 wait of new records", "time to drain the backlog"]):
        print(f"| {INCIDENT.title} | {figure} | {' | '.join(one.text(index) for one in outcomes)} |")
    wait = outcomes[0].seconds[0]
    verdict = "yes" if wait <= WAIT_MAX_SECONDS else "**no**"
    print("\n| target | measured | met |\n|---|---|---|")
    print(f"| with `group defer` that wait is at most {WAIT_MAX_SECONDS} s | {wait:.2f} | {verdict} |")


if __name__ == "__main__":
    sys.exit(script.run(__doc__, "new-records", print_table))
