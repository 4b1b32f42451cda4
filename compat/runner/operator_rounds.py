"""One round with operators: commands meet on several groups, while members crash and servers restart."""

import contextlib
import itertools
import os
import random
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any, NamedTuple

from . import direct
from .context import Context
from .node import PORTS
from .operators import COMMANDS, STATES, Operator, Servers
from .outages import Site
from .setup import Environment
from .target import Anabranch
from .workers import Workers

BACK_ENDS = ("own", "nodes")
GROUPS = 4
RECORDS_PER_SECOND = 40
BATCH_SECONDS = 0.25
# Short, so that a crashed member holds a command up for seconds only, and longer than a restart.
SESSION_MS = 10_000
SETTINGS = {"group.consumer.session.timeout.ms": str(SESSION_MS)}
# Every round has these, since each has failed before.
FIRST_MEETINGS = (("suspended", "release"), ("paused", "off"), ("working", "skip"), ("suspended", "reset"))


class Deployment(NamedTuple):
    """A broker with its own log, or two nodes in front of one Kafka broker."""

    directory: str
    servers: Sequence[Anabranch]
    is_locked: Callable[[str], bool] | None


def deploy(
    back_end: str, environment: Environment, directory: str, stack: contextlib.ExitStack
) -> Deployment:
    """Starts one of `BACK_ENDS`. `stack` ends it."""
    if back_end == "own":
        broker = Anabranch(os.path.join(directory, "broker"), PORTS.take(), environment.binary, SETTINGS)
        stack.callback(broker.remove)
        stack.callback(broker.stop)
        return Deployment(directory, [broker.start()], None)
    site = Site(environment, directory, 1, stack, settings=SETTINGS)
    return Deployment(directory, site.nodes, site.is_locked)


class OperatorRound:
    """Groups with a stream of records and an operator each."""

    def __init__(self, deployment: Deployment, chance: random.Random) -> None:
        self._deployment, self._chance = deployment, chance
        bootstrap = ",".join(server.bootstrap for server in deployment.servers)
        self._servers = Servers(bootstrap, deployment.is_locked, threading.Lock())
        others = [pair for pair in itertools.product(STATES, COMMANDS) if pair not in FIRST_MEETINGS]
        self._meetings = [*FIRST_MEETINGS, *chance.sample(others, len(others))]
        self._has_ended = threading.Event()
        self.commands = self.restarts = self.records = 0

    def run(self, groups: Sequence[tuple[Context, Mapping[str, Any]]], seconds: float) -> None:
        """Has the operators begin meetings for `seconds`. A group is a context and its members' options."""
        try:
            with contextlib.ExitStack() as streams:
                crews = [self._crew(context, options) for context, options in groups]
                operators = [
                    Operator(crew, self._servers, random.Random(self._chance.random())) for crew in crews
                ]
                for crew in crews:
                    streams.enter_context(crew.writing(RECORDS_PER_SECOND, pace=BATCH_SECONDS))
                with ThreadPoolExecutor(len(operators)) as threads:
                    list(threads.map(Operator.start, operators))
                    self._operate(threads, operators, seconds)
            for operator in operators:
                operator.finish()
            self.commands = sum(operator.commands for operator in operators)
            self.records = sum(len(crew.written) for crew in crews)
        finally:
            for context, _ in groups:
                Path(context.file("notes.txt")).write_text("\n".join(context.notes), encoding="utf-8")
                context.close()

    def _crew(self, context: Context, options: Mapping[str, Any]) -> Workers:
        make = direct.workers if self._deployment.is_locked else Workers
        return make(context, bootstrap=self._servers.bootstrap, session_ms=SESSION_MS, **options)

    def _operate(self, threads: ThreadPoolExecutor, operators: Sequence[Operator], seconds: float) -> None:
        deadline = time.monotonic() + seconds

        def work(number: int) -> None:
            for meeting in itertools.cycle(self._meetings[number :: len(operators)]):
                operators[number].meet(*meeting)
                if time.monotonic() > deadline or self._has_ended.is_set():
                    return

        futures = [threads.submit(work, number) for number in range(len(operators))]
        try:
            while True:
                done, _ = wait(futures, self._chance.uniform(3, 15), FIRST_EXCEPTION)
                if done or time.monotonic() > deadline:
                    break
                self._restart()
        finally:
            self._has_ended.set()
        errors = [error for future in futures if (error := future.exception())]
        for error in errors[1:]:
            print(f"\n     {error!r}", flush=True)
        if errors:
            raise errors[0]

    def _restart(self) -> None:
        server = self._chance.choice(self._deployment.servers)
        with self._servers.restarting:
            self._chance.choice([server.kill, server.stop])()
            server.start()
        self.restarts += 1
