"""Writes the stored-data fixture with the binary of a release.

    python3 make_data.py BINARY ARCHIVE

Needs the confluent-kafka package and takes up to two minutes. The archive holds:

    data/           the data directory, as kill -9 left it
    expected.json   what was written and committed, and what the release reports when it opens the directory
"""

import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Message, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

Json = dict[str, Any]

ENVIRONMENT = {
    name: value for name, value in os.environ.items() if not name.startswith(("ANABRANCH_", "KAFKA_"))
}
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
# Sessions and timers outlast any test, so the groups keep their shape until the test changes it.
HALF_HOUR_MS = "1800000"
SPLIT_GROUP_SETTINGS = {
    "elastic.split.min.remaining": "100",
    "elastic.fence.timeout.ms": HALF_HOUR_MS,
    "elastic.watchdog.commit.ms": HALF_HOUR_MS,
    "elastic.watchdog.fetch.ms": HALF_HOUR_MS,
    "consumer.session.timeout.ms": HALF_HOUR_MS,
}
PARTITIONS = {"orders": 2, "clicks": 1, "trimmed": 1, "jobs": 4, "refunds": 1}
ROUTES = [
    *(f"topics/{topic}" for topic in PARTITIONS),
    "topics/jobs/queues",
    *(f"groups/{group}{tail}" for group in ["billing", "analytics", "audit"] for tail in ["", "/offsets"]),
]
# Fields that are not stored data: measurements, sentences, and the list of all settings, which may grow.
UNSTABLE = {
    "since_ms",
    "next_in_ms",
    "rate",
    "state",
    "remaining",
    "remaining_exact",
    "handed_out",
    "text",
    "configs",
}


class Broker:
    """The release's broker, and its command line."""

    def __init__(self, binary: Path, data: Path, *more: str) -> None:
        self.binary = binary
        serve = [
            "serve",
            "--format",
            "json",
            "--data",
            str(data),
            "--listen",
            "127.0.0.1:0",
            "--http",
            "127.0.0.1:0",
        ]
        settings = ["--set", "wal.segment.bytes=1MiB", "--log-level", "warn"]
        settings += [argument for setting in more for argument in ("--set", setting)]
        self.process = subprocess.Popen([binary, *serve, *settings], env=ENVIRONMENT, stdout=subprocess.PIPE)
        assert self.process.stdout
        started = json.loads(self.process.stdout.readline())
        self.address: str = started["kafka"][0]["address"]
        self.http: str = "http://" + started["http"].removeprefix("http://")

    def run(self, *arguments: str, stdin: str = "") -> str:
        environment = {**ENVIRONMENT, "ANABRANCH_BOOTSTRAP": self.address, "ANABRANCH_ADMIN": self.http}
        command = [str(self.binary), *arguments]
        done = subprocess.run(
            command, env=environment, input=stdin, stdout=subprocess.PIPE, text=True, check=True
        )
        return done.stdout

    def get(self, route: str) -> Any:
        with urllib.request.urlopen(f"{self.http}/api/v1/{route}", timeout=30) as response:
            return json.load(response)

    def cursor(self, group: str) -> Any:
        return self.get(f"groups/{group}")["partitions"][0]

    def records(self, topic: str, partition: int) -> list[Json]:
        lines = self.run("consume", topic, "-p", str(partition), "--until-end", "--output", "json")
        return [json.loads(line) for line in lines.splitlines()]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Member:
    """A librdkafka consumer that reads ahead very little and commits only when told to."""

    def __init__(self, broker: Broker, group: str, name: str, topic: str, protocol: Json) -> None:
        self.consumer = Consumer(
            {
                "bootstrap.servers": broker.address,
                "group.id": group,
                "client.id": name,
                "log_level": 0,
                "enable.auto.commit": False,
                "auto.offset.reset": "earliest",
                "max.poll.interval.ms": HALF_HOUR_MS,
                "queued.min.messages": 1,
                "max.partition.fetch.bytes": 1000,
                "fetch.queue.backoff.ms": 10,
                **protocol,
            }
        )
        self.consumer.subscribe([topic], on_revoke=lambda _consumer, _partitions: self.uncommitted.clear())
        self.uncommitted: list[Message] = []
        self.committed: list[str] = []

    def read(self) -> None:
        messages = self.consumer.consume(7, 0.1)
        self.uncommitted += [
            message for message in messages if not message.error() and message.partition() == 0
        ]

    def commit(self) -> None:
        if self.uncommitted:
            (result,) = self.consumer.commit(message=self.uncommitted[-1], asynchronous=False)
            assert result.error is None, result
            self.committed += [(message.value() or b"").decode() for message in self.uncommitted]
            self.uncommitted.clear()


def wait_for(what: str, is_reached: Callable[[], object], working: list[Member]) -> None:
    """Lets members read and commit until a condition holds. Exits after two minutes."""
    deadline = time.monotonic() + 120
    while not is_reached():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting for {what}; run again on an idle machine")
        for member in working:
            member.read()
            member.commit()
        time.sleep(0.1)


