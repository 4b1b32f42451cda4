#!/usr/bin/env python3
"""Replaces three nodes of an older release one at a time beside split groups, and checks every record."""

import argparse
import contextlib
import os
import shutil
import signal
import sys
import time
from pathlib import Path

from runner import clients, direct, setup
from runner.context import Context, Pool
from runner.errors import Failure
from runner.outages import Site
from runner.rounds import RECOVERY_SECONDS, SESSION_MS, longest_pause
from runner.scenarios.registry import check
from runner.workers import now_us

ROOT = Path(__file__).resolve().parent.parent
# The client and its options, by the group's protocol.
GROUPS = {
    "eager": ("java-4.3", {"assignor": "range"}),
    "cooperative": ("librdkafka", {"assignor": "cooperative-sticky"}),
    "kip848": ("librdkafka", {"protocol": "consumer"}),
}
MEMBERS = ("first", "second", "third")
# The members need a minute for so many records.
BACKLOG = 90_000


class SplitGroup:
    """Three members that split the backlog of one partition."""

    def __init__(self, protocol: str, context: Context, site: Site) -> None:
        self._protocol = protocol
        self._site = site
        options = GROUPS[protocol][1]
        self._crew = direct.workers(context, bootstrap=site.bootstrap, session_ms=SESSION_MS, **options)
        self._crew.has_moved = self._follow
        self.refill()
        for name in MEMBERS:
            self._crew.join(name)

    def _follow(self) -> bool:
        """Directs requests to the group's node. Returns whether that has changed."""
        context = self._crew.context
        before = context.broker
        context.broker = self._site.owner(self._crew.group)
        return context.broker is not before

    def refill(self) -> None:
        """Writes records until the backlog is full, so that the split outlasts the next step."""
        self._crew.write(BACKLOG - len(self._crew.written) + len(self._crew.done()))

    def await_work(self) -> None:
        """Waits until every member holds a slice and commits again."""
        crew = self._crew
        since = now_us()
        self._follow()
        crew.forget_committed()

        def all_work() -> bool:
            time.sleep(0.2)
            have_committed = all((crew.log_of(name).last_commit or 0) > since for name in MEMBERS)
            return have_committed and crew.holders() == len(MEMBERS)

        crew.until(RECOVERY_SECONDS, f"all {self._protocol} members commit in slices", all_work)

    def pause(self, since: int) -> str:
        """Describes the longest time without a commit after `since`, which is in µs."""
        commits = {one.committed for log in self._crew.logs for one in log.deliveries if one.committed}
        return (
            f"{self._protocol} {longest_pause(commits, since):.1f} s at port {self._crew.context.broker.port}"
        )

    def finish(self) -> None:
        """Drains the backlog, and checks the records and the offset in Kafka."""
        crew = self._crew
        crew.drain(RECOVERY_SECONDS)
        end = len(crew.written)
        crew.until(
            RECOVERY_SECONDS,
            f"Kafka has the offset {end}",
            lambda: self._site.cluster.committed(crew.group, crew.topic) == end,
        )
        print(f"{self._protocol}: {end} records, {crew.check().repeats()} repeated", flush=True)


def upgrade(old: setup.Environment, binary: str, stack: contextlib.ExitStack) -> None:
    """Starts the old nodes and the groups, and replaces each node by `binary`."""
    site = Site(old, old.logs, brokers=1, stack=stack, nodes=3)
    groups = []
    for protocol, (client, _) in GROUPS.items():
        directory = Path(old.logs, protocol)
        directory.mkdir()
        pool = stack.enter_context(contextlib.closing(Pool(old, str(directory))))
        context = Context(clients.named(client), site.nodes[0], True, pool, str(directory), old)
        stack.callback(context.close)
        groups.append(SplitGroup(protocol, context, site))
    for group in groups:
        group.await_work()
    # The second turn reads what the nodes write once no old one is left.
    for step in ("replaced", "restarted"):
        for node in site.nodes:
            for group in groups:
                group.refill()
            since = now_us()
            node.replace(binary)
            for group in groups:
                group.await_work()
            pauses = ", ".join(group.pause(since) for group in groups)
            print(f"{step} the node at port {node.port}; longest pauses: {pauses}", flush=True)
    for group in groups:
        group.finish()
    check(all(node.alive() for node in site.nodes), "a node has ended by itself")


def main() -> int:
    """Runs the upgrade, and prints the verdict."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--old", required=True, help="the binary of the older release, 0.4.0 or later")
    parser.add_argument("--binary", default=str(ROOT / "target" / "programs" / "anabranch"))
    parser.add_argument("--cache", default=str(ROOT / ".cache" / "compat"), help="where clients are kept")
    options = parser.parse_args()
    for binary in (options.old, options.binary):
        if not os.access(binary, os.X_OK):
            parser.error(f"{binary} is no program: build it first")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    shutil.rmtree(os.path.join(options.cache, "upgrade"), ignore_errors=True)
    old = setup.Environment(options.cache, os.path.abspath(options.old), "upgrade")
    try:
        setup.ensure(old, {"tools", *(clients.named(client).part for client, _ in GROUPS.values())})
        with contextlib.ExitStack() as stack:
            upgrade(old, os.path.abspath(options.binary), stack)
    except (Failure, setup.SetupError) as error:
        print(f"FAILED: {error}; logs in {old.logs}")
        return 1
    print("passed: no record lost, no key out of order")
    return 0


if __name__ == "__main__":
    sys.exit(main())
