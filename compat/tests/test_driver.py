"""A driver's process. Run: python3 -m unittest discover compat/tests"""

import os
import sys
import tempfile
import unittest
from pathlib import Path

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from runner.driver import Driver

THREADS = """
import threading, time
for _ in range(8):
    threading.Thread(target=time.sleep, args=(60,), daemon=True).start()
print('{"ready": true, "version": "1"}', flush=True)
input()
"""


class Pause(unittest.TestCase):
    def test_every_thread_has_stopped_when_it_returns(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        driver = Driver("threads", [sys.executable, "-c", THREADS], f"{folder}/log")
        self.addCleanup(driver.stop)
        self.addCleanup(driver.resume)
        threads = list(Path(f"/proc/{driver.pid}/task").glob("*/stat"))
        for _ in range(20):
            driver.pause()
            self.assertEqual({stat.read_text().rpartition(") ")[2][0] for stat in threads}, {"T"})
            driver.resume()
