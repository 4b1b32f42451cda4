"""Which output of a script gets into bench/RESULTS-upstream.md."""

import runpy
import unittest
from pathlib import Path

whole_tables = runpy.run_path(str(Path(__file__).resolve().parents[2] / "bench/node_page.py"))["whole_tables"]
HEAD = "| figure | |\n|---|---|\n"
TABLE = f"{HEAD}| rate | MISSED |\n"


class WholeTables(unittest.TestCase):
    def test_a_missed_target_is_published(self) -> None:
        self.assertEqual(whole_tables(f"installing\n{TABLE}"), TABLE)

    def test_a_failed_case_or_an_empty_table_is_not(self) -> None:
        for output in ("installing\n", HEAD, f"{TABLE}| memory | no node | FAILED |\n"):
            self.assertIsNone(whole_tables(output))
