"""The verdict on repeats. Run: python3 -m unittest discover compat/tests"""

import os
import sys
import tempfile
import unittest

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from runner import clients, repeats, table  # noqa: E402
from runner.errors import Failure  # noqa: E402


class Repeats(unittest.TestCase):
    def test_only_a_fault_excuses_a_repeat(self):
        cases = [("elastic-split", 0), ("elastic-split", 1), ("elastic-death-kip848", 50)]
        self.assertEqual([repeats.are_wrong(*case) for case in cases], [False, True, False])

    def test_a_framework_fails_for_one_repeat_unless_its_cause_is_known(self):
        repeats.check_framework(0, 20_000, "")
        repeats.check_framework(1_000, 20_000, "a cause")
        self.assertRaises(Failure, repeats.check_framework, 1, 20_000, "")
        self.assertRaises(Failure, repeats.check_framework, 1_001, 20_000, "a cause")

    def test_the_page_does_not_count_a_row_with_repeats_as_passed(self):
        results = table.Table(clients.CLIENTS_TABLE, ["framework-listener"])
        results.results = [table.Result("quix", "3", "framework-listener", table.REPEATS, 1.0, "87: why")]
        with tempfile.NamedTemporaryFile("r") as page:
            results.write(page.name, "anabranch", "full")
            text = page.read()
        for part in (
            "0 passed, 0 failed, 1 not right",
            "| listener | **no**: 87: why | yes |",
            "## Not right",
        ):
            self.assertIn(part, text)
