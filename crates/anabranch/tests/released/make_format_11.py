"""Writes the fixture for data format 11: own slots, suspensions with an end, and the causes of decisions.

    python3 make_format_11.py BINARY ARCHIVE

The archive has what that of make_format_10.py has. The suspended key `acme` has an own slot, and the
decisions have their cause. In `mailing`, the key was reset past its first record, and its suspension is over
by now.
"""

import sys
from pathlib import Path

import make_format_10
from make_data import Broker, Json
from make_format_2 import write_archive


def reset_key(broker: Broker) -> None:
    """Has `mailing` skip the record at offset 0, and has the suspension end after the broker has."""
    broker.run("group", "reset", "mailing", "--key", "acme", "--to-offset", "5", "--execute")
    broker.run("group", "suspend", "mailing", "--key", "acme", "--for", "15s")


def fill(binary: Path, data: Path) -> Json:
    """Writes the directory, and returns what a broker must find in it."""
    return {**make_format_10.fill(binary, data, reset_key), "skipped": {"mailing": 0}}


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    write_archive(fill, Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
