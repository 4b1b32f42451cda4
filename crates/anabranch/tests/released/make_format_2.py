"""Writes the fixture for what data format 2 adds, with a binary that writes that format.

    python3 make_format_2.py BINARY ARCHIVE

The archive is laid out like that of make_data.py. Its topic `clicks` has no keys, and three groups read it:

    analytics   split, with the cursor in a snapshot
    reports     split, with the cursor only in the log
    steering    marked as not to be split
"""

import json
import os
import sys
import tarfile
import tempfile
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import TopicPartition
from make_data import HALF_HOUR_MS, Broker, Json, Scenario, anonymous, wait_for

CLASSIC = {"session.timeout.ms": HALF_HOUR_MS, "heartbeat.interval.ms": 200}
RECORD_FIELDS = ["offset", "key", "value"]
DECISION_FIELDS = ["seq", "time_ms", "group", "kind", "from", "to", "slots", "before", "after"]
# Keeps the consumers until the process exits: closing them would wait for a broker that is gone.
SCENARIOS: list[Scenario] = []


def mark(scenario: Scenario, group: str) -> str:
    """Has the holder of a slice commit a log offset. Returns the reason of the mark that follows."""
    scenario.split(group, "clicks", CLASSIC)
    members = scenario.members.pop(group)
    members[0].consumer.commit(offsets=[TopicPartition("clicks", 0, 1)], asynchronous=False)

    def reason() -> str:
        return str(scenario.broker.get(f"groups/{group}")["elastic"].get("never_split", ""))

    wait_for("the mark", reason, [])
    for member in members:
        member.consumer.close()
    return reason()


def fill(binary: Path, data: Path) -> Json:
    """Writes the directory, and returns what a broker must find in it."""
    first = Scenario(Broker(binary, data), data)
    try:
        first.create("clicks")
        first.produce_numbered("clicks", 0, 2000, 0)
        first.split("analytics", "clicks", CLASSIC)
        # A graceful shutdown writes a snapshot.
        first.broker.process.terminate()
        first.broker.process.wait(60)
    finally:
        first.broker.kill()
    snapshots = first.snapshots()
    second = Scenario(Broker(binary, data), data)
    try:
        second.split("reports", "clicks", {"group.protocol": "consumer"})
        reason = mark(second, "steering")
        records = second.broker.records("clicks", 0)
        decisions = second.broker.get("decisions?limit=1000")["decisions"]
    finally:
        second.broker.kill()
    assert snapshots, "the shutdown wrote no snapshot"
    assert second.snapshots() == snapshots, "a snapshot covers what should be only in the log; run again"
    groups = {**first.members, **second.members}
    SCENARIOS.extend([first, second])
    return {
        "records": {"clicks": [[{key: record[key] for key in RECORD_FIELDS} for record in records]]},
        "committed": {
            group: [value for member in members for value in member.committed]
            for group, members in groups.items()
        },
        "decisions": [
            {key: decision[key] for key in DECISION_FIELDS}
            for decision in decisions
            if decision["outcome"] == "decided"
        ],
        "marks": {"steering": reason},
    }


def write_archive(write: Callable[[Path, Path], Json], binary: Path, archive: Path) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        data, expected = Path(temporary, "data"), Path(temporary, "expected.json")
        expected.write_text(json.dumps(write(binary, data), indent=1))
        with tarfile.open(archive, "w:gz") as output:
            output.add(data, "data", filter=anonymous)
            output.add(expected, "expected.json", filter=anonymous)
    os._exit(0)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    write_archive(fill, Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
