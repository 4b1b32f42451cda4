"""The target `upstream`: each scenario has a new node, and all of them share one real Kafka."""

import itertools
import threading
from typing import Any

from . import scenarios
from .cluster import Cluster, OptimisedServer, Server
from .context import Context
from .node import PORTS, Node, SecuredNode
from .scenarios.registry import Scenario
from .secured_cluster import RelayNode, SecuredCluster
from .setup import Environment

# The scenarios that exist only for this target.
PREFIX = "upstream-"
# The pairs of `--gate`.
GATE = (
    ("librdkafka", "elastic-split"),
    ("librdkafka", "upstream-move"),
    ("java-4.4", "elastic-split"),
    ("java-4.4", "upstream-move-kip848"),
)
# The pairs of `--sample`.
SAMPLE = (
    *GATE,
    ("librdkafka", "elastic-not-enabled"),
    ("librdkafka", "upstream-release"),
    ("librdkafka", "upstream-runbook"),
)

# For the scenarios `security-*`, whose users are the node's and not Kafka's.
_OWN_USERS = {
    "upstream.auth": "service",
    "authorizer.class.name": "StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:ann;User:CN=client",
}

_EXACTLY_ONCE = "a node does not split groups that commit in transactions"
# By the beginning of a scenario's name.
NOT_APPLICABLE = {
    "queues": "a node refuses queue mode, which upstream-refusals checks",
    "transactions-split": _EXACTLY_ONCE,
    "framework-transactions": _EXACTLY_ONCE,
    "compaction-ends-in-tombstone": "the log is Kafka's, which never compacts the active segment",
    "compaction-transactions": "the log is Kafka's, which never compacts the active segment",
    "transactions-table": "it needs the transactions of KIP-890, which a node does not offer",
    "ui-": "it needs a topic in queue mode, which a node refuses",
    "idempotent-idle": "producer ids expire by a setting of the shared Kafka",
}


def shared_settings() -> dict[str, str]:
    """Returns the shared Kafka's settings. Members join there first, so it allows every session timeout."""
    key = "group.min.session.timeout.ms"
    wanted = [one.settings[key] for one in scenarios.ALL if key in (one.settings or {})]
    return {key: min(wanted, key=int)}


class Nodes:
    """Makes the nodes of a run. A Kafka starts when the first scenario needs it."""

    kind = "upstream"

    def __init__(self, environment: Environment, brokers: int) -> None:
        self._environment, self._brokers = environment, brokers
        self._jars = environment.path("tools", "jars")
        self._lock, self._numbers = threading.Lock(), itertools.count(1)
        self._plain: Cluster | None = None
        self._secured: SecuredCluster | None = None

    def why_not(self, scenario: Scenario) -> str | None:
        """Returns why a scenario cannot apply to a node, or None."""
        return next((why for start, why in NOT_APPLICABLE.items() if scenario.name.startswith(start)), None)

    def lend(self, scenario: Scenario, label: str) -> Node:
        """Returns a running node that is alone in its deployment."""
        settings = {**(scenario.settings or {}), "upstream.name": f"run{next(self._numbers)}"}
        node = self._make(self._environment.path("brokers", f"upstream-{label}"), settings)
        try:
            return node.start()
        except BaseException:
            node.stop()
            raise

    def _make(self, directory: str, settings: dict[str, Any]) -> Node:
        first = (directory, PORTS.take(), self._environment.binary)
        if settings.pop("secured_cluster", False):
            return RelayNode(*first, settings, self._secured_cluster(), PORTS.take())
        if settings.get("secured"):
            return SecuredNode(*first, {**settings, **_OWN_USERS}, self._plain_cluster())
        return Node(*first, settings, self._plain_cluster())

    def _plain_cluster(self) -> Cluster:
        with self._lock:
            if self._plain is None:
                ports = [PORTS.take() for _ in range(self._brokers)]
                directory = self._environment.path("brokers", "upstream")
                # Several brokers are for long runs, in which Java's optimising compiler pays back.
                server = OptimisedServer if self._brokers > 1 else Server
                cluster = Cluster(directory, self._jars, ports, settings=shared_settings(), server=server)
                cluster.start()
                self._plain = cluster
            return self._plain

    def _secured_cluster(self) -> SecuredCluster:
        with self._lock:
            if self._secured is None:
                directory = self._environment.path("brokers", "upstream-secured")
                cluster = SecuredCluster(directory, self._jars, PORTS.take(), PORTS.take())
                cluster.start()
                self._secured = cluster
            return self._secured

    def give_back(self, node: Node, keep: bool) -> None:
        """Ends a scenario's node. Its directory stays if `keep`."""
        node.stop()
        PORTS.give_back(node.port)
        if isinstance(node, RelayNode):
            PORTS.give_back(node.secure_port)
        if not keep:
            node.remove()

    def discard(self, context: Context) -> None:
        """Deletes the topics of a scenario whose node has ended. Each one slows the replication of all."""
        if self._plain and context.broker.cluster is self._plain:
            self._plain.discard_topics((context.name(""), f"_anabranch.{context.broker.name}."))

    def close(self) -> None:
        """Ends the Kafkas."""
        for cluster in (self._plain, self._secured):
            if cluster:
                cluster.close()
