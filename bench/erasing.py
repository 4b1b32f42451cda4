#!/usr/bin/env python3
"""Measures what erasing costs: a small topic among a large one is deleted, under single writes.

Needs Linux and confluent-kafka. The broker has its default settings.
"""

import argparse
import importlib
import json
import os
import re
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import Any, NamedTuple

MB = 1_000_000
RECORD_BYTES = 10_000
SLICE_SECONDS = 0.25
BASELINE_SECONDS = 30
DEADLINE_SECONDS = 3_600
# A slice in which the broker has written more than this is one of erasing. The single records take far less.
ERASING_BYTES = MB


class Slice(NamedTuple):
    """A quarter of a second: the latencies of its acknowledgements, and the bytes that the broker wrote."""

    seconds: list[float]
    written_bytes: int


class Bench:
    """A running broker and a producer."""

    def __init__(self, binary: str, broker: subprocess.Popen[str]) -> None:
        assert broker.stdout
        started = json.loads(broker.stdout.readline())
        self.binary, self.pid = binary, broker.pid
        self.address, self.http = started["kafka"][0]["address"], started["http"]
        client: Any = importlib.import_module("confluent_kafka")
        self.producer = client.Producer({"bootstrap.servers": self.address, "linger.ms": 0, "acks": "all"})

    def run(self, *words: str) -> None:
        """Runs a command against the broker."""
        subprocess.run([self.binary, *words, "-b", self.address], check=True, capture_output=True)

    def written_bytes(self) -> int:
        """Returns the bytes that the broker has sent to the disk."""
        lines = Path(f"/proc/{self.pid}/io").read_text(encoding="ascii").splitlines()
        return int(dict(line.split(": ") for line in lines)["write_bytes"])

    def files_to_erase(self) -> int:
        """Returns the metric of that name."""
        with urllib.request.urlopen(f"http://{self.http}/metrics", timeout=30) as response:
            return int(
                re.findall(r"^anabranch_files_to_erase (\d+)", response.read().decode(), re.MULTILINE)[0]
            )

    def write(self, topic: str, values: list[bytes]) -> None:
        """Writes records, and waits for their acknowledgements."""
        errors: list[object] = []
        for value in values:
            self.producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        if self.producer.flush(60) or any(errors):
            raise SystemExit(f"records of {topic} were not acknowledged: {set(errors)}")

    def slice(self) -> Slice:
        """Writes single records, with 5 ms between them."""
        before, end, seconds = self.written_bytes(), time.monotonic() + SLICE_SECONDS, []
        while (sent := time.monotonic()) < end:
            self.write("probe", [bytes(200)])
            seconds.append(time.monotonic() - sent)
            time.sleep(0.005)
        return Slice(seconds, self.written_bytes() - before)


def report(name: str, slices: list[Slice]) -> None:
    """Prints one row."""
    seconds = sorted(value for part in slices for value in part.seconds)
    p50, p99 = (1_000 * seconds[int(len(seconds) * fraction)] for fraction in (0.5, 0.99))
    written = sum(part.written_bytes for part in slices) / MB
    print(
        f"{name:16} {len(seconds):6} records  p50 {p50:6.2f} ms  p99 {p99:6.2f} ms  {written:7.1f} MB written"
    )


def measure(bench: Bench, megabytes: int) -> None:
    """Fills the topics, deletes the small one, and prints the latencies before and during the erasing."""
    for topic in ("large", "small", "probe"):
        bench.run("topic", "create", topic, "-p", "1")
    for _ in range(megabytes):
        bench.write("small", [bytes(100)])
        bench.write("large", [os.urandom(RECORD_BYTES)] * (MB // RECORD_BYTES))
    time.sleep(30)  # The broker packs and shrinks what the load has left.
    report("before", [bench.slice() for _ in range(int(BASELINE_SECONDS / SLICE_SECONDS))])
    bench.run("topic", "delete", "small")
    deleted, slices = time.monotonic(), []
    while time.monotonic() < deleted + 10 or bench.files_to_erase():
        if time.monotonic() > deleted + DEADLINE_SECONDS:
            raise SystemExit("erasing has not ended")
        slices += [bench.slice() for _ in range(4)]
    report("until erased", slices)
    report("while it copies", [part for part in slices if part.written_bytes > ERASING_BYTES])
    took, load = time.monotonic() - deleted, os.getloadavg()[0]
    print(f"{megabytes} MB live; erased {took:.0f} s after the deletion; load average {load:.1f}")


def main() -> None:
    """Starts a broker on a directory of its own, and measures it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the program anabranch")
    parser.add_argument("--megabytes", type=int, default=1_000, help="the size of the large topic")
    parser.add_argument("--directory", help="where the data goes; by default the temporary directory")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=args.directory) as data:
        addresses = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
        command = [
            args.binary,
            "serve",
            "--data",
            data,
            *addresses,
            "--format",
            "json",
            "--set",
            "log.level=warn",
        ]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as broker:
            try:
                measure(Bench(args.binary, broker), args.megabytes)
            finally:
                broker.terminate()


if __name__ == "__main__":
    main()
