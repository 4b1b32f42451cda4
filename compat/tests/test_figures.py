"""The digits of the benchmark's figures."""

import sys
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from runner.figures import rounded, rounded_near


class Rounding(unittest.TestCase):
    def test_two_digits_are_kept(self) -> None:
        shown = [rounded(value) for value in (0, -0.0316, 0.5, 9.96, 53.4, 361.2, 194_715.4)]
        self.assertEqual(shown, ["0.0", "-0.032", "0.50", "10", "53", "360", "190,000"])

    def test_a_near_miss_does_not_read_as_its_target(self) -> None:
        self.assertEqual([rounded_near(value, 1.1) for value in (1.14, 1.24)], ["1.14", "1.2"])
