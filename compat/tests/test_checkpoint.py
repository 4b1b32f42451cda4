"""Runs that are made in parts. Run: python3 -m unittest discover compat/tests"""

import os
import sys
import tempfile
import unittest

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from runner.checkpoint import Checkpoint  # noqa: E402
from runner.table import FAILED, PASSED, Result  # noqa: E402


class Resume(unittest.TestCase):
    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory())

    def after(self, outcome, late=False):
        Checkpoint(self.directory).add(Result("go", "v2", "plain", outcome, 1.0, "why\nlog", late))
        return Checkpoint(self.directory)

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
        checkpoint = Checkpoint(self.directory)
        checkpoint.close()
        checkpoint.add(Result("go", "v2", "plain", FAILED, 1.0, "the broker is gone"))
        self.assertEqual(Checkpoint(self.directory).results(), [])
