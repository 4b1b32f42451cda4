"""Writes the fixture for splits that ignore keys, which data format 4 adds.

    python3 make_no_order.py BINARY ARCHIVE

The archive is laid out like that of make_data.py. Its topic `clicks` has keys and `elastic.order=none`:

    analytics   split, with the cursor in a snapshot
    reports     split, with the cursor only in the log
"""

import sys
from pathlib import Path

from make_data import Broker, Json, Scenario
from make_format_2 import CLASSIC, RECORD_FIELDS, SCENARIOS, write_archive


def fill(binary: Path, data: Path) -> Json:
    """Writes the directory, and returns what a broker must find in it."""
    first = Scenario(Broker(binary, data), data)
    try:
        first.create("clicks", "-c", "elastic.order=none")
        first.produce_numbered("clicks", 0, 2000, 2000)
        first.split("analytics", "clicks", CLASSIC)
        first.broker.process.terminate()
        first.broker.process.wait(60)
    finally:
        first.broker.kill()
    snapshots = first.snapshots()
    second = Scenario(Broker(binary, data), data)
    try:
        second.split("reports", "clicks", CLASSIC)
        records = second.broker.records("clicks", 0)
    finally:
        second.broker.kill()
    assert snapshots, "the shutdown wrote no snapshot"
    assert second.snapshots() == snapshots, "a snapshot covers what should be only in the log; run again"
    SCENARIOS.extend([first, second])
    return {
        "records": {"clicks": [[{key: record[key] for key in RECORD_FIELDS} for record in records]]},
        "committed": {
            group: [value for member in members for value in member.committed]
            for group, members in (first.members | second.members).items()
        },
    }


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    write_archive(fill, Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
