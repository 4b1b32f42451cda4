"""A real Kafka cluster on loopback, and what it says when it is asked directly."""

import os
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple, TypeVar

from . import messages
from .errors import Late
from .target import Kafka
from .wire import Closed, In, Out, Wire

HOST = "127.0.0.1"
# Several Java machines start at once, perhaps on a busy machine.
START_SECONDS = 240
ASK_SECONDS = 90
COORDINATOR_ERRORS = (14, 15, 16)
T = TypeVar("T")


class Listener(NamedTuple):
    """A further listener of all brokers, with a port and an advertised port for each."""

    name: str
    protocol: str
    ports: Sequence[int]
    advertised: Sequence[int]

    @property
    def bootstrap(self) -> str:
        """Returns the addresses for its clients."""
        return ",".join(f"{HOST}:{port}" for port in self.advertised)


class Server(Kafka):
    """A broker and controller of a cluster. Its Java machine uses little CPU time for a short life."""

    ready_seconds = START_SECONDS

    def _java(self, name: str, *arguments: str) -> list[str]:
        java, *rest = super()._java(name, *arguments)
        return [java, "-XX:+UseSerialGC", *rest]


class OptimisedServer(Kafka):
    """A broker for measurements and long runs, with Java's optimising compiler."""

    ready_seconds = START_SECONDS

    def _java(self, name: str, *arguments: str) -> list[str]:
        return [word for word in super()._java(name, *arguments) if "TieredStopAtLevel" not in word]


