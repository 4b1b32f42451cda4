#!/usr/bin/env python3
"""Does faults to three nodes and three Kafka brokers during splits and moves, and checks every record.

With --operators, operators run commands while members crash and servers restart, and each command is checked.
"""

import argparse
import contextlib
import functools
import os
import random
import shutil
import signal
import statistics
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path

from runner import clients, setup
from runner.context import Context, Pool
from runner.errors import Failure, is_late
from runner.operator_rounds import BACK_ENDS, GROUPS, Deployment, OperatorRound, deploy
from runner.outages import KAFKA_FAULTS, NODE_FAULTS, Site
from runner.rounds import PHASES, Pauses, Round

ROOT = Path(__file__).resolve().parent.parent
FAULTS = (*NODE_FAULTS, *KAFKA_FAULTS)
# The drivers of these take a list of bootstrap addresses.
CLIENTS = ("librdkafka", "java-4.4")
# The part of the set-up that has each release of Kafka.
KAFKAS = {"4.4": "tools", "3.9": "kafka-3.9"}
PROTOCOLS = {
    "eager": {"assignor": "range"},
    "cooperative": {"assignor": "cooperative-sticky"},
    "kip848": {"protocol": "consumer"},
}


def arguments() -> argparse.Namespace:
    """Reads the command line."""
    parser = argparse.ArgumentParser(prog="cargo xtask faults", description=__doc__)
    parser.add_argument("--rounds", type=int, default=12, metavar="N", help="default 12")
    parser.add_argument("--first", type=int, default=1, metavar="N", help="the first round's number")
    parser.add_argument("--fault", action="append", choices=FAULTS, help="only this one (repeatable)")
    parser.add_argument("--phase", action="append", choices=PHASES, help="only this one (repeatable)")
    parser.add_argument("--kafka", choices=KAFKAS, default="4.4", help="the brokers' release (default 4.4)")
    parser.add_argument("--tls", action="store_true", help="between the nodes and Kafka")
    parser.add_argument("--client", action="append", choices=CLIENTS, help="only this one (repeatable)")
    parser.add_argument(
        "--outage",
        type=float,
        default=30,
        metavar="SECONDS",
        help="a fault ends when reading has gone on, or after this time (default 30)",
    )
    parser.add_argument(
        "--operators", choices=BACK_ENDS, help="draw operators' commands, on the own log or at two nodes"
    )
    parser.add_argument(
        "--seconds", type=float, default=30, help="how long the operators of a round go on (default 30)"
    )
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32), help="of the choices")
    parser.add_argument("--binary", default=str(ROOT / "target" / "programs" / "anabranch"))
    parser.add_argument(
        "--cache", default=str(ROOT / ".cache" / "compat"), help="where clients are installed"
    )
    options = parser.parse_args()
    if min(options.rounds, options.first) < 1 or min(options.outage, options.seconds) <= 0:
        parser.error("--rounds, --first, --outage and --seconds must be above 0")
    if options.operators and (options.fault or options.phase or options.tls or options.kafka != "4.4"):
        parser.error("--operators does not go with --fault, --phase, --kafka and --tls")
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: build it, or name one with --binary")
    return options


def run_round(
    options: argparse.Namespace, environment: setup.Environment, site: Site, pool: Pool, number: int
) -> tuple[str, Pauses]:
    """Runs and prints the round of this index. Returns its fault and its pauses."""
    faults, phases = options.fault or FAULTS, options.phase or PHASES
    protocols = [name for name in PROTOCOLS if name != "kip848" or options.kafka != "3.9"]
    fault, chance = faults[number % len(faults)], random.Random(f"{options.seed} {number}")
    client, protocol = chance.choice(options.client or CLIENTS), chance.choice(protocols)
    # Each fault meets each phase in turn.
    phase = phases[sum(divmod(number, len(faults))) % len(phases)]
    print(
        f"{number + 1:4} {time.strftime('%T')} {fault:<11} {phase:<8}{client:<11} {protocol:<12}",
        end="",
        flush=True,
    )
    site.cluster.await_health()
    context = Context(clients.named(client), site.nodes[0], True, pool, site.directory, environment)
    try:
        one = Round(context, site, chance, **PROTOCOLS[protocol])
        pauses = one.run(fault, options.outage, phase)
    finally:
        Path(context.file("notes.txt")).write_text("\n".join(context.notes), encoding="utf-8")
        context.close()
    print(
        f"{len(one.crew.written)} records, {one.repeats:4} again, pause {pauses.split:4.1f} s, "
        f"at the tail {pauses.tail:4.1f} s ({one.victim})",
        flush=True,
    )
    for topic in one.topics:
        site.cluster.delete_topic(topic)
    for path in Path(site.directory).glob(f"{context.run_id}-*"):
        path.unlink()
    return fault, pauses


