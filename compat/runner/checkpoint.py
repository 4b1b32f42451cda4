"""The results of one commit, kept row by row, so that a run can be made in parts."""

import json
import os
import subprocess
import sys
import threading

from .table import FAILED, Result

# Runs of one commit write these, so they are no change of it.
PAGES = (":!*/RESULTS*.md", ":!*/results.json", ":!*/chart.svg", ":!bench/MISSED.md")


def commit_of(root: str, binary: str | None) -> str:
    """Returns the commit under test. Exits if the checkout has changes, or the binary is of another one."""

    def output(*command: str) -> str:
        return subprocess.run(command, cwd=root, capture_output=True, text=True, check=True).stdout.strip()

    if output("git", "status", "--porcelain", "--", ".", *PAGES):
        sys.exit("results belong to one commit, but the checkout has changes; commit or stash them")
    commit = output("git", "rev-parse", "HEAD")[:7]
    if binary and f"commit {commit}" not in output(binary, "version"):
        sys.exit(f"{binary} was not built from commit {commit}; build it again")
    return commit


class Checkpoint:
    """A directory with one file for each row. A wrong result stays; one that was only late is tried again."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._rows: dict[tuple[str, str], Result] = {}
        self._closed = threading.Event()
        os.makedirs(directory, exist_ok=True)
        for name in sorted(os.listdir(directory)):
            if name.endswith(".json"):
                with open(os.path.join(directory, name), encoding="utf-8") as text:
                    fields = json.load(text)
                first_try = fields.pop("first_try")
                result = Result(**fields)
                result.first_try = first_try
                self._rows[result.client, result.scenario] = result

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
        self._rows[result.client, result.scenario] = result
        path = os.path.join(self._directory, f"{result.client} {result.scenario}")
        with open(f"{path}.partial", "w", encoding="utf-8") as out:
            json.dump(vars(result), out)
        os.replace(f"{path}.partial", f"{path}.json")

    def close(self) -> None:
        """Keeps no more rows: those that an interruption cuts short have not failed."""
        self._closed.set()
