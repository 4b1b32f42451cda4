"""An autoscaler before a group that shares one partition: consumers come and go as KEDA's arithmetic says."""

import math
import re
import time
import urllib.request

from .. import messages
from ..errors import Failure
from .elastic import PLAIN
from .elastic_cases import RAW, several
from .registry import check, scenario

THRESHOLD, MEMBERS_MAX = 1000, 8
POLL_SECONDS, POLLS_MAX = 2, 12


class Autoscaler:
    """Real consumers as its replicas."""

    def __init__(self, crew):
        self._crew, self._wire = crew, crew.context.wire()

    def lag(self):
        """Unread records and partitions, as KEDA's Kafka scaler asks for them: if one partition is not answered, a poll is lost."""
        topic = self._crew.topic
        error, rows = messages.metadata(self._wire, [topic])["topics"][topic]
        partitions = [partition for partition, _ in rows]
        check(error == 0 and partitions, f"error {error}, partitions {partitions}")
        offsets = messages.offset_fetch(self._wire, self._crew.group, topic, partitions)
        check(set(offsets) == set(partitions), f"offsets of {sorted(offsets)}, not of {partitions}")
        check(all(offset >= 0 and error == 0 for offset, _, error in offsets.values()), f"offsets {offsets}")
        ends = [messages.list_offset(self._wire, topic, partition, -1)[2] for partition in partitions]
        return sum(ends) - sum(offset for offset, _, _ in offsets.values()), len(partitions)

    def by_lag(self):
        """KEDA's formula with `allowIdleConsumers`."""
        return math.ceil(self.lag()[0] / THRESHOLD)

    def by_lag_capped(self):
        """The same without."""
        lag, partitions = self.lag()
        return min(math.ceil(lag / THRESHOLD), partitions)

    def advised(self):
        """What the broker's metrics advise."""
        url = f"http://{self._crew.context.broker.host}:{self._crew.context.broker.port + 1}/metrics"
        with urllib.request.urlopen(url, timeout=10) as answer:
            found = re.search(rf'anabranch_group_desired_members{{consumergroup="{self._crew.group}"}} (\d+)', answer.read().decode())
        return int(found.group(1)) if found else 0

    def follow(self, wanted, until, polls=POLLS_MAX):
        """Starts and stops consumers as `wanted()` says, twice as many at most with each poll, until there are `until`."""
        members = self._crew.members
        for poll in range(polls):
            count = max(1, min(wanted(), MEMBERS_MAX, 2 * len(members)))
            self._crew.context.log(f"poll {poll + 1}: {len(members)} members, {count} wanted")
            for number in range(len(members) + 1, count + 1):
                self._crew.join(f"m{number}")
            for number in range(len(members), count, -1):
                self._crew.leave(f"m{number}")
            if count == until:
                return
            time.sleep(POLL_SECONDS)
        raise Failure(f"{len(members)} members after {polls} polls, not {until}")


@scenario("elastic-autoscaler", who=RAW, others=("librdkafka",), short=False, beyond_kafka=PLAIN)
def by_lag(context):
    """KEDA counts the lag of one partition: with idle consumers allowed there are soon eight, which all work, and one in the end."""
    crew, names = several(context, 1, record_us=4000)
    crew.write(40_000)
    crew.gather(*names)
    scaler = Autoscaler(crew)
    check(scaler.by_lag_capped() == 1, "more than one consumer for one partition, where KEDA allows no idle ones")
    scaler.follow(scaler.by_lag, MEMBERS_MAX)
    crew.spread(MEMBERS_MAX)
    crew.drain()
    scaler.follow(scaler.by_lag, 1)
    crew.check()


@scenario("elastic-advised", who=RAW, others=("librdkafka",), short=False, beyond_kafka=PLAIN)
def advised(context):
    """The broker's metrics advise eight consumers for a backlog of minutes in one partition, and one when it is gone."""
    crew, names = several(context, 1, record_us=20_000)
    crew.write(60_000)
    crew.gather(*names)
    scaler = Autoscaler(crew)
    # A lone member's speed is known after 15 s, and the advice rises further only once the new members have committed twice.
    scaler.follow(scaler.advised, MEMBERS_MAX, polls=3 * POLLS_MAX)
    crew.spread(MEMBERS_MAX)
    messages.delete_records(context.wire(), crew.topic, 0, -1)
    scaler.follow(scaler.advised, 1)
