"""A node: `anabranch serve --upstream` in front of a real Kafka."""

import contextlib
import os
import urllib.request
from collections.abc import Mapping
from typing import Any

from . import messages
from .cluster import Cluster
from .secured import Secured
from .target import COMMON, Anabranch, Ports
from .wire import Closed, Wire

READY = b"is ready"
# Apart from those of the other targets, which may run at the same time.
PORTS = Ports(range(24000, 30000, 2))


class Node(Anabranch):
    """One node. Its settings name its deployment, by `upstream.name`.

    `upstream` is the address by which it reaches the cluster, if that is not the cluster's own.
    """

    has_log = False
    # The others are Kafka's to keep.
    common = {key: value for key, value in COMMON.items() if key.startswith("group.")}

    def __init__(
        self,
        directory: str,
        port: int,
        binary: str,
        settings: Mapping[str, Any],
        cluster: Cluster,
        upstream: str = "",
    ) -> None:
        super().__init__(directory, port, binary, settings)
        self.cluster, self._upstream, self.replicas = cluster, upstream or cluster.bootstrap, cluster.replicas
        self.name, self._settings = settings["upstream.name"], settings
        self.state_topic, self.nodes_group = f"_anabranch.{self.name}.state", f"_anabranch.{self.name}.nodes"
        self.shards_topic = f"_anabranch.{self.name}.shards"
        # Whether `start` waits until it owns the shard.
        self.is_alone = True
        self._log_start = 0

    def peer(self, port: int, upstream: str = "") -> Node:
        """Returns a second node of this deployment, not yet started."""
        peer = Node(f"{self.folder}-peer", port, self._binary, self._settings, self.cluster, upstream)
        self.is_alone = peer.is_alone = False
        return peer

    def start(self) -> Node:
        """Starts the process, and waits until its role is settled."""
        self._log_start = os.path.getsize(self.log_path) if os.path.exists(self.log_path) else 0
        return super().start()

    def metric(self, name: str, seconds: float = 10) -> float:
        """Returns the sum of a metric's series. Fails with `KeyError` if there is none."""
        with urllib.request.urlopen(f"http://{self.host}:{self.port + 1}/metrics", timeout=seconds) as page:
            lines = page.read().decode().splitlines()
        values = [float(line.split()[-1]) for line in lines if line.startswith((f"{name} ", f"{name}{{"))]
        if not values:
            raise KeyError(name)
        return sum(values)

    def is_owner(self) -> bool:
        """Returns whether it answers, and says that it owns a shard."""
        try:
            return self.metric("anabranch_upstream_owner", seconds=2) > 0
        except OSError, KeyError:
            return False

    def coordinator_port(self, group: str) -> int | None:
        """Returns the port of the node that it names as a group's coordinator, if it does."""
        with contextlib.suppress(OSError, Closed), Wire(self.host, self.port, seconds=2) as wire:
            error, _, _, port = messages.find_coordinator(wire, group)
            return None if error else int(port)
        return None

    def _command(self) -> list[str]:
        return [*super()._command(), "--upstream", self._upstream]

    def _answers(self) -> bool:
        if self.is_alone:
            return self.is_owner() and super()._answers()
        with open(self.log_path, "rb") as log:
            log.seek(self._log_start)
            return READY in log.read()


class SecuredNode(Node, Secured):
    """A node with users of its own, on the listeners of `Secured`."""
