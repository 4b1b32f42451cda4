#!/usr/bin/env python3
"""Measures a node in front of Kafka, and writes RESULTS-upstream.md once one binary has all parts."""

import argparse
import hashlib
import itertools
import os
import platform
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
sys.path.insert(0, str(ROOT / "compat"))

# ruff: noqa: E402
from runner.checkpoint import commit_of
from runner.setup import KAFKA_VERSION, Environment, ensure


class Part(NamedTuple):
    """A section of the page, and the script that prints its tables."""

    heading: str
    introduction: str
    script: str
    cases: tuple[str, ...] = ()
    needs_confluent_kafka: bool = False
    options: tuple[str, ...] = ()


PARTS = {
    "I1": Part(
        "Lag incidents",
        "[The method](README.md#lag-incidents). "
        "No record was lost, and each key was in order unless the row says otherwise.",
        "incidents/run.py",
    ),
    "I1r": Part(
        "Figures that vary",
        "[The method](README.md#lag-incidents). A cell has the median of five runs, and their range. "
        "A target is met only if the worst run meets it.",
        "incidents/run.py",
        ("backlog", "backlog-kip848", "slow-machine"),
        options=("--library=Java", "--side=node", "--side=standing", "--runs=5", "--side-by-side=5"),
    ),
    "I2": Part("The large incident", "[The method](README.md#the-large-incident).", "incidents/large.py"),
    "I3": Part(
        "Row changes in PostgreSQL",
        "[The method](README.md#row-changes-in-postgresql). A cell has the time to drain the backlog, and "
        "how busy the group kept the database's one core. Each final table was the expected one.",
        "incidents/database.py",
    ),
    "I4": Part(
        "New records beside a backlog",
        "[The method](README.md#new-records-beside-a-backlog). No record was lost. With `group defer` "
        "and with a second group, each key was in order within the backlog and within the new records.",
        "incidents/new_records.py",
    ),
    "I5": Part(
        "A store that slows down under contention",
        "[The method](README.md#a-store-that-slows-down-under-contention). A cell has records a second.",
        "incidents/contention.py",
    ),
    "I6": Part(
        "One tenant among many",
        "[The method](README.md#one-tenant-among-many). No record was lost, and each key was in order.",
        "incidents/tenants.py",
    ),
    "N1": Part(
        "Catching up through a node",
        "[The method](README.md#upstream-mode). Of two rates, the second is of Kafka itself.",
        "upstream.py",
        ("catch-up",),
    ),
    "N2": Part(
        "The cost of a node",
        "[The method](README.md#upstream-mode). A figure after *against* is of Kafka itself.",
        "upstream.py",
        (
            "split-rate",
            "latency",
            "amplification",
            "memory",
            "produce",
            "commit",
            "wide-catch-up",
            "group-pauses",
            "spread",
        ),
    ),
    "N3": Part(
        "The cost of an ordering key",
        "[The method](README.md#an-ordering-key). Each side has the figures of three runs.",
        "incidents/ordering_key.py",
        needs_confluent_kafka=True,
    ),
}


def whole_tables(output: str) -> str | None:
    """Returns a script's output from its first table on; `None` if it has no row, or a case has failed."""
    lines = list(itertools.dropwhile(lambda line: not line.startswith("|"), output.splitlines()))
    if len(lines) <= 2 or any(line.endswith("| FAILED |") for line in lines):
        return None
    return "\n".join(lines) + "\n"


def measure(part: Part, binary: str, cache: str) -> str | None:
    """Runs a part's script, and returns its tables; `None` if it has failed."""
    python = sys.executable
    if part.needs_confluent_kafka:
        environment = Environment(cache, binary)
        ensure(environment, {"python"})
        python = environment.path("python", "bin", "python")
    command = ["setpriv", "--pdeathsig", "TERM", python, "-B", str(HERE / part.script)]
    command += ["--binary", binary, "--cache", cache, *(f"--only={case}" for case in part.cases)]
    done = subprocess.run([*command, *part.options], stdout=subprocess.PIPE, text=True, check=False)
    print(done.stdout, flush=True)
    # A script exits with 3 if it has run all cases and not met every target.
    return whole_tables(done.stdout) if done.returncode in (0, 3) else None


def machine() -> str:
    """Describes the hardware and the kernel."""
    models = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text()) or [platform.machine()]
    memory_gb = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 10**9
    cores = len(os.sched_getaffinity(0))
    return f"{cores} cores ({models[0]}) with {memory_gb} GB and Linux {platform.release()}"


def page(commit: str, version: str, tables: dict[str, str]) -> str:
    """Returns the page, given the tables of each part."""
    head = (
        "# Benchmark results in front of Kafka\n\n"
        f"One run of `python3 bench/node_page.py` on commit `{commit}`, on {machine()}.\n"
        f"The binary is `{version}`, and Apache Kafka is {KAFKA_VERSION}.\n"
        "[MISSED.md](MISSED.md) has the bounds of the losses and missed targets, "
        "and [RESULTS.md](RESULTS.md) the embedded log.\n"
    )
    sections = (
        f"\n## {part.heading}\n\n{name}. {part.introduction}\n\n{tables[name]}"
        for name, part in PARTS.items()
    )
    return head + "".join(sections)


def main() -> int:
    """Measures the parts that the binary lacks. The exit code is 1 if one of them fails."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=str(ROOT / "target" / "dist" / "anabranch"))
    parser.add_argument("--cache", default=str(ROOT / ".cache" / "compat"), help="where clients are kept")
    parser.add_argument("--only", action="append", choices=list(PARTS), help="only this part (repeatable)")
    parser.add_argument("--into", type=Path, metavar="FILE", help="write this file, for any binary")
    options = parser.parse_args()
    binary = os.path.abspath(options.binary)
    if not os.access(binary, os.X_OK):
        parser.error(f"{binary} is no program: run `cargo build --profile dist -p anabranch`")
    version = subprocess.check_output([binary, "version"], text=True).strip()
    if not options.into and not version.endswith("profile dist"):
        parser.error(f"the page is for the profile dist, but the binary is `{version}`; use --into")
    commit = commit_of(str(ROOT), binary, is_for_page=not options.into)
    kept = HERE / ".work" / f"node-{hashlib.sha256(Path(binary).read_bytes()).hexdigest()[:16]}"
    kept.mkdir(parents=True, exist_ok=True)
    wanted = options.only or list(PARTS)
    for name in wanted:
        if not (kept / name).exists() and (tables := measure(PARTS[name], binary, options.cache)):
            (kept / name).write_text(tables, encoding="utf-8")
    if missing := [name for name in PARTS if not (kept / name).exists()]:
        print(f"the page still needs {', '.join(missing)}; finished parts are kept in {kept}")
        return 1 if set(missing) & set(wanted) else 0
    path = options.into or HERE / "RESULTS-upstream.md"
    parts = {name: (kept / name).read_text(encoding="utf-8") for name in PARTS}
    path.write_text(page(commit, version, parts), encoding="utf-8")
    print(f"wrote {path}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
