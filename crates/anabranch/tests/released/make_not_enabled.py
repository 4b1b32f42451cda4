"""Writes the fixtures for groups that release 0.8.0 has split without their being enabled.

    python3 make_not_enabled.py BINARY ARCHIVE [node]

The archive is laid out like that of make_data.py, or with `node` like that of make_state_topic.py. The first
broker or node had `elastic.order=key` and shut down. The second had the default, `auto`, and was killed.

    reports     KIP-848, split by the first, with `elastic.order=auto` stored on the group
    analytics   classic, split, with a record that an operator has skipped
    joins       the co-partitioned topics `orders` and `refunds`, split together
    audit       no members, and a skipped record after some that it has not committed
    gaps        marked, because its members stalled at the gaps of their slices
"""

import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from confluent_kafka import TopicPartition
from confluent_kafka.admin import ResourceType
from make_data import SPLIT_GROUP_SETTINGS, Broker, Json, Member, Scenario, wait_for
from make_format_2 import CLASSIC, RECORD_FIELDS, SCENARIOS, write_archive

SIBLINGS = ["orders", "refunds"]
TOPICS = ["clicks", *SIBLINGS]
RECORDS = 2000
SKIPPED = {"analytics": 1900, "audit": 1500}


class Joiner(Member):
    """A member that reads both co-partitioned topics."""

    def __init__(self, broker: Broker, name: str) -> None:
        super().__init__(broker, "joins", name, SIBLINGS[0], CLASSIC)
        self.consumer.subscribe(SIBLINGS, on_revoke=lambda _consumer, _partitions: self.uncommitted.clear())

    def commit(self) -> None:
        messages = list(self.uncommitted)
        for topic in SIBLINGS:
            self.uncommitted[:] = [message for message in messages if message.topic() == topic]
            super().commit()


class Contiguous(Member):
    """A member that commits only the end of its unbroken run of offsets."""

    def commit(self) -> None:
        offsets = [message.offset() or 0 for message in self.uncommitted]
        if run := [offset for index, offset in enumerate(offsets) if offset == offsets[0] + index]:
            self.consumer.commit(offsets=[TopicPartition("clicks", 0, run[-1] + 1)], asynchronous=False)


def split_siblings(scenario: Scenario) -> None:
    """Has two members share both co-partitioned topics, each with commits in both."""
    broker = scenario.broker
    scenario.configure(ResourceType.GROUP, "joins", SPLIT_GROUP_SETTINGS)
    for topic in SIBLINGS:
        broker.run("group", "reset", "joins", "--topic", topic, "--to-earliest", "--execute")
    members = scenario.members["joins"] = [Joiner(broker, f"joins-{number}") for number in (1, 2)]

    def offsets(member: Member, topic: str) -> list[int]:
        return [int(value.split()[-1]) for value in member.committed if value.startswith(topic)]

    def have_commits() -> bool:
        return all(len(offsets(member, topic)) >= 30 for member in members for topic in SIBLINGS)

    def has_gaps(topic: str) -> bool:
        committed = [offset for member in members for offset in offsets(member, topic)]
        return max(committed) - len(committed) >= 20

    wait_for("commits in both topics", have_commits, members)
    wait_for("commits that one offset cannot describe", lambda: all(map(has_gaps, SIBLINGS)), members[-1:])
    forms = [partition["form"] for partition in broker.get("groups/joins")["partitions"]]
    assert forms == ["divided", "divided"], forms


def mark_for_gap(scenario: Scenario) -> str:
    """Has two members stall at the gaps of their slices. Returns the reason of the mark that follows."""
    broker = scenario.broker
    scenario.configure(ResourceType.GROUP, "gaps", {"elastic.split.min.remaining": "100"})
    broker.run("group", "reset", "gaps", "--topic", "clicks", "--to-earliest", "--execute")
    members: list[Member] = [Contiguous(broker, "gaps", f"gaps-{n}", "clicks", CLASSIC) for n in (1, 2)]

    def reason() -> str:
        return str(broker.get("groups/gaps")["elastic"].get("never_split", ""))

    wait_for("a first record", lambda: any(member.uncommitted for member in members), members)
    wait_for("the mark", reason, members)
    for member in members:
        member.consumer.close()
    assert "at the gap in its slice" in reason(), reason()
    return reason()


def skip_records(scenario: Scenario) -> None:
    """Skips a record of the split group, and one of a group with a single member, which then leaves."""
    auditor = scenario.join("audit", "clicks", CLASSIC)
    wait_for("a first commit", lambda: auditor.committed, [auditor])
    for group, offset in SKIPPED.items():
        scenario.broker.run("group", "skip", group, "clicks:0", str(offset))
    auditor.consumer.close()


def positions(scenario: Scenario, group: str) -> Json:
    """Returns the slice offset that each member has reached, by member id."""
    clicks = [TopicPartition("clicks", 0)]
    consumers = [member.consumer for member in scenario.members[group]]
    return {str(consumer.memberid()): consumer.position(clicks)[0].offset for consumer in consumers}


def fill(binary: Path, data: Path, at_node: bool) -> Json:
    """Writes the directory, and returns what a broker on it, or a node in front of it, must find."""
    with ExitStack() as running:

        def start(directory: Path, *settings: str) -> Scenario:
            scenario = Scenario(Broker(binary, directory, *settings), directory)
            running.callback(scenario.broker.kill)
            SCENARIOS.append(scenario)
            return scenario

        kafka = start(data, "elastic.mode=off") if at_node else None
        upstream = [f"upstream={kafka.broker.address}"] if kafka else []
        first = start(data.with_name("first") if kafka else data, *upstream, "elastic.order=key")
        log = kafka or first
        for topic in TOPICS:
            log.broker.run("topic", "create", topic, "-p", "1", "-c", "retention.ms=-1")
            log.produce_numbered(topic, 0, RECORDS, 50)
        records = {topic: log.broker.records(topic, 0) for topic in TOPICS}
        first.configure(ResourceType.GROUP, "reports", {"elastic.order": "auto"})
        first.split("reports", "clicks", {"group.protocol": "consumer"})
        reached = positions(first, "reports")
        first.broker.process.terminate()
        first.broker.process.wait(60)

        second = start(data.with_name("second") if kafka else data, *upstream)
        reason = mark_for_gap(second)
        second.split("analytics", "clicks", CLASSIC)
        split_siblings(second)
        skip_records(second)
    return {
        "records": {
            topic: [[{key: record[key] for key in RECORD_FIELDS} for record in written]]
            for topic, written in records.items()
        },
        "committed": {
            group: [value for member in members for value in member.committed]
            for group, members in (first.members | second.members).items()
        },
        "skipped": SKIPPED,
        "positions": {"reports": reached},
        "marks": {"gaps": reason},
    }


if __name__ == "__main__":
    if len(sys.argv) < 3 or sys.argv[3:] not in ([], ["node"]):
        sys.exit(__doc__)
    write_archive(partial(fill, at_node=len(sys.argv) > 3), Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
