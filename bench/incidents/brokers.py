"""The brokers of a run, and the sides: the ways in which a group reads from them."""

import contextlib
import os

from loads import LIBRDKAFKA

from runner import clients, setup
from runner.cluster import Cluster, OptimisedServer
from runner.context import Context, Pool
from runner.node import PORTS, Node
from runner.target import Anabranch, Broker

KAFKA = "kafka"
NODE = "node"
OWN_LOG = "own log"
# The same node, for a group that is enabled with `--standing`.
STANDING = "standing"
# The same Kafka, with the records in a topic of `WIDE_PARTITIONS`.
WIDE = "wide"
WIDE_PARTITIONS = 64
# A node splits a group only after its members have used the node for 30 s.
SETTLE_SECONDS = 35


def start_kafka(environment: setup.Environment, stack: contextlib.ExitStack) -> Cluster:
    """Starts one Kafka broker, which ends with `stack`."""
    directory = os.path.join(environment.logs, KAFKA)
    jars = environment.path("tools", "jars")
    cluster = Cluster(directory, jars, [PORTS.take()], server=OptimisedServer, heap="1g")
    stack.callback(cluster.close)
    cluster.start()
    return cluster


class Brokers:
    """A running Kafka, and Anabranch for the other sides. They end with `stack`."""

    def __init__(self, environment: setup.Environment, sides: set[str], stack: contextlib.ExitStack) -> None:
        self.stack = stack
        self._environment = environment
        cluster = start_kafka(environment, stack)
        self._brokers: dict[str, Broker | Cluster] = {KAFKA: cluster, WIDE: cluster}
        for side in {NODE if side == STANDING else side for side in sides} & {NODE, OWN_LOG}:
            place = (os.path.join(environment.logs, "anabranch"), PORTS.take(), environment.binary)
            settings = {"upstream.name": "incidents", "elastic.mode": "off"}
            broker = Node(*place, settings, cluster) if side == NODE else Anabranch(*place)
            stack.callback(broker.remove)
            stack.callback(broker.stop)
            self._brokers[side] = broker.start()

    def context(self, side: str) -> Context:
        """Returns a new context for the broker to which a side's members connect."""
        environment = self._environment
        broker = self._brokers[NODE if side == STANDING else side]
        drivers = Pool(environment, environment.logs)
        context = Context(clients.named(LIBRDKAFKA), broker, False, drivers, environment.logs, environment)
        self.stack.callback(context.close)
        return context
