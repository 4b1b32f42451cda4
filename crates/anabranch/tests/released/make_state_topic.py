"""Writes the fixture for the state topic of upstream mode, with the binary of a release.

    python3 make_state_topic.py BINARY ARCHIVE

The archive is laid out like that of make_data.py. Its directory is that of a broker which stands in for
Kafka. So it has the state topic byte for byte, with the topic ids and the mirrored offsets that belong to it.
Two nodes wrote that topic in turn; the first shut down and the second was killed. Three groups read `clicks`:

    analytics   classic, split by the first node
    reports     KIP-848, split by the second node
    steering    marked as not to be split
"""

import sys
from contextlib import ExitStack
from pathlib import Path

from make_data import Broker, Json, Scenario
from make_format_2 import CLASSIC, RECORD_FIELDS, SCENARIOS, mark, write_archive


def fill(binary: Path, data: Path) -> Json:
    """Writes the directory, and returns what a node in front of it must find."""
    with ExitStack() as running:

        def start(directory: Path, setting: str) -> Scenario:
            scenario = Scenario(Broker(binary, directory, setting), directory)
            running.callback(scenario.broker.kill)
            SCENARIOS.append(scenario)
            return scenario

        kafka = start(data, "elastic.mode=off")
        kafka.create("clicks")
        kafka.produce_numbered("clicks", 0, 2000, 50)
        upstream = f"upstream={kafka.broker.address}"
        first = start(data.with_name("first"), upstream)
        first.split("analytics", "clicks", CLASSIC)
        first.broker.process.terminate()
        first.broker.process.wait(60)
        second = start(data.with_name("second"), upstream)
        second.split("reports", "clicks", {"group.protocol": "consumer"})
        reason = mark(second, "steering")
        records = kafka.broker.records("clicks", 0)
    return {
        "records": {"clicks": [[{key: record[key] for key in RECORD_FIELDS} for record in records]]},
        "committed": {
            group: [value for member in members for value in member.committed]
            for group, members in {**first.members, **second.members}.items()
        },
        "marks": {"steering": reason},
    }


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    write_archive(fill, Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