class Cluster:
    """One broker for each port. Its controller listens on the next port.

    It can stand in for a scenario's broker. `host` and `port` are then those of the first one.
    """

    kind, host, has_log = "kafka", HOST, True

    def __init__(
        self,
        directory: str,
        jars: str,
        ports: Sequence[int],
        listeners: Sequence[Listener] = (),
        settings: Mapping[str, str] | None = None,
        format_options: Sequence[str] = (),
        server: type[Kafka] = Server,
        heap: str = "400m",
    ) -> None:
        self.ports, self.port, self.replicas = ports, ports[0], min(len(ports), 3)
        self.bootstrap = ",".join(f"{HOST}:{port}" for port in ports)

        def make(index: int) -> Kafka:
            own = {**self._settings(index, listeners), **(settings or {})}
            home = os.path.join(directory, f"kafka-{index + 1}")
            return server(home, ports[index], jars, heap, own, format_options)

        with ThreadPoolExecutor(len(ports)) as threads:
            # Broker id `n` is at index `n - 1`.
            self.servers = list(threads.map(make, range(len(ports))))

    def _settings(self, index: int, further: Sequence[Listener]) -> dict[str, str]:
        listeners = [Listener("PLAINTEXT", "PLAINTEXT", self.ports, self.ports), *further]
        bound = [f"{one.name}://{HOST}:{one.ports[index]}" for one in listeners]
        replicas, in_sync = str(self.replicas), str(max(self.replicas - 1, 1))
        voters = [f"{number}@{HOST}:{port + 1}" for number, port in enumerate(self.ports, 1)]
        return {
            "node.id": str(index + 1),
            "controller.quorum.voters": ",".join(voters),
            "listeners": ",".join([*bound, f"CONTROLLER://{HOST}:{self.ports[index] + 1}"]),
            "advertised.listeners": ",".join(
                f"{one.name}://{HOST}:{one.advertised[index]}" for one in listeners
            ),
            "listener.security.protocol.map": ",".join(
                ["CONTROLLER:PLAINTEXT", *(f"{one.name}:{one.protocol}" for one in listeners)]
            ),
            "default.replication.factor": replicas,
            "min.insync.replicas": in_sync,
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.replication.factor": replicas,
            "transaction.state.log.min.isr": in_sync,
            # Kafka's defaults. With shorter ones, a busy machine fences healthy brokers.
            "broker.session.timeout.ms": "9000",
            "broker.heartbeat.interval.ms": "2000",
            # The default, 128 MiB, would take a third of the heap.
            "log.cleaner.dedupe.buffer.size": str(8 << 20),
        }

    def start(self) -> None:
        """Starts the brokers, and waits until each knows all and groups have a coordinator."""
        try:
            # None is ready before a majority of the controllers runs.
            with ThreadPoolExecutor(len(self.servers)) as threads:
                list(threads.map(Kafka.start, self.servers))
            self.await_health()
            self.members("first-group")
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Kills the brokers and deletes their data. Their logs stay."""
        for server in self.servers:
            if server.alive():
                server.kill()
            server.remove()

    def await_health(self) -> None:
        """Waits until each broker knows all the others, and every replica is in sync."""
        for port in self.ports:
            self._ask("all replicas are in sync", self._is_healthy, [port], START_SECONDS)

    def _is_healthy(self, wire: Wire) -> bool | None:
        def is_in_sync(row: In) -> bool:
            _, _, leader = row.unpack("hii")
            replicas, in_sync = (row.array(lambda item: item.unpack("i")) for _ in range(2))
            return leader >= 0 and len(replicas) == len(in_sync)

        answer = wire.call(messages.METADATA, 0, Out().pack("i", 0).data())
        brokers = answer.array(lambda row: (row.unpack("i"), row.text(), row.unpack("i")))
        topics = answer.array(lambda row: (row.unpack("h"), row.text(), all(row.array(is_in_sync))))
        return (len(brokers) == len(self.ports) and all(row[2] for row in topics)) or None

    def _ask(
        self,
        what: str,
        question: Callable[[Wire], T | None],
        ports: Sequence[int] = (),
        seconds: float = ASK_SECONDS,
    ) -> T:
        """Asks one broker after the other, until an answer is not None."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            for port in ports or self.ports:
                try:
                    with Wire(HOST, port) as wire:
                        if (answer := question(wire)) is not None:
                            return answer
                except OSError, Closed:
                    continue
            time.sleep(0.2)
        raise Late(f"not within {seconds} s in Kafka: {what}")

    def leader(self, topic: str, partition: int = 0) -> Kafka:
        """Returns the broker that leads a partition, once it knows that itself."""

        def question(wire: Wire) -> Kafka | None:
            leader = dict(messages.metadata(wire, [topic], 4, False)["topics"][topic][1]).get(partition, -1)
            if leader < 0 or messages.list_offset(wire, topic, partition, -1)[0]:
                return None
            return self.servers[leader - 1]

        return self._ask(f"{topic} has a leader", question)

    def coordinator(self, group: str) -> Kafka:
        """Returns the broker that coordinates a group."""

        def question(wire: Wire) -> Kafka | None:
            error, node, _, _ = messages.find_coordinator(wire, group)
            return None if error else self.servers[node - 1]

        return self._ask(f"{group} has a coordinator", question)

    def members(self, group: str) -> dict[str, Any]:
        """Returns the members of a classic group, by id."""

        def question(wire: Wire) -> dict[str, Any] | None:
            described = messages.describe_group(wire, group)
            return None if described["error"] in COORDINATOR_ERRORS else described["members"]

        # The first search for a coordinator creates the topic of the offsets.
        self.coordinator(group)
        return self._ask(f"{group} is described", question)

    def committed(self, group: str, topic: str) -> int:
        """Returns a group's committed offset of partition 0, or -1."""

        def question(wire: Wire) -> int | None:
            # A broker of Kafka 3.9 that is not the coordinator lists no partition.
            offset, _, error = messages.offset_fetch(wire, group, topic, [0]).get(0, (-1, "", True))
            return None if error else offset

        return self._ask(f"the offset of {group}", question)

    def commit(self, group: str, topic: str, offset: int) -> None:
        """Sets the offset of partition 0 for a group without members."""
        self._ask(
            f"a commit of {group}",
            lambda wire: messages.offset_commit(wire, group, [(topic, 0, offset, "")]) == [(0, 0)] or None,
        )

    def configure_group(self, group: str, settings: Mapping[str, str]) -> None:
        """Gives a group settings of its own."""
        self._ask(
            f"the settings of {group}",
            lambda wire: messages.set_group_configs(wire, group, settings)[0] == 0 or None,
        )

    def delete_topic(self, topic: str) -> None:
        """Deletes a topic, and waits until no broker knows it."""

        def is_gone(wire: Wire) -> bool | None:
            return messages.metadata(wire, [topic], 4, False)["topics"][topic][0] == 3 or None

        self._ask(f"{topic} is deleted", lambda wire: messages.delete_topic(wire, topic) in (0, 3) or None)
        for port in self.ports:
            self._ask(f"{topic} is gone", is_gone, [port])

    def discard_topics(self, prefixes: tuple[str, ...]) -> None:
        """Has the topics deleted whose names begin so, and does not wait for that."""

        def discard(wire: Wire) -> bool:
            for topic in messages.metadata(wire)["topics"]:
                if topic.startswith(prefixes):
                    messages.delete_topic(wire, topic)
            return True

        self._ask("topics are deleted", discard)

    def delete_records(self, topic: str, offset: int) -> None:
        """Deletes the records of partition 0 below an offset."""
        self._ask(
            f"records of {topic} are deleted",
            lambda wire: messages.delete_records(wire, topic, 0, offset) == (offset, 0) or None,
        )
