"""The incidents: what arrives, and who works on it."""

import random
from typing import NamedTuple

JAVA, LIBRDKAFKA, PARALLEL = "Java", "librdkafka", "parallel"
CLASSIC, KIP848 = "classic", "consumer"
STREAM_SECONDS = 120
# The end of a stream, which shows whether the group has recovered.
LAST_SECONDS = 30
JOIN_SECONDS = 10
SPARE_CAPACITY = "the backlog's part of the capacity that they leave"


class Incident(NamedTuple):
    """A backlog that arrives at once, a stream with so many records a second for each partition, or both."""

    title: str
    members: int
    work_ms: int
    backlog: int = 0
    stream: tuple[int, ...] = ()
    keys: int = 5_000
    # Of a backlog.
    partitions: int = 1
    # So many of the members start only `JOIN_SECONDS` after the backlog.
    late: int = 0
    order: str = "key"
    # The members start spread over so long, or else they commit and heartbeat in step with the planner.
    start_seconds: int = 0
    # The first member, or the first process of Parallel Consumer, takes so many times as long for a record.
    slowness: int = 1
    # Of Parallel Consumer. Each has a thread for every member.
    processes: int = 1
    # Such a process works on at most so many records at a time; 0 is no limit.
    cores: int = 0
    # The stream needs no split. Its records are written one by one, and its figure is the median wait.
    is_healthy: bool = False
    libraries: tuple[str, ...] = (JAVA, LIBRDKAFKA)
    # The incidents of one stage run at the same time. More of them would use up two cores.
    stage: int = 4
    # The records of the backlog take `work_ms` only on average.
    has_varying_cost: bool = False
    # All records have one record key. The `keys` are ids in JSON values, and the group's ordering key.
    has_ordering_key: bool = False
    # The members' `group.protocol`. Parallel Consumer has only the classic one.
    protocol: str = CLASSIC
    # A librdkafka member takes so many records in one call of `consume`; with 1 it calls `poll`.
    call_records: int = 1
    # Further settings of the group at a node, as KEY=VALUE.
    settings: tuple[str, ...] = ()

    def has_quiet_partitions(self) -> bool:
        """Returns whether the backlog is in the first partition, while the others have a stream."""
        return bool(self.backlog and self.stream)

    def spare_per_second(self) -> float:
        """Returns how many records of the backlog the members can do in a second, beside the stream."""
        return self.members * 1000 / self.work_ms - sum(self.stream)

    def costs(self) -> list[float]:
        """Returns each record's time over `work_ms`, exponentially distributed; none if all take the same."""
        if not self.has_varying_cost:
            return []
        dice = random.Random(f"costs of {self.title}")
        drawn = [dice.expovariate(1) for _ in range(self.backlog)]
        mean = sum(drawn) / len(drawn)
        return [cost / mean for cost in drawn]

    def ideal_seconds(self) -> float:
        """Returns the time for the backlog if no member is ever idle."""
        return (self.backlog * self.work_ms / 1000 + self.late * JOIN_SECONDS) / self.members

    def figures(self) -> list[tuple[str, str]]:
        """Returns the name and the ideal of each figure. The first covers the whole incident."""
        if self.has_quiet_partitions():
            return [("p99 wait of the quiet partitions", "below 0.5 s"), (SPARE_CAPACITY, "1")]
        if self.backlog:
            return [("time to drain", f"{self.ideal_seconds():.0f} s")]
        if self.is_healthy:
            return [("median wait", "Kafka's")]
        return [("p99 wait", "below 0.5 s"), (f"p99 wait in the last {LAST_SECONDS} s", "below 0.5 s")]


BACKLOG = Incident("a backlog: 3,600 records of 100 ms, 8 members", 8, 100, backlog=3_600)
# The backlog outlasts the stream.
QUIET_PARTITIONS = Incident(
    "quiet partitions: 4 members and partitions; one has 10,000 records of 50 ms, the others 2 a second",
    4,
    50,
    backlog=10_000,
    stream=(0, 2, 2, 2),
    stage=10,
)
LONG_CALLS = Incident(
    "quiet partitions and calls of 500 records: 3 members and partitions; one has 9,000 records of 40 ms",
    3,
    40,
    backlog=9_000,
    stream=(0, 2, 2),
    libraries=(LIBRDKAFKA,),
    stage=13,
    call_records=500,
)
INCIDENTS = {
    "backlog": BACKLOG,
    "backlog-kip848": BACKLOG._replace(title="the backlog with KIP-848", protocol=KIP848, stage=11),
    "quiet-partitions": QUIET_PARTITIONS,
    "quiet-partitions-kip848": QUIET_PARTITIONS._replace(
        title="the quiet partitions with KIP-848", protocol=KIP848, stage=12
    ),
    "long-calls": LONG_CALLS,
    "long-calls-apart": LONG_CALLS._replace(
        title="the calls of 500 records with `elastic.quiet.wait.ms=0`", settings=("elastic.quiet.wait.ms=0",)
    ),
    "varying-cost": Incident(
        "the backlog with records of varying cost, 100 ms on average",
        8,
        100,
        backlog=3_600,
        has_varying_cost=True,
        stage=6,
    ),
    "hot-partition": Incident(
        "a hot partition: 4 members and partitions, one has work for 2", 4, 50, stream=(40, 6, 6, 6), stage=2
    ),
    "scale-out": Incident(
        "a scale-out: 3,000 records of 100 ms; 7 members join the first", 8, 100, backlog=3_000, late=7
    ),
    "slow-machine": Incident(
        "a slow machine: 4 half-busy members on 8 partitions, one is 5 times slower",
        4,
        50,
        stream=(4, 6) * 4,
        slowness=5,
        processes=4,
        stage=1,
    ),
    "200-members": Incident(
        "200 members: 24,000 records of 500 ms on 12 partitions",
        200,
        500,
        backlog=24_000,
        keys=50_000,
        partitions=12,
        start_seconds=10,
        libraries=(JAVA,),
        stage=7,
    ),
    "process-limit": Incident(
        "one process is the limit: 7,200 records of 100 ms of CPU, 4 machines of 4 cores",
        16,
        100,
        backlog=7_200,
        processes=4,
        cores=4,
        libraries=(JAVA,),
    ),
    "healthy": Incident(
        "a healthy group: 4 members and partitions, 40 records of 1 ms a second",
        4,
        1,
        stream=(10,) * 4,
        is_healthy=True,
        stage=0,
    ),
    "burst": Incident("a burst: 32 jobs of 2 s, 8 members", 8, 2_000, backlog=32, stage=5),
    "surge": Incident("a surge: a stream for 3 members, with 5", 5, 100, stream=(30,), stage=3),
    "one-key": Incident(
        "the backlog with one key, and no order", 8, 100, 3_600, keys=1, order="none", stage=5
    ),
    "hot-tenant": Incident(
        "a hot tenant with an ordering key: the backlog with one key and 5,000 ids",
        8,
        100,
        backlog=3_600,
        has_ordering_key=True,
        libraries=(JAVA,),
        stage=6,
    ),
}
# The backlogs of `--efficiency`, by their members.
BACKLOGS = {
    "8": Incident("4,800 records of 100 ms", 8, 100, backlog=4_800, keys=2_000, start_seconds=10),
    "64": Incident("5,760 records of 1 s", 64, 1_000, backlog=5_760, keys=50_000, start_seconds=10),
}
