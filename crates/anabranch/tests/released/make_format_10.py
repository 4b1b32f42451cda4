"""Writes the fixture for brakes on keys and topics, which data format 10 adds.

    python3 make_format_10.py BINARY ARCHIVE

The archive is laid out like that of make_data.py. Both groups order the topic `jobs` by the header `tenant`,
have the key `acme` suspended, and have committed all other records:

    billing   with the brakes and the cursor in a snapshot; it also has a limit on `jobs:0`
    mailing   with the brakes and the cursor only in the log
"""

import sys
from collections.abc import Callable
from pathlib import Path

from confluent_kafka.admin import ResourceType
from make_data import SPLIT_GROUP_SETTINGS, Broker, Json, Scenario, wait_for
from make_format_2 import CLASSIC, RECORD_FIELDS, SCENARIOS, write_archive

TENANTS = ["acme", "globex", "initech", "umbrella", "hooli"]
RECORDS = 500


def produce(scenario: Scenario) -> None:
    """Appends records whose tenant follows from their key."""
    rows = [
        {
            "key": f"key-{n % 50}",
            "value": f"jobs 0 {n}",
            "headers": [{"key": "tenant", "value": TENANTS[n % len(TENANTS)]}],
        }
        for n in range(RECORDS)
    ]
    scenario.produce("jobs", 0, rows)


def suspend(scenario: Scenario, group: str) -> None:
    """Suspends `acme` before its first record, and has two members commit all others."""
    enabled = {"elastic.mode": "slices", "elastic.order": "key", "elastic.order.by": "header:tenant"}
    scenario.configure(ResourceType.GROUP, group, SPLIT_GROUP_SETTINGS | enabled)
    scenario.broker.run("group", "reset", group, "--topic", "jobs", "--to-earliest", "--execute")
    scenario.broker.run("group", "suspend", group, "--key", "acme")
    members = [scenario.join(group, "jobs", CLASSIC) for _ in range(2)]
    others = {f"jobs 0 {n}" for n in range(RECORDS) if n % len(TENANTS)}

    def committed() -> set[str]:
        return {value for member in members for value in member.committed}

    wait_for(f"the other tenants of {group}", lambda: committed() >= others, members)
    assert committed() == others


def fill(binary: Path, data: Path, last_step: Callable[[Broker], None] = lambda _: None) -> Json:
    """Writes the directory, and returns what a broker must find in it."""
    first = Scenario(Broker(binary, data), data)
    try:
        first.broker.run("topic", "create", "jobs", "-p", "1", "-c", "retention.ms=-1")
        produce(first)
        suspend(first, "billing")
        first.broker.run("group", "limit", "billing", "--topic", "jobs:0", "--records-per-second", "5000")
        first.broker.process.terminate()
        first.broker.process.wait(60)
    finally:
        first.broker.kill()
    snapshots = first.snapshots()
    second = Scenario(Broker(binary, data), data)
    try:
        suspend(second, "mailing")
        last_step(second.broker)
        records = second.broker.records("jobs", 0)
    finally:
        second.broker.kill()
    assert snapshots, "the shutdown wrote no snapshot"
    assert second.snapshots() == snapshots, "a snapshot covers what should be only in the log; run again"
    SCENARIOS.extend([first, second])
    return {
        "records": {"jobs": [[{key: record[key] for key in RECORD_FIELDS} for record in records]]},
        "committed": {
            group: [value for member in members for value in member.committed]
            for group, members in (first.members | second.members).items()
        },
    }


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    write_archive(fill, Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
