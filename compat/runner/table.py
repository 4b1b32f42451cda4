"""Live lines, the summary and RESULTS.md."""

import os
import platform
import sys
import threading
import time
from collections import Counter

from . import frameworks

PASSED, FAILED, NOT_APPLICABLE = "passed", "FAILED", "n/a"
# Nothing was lost or out of order, but records were repeated without a fault.
REPEATS = "REPEATS"
# A page names the logs of a failed row relative to it.
_CHECKOUT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
_SECOND_TRY = " at the second try; the first: "
_REMARKS = "These rows failed, needed a second try, passed with a remark, or ran at another commit. The totals count all rows."
_NOT_RUN = (
    "A row is one client with one scenario. *Not run* counts the rows that this run did not select; "
    "[the list of pages](README.md#what-is-where) says which scenarios a page covers."
)
_NOT_RIGHT = (
    "These repeated records without a fault. None lost a record or broke key order.\n"
    "Java's cooperative consumer [can repeat its last poll at a revocation](../docs/reference/elastic-groups.md#clients), as on Kafka."
)


class Result:
    """One row: a scenario run with a client."""

    def __init__(self, client, version, scenario, outcome, seconds, detail="", late=False):
        self.client, self.version, self.scenario = client, version, scenario
        self.outcome, self.seconds, self.detail = outcome, seconds, detail
        # Whether it failed only for taking too long.
        self.late = late
        # Why there was a try before this one; empty if there was none.
        self.first_try = ""
        # The commit at which it ran, if it is kept.
        self.commit = ""

    def sign(self):
        """The cell of the matrix."""
        sign = {PASSED: "ok", REPEATS: "REPEATS", FAILED: "FAILED", NOT_APPLICABLE: "n/a"}[self.outcome]
        return f"{sign} (2nd try)" if self.first_try else sign

    def has_remark(self, commit: str) -> bool:
        """Returns whether the page of this commit lists the row under "Failures and remarks". Repeats have a section of their own."""
        has_passed_with_remark = self.outcome == PASSED and bool(self.detail)
        return self.outcome == FAILED or has_passed_with_remark or bool(self.first_try) or self.commit != commit


