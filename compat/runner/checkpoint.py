"""Results, kept row by row under a hash of their inputs, so that no row runs twice."""

import hashlib
import json
import os
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Callable

from . import guide, runbook
from .table import FAILED, Result

# Runs of one commit write these, so they are no change of it.
PAGES = (":!*/RESULTS*.md", ":!*/results.json", ":!*/chart.svg", ":!bench/MISSED.md")


def commit_of(root: str, binary: str | None, is_for_page: bool) -> str:
    """Returns the commit under test. For a page, exits if the checkout or the binary differs from it."""

    def output(*command: str) -> str:
        return subprocess.run(command, cwd=root, capture_output=True, text=True, check=True).stdout.strip()

    commit = output("git", "rev-parse", "HEAD")[:7]
    if output("git", "--no-optional-locks", "status", "--porcelain", "--", ".", *PAGES):
        if is_for_page:
            sys.exit("a page of results names its commit, but the checkout has changes; commit or stash them")
        return f"{commit} with changes"
    # `cargo xtask` builds the broker as the last commit that changed it.
    built_as = os.environ.get("SOURCE_COMMIT") or commit
    if is_for_page and binary and f"commit {built_as}" not in output(binary, "version"):
        sys.exit(f"{binary} was not built from commit {built_as}; build it again")
    return commit


def _digest(path: str) -> str:
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()[:16]


def run_inputs(binary: str) -> str:
    """Returns a hash of what all rows depend on. `cargo xtask` gives that of the scenarios and tools."""
    inputs = os.environ.get("COMPAT_INPUTS")
    if not inputs:
        sys.exit("only `cargo xtask compat` knows the inputs of a result; run it with the same arguments")
    return f"{inputs}-{_digest(binary)}"


def row_inputs(client: str) -> str:
    """Returns a hash of what only this client's rows depend on."""
    if client == "librdkafka":
        # It is the client of `upstream-runbook`.
        return _digest(runbook.PAGE)
    return _digest(guide.PAGE) if client.startswith("guide-") else ""


class Checkpoint:
    """A directory with one file for each row. A wrong result stays; one that was only late is tried again."""

    def __init__(self, directory: str, commit: str, inputs: Callable[[str], str] = row_inputs) -> None:
        self._directory = directory
        self._commit = commit
        self._inputs = inputs
        self._rows: dict[tuple[str, str], Result] = {}
        self._closed = threading.Event()
        os.makedirs(directory, exist_ok=True)

    def load(self) -> None:
        """Reads the rows of earlier runs whose inputs are unchanged."""
        for name in sorted(os.listdir(self._directory)):
            if name.endswith(".json"):
                with open(os.path.join(self._directory, name), encoding="utf-8") as text:
                    fields = json.load(text)
                if fields.pop("inputs") != self._inputs(fields["client"]):
                    continue
                first_try = fields.pop("first_try")
                commit = fields.pop("commit")
                result = Result(**fields)
                result.first_try = first_try
                result.commit = commit
                self._rows[result.client, result.scenario] = result

    def report(self, reused: list[Result], to_run: int) -> str:
        """Returns the lines that say which rows are reused."""
        commits = Counter(result.commit for result in reused)
        lines = [f"{rows} rows reused: same inputs as at {commit}" for commit, rows in commits.most_common()]
        if any(result.outcome == FAILED for result in reused):
            lines.append("a failed row stays until an input changes")
            lines.append(f"if the machine was the cause, delete the row's file in {self._directory}")
        return "\n".join([*lines, f"{to_run} rows to run"])

    def results(self) -> list[Result]:
        """Returns all rows so far."""
        return list(self._rows.values())

    def is_final(self, client: str, scenario: str) -> bool:
        """Returns whether a row need not run again."""
        result = self._rows.get((client, scenario))
        return result is not None and not (result.outcome == FAILED and result.late and not result.first_try)

    def add(self, result: Result) -> None:
        """Keeps a row, as a second try if it replaces one."""
        if self._closed.is_set():
            return
        if first := self._rows.get((result.client, result.scenario)):
            result.first_try = first.detail.splitlines()[0]
        result.commit = self._commit
        self._rows[result.client, result.scenario] = result
        path = os.path.join(self._directory, f"{result.client} {result.scenario}")
        with open(f"{path}.partial", "w", encoding="utf-8") as out:
            json.dump({**vars(result), "inputs": self._inputs(result.client)}, out)
        os.replace(f"{path}.partial", f"{path}.json")

    def close(self) -> None:
        """Keeps no more rows: those that an interruption cuts short have not failed."""
        self._closed.set()
