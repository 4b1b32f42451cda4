"""Nodes in front of a Kafka, and the faults that can be done to them."""

import contextlib
import os
import time
from collections.abc import Callable, Mapping
from typing import NamedTuple

from .certificates import Certificates
from .cluster import Cluster, Listener
from .errors import Late
from .link import Link
from .node import PORTS, Node
from .setup import Environment
from .target import Kafka

NODE_FAULTS = ("owner-kill", "owner-stop", "owner-term", "partition")
KAFKA_FAULTS = ("kafka-kill", "kafka-stop")
SETTLE_SECONDS = 120
# The nodes' own default. A test's short session would expel members during a fail-over.
SETTINGS = {"upstream.name": "faults", "group.consumer.session.timeout.ms": "45000"}
# Kafka's defaults. It keeps the sessions of passed groups.
KAFKA_SETTINGS = {
    "group.consumer.session.timeout.ms": "45000",
    "log.cleaner.backoff.ms": "15000",
    "producer.id.expiration.check.interval.ms": "600000",
}


class Outage(NamedTuple):
    """How a fault begins and ends."""

    begin: Callable[[], object]
    end: Callable[[], object]


def _tls_settings(directory: str) -> tuple[dict[str, str], dict[str, str]]:
    """Creates certificates. Returns the settings of the brokers and those of the nodes."""
    certificates, account = Certificates(directory), os.path.join(directory, "service.properties")
    with open(os.open(account, os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="utf-8") as out:
        out.write(f"security.protocol=SSL\nssl.ca.location={certificates.path('ca.crt')}\n")
    keystore = {"ssl.keystore.type": "PEM", "ssl.keystore.location": certificates.path("broker.pem")}
    return keystore, {"upstream.config": account}


class Site:
    """A cluster and its nodes. Each node reaches it through a link, and a listener, of its own."""

    def __init__(
        self,
        environment: Environment,
        directory: str,
        brokers: int,
        stack: contextlib.ExitStack,
        nodes: int = 2,
        kafka: str = "tools",
        has_tls: bool = False,
        settings: Mapping[str, str] | None = None,
    ) -> None:
        """Starts them. `stack` ends them. `kafka` is the part of the set-up that has the brokers' jars.

        Both the brokers and the nodes get `settings`.
        """

        def ports() -> list[int]:
            return [PORTS.take() for _ in range(brokers)]

        self.directory = directory
        protocol = "SSL" if has_tls else "PLAINTEXT"
        of_kafka, of_nodes = _tls_settings(directory) if has_tls else ({}, {})
        of_kafka.update(settings or {})
        of_nodes.update(settings or {})
        listeners = [Listener(f"NODE{number}", protocol, ports(), ports()) for number in range(nodes)]
        self._links = [Link(listener.advertised, listener.ports) for listener in listeners]
        for link in self._links:
            stack.callback(link.close)
        self.cluster = Cluster(
            directory, environment.path(kafka, "jars"), ports(), listeners, KAFKA_SETTINGS | of_kafka
        )
        stack.callback(self.cluster.close)
        self.cluster.start()
        home, through = os.path.join(directory, "node"), listeners[0].bootstrap
        first = Node(home, PORTS.take(), environment.binary, SETTINGS | of_nodes, self.cluster, through)
        self.nodes = [first]
        for listener in listeners[1:]:
            self.nodes.append(self.nodes[-1].peer(PORTS.take(), listener.bootstrap))
        self.bootstrap = ",".join(node.bootstrap for node in self.nodes)
        stack.callback(self._end_nodes)
        for node in self.nodes:
            node.start()

    def _end_nodes(self) -> None:
        for node in self.nodes:
            if node.alive():
                node.kill()
            node.remove()

    def owner(self, group: str) -> Node:
        """Waits until all nodes serve and name one of them as a group's coordinator, and returns that."""
        deadline = time.monotonic() + SETTLE_SECONDS
        while True:
            ports = {node.coordinator_port(group) for node in self.nodes}
            if owner := next((node for node in self.nodes if ports == {node.port}), None):
                return owner
            if time.monotonic() > deadline:
                raise Late(f"after {SETTLE_SECONDS} s the nodes name the ports {ports} for group {group}")
            time.sleep(0.1)

    def is_locked(self, group: str) -> bool:
        """Returns whether a node's placeholder is in a group in Kafka."""
        return any(member.startswith("anabranch-") for member in self.cluster.members(group))

    def has_successor(self, group: str, former: Node) -> bool:
        """Returns whether another node coordinates a group."""
        return any(node.coordinator_port(group) == node.port for node in self.nodes if node is not former)

    def of_node(self, fault: str, node: Node) -> Outage:
        """Returns one of `NODE_FAULTS`."""
        link = self._links[self.nodes.index(node)]
        return {
            "owner-kill": Outage(node.kill, node.start),
            "owner-stop": Outage(node.pause, node.resume),
            "owner-term": Outage(node.stop, node.start),
            "partition": Outage(link.cut, link.mend),
        }[fault]

    @staticmethod
    def of_broker(fault: str, broker: Kafka) -> Outage:
        """Returns one of `KAFKA_FAULTS`."""
        return {
            "kafka-kill": Outage(broker.kill, broker.start),
            "kafka-stop": Outage(broker.pause, broker.resume),
        }[fault]
