#!/usr/bin/env python3
"""Upgrades, rolls back, upgrades again and finalizes beside split groups, and checks every record."""

import argparse
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from runner import clients, direct, setup
from runner.context import Context, Pool
from runner.errors import Failure
from runner.node import PORTS
from runner.outages import Site
from runner.rounds import RECOVERY_SECONDS, SESSION_MS, longest_pause
from runner.scenarios.registry import check
from runner.target import Anabranch
from runner.workers import Workers, now_us

ROOT = Path(__file__).resolve().parent.parent
# The client and its options, by the group's protocol.
GROUPS = {
    "eager": ("java-4.4", {"assignor": "range"}),
    "cooperative": ("librdkafka", {"assignor": "cooperative-sticky"}),
    "kip848": ("librdkafka", {"protocol": "consumer"}),
}
MEMBERS = ("first", "second", "third")
# The members need a minute for so many records.
BACKLOG = 90_000
# The number of nodes in front of Kafka.
LAYOUTS = {"nodes": 3, "node": 1, "standalone": 0}
NEW_FORMAT = 11
# The group settings that need data format 8.
GATED = ("elastic.order.by=header:account", "elastic.suspended=true", "elastic.rate.records.per.second=100")


class SplitGroup:
    """Three members that split the backlog of one partition."""

    def __init__(self, protocol: str, context: Context, site: Site | None) -> None:
        self._protocol = protocol
        self._site = site
        options = GROUPS[protocol][1]
        if site:
            self._crew = direct.workers(context, bootstrap=site.bootstrap, session_ms=SESSION_MS, **options)
        else:
            self._crew = Workers(context, session_ms=SESSION_MS, **options)
        self._crew.has_moved = self._follow
        self.refill()
        for name in MEMBERS:
            self._crew.join(name)

    def _follow(self) -> bool:
        """Directs requests to the group's node. Returns whether that has changed."""
        context = self._crew.context
        before = context.broker
        if self._site:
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
            # On a slow machine the backlog can end before the step does, and idle members do not commit.
            if len(crew.written) - len(crew.done()) < BACKLOG // 10:
                self.refill()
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
        if site := self._site:
            crew.until(
                RECOVERY_SECONDS,
                f"Kafka has the offset {end}",
                lambda: site.cluster.committed(crew.group, crew.topic) == end,
            )
        repeats = crew.check().repeats()
        print(f"{self._protocol}: {end} records, {repeats} repeated", flush=True)
        check(repeats == 0, f"the {self._protocol} group repeated {repeats} records")


class Deployment:
    """Nodes or a standalone broker that begin with the old release, and their groups."""

    def __init__(self, layout: str, old: setup.Environment, binary: str, stack: contextlib.ExitStack) -> None:
        self._binary = binary
        home = Path(old.logs, layout)
        home.mkdir()
        site = None
        self.brokers: list[Anabranch] = []
        if nodes := LAYOUTS[layout]:
            site = Site(old, str(home), brokers=1, stack=stack, nodes=nodes)
            self.brokers += site.nodes
        else:
            settings = {"group.consumer.session.timeout.ms": str(SESSION_MS)}
            broker = Anabranch(str(home / "broker"), PORTS.take(), old.binary, settings)
            stack.callback(broker.remove)
            stack.callback(broker.stop)
            self.brokers.append(broker.start())
        self.groups: list[SplitGroup] = []
        for protocol, (client, _) in GROUPS.items():
            directory = home / protocol
            directory.mkdir()
            pool = stack.enter_context(contextlib.closing(Pool(old, str(directory))))
            context = Context(clients.named(client), self.brokers[0], True, pool, str(directory), old)
            stack.callback(context.close)
            self.groups.append(SplitGroup(protocol, context, site))
        for group in self.groups:
            group.await_work()

    def replace(self, step: str, brokers: list[Anabranch], binary: str) -> None:
        """Replaces brokers one at a time. After each, all members must work again."""
        for broker in brokers:
            for group in self.groups:
                group.refill()
            since = now_us()
            broker.replace(binary)
            for group in self.groups:
                group.await_work()
            pauses = ", ".join(group.pause(since) for group in self.groups)
            print(f"{step} port {broker.port}; longest pauses: {pauses}", flush=True)

    def run(self, broker: Anabranch, *arguments: str, rejected_with: str = "") -> str:
        """Runs the new CLI, and returns its output. It must succeed, or fail with the given words."""
        command = [self._binary, *arguments, "--bootstrap", broker.bootstrap]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        is_expected = bool(done.returncode) == bool(rejected_with) and rejected_with in done.stderr
        check(is_expected, f"{' '.join(arguments)} ended with {done.returncode}: {done.stderr}")
        return done.stdout

    def check_format(self, expected: int) -> None:
        """Checks at every broker the format that it shows, and the settings that it accepts."""
        for broker in self.brokers:
            for setting in GATED:
                self.run(broker, "group", "config", "gated", setting)
            shown = json.loads(self.run(broker, "cluster", "--format", "json"))["data_format"]
            wanted = {"current": expected, "supported": NEW_FORMAT}
            check(shown == wanted, f"port {broker.port} shows the data format {shown}")


def check_locked_out(broker: Anabranch, binary: str) -> None:
    """Checks that the old release exits at its start, and names the format."""
    with contextlib.suppress(Failure):
        broker.replace(binary)
    check(not broker.alive(), "the old release runs after the upgrade was finalized")
    last_words = Path(broker.log_path).read_text(encoding="utf-8").rpartition("error:")[2]
    reasons = (f"has format {NEW_FORMAT}", f"has format version {NEW_FORMAT}")
    check(any(reason in last_words for reason in reasons), f"the old release ended with {last_words[-300:]}")


def upgrade(deployment: Deployment, old: str, new: str, old_format: int) -> None:
    """Takes a deployment through all steps."""
    brokers = deployment.brokers
    first, *others = brokers
    deployment.replace("upgraded", brokers, new)
    deployment.check_format(old_format)
    deployment.replace("rolled back", brokers, old)
    deployment.replace("upgraded again", [first], new)
    if others and old_format < NEW_FORMAT:
        deployment.run(first, "cluster", "finalize", rejected_with=others[0].bootstrap)
    deployment.replace("upgraded again", others, new)
    deployment.check_format(old_format)
    print(deployment.run(first, "cluster", "finalize"), end="", flush=True)
    deployment.check_format(NEW_FORMAT)
    deployment.replace("restarted", brokers, new)
    deployment.check_format(NEW_FORMAT)
    for group in deployment.groups:
        group.finish()
    check(all(broker.alive() for broker in brokers), "a broker has ended by itself")
    if old_format < NEW_FORMAT:
        check_locked_out(first, old)
        first.replace(new)


def main() -> int:
    """Runs the upgrade, and prints the verdict."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--old", required=True, help="the binary of release 0.7.0 or a later one")
    parser.add_argument(
        "--old-format", type=int, choices=(8, 9, 10), default=10, help="9 for 0.8.0, 8 for 0.7.0"
    )
    parser.add_argument("--layout", action="append", choices=LAYOUTS, help="the default is all of them")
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
        new = os.path.abspath(options.binary)
        for layout in dict.fromkeys(options.layout or LAYOUTS):
            print(f"{layout}:", flush=True)
            with contextlib.ExitStack() as stack:
                upgrade(Deployment(layout, old, new, stack), old.binary, new, options.old_format)
    except (Failure, setup.SetupError) as error:
        print(f"FAILED: {error}; logs in {old.logs}")
        return 1
    print("passed: no record lost or repeated, no key out of order")
    return 0


if __name__ == "__main__":
    sys.exit(main())