def stable(value: Any) -> Any:
    """Returns a response without what may differ from one start to the next."""
    if isinstance(value, dict):
        return {key: stable(inner) for key, inner in value.items() if key not in UNSTABLE}
    if isinstance(value, list):
        return [stable(inner) for inner in value]
    return value


def keep_stored_shape(cursor: Json) -> None:
    """Removes from a split cursor what the broker changes some time after each start.

    It ends each member's newest slice at the end of the log, gives new ids to slices that were not read
    yet, and chooses receivers for loose slots.
    """
    cursor["shares"] = [share for share in cursor["shares"] if share["position"] < cursor["log_end"]]
    members = set()
    for share in cursor["shares"]:
        del share["end"]
        if share["member"] in members:
            del share["slice"]
        members.add(share["member"])
    for loose in cursor["loose"]:
        del loose["to"]


class Scenario:
    """Fills a data directory and records what it wrote."""

    def __init__(self, broker: Broker, data: Path) -> None:
        self.broker = broker
        self.data = data
        self.admin = AdminClient({"bootstrap.servers": broker.address, "log_level": 0})
        self.written: dict[tuple[str, int], list[Json]] = {}
        self.settings: list[Json] = []
        self.members: dict[str, list[Member]] = {}
        self.decisions: list[Json] = []

    def configure(self, kind: ResourceType, name: str, values: dict[str, str]) -> None:
        entries = [
            ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
            for key, value in values.items()
        ]
        resource = ConfigResource(kind, name, incremental_configs=entries)
        self.admin.incremental_alter_configs([resource])[resource].result(30)
        code = {ResourceType.TOPIC: 2, ResourceType.BROKER: 4, ResourceType.GROUP: 32}[kind]
        self.settings.append({"resource_type": code, "name": name, "values": values})

    def create(self, topic: str, *flags: str) -> None:
        self.broker.run("topic", "create", topic, "-p", str(PARTITIONS[topic]), *flags)
        self.configure(ResourceType.TOPIC, topic, {"retention.ms": "-1"})

    def produce(self, topic: str, partition: int, records: list[Json], *flags: str) -> None:
        log = self.written.setdefault((topic, partition), [])
        dated = [
            {"timestamp": 1_700_000_000_000 + len(log) + n, **record} for n, record in enumerate(records)
        ]
        log += dated
        command = [
            "produce",
            topic,
            "-p",
            str(partition),
            "--input",
            "json",
            "-X",
            "batch.num.messages=25",
            *flags,
        ]
        self.broker.run(*command, stdin="".join(json.dumps(record) + "\n" for record in dated))

    def produce_numbered(self, topic: str, partition: int, count: int, keys: int, *flags: str) -> None:
        """Appends records whose values are unique. They have no keys if `keys` is 0."""
        start = len(self.written.get((topic, partition), []))
        numbers = range(start, start + count)
        records = [
            {"key": f"key-{n % keys}" if keys else None, "value": f"{topic} {partition} {n}"} for n in numbers
        ]
        self.produce(topic, partition, records, *flags)

    def produce_backlogs(self) -> None:
        for index, codec in enumerate(CODECS):
            self.produce_numbered("orders", 0, 300, 97, "-z", codec, *(["--idempotent"] if index % 2 else []))
            self.produce_numbered("clicks", 0, 200, 0, "-z", codec)

    def join(self, group: str, topic: str, protocol: Json) -> Member:
        members = self.members.setdefault(group, [])
        members.append(Member(self.broker, group, f"{group}-{len(members) + 1}", topic, protocol))
        return members[-1]

    def split(self, group: str, topic: str, protocol: Json) -> None:
        """Has two members share partition 0, each with commits of its own."""
        self.configure(ResourceType.GROUP, group, SPLIT_GROUP_SETTINGS)
        first = self.join(group, topic, protocol)
        wait_for("a first commit", lambda: first.committed, [first])
        second = self.join(group, topic, protocol)
        wait_for(f"the split of {group}", lambda: second.committed, [first, second])
        self.advance(group)

    def advance(self, group: str) -> None:
        """Has every member commit more, and one of them get ahead of the others."""
        members = self.members[group]
        goals = [(member, len(member.committed) + 30) for member in members]
        wait_for("commits", lambda: all(len(member.committed) >= goal for member, goal in goals), members)

        def has_gaps() -> bool:
            offsets = [int(value.split()[-1]) for member in members for value in member.committed]
            return max(offsets) - len(offsets) >= 20

        wait_for("commits that one offset cannot describe", has_gaps, members[-1:])

    def snapshots(self) -> set[Path]:
        return set((self.data / "snapshots").glob("*.snap"))

    def force_snapshot(self) -> None:
        """Fills segments with records and deletes them, which makes a snapshot due and packing worthwhile."""
        before = self.snapshots()
        self.broker.run("topic", "create", "filler")
        self.broker.run("produce", "filler", stdin=("x" * 999 + "\n") * 2200)
        self.broker.run("topic", "delete", "filler")
        wait_for("a snapshot", lambda: self.snapshots() - before, [])

    def has_packed_segment(self) -> bool:
        return any(path.read_bytes()[80] == 1 for path in (self.data / "wal").glob("0*.seg"))

    def before_the_snapshot(self) -> None:
        self.create("orders")
        self.create("clicks")
        self.create("trimmed")
        self.create("jobs", "-c", "elastic.mode=queues", "-c", "elastic.queues.write.delay.ms=0")
        self.configure(ResourceType.BROKER, "1", {"num.partitions": "3"})
        self.produce_backlogs()
        headers = [
            {"key": "trace", "value": "7"},
            {"key": "none", "value": None},
            {"key": "raw", "value_base64": "/w=="},
        ]
        odd: list[Json] = [
            {"key": None, "value": None},
            {"key": "", "value": ""},
            {"key": "k", "value": "v", "headers": headers},
        ]
        self.produce("orders", 1, [*odd, {"key_base64": "AP8=", "value_base64": "gAD+"}])
        self.produce_numbered("trimmed", 0, 60, 7)
        for deleted in self.admin.delete_records([TopicPartition("trimmed", 0, 30)]).values():
            deleted.result(30)
        del self.written["trimmed", 0][:30]
        self.broker.run("topic", "queues", "jobs", "--wish", "3")
        wait_for("three queues", lambda: self.broker.get("topics/jobs/queues")["write"] == 3, [])
        for queue in range(3):
            self.produce_numbered("jobs", queue, 20, 7, "--idempotent")
        self.force_snapshot()
        self.produce_backlogs()
        classic = {"session.timeout.ms": HALF_HOUR_MS, "heartbeat.interval.ms": 200}
        self.split("analytics", "clicks", classic)
        self.split("billing", "orders", {"group.protocol": "consumer"})
        self.force_snapshot()
        wait_for("a packed segment", self.has_packed_segment, [])
        # The broker looks every 10 s whether a snapshot is due, and writes them at least 10 s apart.
        time.sleep(21)

    def after_the_snapshot(self) -> None:
        self.create("refunds")
        self.produce_numbered("refunds", 0, 40, 7, "--idempotent")
        self.produce_numbered("orders", 0, 100, 97, "-z", "zstd")
        self.configure(ResourceType.TOPIC, "orders", {"max.message.bytes": "2000000"})
        self.configure(ResourceType.GROUP, "audit", {"elastic.mode": "off"})
        audit = Member(self.broker, "audit", "audit-1", "refunds", {})
        wait_for("a first commit", lambda: audit.committed, [audit])
        audit.consumer.commit(offsets=[TopicPartition("refunds", 0, 17, "checked to 17")], asynchronous=False)
        audit.consumer.close()
        self.broker.run("group", "pause", "audit")
        self.advance("analytics")
        self.advance("billing")
        # Slots stay in transit for as long as their owner does not commit the records it was given.
        for member in self.members["billing"]:
            member.read()
        self.join("billing", "orders", {"group.protocol": "consumer"})
        wait_for("slots in transit", lambda: self.broker.cursor("billing")["transits"], [])
        for decision in self.broker.get("decisions?limit=1000")["decisions"]:
            if decision["outcome"] == "decided":
                # A restart ends the decisions that have no result yet.
                self.decisions.append(
                    {key: value for key, value in stable(decision).items() if value is not None}
                )

    def expectations(self, reopened: Broker) -> Json:
        records = {}
        for topic, count in PARTITIONS.items():
            records[topic] = [reopened.records(topic, partition) for partition in range(count)]
            for partition, found in enumerate(records[topic]):
                written = self.written.get((topic, partition), [])
                assert all(sent.items() <= read.items() for sent, read in zip(written, found, strict=True)), (
                    topic
                )
        assert reopened.cursor("billing")["transits"], "the slots in transit arrived; run again"
        responses = {route: stable(reopened.get(route)) for route in ROUTES}
        for group in self.members:
            keep_stored_shape(responses[f"groups/{group}"]["partitions"][0])
        return {
            "cluster_id": json.loads(reopened.run("cluster", "--format", "json"))["cluster_id"],
            "records": records,
            "settings": self.settings,
            "committed": {
                group: [value for member in members for value in member.committed]
                for group, members in self.members.items()
            },
            "decisions": self.decisions,
            "responses": responses,
        }


def anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    return entry.replace(uid=0, gid=0, uname="", gname="", deep=False)


def main(binary: Path, archive: Path) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        data, copy, expected = (Path(temporary, name) for name in ["data", "copy", "expected.json"])
        broker = Broker(binary, data)
        try:
            scenario = Scenario(broker, data)
            scenario.before_the_snapshot()
            snapshots = scenario.snapshots()
            scenario.after_the_snapshot()
        finally:
            broker.kill()
        assert scenario.snapshots() == snapshots, (
            "a snapshot covers what should be only in the log; run again"
        )
        shutil.copytree(data, copy)
        reopened = Broker(binary, copy)
        try:
            expected.write_text(json.dumps(scenario.expectations(reopened), indent=1))
        finally:
            reopened.kill()
        with tarfile.open(archive, "w:gz") as output:
            output.add(data, "data", filter=anonymous)
            output.add(expected, "expected.json", filter=anonymous)
    # Closing the consumers would wait for a broker that is gone.
    os._exit(0)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