class Table:
    """All results of a run; safe to fill from several lanes."""

    def __init__(self, clients, scenarios, checkpoint=None):
        self._checkpoint = checkpoint
        self._clients = [client.name for client in clients]
        self._scenarios = scenarios
        self.results = []
        self._lock = threading.Lock()
        self._begun = time.monotonic()

    def add(self, result):
        """Takes a result and prints its line."""
        with self._lock:
            if self._checkpoint:
                self._checkpoint.add(result)
            self.results.append(result)
            name = f"{result.client:<14} {result.scenario:<24}"
            line = f"{time.monotonic() - self._begun:6.1f}  {name} {result.outcome:<7} {result.seconds:6.2f} s"
            if result.detail and result.outcome != FAILED:
                line += f"  ({result.detail})"
            if result.first_try:
                line += f"  (2nd try; the first: {result.first_try})"
            print(line, flush=True)
            if result.outcome == FAILED:
                print("        " + result.detail.replace("\n", "\n        "), flush=True)

    def note(self, text):
        """Prints a remark below the lines."""
        with self._lock:
            print("        " + text.replace("\n", "\n        "), flush=True)

    def count(self, outcome):
        """How many rows have this outcome."""
        return sum(1 for result in self.results if result.outcome == outcome)

    def tried_twice(self):
        """The rows that passed only at the second try."""
        return [result for result in self.results if result.first_try and result.outcome == PASSED]

    def summary(self):
        """The matrix as lines: a column for each client, a row for each scenario."""
        clients = [name for name in self._clients if any(r.client == name for r in self.results)]
        # Of what was repeated, a failure is what shows.
        cells = {(r.scenario, r.client): r for r in sorted(self.results, key=lambda r: (r.outcome == FAILED, r.outcome == REPEATS))}
        head = ["scenario", *clients]
        rows = []
        for scenario in self._scenarios:
            if any((scenario, client) in cells for client in clients):
                row = [cells.get((scenario, client)) for client in clients]
                rows.append([scenario, *(cell.sign() if cell else "" for cell in row)])
        widths = [max(len(line[i]) for line in [head, *rows]) for i in range(len(head))]
        return ["  ".join(text.ljust(width) for text, width in zip(line, widths)).rstrip() for line in [head, *rows]]

    def failures(self):
        """Each failure with all that is known of it: of a long run, often only the end is kept."""
        failed = [result for result in self.results if result.outcome == FAILED]
        return [f"{result.client} {result.scenario}: {result.detail}".replace("\n", "\n        ") for result in failed]

    def write(self, path, target, depth, not_run=0, about="", title="Compatibility results"):
        """Writes the totals, and the rows that did not simply pass, as a document that says what it is `about`.

        It names the commit of most rows; the others name theirs.
        """
        commit = Counter(sorted(r.commit for r in self.results)).most_common(1)[0][0]
        clients = [name for name in self._clients if any(r.client == name for r in self.results)]
        versions = {r.client: r.version for r in self.results if r.version}
        passed, failed, none = (self.count(outcome) for outcome in (PASSED, FAILED, NOT_APPLICABLE))
        twice = len(self.tried_twice())
        counts = f"{passed} passed{f' ({twice} of them at the second try)' if twice else ''}, {failed} failed, {self.count(REPEATS)} not right"
        lines = [
            f"# {title}",
            "",
            *([about, ""] if about else []),
            "Written by `cargo xtask compat --write-results`; do not edit.",
            "",
            f"Commit: `{commit}`. Broker: {target}. Depth: {depth}. {counts}, {none} not applicable, {not_run} not run.",
            f"Machine: {os.cpu_count()} cores, {platform.system()} {platform.machine()}, Python {platform.python_version()}.",
            *(["", _NOT_RUN] if not_run else []),
            "",
            "| client | version | passed | repeats | failed | n/a | seconds |",
            "|---|---|---|---|---|---|---|",
        ]
        for client in clients:
            rows = [r for r in self.results if r.client == client]
            counts = [sum(1 for r in rows if r.outcome == o) for o in (PASSED, REPEATS, FAILED, NOT_APPLICABLE)]
            seconds = sum(r.seconds for r in rows)
            numbers = " | ".join(str(count) for count in counts)
            lines.append(f"| {client} | {versions.get(client, '')} | {numbers} | {seconds:.0f} |")
        if repeating := [f"- {r.client}, {r.scenario}: {r.detail}" for r in self.results if r.outcome == REPEATS]:
            lines += ["", "## Not right", "", _NOT_RIGHT, "", *sorted(repeating)]
        ran = [r for r in self.results if r.outcome != NOT_APPLICABLE]
        verdicts = {(r.client, r.scenario): {PASSED: "yes", REPEATS: f"**no**: {r.detail}", FAILED: FAILED}[r.outcome] for r in ran}
        lines += [*frameworks.page(verdicts, can_split=target.startswith("anabranch")), *self._divided(clients)]
        listed = [r for r in self.results if r.has_remark(commit)]
        if listed:
            lines += ["", "## Failures and remarks", "", _REMARKS, "", "| client | version | scenario | result | seconds |", "|---|---|---|---|---|"]
        order = {name: number for number, name in enumerate(self._scenarios)}
        for client in clients:
            rows = sorted((r for r in listed if r.client == client), key=lambda r: order[r.scenario])
            for r in rows:
                # The rest of a failure's detail is its logs.
                remark = r.detail.partition("\n")[0].replace("|", "/") if r.outcome == FAILED else r.detail
                outcome = f"{r.outcome}: {remark}" if remark else r.outcome
                if r.first_try:
                    outcome += f"{_SECOND_TRY}{r.first_try}".replace("|", "/")
                if r.commit != commit:
                    outcome += f" (run at `{r.commit}`, with the same broker and scenarios)"
                lines.append(f"| {r.client} | {r.version or versions.get(client, '')} | {r.scenario} | {outcome} | {r.seconds:.1f} |")
        with open(path, "w", encoding="utf-8") as out:
            out.write("\n".join(lines).replace(_CHECKOUT + os.sep, "") + "\n")

    def _divided(self, clients):
        """The scenarios of divided groups as a matrix: a column for each client that has any."""
        cells = {(r.scenario, r.client): r for r in self.results if r.scenario.startswith("elastic-")}
        columns = [name for name in clients if any(client == name for _, client in cells)]
        if all(cell.outcome == NOT_APPLICABLE for cell in cells.values()):
            return []
        lines = ["", "## Split groups", "", f"| scenario | {' | '.join(columns)} |", f"|---|{'---|' * len(columns)}"]
        for scenario in self._scenarios:
            row = [cells.get((scenario, client)) for client in columns]
            if any(row):
                lines.append(f"| {scenario} | {' | '.join(cell.sign() if cell else '' for cell in row)} |")
        return lines


def verdict(table):
    """Prints the summary and the last line; the exit code."""
    print()
    print("\n".join(table.summary()))
    print()
    for line in table.failures():
        print(f"FAILED {line}")
    for result in table.tried_twice():
        print(f"second try: {result.client} {result.scenario}: the first: {result.first_try}")
    for result in table.results:
        if result.outcome == REPEATS:
            print(f"not right: {result.client} {result.scenario}: {result.detail}")
    failed, repeating = table.count(FAILED), table.count(REPEATS)
    skipped = table.count(NOT_APPLICABLE)
    if skipped:
        print(f"{skipped} not applicable, each with its reason above")
    twice = len(table.tried_twice())
    print(f"{table.count(PASSED)} passed{f' ({twice} of them at the second try)' if twice else ''}, {f'{repeating} not right, ' if repeating else ''}{failed} failed")
    sys.stdout.flush()
    return 1 if failed or not table.count(PASSED) + repeating else 0
