"""Writes the fixture for ordering keys, which data format 8 adds.

    python3 make_format_8.py BINARY ARCHIVE

The archive is laid out like that of make_data.py. The keys of its topic `rows` are unique, and have an id
that repeats:

    analytics   split by a JSON field, with the cursor in a snapshot
    reports     split by a header or a Protobuf field, with the cursor only in the log
"""

import json
import sys
from pathlib import Path

from make_data import Broker, Json, Scenario
from make_format_2 import CLASSIC, RECORD_FIELDS, SCENARIOS, write_archive


def row(number: int) -> Json:
    """Returns a record whose key is JSON or Protobuf. Two in three have a header."""
    as_json = json.dumps({"event": number, "id": number % 97})
    as_protobuf = f"\n\x02{number % 97:02}\x12\x04{number:04}"
    return {
        "key": as_json if number % 5 < 3 else as_protobuf,
        "value": f"rows 0 {number}",
        "headers": [] if number % 3 == 0 else [{"key": "id", "value": str(number % 89)}],
    }


def fill(binary: Path, data: Path) -> Json:
    """Writes the directory, and returns what a broker must find in it."""
    first = Scenario(Broker(binary, data), data)
    try:
        first.broker.run("topic", "create", "rows", "-p", "1", "-c", "retention.ms=-1")
        first.produce("rows", 0, [row(number) for number in range(2000)])
        first.broker.run("group", "config", "analytics", "elastic.order.by=key:/id")
        first.split("analytics", "rows", CLASSIC)
        first.broker.process.terminate()
        first.broker.process.wait(60)
    finally:
        first.broker.kill()
    snapshots = first.snapshots()
    second = Scenario(Broker(binary, data), data)
    try:
        second.broker.run("group", "config", "reports", "elastic.order.by=rows=header:id,key:#1")
        second.split("reports", "rows", CLASSIC)
        records = second.broker.records("rows", 0)
    finally:
        second.broker.kill()
    assert snapshots, "the shutdown wrote no snapshot"
    assert second.snapshots() == snapshots, "a snapshot covers what should be only in the log; run again"
    SCENARIOS.extend([first, second])
    return {
        "records": {"rows": [[{key: record[key] for key in RECORD_FIELDS} for record in records]]},
        "committed": {
            group: [value for member in members for value in member.committed]
            for group, members in (first.members | second.members).items()
        },
    }


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    write_archive(fill, Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
