"""The rule by which an operator's command is checked."""

import os
import sys
import unittest

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from runner import direct  # noqa: F401
from runner.errors import Failure
from runner.operators import Result, check_settings

BEFORE, WANTED = {"elastic.mode": "slices"}, {"elastic.mode": "off"}


class SettingsAfterACommand(unittest.TestCase):
    def test_only_what_the_command_has_said_passes(self):
        for code, text, allowed in [
            (0, "", [WANTED]),
            (1, "it is suspended", [BEFORE]),
            (1, "elastic.mode=off stays in force", [WANTED]),
            (4, "the suspension stays in force", [WANTED]),
            (1, "the request may have taken effect", [BEFORE, WANTED]),
        ]:
            for after in (BEFORE, WANTED, {}):
                with self.subTest(text=text, after=after):
                    if after in allowed:
                        check_settings(BEFORE, WANTED, after, Result(code, "", text))
                    else:
                        with self.assertRaises(Failure):
                            check_settings(BEFORE, WANTED, after, Result(code, "", text))
