"""Writes the fixture for the shards topic of upstream mode.

    python3 make_shards_topic.py BINARY ARCHIVE

The archive is laid out like that of make_state_topic.py. One node split two groups. Then a second node
started and got one of them with its topic, and both nodes were killed.

    analytics   classic, reads `clicks`
    reports     KIP-848, reads `refunds`
"""

import sys
from contextlib import ExitStack
from pathlib import Path

from make_data import Broker, Json, Scenario, wait_for
from make_format_2 import CLASSIC, RECORD_FIELDS, SCENARIOS, write_archive

TOPICS = ["clicks", "refunds"]


def fill(binary: Path, data: Path) -> Json:
    """Writes the directory, and returns what a node in front of it must find."""
    with ExitStack() as running:

        def start(directory: Path, setting: str) -> Scenario:
            scenario = Scenario(Broker(binary, directory, setting), directory)
            running.callback(scenario.broker.kill)
            SCENARIOS.append(scenario)
            return scenario

        kafka = start(data, "elastic.mode=off")
        for topic in TOPICS:
            kafka.create(topic)
            kafka.produce_numbered(topic, 0, 2000, 50)
        upstream = f"upstream={kafka.broker.address}"
        first = start(data.with_name("first"), upstream)
        first.split("analytics", "clicks", CLASSIC)
        first.split("reports", "refunds", {"group.protocol": "consumer"})
        second = start(data.with_name("second"), upstream)

        def has_moved() -> bool:
            return [shard["groups"] for shard in second.broker.get("cluster")["shards"]] == [1, 1]

        wait_for("the move", has_moved, [])
        for group in first.members:
            first.advance(group)
        records = {topic: kafka.broker.records(topic, 0) for topic in TOPICS}
    return {
        "records": {
            topic: [[{key: record[key] for key in RECORD_FIELDS} for record in log]]
            for topic, log in records.items()
        },
        "committed": {
            group: [value for member in members for value in member.committed]
            for group, members in first.members.items()
        },
    }


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    write_archive(fill, Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
