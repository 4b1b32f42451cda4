"""The table of frameworks in a page of results. Run: python3 -m unittest discover compat/tests"""

import os
import sys
import unittest

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from runner import frameworks  # noqa: E402


def cells(passed, can_split=True):
    """Returns the columns "right?" and "split?" of each row."""
    return [line.strip("| ").split(" | ")[3:] for line in frameworks.page(passed, can_split)[5:]]


class Page(unittest.TestCase):
    def test_a_run_without_frameworks_has_no_section(self):
        self.assertEqual(frameworks.page({("kafkajs", "elastic-split"): "yes"}, can_split=True), [])

    def test_a_row_that_passed_shows_what_it_checked(self):
        passed = {("quix", "framework-listener"): "yes", ("quix", "framework-state"): "yes"}
        self.assertEqual(cells(passed), [["yes", "yes"], ["yes", "no, it keeps state by partition"]])

    def test_a_row_that_failed_claims_nothing(self):
        self.assertEqual(cells({("nestjs", "framework-listener"): "FAILED"}), [["FAILED"]])

    def test_nothing_is_split_on_kafka(self):
        self.assertEqual(cells({("nestjs", "framework-listener"): "yes"}, can_split=False), [["yes", "no"]])
