"""Writes the fixture for deferrals, which data format 9 adds.

    python3 make_format_9.py BINARY ARCHIVE

The archive is laid out like that of make_data.py. Both groups are in the middle of a deferral of the topic
`rows`, with one keeper and one member for the backlog, and commits on both sides:

    analytics   ordered by key, with the cursor in a snapshot
    reports     ordered by a header, with the cursor and a later boundary only in the log
"""

import sys
from pathlib import Path

from confluent_kafka.admin import ResourceType
from make_data import SPLIT_GROUP_SETTINGS, Broker, Json, Member, Scenario, wait_for
from make_format_2 import CLASSIC, RECORD_FIELDS, SCENARIOS, write_archive

BACKLOG = 1500
NEW = 300


def produce(scenario: Scenario, numbers: range) -> None:
    """Appends records whose header `id` follows from their key, so that both groups keep key order."""
    rows = [
        {"key": f"key-{n % 97}", "value": f"rows 0 {n}", "headers": [{"key": "id", "value": str(n % 97)}]}
        for n in numbers
    ]
    scenario.produce("rows", 0, rows)


def defer(scenario: Scenario, group: str, boundary: int, settings: dict[str, str]) -> None:
    """Defers a group's backlog at the end of the log, and has its members commit on both sides."""
    broker = scenario.broker
    enabled = {"elastic.mode": "slices", "elastic.order": "key"}
    scenario.configure(ResourceType.GROUP, group, SPLIT_GROUP_SETTINGS | enabled | settings)
    broker.run("group", "reset", group, "--topic", "rows", "--to-earliest", "--execute")
    broker.run("group", "defer", group, "--keepers", "1", "--execute")
    members = [scenario.join(group, "rows", CLASSIC) for _ in range(2)]

    def has_roles() -> bool:
        roles = [member["role"] for member in broker.get(f"groups/{group}/deferral")["members"]]
        return sorted(roles) == ["backlog", "keeper"]

    def committed(member: Member, is_new: bool) -> int:
        return sum((int(value.split()[-1]) >= boundary) == is_new for value in member.committed)

    def has_commits() -> bool:
        return all(any(committed(member, is_new) >= 50 for member in members) for is_new in (False, True))

    wait_for(f"the roles of {group}", has_roles, members)
    produce(scenario, range(boundary, boundary + NEW))
    wait_for("commits on both sides", has_commits, members)
    (partition,) = broker.get(f"groups/{group}/deferral")["partitions"]
    assert partition["boundary"] == boundary and partition["backlog"] and partition["new_records"], partition


def fill(binary: Path, data: Path) -> Json:
    """Writes the directory, and returns what a broker must find in it."""
    first = Scenario(Broker(binary, data), data)
    try:
        first.broker.run("topic", "create", "rows", "-p", "1", "-c", "retention.ms=-1")
        produce(first, range(BACKLOG))
        defer(first, "analytics", BACKLOG, {})
        first.broker.process.terminate()
        first.broker.process.wait(60)
    finally:
        first.broker.kill()
    snapshots = first.snapshots()
    second = Scenario(Broker(binary, data), data)
    try:
        defer(second, "reports", BACKLOG + NEW, {"elastic.order.by": "header:id"})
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
