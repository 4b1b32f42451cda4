"""Runs that are made in parts. Run: python3 -m unittest discover compat/tests"""

import os
import sys
import tempfile
import unittest
from pathlib import Path

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from runner.checkpoint import Checkpoint, row_inputs  # noqa: E402
from runner.clients import CLIENTS_TABLE  # noqa: E402
from runner.table import FAILED, PASSED, Result, Table  # noqa: E402


class Resume(unittest.TestCase):
    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory())

    def resumed(self, commit="aaaaaaa", inputs=row_inputs):
        checkpoint = Checkpoint(self.directory, commit, inputs)
        checkpoint.load()
        return checkpoint

    def after(self, outcome, late=False):
        self.resumed().add(Result("go", "v2", "plain", outcome, 1.0, "why\nlog", late))
        return self.resumed()

    def test_a_row_that_passed_is_not_run_again(self):
        checkpoint = self.after(PASSED)
        self.assertEqual([checkpoint.is_final(client, "plain") for client in ("go", "java")], [True, False])

    def test_a_wrong_result_stays(self):
        self.assertTrue(self.after(FAILED).is_final("go", "plain"))

    def test_a_late_result_gets_one_more_try_which_is_shown(self):
        self.assertFalse(self.after(FAILED, late=True).is_final("go", "plain"))
        checkpoint = self.after(FAILED, late=True)
        self.assertTrue(checkpoint.is_final("go", "plain"))
        self.assertEqual([result.first_try for result in checkpoint.results()], ["why"])

    def test_a_row_that_ends_after_an_interruption_is_not_kept(self):
        checkpoint = self.resumed()
        checkpoint.close()
        checkpoint.add(Result("go", "v2", "plain", FAILED, 1.0, "the broker is gone"))
        self.assertEqual(self.resumed().results(), [])

    def test_a_run_that_only_records_reuses_nothing(self):
        self.after(PASSED)
        checkpoint = Checkpoint(self.directory, "bbbbbbb")
        self.assertFalse(checkpoint.is_final("go", "plain"))
        checkpoint.add(Result("go", "v2", "plain", FAILED, 1.0, "why"))
        self.assertEqual([result.outcome for result in self.resumed().results()], [FAILED])

    def test_a_change_of_the_guide_voids_only_the_rows_of_its_programs(self):
        self.after(PASSED).add(Result("guide-go", "", "guide-first-split", PASSED, 1.0))
        self.assertEqual(len(self.resumed().results()), 2)
        changed = self.resumed(inputs=lambda client: row_inputs(client) and "another page")
        self.assertEqual([result.client for result in changed.results()], ["go"])

    def test_a_page_names_the_commit_of_every_row(self):
        client = CLIENTS_TABLE[0].name
        commits = {"one": "aaaaaaa", "two": "aaaaaaa", "three": "bbbbbbb"}
        for scenario, commit in commits.items():
            self.resumed(commit).add(Result(client, "v2", scenario, PASSED, 1.0))
        table = Table(CLIENTS_TABLE, list(commits))
        table.results = self.resumed("ccccccc").results()
        page = Path(self.directory, "RESULTS.md")
        table.write(page, "anabranch", "full")
        self.assertIn("Commit: `aaaaaaa`.", page.read_text())
        self.assertNotIn("| two |", page.read_text())
        self.assertIn("| three | passed (run at `bbbbbbb`", page.read_text())
