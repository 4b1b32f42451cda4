"""A group that shares one partition: members that work by themselves, their work logs, and what the broker says of them."""

import json
import os
import re
import time
from collections.abc import Callable

from .context import Record
from .errors import Failure, Late
from .shown import Shown
from .stream import Stream
from .worklog import Judge, WorkLog, head
from .scenarios import console
from .scenarios.registry import check

# Most records that a member works on at once.
BATCH = 100
# Microseconds a record takes while a scenario arranges its members, and once it only waits for the rest. A backlog has to outlast
# the joins, process starts and fences of a slow machine, and not to take that long on every machine.
ARRANGING_US, DRAINING_US = 2000, 100
FOREVER_US = 1 << 62
# Within this time comes whatever nobody else is waited for.
SOON_SECONDS = 20
# And whatever may wait for a fence: slots of a member that has drained wait for a commit that does not come as long as
# `elastic.fence.timeout.ms` (30 s by default) says, and then there is work to be done.
FENCED_SECONDS = 60
# The planner acts only on a backlog. While a scenario waits for it, so many records are added whenever fewer than the minimum are left.
REFILL, BACKLOG_MIN = 10_000, 3_000


class Workers(Shown):
    """Members of one group on a topic with one partition. The group is enabled, unless `enabled` is false.

    Each works `record_us` on a record, `BATCH` records at a time, and commits behind each batch, all in the thread that polls:
    as the simplest application does it. Without `record_us` they are slow until `hurry` or `drain`, and quick from then on.
    With `seamless` the topic has `elastic.handover=seamless`.
    """

    def __init__(self, context, partitions=1, record_us=None, work=None, settings=None, client=None, seamless=False, enabled=True, **options):
        handover = {"elastic_handover": "seamless"} if seamless else {}
        topic = context.topic("shared", partitions, **handover, **(settings or {}))
        self.seamless = seamless
        super().__init__(context, topic, context.name("group"))
        if enabled:
            console.enable(context, self.group)
        self.options = options
        # The context whose broker `write` and `writing` send to.
        self.writer = context
        self._pace, self._draining_us = context.file("pace"), record_us or DRAINING_US
        _set_pace(self._pace, record_us or ARRANGING_US)
        # Whose members these are, if no other client is named; another one than the scenario's works in one process of its own.
        self.client, self._driver = client or context.client, client and context.driver_of(client)
        # What else the work is like, for all members.
        self.work = work or {}
        self.members, self.logs, self._done = {}, [], set()
        # {(partition, offset): (key, number among the records of that key)}
        self.written = {}
        # [(work log, when its process was stopped, when it went on)]
        self.expelled = []
        # [(partition, offset)], as `group defer` has set them
        self.boundaries = []
        # The committed offset that outsiders saw last, by partition.
        self._committed = {}
        # Says whether the group has gone to another node, which is a restart for it.
        self.has_moved = lambda: False
        # How many records of each key partition 0 has, and how many in all.
        self._seqs, self._end = {}, 0
        self._stream = None

    def write(self, count, keys=64, size=120, codec="none", key_of=None, null_every=0, batch=None):
        """Appends `count` records to partition 0, keys in turn or as `key_of(number)` says; each `null_every`-th has no value;
        `batch` records go together at most."""
        lines = []
        for number in range(count):
            key = key_of(number) if key_of else f"k{number % keys}"
            lines.append(self._line(key, 0 if null_every and number % null_every == null_every - 1 else size))
        arguments = ["--input", "json", "--partition", "0", "--compression", codec]
        if batch:
            # An idempotent librdkafka would wait for each of these small batches.
            arguments += ["-X", f"batch.num.messages={batch}", "-X", "enable.idempotence=false"]
        console.run(self.writer, "produce", self.topic, *arguments, data="".join(lines).encode())

    def writing(self, rate, keys=64, size=120, **options):
        """While this lasts, `rate` records a second are appended to partition 0, keys in turn."""
        self._stream = Stream(self.writer, self.topic, lambda number: self._line(f"k{number % keys}", size), rate, **options)
        return self._stream

    def _line(self, key, size):
        """The next record of partition 0, as `anabranch produce` reads it; without a value if `size` is 0."""
        seq = self._number(key)
        self.written[(0, self._end)] = (key, seq)
        self._end += 1
        return json.dumps({"key": key, "value": f"{head(key, seq)}|".ljust(size, "x") if size else None}) + "\n"

    def _number(self, key):
        """The number of the next record of a key."""
        seq = self._seqs.get(key, 0)
        self._seqs[key] = seq + 1
        return seq

    def append(self, records, **options):
        """Writes [(key, size, partition)] by a client library, which chooses the partition if that is None. What it acknowledges is
        the group's to work on. Returns the partitions."""
        rows = []
        for key, size, partition in records:
            seq = self._number(key)
            rows.append(((key, seq), Record(f"{head(key, seq)}|".ljust(size, "x").encode(), key.encode(), partition=partition)))
        places = self.context.produce(self.topic, [record for _, record in rows], **options)
        self.written.update(zip(places, [identity for identity, _ in rows]))
        self._end = max([self._end, *(offset + 1 for partition, offset in places if partition == 0)])
        return {partition for partition, _ in places}

    def join(self, name, driver=None, client=None, record_us=None, **options):
        """Starts a member; `record_us` if it is quicker or slower than the others."""
        client = client or self.client
        log = self.context.file(f"work-{name}-{len(self.logs)}.log")
        if os.path.exists(log):
            os.remove(log)
        self.logs.append(WorkLog(name, log))
        work = {"log": log, "batch": BATCH, "pace": self._pace, **self.work}
        if record_us:
            work["pace"] = self.context.file(f"pace-{name}")
            _set_pace(work["pace"], record_us)
        options = {"session_ms": 6000, **self.options, **options}
        if client.client_ids:
            options["client_id"] = f"{self.group}-{name}"
        member = self.context.consumer(name, driver or self._driver, group=self.group, topics=[self.topic], work=work, **options)
        self.members[name] = member
        return member

    def gather(self, first, *others, apart=False, **options):
        """The first member works and commits alone; then the others join, with these options. `apart`: each in a process of its
        own."""
        driver = self.context.spawn if apart else lambda: None
        self.join(first, driver=driver())
        self.until_committed(first)
        for name in others:
            self.join(name, driver=driver(), **options)

    def leave(self, name):
        """Closes a member in the library's way."""
        self.members.pop(name).close()

    def lose(self, name):
        """Forgets a member whose process was killed."""
        del self.members[name]

    def log_of(self, name):
        """The newest work log of a member."""
        self.read()
        return next(log for log in reversed(self.logs) if log.member == name)

    def read(self):
        """Takes in what the members have written down."""
        for log in self.logs:
            self._done.update(one.place for one in log.read())

    def done(self):
        """The places that anybody has worked on, expelled members too."""
        self.read()
        return self._done

    def judge(self):
        """The judge of what has happened so far."""
        self.read()
        expelled = []
        for log, since, resumed in self.expelled:
            noticed = next((moment for moment in log.given_up if moment > resumed), FOREVER_US)
            expelled.append((log.member, since, noticed))
        # A copy: a stream may be adding to it.
        return Judge(dict(self.written), self.logs, expelled, self.boundaries)

    def until(self, seconds, what, look):
        """Waits for a condition, looking at the group as outsiders see it meanwhile; if it does not come, says what the broker
        thinks."""

        def watch():
            self.watch()
            return look()

        try:
            return self.context.until(seconds, what, watch)
        except Late as error:
            raise Late(f"{error}; {self.story()}") from error

    def feed_until(self, what: str, look: Callable[[], object], more: Callable[[], object] | None = None, least: int = BACKLOG_MIN) -> None:
        """Waits for what the planner does with a backlog, and keeps the backlog from running out on a slow machine.

        `more` writes further records whenever fewer than `least` are left. Without it, they have the keys of `write`.
        """

        def feed() -> bool:
            if look():
                return True
            if len(self.written) - len(self.done()) < least:
                (more or self._refill)()
            return False

        self.until(FENCED_SECONDS, what, feed)

    def _refill(self) -> None:
        """Adds to a backlog, unless a stream does that, or `write` has not made one."""
        if self._end >= REFILL and not (self._stream and self._stream.is_alive()):
            self.context.log(f"the backlog is running out: {REFILL} more records")
            self.write(REFILL)

    def watch(self):
        """What holds for outsiders at every moment: lag is never negative, and what is committed stays committed."""
        try:
            rows = self.shown()["partitions"]
        except OSError:
            # There is no such group yet, or the broker is being restarted.
            return
        for row in rows:
            place = (row["topic"], row["partition"])
            check(0 <= row["lag"] <= row["log_end"] - row["log_start"], f"lag {row['lag']} of {row['log_end']} records")
            check(row["committed"] <= row["log_end"], f"{row['committed']} is committed of {row['log_end']} records")
            if row["committed"] < self._committed.get(place, -1) and self.has_moved():
                self.forget_committed()
            before = self._committed.get(place, -1)
            check(row["committed"] >= before, f"the committed offset went back from {before} to {row['committed']}")
            self._committed[place] = row["committed"]

    def forget_committed(self):
        """The group was reset, or the broker was restarted: what outsiders see begins anew."""
        self._committed = {}

    def begin_at(self, offset):
        """The group was reset while nobody was in it: from here on it is another history."""
        self.forget_committed()
        row = self.shown()["partitions"][0]
        seen = (row["form"], row["committed"], row["lag"])
        check(seen == ("plain", offset, self._end - offset), f"after the reset {row}")
        self.logs.clear()
        self._done.clear()
        self.written = {place: identity for place, identity in self.written.items() if place[1] >= offset}

    def spread(self, count):
        """Waits until so many members hold a share, with nothing on its way."""

        def look():
            rows = self.shown()["partitions"]
            return self.holders() == count and not any(row["transits"] or row["loose"] for row in rows)

        self.feed_until(f"{count} members hold shares", look)

    def moves(self):
        """How many decisions have moved something."""
        return len([row for row in self.decisions(done=True) if row["kind"] in ("split", "steal", "merge", "isolate")])

    def stop(self, name, driver):
        """Stops a member's process, as a machine that stands still."""
        driver.pause()
        self.expelled.append((self.log_of(name), now_us(), FOREVER_US))

    def go_on(self, driver):
        """Lets the process that was stopped go on."""
        log, since, _ = self.expelled.pop()
        self.expelled.append((log, since, now_us()))
        driver.resume()

    def story(self):
        """What members have done and what the broker says, in one line each, for a failure."""
        self.read()
        lines = [f"{log.member}: {len(log.deliveries)} records, {len(log.given_up)} given up, failures {log.failures[-2:]}" for log in self.logs]
        try:
            lines += [f"{row['kind']}: {row['text']} ({row['result']})" for row in self.decisions()[-8:]]
            shown = json.dumps({key: value for key, value in self.shown().items() if key != "members"})
            lines.append(re.sub(r', "slot_runs": [][0-9, ]*]', "", shown)[:3000])
        except OSError as error:
            lines.append(f"the broker's interface: {error}")
        for line in lines:
            self.context.log(line)
        return lines[0]

    def done_by(self, name):
        """How many records a member has worked on."""
        return len(self.log_of(name).deliveries)

    def until_begun(self, *names, seconds=SOON_SECONDS):
        """Waits until members have worked on a record each."""
        self.until(seconds, f"{' '.join(names)} at work", lambda: all(self.done_by(name) > 0 for name in names))

    def until_shared(self, second):
        """Waits until two members hold a slice, and the second works. Kafka's assignor may give it the whole partition first."""
        self.feed_until(f"both hold a slice, and {second} works", lambda: self.done_by(second) > 0 and self.holders() == 2)

    def until_committed(self, name, seconds=SOON_SECONDS):
        """Waits until a member has worked and committed. A library that does not tell counts once it has worked for long."""

        def look():
            log = self.log_of(name)
            return log.last_commit is not None or len(log.deliveries) > 5 * BATCH

        self.until(seconds, f"{name} works and commits", look)

    def slow_down(self, record_us):
        """Members that were given no `record_us` take so long for a record until `hurry` or `drain`."""
        _set_pace(self._pace, record_us)

    def hurry(self):
        """Members that were given no `record_us` are quick from now on."""
        _set_pace(self._pace, self._draining_us)

    def drain(self, seconds=FENCED_SECONDS):
        """Waits until all that was written was worked on."""
        self.hurry()
        # The judge goes through every record: at each look, that would take a core from those who work.
        self.until(seconds, "all records are worked on", lambda: len(self.done()) >= len(self.written) and not self.judge().missing())

    def check(self):
        """Loss, order, overlaps, and what came again after its commit. Notes the figures."""
        judge = self.judge()
        counts = {}
        for one in judge.deliveries:
            counts[one.member] = counts.get(one.member, 0) + 1
        self.context.log(f"delivered {counts}, of which {judge.repeats()} again")
        self.context.repeats = max(self.context.repeats, judge.repeats())
        try:
            judge.check()
        except Failure:
            self.story()
            raise
        return judge


def _set_pace(path, record_us):
    # In one step: members read it before each batch.
    with open(f"{path}.new", "w", encoding="ascii") as out:
        out.write(str(record_us))
    os.replace(f"{path}.new", path)


def now_us():
    """The time as work logs have it."""
    return time.time_ns() // 1000
