"""When a scenario is run a second time, and how that is shown. Run: python3 -m unittest discover compat/tests"""

import io
import os
import subprocess
import sys
import tempfile
import unittest
from contextlib import redirect_stdout

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from runner.errors import ClientError, Failure, Late, is_late
from runner.jobs import Run
from runner.table import FAILED, PASSED, Result, Table, verdict


class Named:
    """A client or a scenario, as far as the judge looks at it."""

    def __init__(self, name):
        self.name = name


class Stalls:
    """The machine stood still for so many seconds."""

    def __init__(self, seconds):
        self._seconds = seconds

    def worst_since(self, _begun):
        return self._seconds


class Scripted(Run):
    """A run whose scenarios end as the test says."""

    def __init__(self, stall, *results, tries_again=True):
        self._tries_again = tries_again
        self._stalls, self._left = Stalls(stall), list(results)
        self._table = self.table = Table([Named("client")], ["scenario"])

    def _one(self, _client, _scenario, _pool):
        return self._left.pop(0)

    def judged(self):
        """The row that comes of it, and what is printed."""
        said = io.StringIO()
        with redirect_stdout(said):
            result = self._judge(Named("client"), Named("scenario"), None)
            self.table.add(result)
            code = verdict(self.table)
        return result, said.getvalue(), code, len(self._left)


def failed(error):
    """The row of a scenario that ended with this exception."""
    return Result("client", "1", "scenario", FAILED, 1.0, f"{error}\n| a line of its log", is_late(error))


def passed():
    """The row of a scenario that met its expectation."""
    return Result("client", "1", "scenario", PASSED, 1.0)


class Judge(unittest.TestCase):
    """What gets a second try."""

    def test_late_while_the_machine_stood_still_is_tried_again_and_shown(self):
        run = Scripted(5.5, failed(Late("not within 25 s: all records are read")), passed())
        result, said, code, left = run.judged()
        self.assertEqual((result.outcome, code, left), (PASSED, 0, 0))
        self.assertIn("ok (2nd try)", said)
        self.assertIn("not within 25 s: all records are read, while the machine stood still for 5.5 s", said)
        self.assertEqual(said.splitlines()[-1], "1 passed (1 of them at the second try), 0 failed")
        with tempfile.TemporaryDirectory() as folder:
            path = os.path.join(folder, "RESULTS.md")
            run.table.write(path, "a broker", "short")
            with open(path, encoding="utf-8") as text:
                written = text.read()
        self.assertIn("1 passed (1 of them at the second try), 0 failed", written)
        self.assertIn("passed at the second try; the first: not within 25 s", written)

    def test_a_row_of_the_gate_gets_no_second_try(self):
        result, _, code, left = Scripted(5.5, failed(Late("late")), passed(), tries_again=False).judged()
        self.assertEqual((result.outcome, code, left), (FAILED, 1, 1))

    def test_a_second_failure_stays_one(self):
        late = failed(Late("late"))
        result, said, code, left = Scripted(5.5, late, failed(Failure("wrong"))).judged()
        self.assertEqual((result.outcome, code, left), (FAILED, 1, 0))
        self.assertIn("FAILED (2nd try)", said)

    def test_a_wrong_result_is_never_tried_again(self):
        wrong = (
            Failure("record 3 came after record 4"),
            ClientError("produce", "CORRUPT_MESSAGE", 2, "the checksum is wrong"),
            ValueError("a fault of the runner"),
        )
        for error in wrong:
            result, _, code, left = Scripted(60.0, failed(error), passed()).judged()
            self.assertEqual((result.outcome, code, left), (FAILED, 1, 1), error)

    def test_nothing_is_tried_again_on_a_quiet_machine(self):
        result, said, _, left = Scripted(0, failed(Late("late")), passed()).judged()
        self.assertEqual((result.outcome, left), (FAILED, 1))
        self.assertNotIn("2nd try", said)

    def test_what_is_late(self):
        self.assertTrue(is_late(Late("x")))
        self.assertTrue(is_late(subprocess.TimeoutExpired("kcat", 40)))
        self.assertTrue(is_late(ClientError("produce", "REQUEST_TIMED_OUT", 7, "")))
        self.assertFalse(is_late(ClientError("commit", "ILLEGAL_GENERATION", 22, "")))
        self.assertFalse(is_late(ClientError("poll", "Error", None, "timed out")))


if __name__ == "__main__":
    unittest.main()
