"""Writes the fixture for what data format 3 adds, with a binary that writes that format.

    python3 make_format_3.py BINARY ARCHIVE

The archive is laid out like that of make_data.py. It has each of these twice: NAME-old is in a snapshot, and
NAME-new is only in the log.

    prices     a compacted topic, with gaps, a tombstone, and records that no pass has covered
    payments   a topic with a committed, an aborted and an open transaction
    payer      their transactional id
    reader     a group with a committed offset, and a later one that is pending in the open transaction
    user       a user with a SCRAM credential, a quota and ACLs; one of user-old's is deleted in the log
"""

import json
import os
import socket
import struct
import sys
import tarfile
import tempfile
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from make_data import Broker, Json, Scenario, anonymous, wait_for

CENTURY_MS = str(100 * 365 * 24 * 3600 * 1000)
PASSWORD = "stored-for-the-test"
AUTHORIZER = "authorizer.class.name=StandardAuthorizer"
# Keeps the clients until the process exits: closing them would wait for a broker that is gone.
CLIENTS: list[object] = []


def compact(scenario: Scenario, topic: str) -> None:
    """Has 7 keys compacted, one of them to its tombstone, and then writes two of them again."""
    broker = scenario.broker
    broker.run("topic", "create", topic, "-p", "1", "-c", "cleanup.policy=compact")
    scenario.produce_numbered(topic, 0, 100, 7, "-z", "lz4", "--idempotent")
    scenario.produce(topic, 0, [{"key": "key-3", "value": None}, {"key": "key-5", "value": "latest"}])
    scenario.configure(ResourceType.TOPIC, topic, {"delete.retention.ms": CENTURY_MS, "segment.ms": "1"})
    wait_for(f"the compaction of {topic}", lambda: len(broker.records(topic, 0)) == 7, [])
    scenario.configure(ResourceType.TOPIC, topic, {"segment.ms": CENTURY_MS})
    scenario.produce_numbered(topic, 0, 2, 2)


def transact(broker: Broker, age: str) -> None:
    """Commits a transaction, aborts one, and leaves one open."""
    topic, payer = f"payments-{age}", f"payer-{age}"
    broker.run("topic", "create", topic, "-p", "1", "-c", "retention.ms=-1")
    common = {"bootstrap.servers": broker.address, "log_level": 0}
    producer = Producer({**common, "transactional.id": payer, "transaction.timeout.ms": 900_000})
    consumer = Consumer({**common, "group.id": f"reader-{age}"})
    CLIENTS.extend([producer, consumer])
    producer.init_transactions(30)
    for offset, value in enumerate(["committed", "aborted", "open"], start=1):
        producer.begin_transaction()
        producer.produce(topic, value.encode(), partition=0)
        assert producer.flush(30) == 0
        offsets = [TopicPartition(f"prices-{age}", 0, offset)]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 30)
        if value == "committed":
            producer.commit_transaction(30)
        elif value == "aborted":
            producer.abort_transaction(30)


def add_user(scenario: Scenario, age: str, mechanism: ScramMechanism) -> None:
    user = f"user-{age}"
    upsertion = UserScramCredentialUpsertion(user, ScramCredentialInfo(mechanism, 4096), PASSWORD.encode())
    scenario.admin.alter_user_scram_credentials([upsertion])[user].result(30)


def rule(age: str, permission: AclPermissionType, topic: str) -> tuple[object, ...]:
    """Returns the fields of an ACL for a topic, or for all topics with a prefix that ends in `*`."""
    pattern = ResourcePatternType.PREFIXED if topic.endswith("*") else ResourcePatternType.LITERAL
    resource = (ResourceType.TOPIC, topic.rstrip("*"), pattern)
    return (*resource, f"User:user-{age}", "127.0.0.1", AclOperation.ALL, permission)


def add_acl(scenario: Scenario, fields: tuple[object, ...]) -> None:
    (created,) = scenario.admin.create_acls([AclBinding(*fields)]).values()
    created.result(30)


def add_quota(broker: Broker, age: str, rate: float) -> None:
    """Sends AlterClientQuotas version 0, which the client library lacks."""

    def string(text: str) -> bytes:
        return struct.pack(">h", len(text)) + text.encode()

    one = struct.pack(">i", 1)
    entity = one + string("user") + string(f"user-{age}")
    operations = one + string("consumer_byte_rate") + struct.pack(">d?", rate, False)
    request = struct.pack(">hhi", 49, 0, 1) + string("fixture") + one + entity + operations + b"\0"
    host, port = broker.address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), 30) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        *_, error_code = struct.unpack(">iiiih", connection.makefile("rb").read(18))
    assert error_code == 0


def fill(binary: Path, data: Path) -> Json:
    """Writes the directory, and returns what a broker must find in it."""
    first = Scenario(Broker(binary, data, AUTHORIZER, "super.users=User:ANONYMOUS"), data)
    revoked = rule("old", AclPermissionType.ALLOW, "payments-*")
    try:
        first.configure(ResourceType.BROKER, "1", {"log.cleaner.backoff.ms": "50"})
        compact(first, "prices-old")
        transact(first.broker, "old")
        add_user(first, "old", ScramMechanism.SCRAM_SHA_256)
        add_acl(first, rule("old", AclPermissionType.ALLOW, "prices-old"))
        add_acl(first, revoked)
        add_quota(first.broker, "old", 1_000)
        # A graceful shutdown writes a snapshot.
        first.broker.process.terminate()
        first.broker.process.wait(60)
    finally:
        first.broker.kill()
    snapshots = first.snapshots()
    second = Scenario(Broker(binary, data, AUTHORIZER, "super.users=User:ANONYMOUS;User:root"), data)
    try:
        compact(second, "prices-new")
        transact(second.broker, "new")
        add_user(second, "new", ScramMechanism.SCRAM_SHA_512)
        add_acl(second, rule("new", AclPermissionType.ALLOW, "p*"))
        add_acl(second, rule("new", AclPermissionType.DENY, "prices-old"))
        add_quota(second.broker, "new", 2_000)
        (deleted,) = second.admin.delete_acls([AclBindingFilter(*revoked)]).values()
        assert len(deleted.result(30)) == 1
        records = {topic: second.broker.records(topic, 0) for topic in ["prices-old", "prices-new"]}
    finally:
        second.broker.kill()
    assert snapshots, "the shutdown wrote no snapshot"
    assert second.snapshots() == snapshots, "a snapshot covers what should be only in the log; run again"
    CLIENTS.extend([first, second])
    visible = {"old": ["prices-old"], "new": ["payments-new", "payments-old", "prices-new"]}
    return {
        "records": records,
        "settings": {"open": ["acls.disable=true"], "secured": ["sasl.enabled.mechanisms=PLAIN", AUTHORIZER]},
        "users": {
            f"user-{age}": {"password": PASSWORD, "topics": [{"name": name} for name in names]}
            for age, names in visible.items()
        },
    }


def main(binary: Path, archive: Path) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        data, expected = Path(temporary, "data"), Path(temporary, "expected.json")
        expected.write_text(json.dumps(fill(binary, data), indent=1))
        with tarfile.open(archive, "w:gz") as output:
            output.add(data, "data", filter=anonymous)
            output.add(expected, "expected.json", filter=anonymous)
    os._exit(0)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
