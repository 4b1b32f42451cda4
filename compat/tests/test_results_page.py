"""Which rows a page of results lists. Run: python3 -m unittest discover compat/tests"""

import os
import sys
import tempfile
import unittest
from pathlib import Path
from types import SimpleNamespace

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from runner.table import FAILED, NOT_APPLICABLE, PASSED, REPEATS, Result, Table


def page_of(rows: list[tuple[str, str, str]], not_run: int = 0) -> str:
    """Returns the page of one client's rows, each a scenario with its outcome and detail."""
    table = Table([SimpleNamespace(name="client")], [scenario for scenario, _, _ in rows])
    table.results = [
        Result("client", "1", scenario, outcome, 1.0, detail) for scenario, outcome, detail in rows
    ]
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "RESULTS.md")
        table.write(path, "anabranch", "full", not_run)
        return path.read_text(encoding="utf-8")


class ResultsPage(unittest.TestCase):
    def test_rows_that_are_right_are_only_counted(self) -> None:
        page = page_of([("plain", PASSED, ""), ("unsupported", NOT_APPLICABLE, "it has no such API")])
        self.assertIn("1 passed, 0 failed, 0 not right, 1 not applicable", page)
        self.assertTrue(page.endswith("| client | 1 | 1 | 0 | 0 | 1 | 2 |\n"), page)

    def test_rows_that_were_not_run_are_explained(self) -> None:
        rows = [("plain", PASSED, "")]
        self.assertNotIn("*Not run*", page_of(rows))
        self.assertIn("*Not run* counts", page_of(rows, not_run=3))

    def test_every_other_row_is_listed_once(self) -> None:
        page = page_of(
            [
                ("plain", PASSED, ""),
                ("broken", FAILED, "a record is lost\nthe log of the broker"),
                ("twice", REPEATS, "3 records repeated"),
                ("crash", PASSED, "5 records repeated"),
            ]
        )
        self.assertIn("| client | 1 | 2 | 1 | 1 | 0 | 4 |", page)
        self.assertIn("| client | 1 | broken | FAILED: a record is lost | 1.0 |", page)
        self.assertIn("| client | 1 | crash | passed: 5 records repeated | 1.0 |", page)
        self.assertIn("- client, twice: 3 records repeated", page)
        self.assertEqual([page.count(name) for name in ("plain", "broken", "twice", "crash")], [0, 1, 1, 1])
