"""One round of a fault run: a split or a move, a fault in the middle of it, and the check of every record."""

import contextlib
import random
import time
from collections.abc import Iterable
from itertools import pairwise
from typing import Any, NamedTuple

from . import direct, messages
from .context import Context
from .errors import Failure, Late
from .node import Node
from .outages import NODE_FAULTS, Outage, Site
from .scenarios import console
from .workers import BATCH, FENCED_SECONDS, Workers, now_us
from .worklog import Judge, WorkLog

# Three members need 20 s for these at the slow pace.
BACKLOG = 30_000
RECORDS_PER_SECOND = 200
# Each batch costs the brokers a replicated write, and another for its commit at the tail.
BATCH_SECONDS = 0.1
# The default of the libraries.
SESSION_MS = 45_000
RECOVERY_SECONDS = 180
# What a fault meets: a handover of slots, the group's move from Kafka to a node, back, or between nodes.
PHASES = ("split", "take", "release", "move")
# The partition of the shards topic that has the journal of shard 0.
FIRST_JOURNAL = 2


class Pauses(NamedTuple):
    """The longest times, in seconds, without an answered commit."""

    # Of the group that splits the backlog.
    split: float
    # Of a group of one member at the end of the log. It includes the producer's own pause.
    tail: float
    # Whether both went on while the fault still lasted.
    is_bridged: bool


def longest_pause(commits: Iterable[int], since: int) -> float:
    """Returns the longest interval in seconds between `since` and the later commits, which are in µs."""
    moments = sorted({since, *(moment for moment in commits if moment > since)})
    return max(later - earlier for earlier, later in pairwise(moments)) / 1e6


def _commits(logs: Iterable[WorkLog]) -> set[int]:
    return {one.committed for log in logs for one in log.deliveries if one.committed}


