#!/usr/bin/env python3
"""Does faults to three nodes and three Kafka brokers during splits and moves, and checks every record."""

import argparse
import contextlib
import os
import random
import shutil
import signal
import statistics
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from runner import clients, setup
from runner.context import Context, Pool
from runner.errors import Failure, is_late
from runner.outages import KAFKA_FAULTS, NODE_FAULTS, Site
from runner.rounds import PHASES, Pauses, Round

ROOT = Path(__file__).resolve().parent.parent
FAULTS = (*NODE_FAULTS, *KAFKA_FAULTS)
# The drivers of these take a list of bootstrap addresses.
CLIENTS = ("librdkafka", "java-4.3")
# The part of the set-up that has each release of Kafka.
KAFKAS = {"4.3": "tools", "3.9": "kafka-3.9"}
PROTOCOLS = {
    "eager": {"assignor": "range"},
    "cooperative": {"assignor": "cooperative-sticky"},
    "kip848": {"protocol": "consumer"},
}


def arguments() -> argparse.Namespace:
    """Reads the command line."""
    parser = argparse.ArgumentParser(prog="cargo xtask faults", description=__doc__)
    parser.add_argument("--rounds", type=int, default=12, metavar="N", help="default 12")
    parser.add_argument("--fault", action="append", choices=FAULTS, help="only this one (repeatable)")
    parser.add_argument("--phase", action="append", choices=PHASES, help="only this one (repeatable)")
    parser.add_argument("--kafka", choices=KAFKAS, default="4.3", help="the brokers' release (default 4.3)")
    parser.add_argument("--tls", action="store_true", help="between the nodes and Kafka")
    parser.add_argument("--client", action="append", choices=CLIENTS, help="only this one (repeatable)")
    parser.add_argument(
        "--outage",
        type=float,
        default=30,
        metavar="SECONDS",
        help="a fault ends when reading has gone on, or after this time (default 30)",
    )
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32), help="of the choices")
    parser.add_argument("--binary", default=str(ROOT / "target" / "fast" / "anabranch"))
    parser.add_argument(
        "--cache", default=str(ROOT / ".cache" / "compat"), help="where clients are installed"
    )
    options = parser.parse_args()
    if options.rounds < 1 or options.outage <= 0:
        parser.error("--rounds and --outage must be above 0")
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: build it, or name one with --binary")
    return options


def rounds(options: argparse.Namespace, environment: setup.Environment) -> Iterator[tuple[str, Pauses]]:
    """Runs the rounds, the faults in turn. The first failure ends them, and is explained."""
    faults, pool = options.fault or FAULTS, Pool(environment, environment.logs)
    phases = options.phase or PHASES
    protocols = [name for name in PROTOCOLS if name != "kip848" or options.kafka != "3.9"]
    with contextlib.ExitStack() as stack:
        site = Site(environment, environment.logs, 3, stack, 3, KAFKAS[options.kafka], options.tls)
        stack.callback(pool.close)
        for number in range(options.rounds):
            fault, chance = faults[number % len(faults)], random.Random(f"{options.seed} {number}")
            client, protocol = chance.choice(options.client or CLIENTS), chance.choice(protocols)
            # Each fault meets each phase in turn.
            phase = phases[sum(divmod(number, len(faults))) % len(phases)]
            site.cluster.await_health()
            context = Context(clients.named(client), site.owner(), True, pool, environment.logs, environment)
            print(
                f"{number + 1:4} {time.strftime('%T')} {fault:<11} {phase:<8}{client:<11} {protocol:<12}",
                end="",
                flush=True,
            )
            try:
                one = Round(context, site, chance, **PROTOCOLS[protocol])
                pauses = one.run(fault, options.outage, phase)
            except Failure:
                print("FAILED", *context.notes, sep="\n    ")
                raise
            finally:
                context.close()
            records, repeats = len(one.crew.written), one.crew.judge().repeats()
            print(
                f"{records} records, {repeats:4} again, pause {pauses.split:4.1f} s, "
                f"at the tail {pauses.tail:4.1f} s ({one.victim})",
                flush=True,
            )
            site.cluster.delete_topic(one.crew.topic)
            for path in Path(environment.logs).glob(f"{context.run_id}-*"):
                path.unlink()
            yield fault, pauses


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
    problem = ""
    print(f"seed {options.seed}; logs in {environment.logs}", flush=True)
    try:
        parts = {clients.named(name).part for name in options.client or CLIENTS}
        setup.ensure(environment, {KAFKAS[options.kafka], *parts})
        for fault, pauses in rounds(options, environment):
            results.setdefault(fault, []).append(pauses)
    except (Failure, setup.SetupError) as error:
        problem = f"{'too late' if is_late(error) else 'FAILED'}: {error}"
    except KeyboardInterrupt:
        problem = "interrupted"
    summarise(results)
    passed = sum(map(len, results.values()))
    print(f"{passed} of {options.rounds} rounds passed; {problem or 'no record lost, no key out of order'}")
    return 1 if problem else 0


if __name__ == "__main__":
    sys.exit(main())
