#!/usr/bin/env python3
"""Runs real Kafka clients against the real broker: see README.md beside this file."""

import argparse
import os
import sys

from runner import clients, sample, scenarios, setup, table, target, upstream
from runner.checkpoint import Checkpoint, commit_of, run_inputs
from runner.jobs import Brokers, Run

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
# Where the results go, by the broker under test, and what such a page says of itself.
RESULTS = {"anabranch": "RESULTS.md", "kafka": "RESULTS-kafka.md", "upstream": "RESULTS-upstream.md"}
TITLES = {
    "anabranch": "Compatibility results on the embedded log",
    "kafka": "Compatibility results of Apache Kafka",
    "upstream": "Compatibility results in front of Kafka",
}
ABOUT = {
    "anabranch": "",
    "kafka": "The expectations of [RESULTS.md](RESULTS.md), held against Apache Kafka itself: what passes here is how Kafka behaves, too.",
    "upstream": "The expectations of [RESULTS.md](RESULTS.md), held against `anabranch serve --upstream` in front of Apache Kafka.",
}


def arguments():
    """The command line."""
    parser = argparse.ArgumentParser(prog="cargo xtask compat", description="Real Kafka clients against the real broker.")
    parser.add_argument("--short", action="store_true", help="smaller loads, and without the long scenarios")
    parser.add_argument("--sample", action="store_true", help="the loads of --short; every client with the core scenarios, every scenario with at least one client")
    parser.add_argument("--gate", action="store_true", help="the rows of --sample that CI runs, with Java and librdkafka; none gets a second try")
    parser.add_argument("--client", action="append", default=[], metavar="NAME", help="only this client (repeatable)")
    parser.add_argument("--scenario", action="append", default=[], metavar="TEXT", help="only names that contain this (repeatable)")
    parser.add_argument("--target", choices=list(RESULTS), default="anabranch", help="the broker under test; upstream is a node in front of a real Kafka")
    parser.add_argument("--brokers", type=int, choices=range(1, 10), metavar="N", help="Kafka brokers of --target upstream (default 1)")
    parser.add_argument("--binary", default=os.path.join(ROOT, "target", "programs", "anabranch"), help="the anabranch binary")
    parser.add_argument("--cache", default=os.path.join(ROOT, ".cache", "compat"), help="where clients are installed")
    parser.add_argument("--lanes", type=int, default=3, help="clients run side by side (default 3)")
    once = parser.add_mutually_exclusive_group()
    once.add_argument("--repeat", type=int, default=1, metavar="N", help="everything N times, to find what fails now and then")
    once.add_argument("--write-results", action="store_true", help="as --resume, and then write all kept rows to the target's compat/RESULTS*.md")
    once.add_argument("--resume", action="store_true", help="keep each result, and run only the rows that have none for the same inputs")
    once.add_argument("--record", action="store_true", help="run every row, and keep its result for a later --resume")
    parser.add_argument("--install-only", action="store_true", help="install the selected clients and end")
    parser.add_argument("--list", action="store_true", help="print clients and scenarios and end")
    options = parser.parse_args()
    options.sample = options.sample or options.gate
    if options.sample and options.write_results:
        parser.error("--write-results records the whole matrix; leave out --sample and --gate")
    if options.brokers and options.target != "upstream":
        parser.error("--brokers is for --target upstream")
    return options