def run_operator_round(
    options: argparse.Namespace,
    environment: setup.Environment,
    deployment: Deployment,
    pool: Pool,
    number: int,
) -> None:
    """Runs and prints the operators' round of this index."""
    chance = random.Random(f"{options.seed} {number}")
    print(f"{number + 1:4} {time.strftime('%T')} {options.operators:<6}", end="", flush=True)
    groups = []
    for index in range(GROUPS):
        # Every member is a process, and Java's would take most of a round to start.
        client = clients.named(chance.choice(options.client or CLIENTS[:1]))
        context = Context(client, deployment.servers[0], True, pool, deployment.directory, environment)
        groups.append((context, list(PROTOCOLS.values())[(number + index) % len(PROTOCOLS)]))
    one = OperatorRound(deployment, chance)
    one.run(groups, options.seconds)
    print(f"{one.commands} commands, {one.restarts} restarts, {one.records} records", flush=True)


def rounds[Servers, Outcome](
    options: argparse.Namespace,
    environment: setup.Environment,
    problems: list[str],
    start: Callable[[str, contextlib.ExitStack], Servers],
    run: Callable[[argparse.Namespace, setup.Environment, Servers, Pool, int], Outcome],
) -> Iterator[Outcome]:
    """Runs the rounds. A failed one is added to `problems` and keeps its logs; the next gets new servers."""
    numbers = list(range(options.first - 1, options.first - 1 + options.rounds))
    while numbers:
        directory = os.path.join(environment.logs, f"from-round-{numbers[0] + 1}")
        os.makedirs(directory)
        with contextlib.ExitStack() as stack:
            servers = start(directory, stack)
            pool = stack.enter_context(contextlib.closing(Pool(environment, directory)))
            while numbers:
                number = numbers.pop(0)
                try:
                    yield run(options, environment, servers, pool, number)
                except Exception as error:
                    problems.append(f"round {number + 1} {'was too late' if is_late(error) else 'FAILED'}")
                    print(f"{problems[-1]}: {error!r}; logs in {directory}", flush=True)
                    Path(directory, "failure.txt").write_text(traceback.format_exc(), encoding="utf-8")
                    break


def summarise(results: dict[str, list[Pauses]]) -> None:
    """Prints the pauses by fault."""

    def spread(seconds: list[float]) -> str:
        return f"{statistics.median(seconds):.1f} / {max(seconds):.1f}"

    print("\nThe longest pause of a round, in seconds: median / maximum\n")
    print("| fault | rounds | went on during the fault | split group | group at the tail |")
    print("|---|---|---|---|---|")
    for fault, rows in results.items():
        split, tail, bridged = (list(column) for column in zip(*rows, strict=True))
        print(f"| {fault} | {len(rows)} | {sum(bridged)} | {spread(split)} | {spread(tail)} |")
    print()


def main() -> int:
    """Runs the rounds, and prints the verdict."""
    options = arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    shutil.rmtree(os.path.join(options.cache, "faults"), ignore_errors=True)
    environment = setup.Environment(options.cache, os.path.abspath(options.binary), "faults")
    results: dict[str, list[Pauses]] = {}
    problems: list[str] = []
    print(f"seed {options.seed}; logs in {environment.logs}", flush=True)
    passed = 0

    def start_site(directory: str, stack: contextlib.ExitStack) -> Site:
        return Site(environment, directory, 3, stack, 3, KAFKAS[options.kafka], options.tls)

    try:
        names = options.client or (CLIENTS[:1] if options.operators else CLIENTS)
        parts = {clients.named(name).part for name in names}
        setup.ensure(environment, parts if options.operators == "own" else {KAFKAS[options.kafka], *parts})
        if options.operators:
            start = functools.partial(deploy, options.operators, environment)
            for _ in rounds(options, environment, problems, start, run_operator_round):
                passed += 1
        else:
            for fault, pauses in rounds(options, environment, problems, start_site, run_round):
                results.setdefault(fault, []).append(pauses)
                passed += 1
    except (Failure, setup.SetupError) as error:
        problems.append(f"{'too late' if is_late(error) else 'FAILED'}: {error}")
    except KeyboardInterrupt:
        problems.append("interrupted")
    if not options.operators:
        summarise(results)
    problem = "; ".join(problems)
    print(f"{passed} of {options.rounds} rounds passed; {problem or 'no record lost, no key out of order'}")
    return 1 if problem else 0


if __name__ == "__main__":
    sys.exit(main())