class Round:
    """A new topic with a backlog and a producer, a group that splits it, and a group at its end."""

    def __init__(self, context: Context, site: Site, chance: random.Random, **options: Any) -> None:
        self._context, self._site, self._chance = context, site, chance
        self._options = {"bootstrap": site.bootstrap, "session_ms": SESSION_MS, **options}
        self.crew: Workers = direct.workers(context, **self._options)
        self._tail = WorkLog("tail", context.file("work-tail.log"))
        self._tail_group = context.name("tail")
        self.victim, self._owner = "the owner", context.broker
        self.topics, self.repeats = [self.crew.topic], 0

    def run(self, fault: str, outage_seconds: float, phase: str = "split") -> Pauses:
        """Does the fault, which ends when reading has gone on or after `outage_seconds`. Checks all."""
        crew = self.crew
        # A node that earlier rounds have killed would get no work for minutes.
        for node in self._site.nodes:
            console.run(self._context, "cluster", "undrain", node.bootstrap)
        crew.write(BACKLOG)
        self._start_tail()
        with crew.writing(RECORDS_PER_SECOND, pace=BATCH_SECONDS):
            crew.join("first")
            crew.until_committed("first", FENCED_SECONDS)
            self._context.broker = self._site.owner(crew.group)
            if phase != "take":
                crew.join("second")
                crew.spread(2)
            crew.until(FENCED_SECONDS, "the tail is read", lambda: self._tail_is_past(BACKLOG))
            self._context.broker = self._site.owner(crew.group)
            if phase == "move":
                outage = self._begin_move(fault)
            elif phase == "release":
                outage = self._choose(fault)
                self._begin_release()
            else:
                outage = self._choose(fault)
                # If a broker dies with librdkafka's first Metadata request, it joins at its next refresh.
                crew.join("third", refresh_ms=30_000)
                time.sleep(self._chance.uniform(0, 2))
            pauses = self._suffer(outage, fault in NODE_FAULTS, outage_seconds)
            if phase == "release":
                self._move_back()
            elif phase == "take":
                self._await_custody("held")
        crew.drain(RECOVERY_SECONDS)
        self._check()
        for name in list(crew.members):
            crew.leave(name)
        return pauses

    def _await_custody(self, *states: str) -> None:
        def is_so() -> bool:
            with contextlib.suppress(OSError):
                return self.crew.get(f"groups/{self.crew.group}/custody")["state"] in states
            return False

        self._context.until(RECOVERY_SECONDS, f"the group is {' or '.join(states)}", is_so)

    def _begin_release(self) -> None:
        """Returns while the slices merge, or around the moment at which the group goes back to Kafka."""
        console.run(self._context, "group", "config", self.crew.group, "elastic.mode=off")
        if self._chance.random() < 2 / 3:
            self._await_custody("returning", "free", "passed")
        time.sleep(self._chance.uniform(0, 1))

    def _topics_elsewhere(self) -> tuple[Node, list[str]]:
        """Creates topics until a node other than the owner leads two. Returns that node and its topics."""
        context, wire = self._context, self._context.wire()
        others: dict[Node, list[str]] = {node: [] for node in self._site.nodes if node is not context.broker}
        for number in range(40):
            topic = direct.directly(context).topic(f"anchor{number}")
            self.topics.append(topic)
            described = messages.metadata(wire, [topic], 4, False)
            ports = {broker: port for broker, _, port in described["brokers"]}
            for node, topics in others.items():
                topics += [
                    topic for _, leader in described["topics"][topic][1] if ports.get(leader) == node.port
                ]
                if len(topics) == 2:
                    return node, topics
        raise Failure("no other node has got two of 40 new topics")

    def _begin_move(self, fault: str) -> Outage:
        """Draws the topic to another node, by a share group that also reads two of that node's topics.

        Returns a fault of the sender as the split leaves it, or of the receiver as the split arrives.
        """
        context, (receiver, anchors) = self._context, self._topics_elsewhere()
        wire, hits_receiver = context.wire(), self._chance.random() < 0.5
        if hits_receiver:
            context.broker, self.victim = receiver, "the receiver"
        outage = self._choose(fault)
        messages.send_share_join(wire, context.name("drawing"), [self.crew.topic, *anchors])
        if not hits_receiver:
            time.sleep(self._chance.uniform(0, 0.06))
            return outage
        # An arrival is over before a slower look. The nodes may have moved the two topics meanwhile.
        deadline = time.monotonic() + 5
        while receiver.coordinator_port(self.crew.group) != receiver.port:
            if time.monotonic() > deadline:
                self.victim += "; it got nothing"
                break
            time.sleep(0.003)
        return outage

    def _move_back(self) -> None:
        """Replaces the members by one that connects to Kafka, once the release is complete."""
        self._await_custody("passed")
        self.crew.join("direct", bootstrap=self._site.cluster.bootstrap)
        self.crew.leave("second")
        self.crew.leave("first")
        self.crew.until_committed("direct", RECOVERY_SECONDS)

    def _start_tail(self) -> None:
        context, topic = self._context, self.crew.topic
        pace = context.file("pace-tail")
        with open(pace, "w", encoding="ascii") as out:
            out.write("0")
        self._site.cluster.commit(self._tail_group, topic, BACKLOG)
        work = {"log": self._tail.path, "batch": BATCH, "pace": pace}
        context.consumer("tail", group=self._tail_group, topics=[topic], work=work, **self._options)

    def _tail_is_past(self, offset: int) -> bool:
        self._tail.read()
        return any(one.committed and one.offset >= offset for one in self._tail.deliveries[-2 * BATCH :])

    def _choose(self, fault: str) -> Outage:
        cluster, owner = self._site.cluster, self._context.broker
        if fault in NODE_FAULTS:
            return self._site.of_node(fault, owner)
        journal = FIRST_JOURNAL + self.crew.get("cluster")["shard"]
        brokers = {
            "the records' leader": cluster.leader(self.crew.topic),
            "the journal's leader": cluster.leader(owner.shards_topic, journal),
            "the directory's leader": cluster.leader(owner.shards_topic),
            "the nodes' coordinator": cluster.coordinator(owner.nodes_group),
            "the group's coordinator": cluster.coordinator(self.crew.group),
        }
        broker = self._chance.choice(list(brokers.values()))
        self.victim = ", ".join(role for role, one in brokers.items() if one is broker)
        return self._site.of_broker(fault, broker)

    def _await_reading(self, seconds: float) -> None:
        """Waits until both groups commit, and the tail has a record that is written from now on."""
        crew, since, offset = self.crew, now_us(), len(self.crew.written)

        def has_gone_on() -> bool:
            crew.read()
            return any((log.last_commit or 0) > since for log in crew.logs) and self._tail_is_past(offset)

        self._context.until(seconds, "reading goes on", has_gone_on)

    def _suffer(self, outage: Outage, moves_shard: bool, seconds: float) -> Pauses:
        context, site = self._context, self._site
        since, deadline, is_bridged = now_us(), time.monotonic() + seconds, False
        outage.begin()
        try:
            with contextlib.suppress(Late):
                if moves_shard:
                    context.until(
                        seconds,
                        "a standby takes over",
                        lambda: site.has_successor(self.crew.group, context.broker),
                    )
                else:
                    # What the broker had answered before is used up by then.
                    time.sleep(1)
                self._await_reading(deadline - time.monotonic())
                is_bridged = True
        finally:
            outage.end()
        context.broker = site.owner(self.crew.group)
        self.crew.forget_committed()
        self._owner, self.crew.has_moved = context.broker, self._has_moved
        self._await_reading(RECOVERY_SECONDS)
        split, tail = (longest_pause(_commits(logs), since) for logs in (self.crew.logs, [self._tail]))
        return Pauses(split, tail, is_bridged)

    def _has_moved(self) -> bool:
        """Returns whether the group has changed its node since the last call."""
        before, self._owner = self._owner, self._site.owner(self.crew.group)
        return before is not self._owner

    def _check(self) -> None:
        crew, cluster, end = self.crew, self._site.cluster, len(self.crew.written)
        self.repeats = crew.check().repeats()
        for group in (crew.group, self._tail_group):
            crew.until(
                RECOVERY_SECONDS,
                f"Kafka has the offset {end} of {group}",
                lambda group=group: cluster.committed(group, crew.topic) == end,
            )
        self._tail.read()
        streamed = {place: one for place, one in crew.written.items() if place[1] >= BACKLOG}
        Judge(streamed, [self._tail]).check()
        for process in (*self._site.nodes, *cluster.servers):
            if not process.alive():
                raise Failure(f"a process has ended by itself; its log: {process.log_path}")
