"""Which refused commits a changing group may have. Run: python3 -m unittest discover compat/tests"""

import os
import sys
import unittest
from unittest.mock import Mock

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from runner.context import Consumer
from runner.errors import ClientError


def commit_that_fails(name, code):
    """A member of a changing group commits, and gets this error."""
    member = Consumer(Mock(), Mock(), "m")
    member.position = {("t", 0): 1}
    member.driver.call.side_effect = ClientError("commit", name, code, "")
    member.commit_unless_overtaken()


class Overtaken(unittest.TestCase):
    """A rebalance is an excuse; another error of the broker, or no answer, is none."""

    def test_a_rebalance_passes(self):
        commit_that_fails("REBALANCE_IN_PROGRESS", 27)
        commit_that_fails("IllegalStateError", None)

    def test_others_do_not(self):
        for name, code in (("UNKNOWN_SERVER_ERROR", -1), ("DRIVER_TIMEOUT", None)):
            with self.subTest(name), self.assertRaises(ClientError):
                commit_that_fails(name, code)