def selected(options):
    """The (client, scenario) pairs that the command line asks for."""
    unknown = [name for name in options.client if clients.named(name) is None]
    if unknown:
        known = ", ".join(client.name for client in clients.CLIENTS_TABLE)
        sys.exit(f"no client named {unknown[0]}; there are: {known}")
    pairs = [(client, scenario) for client in clients.CLIENTS_TABLE for scenario in scenarios.ALL if scenario.concerns(client)]
    if options.target != "upstream":
        pairs = [(client, scenario) for client, scenario in pairs if not scenario.name.startswith(upstream.PREFIX)]
    if options.sample or (options.short and not options.client):
        # The oldest versions are for full runs.
        pairs = [(client, scenario) for client, scenario in pairs if client.only is None]
    if options.sample and options.target == "upstream":
        pairs = [(client, scenario) for client, scenario in pairs if (client.name, scenario.name) in upstream.SAMPLE]
    elif options.sample:
        pairs = sample.of(pairs)
    elif options.short:
        pairs = [(client, scenario) for client, scenario in pairs if scenario.is_short(client)]
    if options.gate:
        gate = upstream.GATE if options.target == "upstream" else sample.GATE
        pairs = [(client, scenario) for client, scenario in pairs if (client.name, scenario.name) in gate]
    if options.client:
        pairs = [(client, scenario) for client, scenario in pairs if client.name in options.client]
    if options.scenario:
        pairs = [(client, scenario) for client, scenario in pairs if any(text in scenario.name for text in options.scenario)]
    if not pairs:
        sys.exit("no scenario matches; see --list")
    return pairs


def main():
    """Sets up, runs, prints the verdict."""
    options = arguments()
    pairs = selected(options)
    if options.list:
        for client, scenario in pairs:
            print(f"{client.name:<14} {scenario.name:<24} {scenario.purpose}")
        return 0
    # `cargo xtask test` may run two targets at once, and the names of a scenario's files are unique only within a run.
    logs = "logs-upstream" if options.target == "upstream" else "logs"
    environment = setup.Environment(options.cache, os.path.abspath(options.binary), logs)
    used = []
    for client, scenario in pairs:
        for one in [client, *map(clients.named, scenario.others)]:
            if one not in used:
                used.append(one)
    parts = {client.part for client in used if client.part}
    if options.target != "anabranch":
        parts.add("tools")
    wants_binary = options.target != "kafka" or any(client.name == "anabranch-cli" for client in used)
    if wants_binary and not options.install_only and not os.access(environment.binary, os.X_OK):
        sys.exit(f"{environment.binary} is not there: build it (cargo xtask test --only build) or name it with --binary")
    try:
        setup.ensure(environment, parts)
    except setup.SetupError as error:
        sys.exit(f"set-up failed: {error}")
    if options.install_only:
        return 0
    checkpoint = None
    resumes = options.resume or options.write_results
    if resumes or options.record:
        binary = environment.binary if wants_binary else None
        name = f"{run_inputs(environment.binary)}-{options.target}-{options.brokers or 1}-{depth(options)}"
        checkpoint = Checkpoint(environment.path("results", name), commit_of(ROOT, binary, options.write_results))
    results = table.Table(clients.CLIENTS_TABLE, [scenario.name for scenario in scenarios.ALL], checkpoint)
    if resumes:
        checkpoint.load()
        final = {(client.name, scenario.name) for client, scenario in pairs if checkpoint.is_final(client.name, scenario.name)}
        results.results = [one for one in checkpoint.results() if (one.client, one.scenario) in final]
        pairs = [(client, scenario) for client, scenario in pairs if (client.name, scenario.name) not in final]
        print(checkpoint.report(results.results, len(pairs)), flush=True)
    brokers = upstream.Nodes(environment, options.brokers or 1) if options.target == "upstream" else Brokers(options.target, environment)
    try:
        Run(environment, brokers, options.short or options.sample, results, tries_again=not options.gate).work(pairs * options.repeat, options.lanes)
    finally:
        if checkpoint:
            checkpoint.close()
        brokers.close()
    if options.write_results:
        broker = target.version_line(options.target, environment)
        results.results = checkpoint.results()
        options.client = options.scenario = []
        not_run = {(client.name, scenario.name) for client, scenario in selected(options)} - {(r.client, r.scenario) for r in results.results}
        results.write(page(options), broker, depth(options), len(not_run), ABOUT[options.target], TITLES[options.target])
    return table.verdict(results)


def page(options):
    """The file that holds the results."""
    return os.path.join(ROOT, "compat", RESULTS[options.target])


def depth(options):
    """What RESULTS.md calls the depth of a run."""
    return "short" if options.short or options.sample else "full"


if __name__ == "__main__":
    sys.exit(main())
