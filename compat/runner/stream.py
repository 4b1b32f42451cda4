"""Records that keep coming while a group is at work."""

import subprocess
import threading
import time

from .errors import Failure
from .scenarios import console

# The records of so long are written in one go.
PACE_SECONDS = 0.02
# What is still to be acknowledged when the stream ends comes within this time.
END_SECONDS = 30


class Stream(threading.Thread):
    """Writes `rate` records a second to partition 0 of a topic, as long as the `with` lasts.

    `next_line(number)` gives each record as `anabranch produce` reads it. One producer writes them all, each once and in order.
    """

    def __init__(self, context, topic, next_line, rate, pace=PACE_SECONDS):
        super().__init__(daemon=True)
        self._next_line, self._rate, self._pace = next_line, rate, pace
        self._ended = threading.Event()
        command = console.command(context, "produce", topic, "--input", "json", "--partition", "0", "--idempotent")
        # It must outlast the faults of a Kafka broker.
        command += ["-X", "message.timeout.ms=300000"]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)

    def run(self):
        begun, count = time.monotonic(), 0
        while not self._ended.wait(self._pace):
            due = int((time.monotonic() - begun) * self._rate)
            lines = [self._next_line(number) for number in range(count, due)]
            count = due
            try:
                self._process.stdin.write("".join(lines).encode())
                self._process.stdin.flush()
            except BrokenPipeError:
                # What became of the process is told when the stream ends.
                return

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, kind, *_):
        self._ended.set()
        self.join()
        if kind:
            self._process.kill()
        _, complaint = self._process.communicate(timeout=END_SECONDS)
        if self._process.returncode and not kind:
            raise Failure(f"the stream of records ended with {self._process.returncode}: {complaint.decode(errors='replace')[-300:]}")
