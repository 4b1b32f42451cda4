"""An operator who runs commands on one group, and checks each against what it has said.

A command stores what the operator wants, and then waits until that holds. If it is refused, nothing has
changed. If it stops waiting, it says what is in force.
"""

import contextlib
import http.client
import json
import os
import random
import subprocess
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import NamedTuple

from .errors import Failure
from .scenarios.registry import check
from .workers import Workers, now_us
from .worklog import Judge

MODE, ORDER, STANDING = "elastic.mode", "elastic.order", "elastic.split.standing"
SUSPENDED, RATE, SLICES_MAX = "elastic.suspended", "elastic.rate.records.per.second", "elastic.slices.max"
RELEASED, KEEPERS = "elastic.released", "elastic.keepers"
BRAKED_KEYS, BRAKED_TOPICS = "elastic.brakes.keys", "elastic.brakes.topics"
# What a command meets, and the commands.
STATES = ("working", "paused", "suspended", "deferring")
COMMANDS = ("off", "release", "fewer", "rate", "reset", "resume", "skip", "defer", "key", "topic")
MEMBERS = 2
# Whatever a command has stored holds within this time, also if a member crashes and a server restarts.
HOLD_SECONDS = 90
LIMIT = 10
# Under that limit, a backlog of this size outlasts the command that defers it.
DEFERRED_LAG = 200
DEFER = ("defer", "--keepers", "1", "--min-lag", str(DEFERRED_LAG), "--format", "json")
# Only this client's driver can crash at a record, and commit old offsets.
TROUBLED_CLIENT = "librdkafka"
# The stream has its keys in turn, so among this many records each key comes again.
KEYS = 64
BRAKED_KEY = "k3"
# By these words a command that fails says that its settings are stored, or that it cannot know.
IN_FORCE = "stays in force"
UNKNOWN = ("may have taken effect", "may still take effect")
UNREACHABLE = 4


class Result(NamedTuple):
    """A command's exit code, its standard output, and all that it has printed."""

    code: int
    output: str
    text: str


class Servers(NamedTuple):
    """What an operator knows of the servers."""

    bootstrap: str
    # Returns whether Kafka admits no consumer to a group. It is None on Anabranch's own log.
    is_locked: Callable[[str], bool] | None
    # Held while a server restarts.
    restarting: threading.Lock


def check_settings(
    before: Mapping[str, str], wanted: Mapping[str, str], after: Mapping[str, str], result: Result
) -> None:
    """Fails unless a group's settings after a command are those that the command has reported."""
    if result.code == 0 or IN_FORCE in result.text:
        allowed = [wanted]
    elif result.code == UNREACHABLE or any(words in result.text for words in UNKNOWN):
        allowed = [before, wanted]
    else:
        allowed = [before]
    check(after in allowed, f"exit code {result.code}, and {before} became {after}: {result.text}")


class Operator:
    """Runs commands on a group whose members work, crash and start again."""

    def __init__(self, crew: Workers, servers: Servers, chance: random.Random) -> None:
        self._crew, self._servers, self._chance = crew, servers, chance
        self._settings: dict[str, str] = {}
        self._joined = 0
        # When `suspend` reported that the group has stopped, in µs.
        self._stopped_us: int | None = None
        # The offset of the latest reset.
        self._start = 0
        # The offsets that were skipped, or are about to be.
        self._skipped: list[int] = []
        self._crashes = 0
        self._has_troubles = crew.client.name == TROUBLED_CLIENT
        if self._has_troubles:
            crew.work["troubles"] = self._set_troubles()
        self.commands = 0
        # A restart or a reset may take the committed offset back.
        crew.has_moved = lambda: True

    def start(self) -> None:
        """Starts the members, and waits for a commit."""
        self._until("the settings are read", self._read_settings)
        for _ in range(MEMBERS):
            self._join()
        self._until("a member commits", lambda: any(log.last_commit for log in self._crew.logs))

    def meet(self, state: str, command: str) -> None:
        """Brings the group into one of `STATES`, runs one of `COMMANDS`, and lets the group work again."""
        if command == "skip" and not self._has_troubles:
            return
        self._crew.context.log(f"--- {command} while {state}")
        defers = state == "deferring" or (state == "suspended" and self._chance.random() < 0.2)
        # A group that is not split is Kafka's at a node, which is another way to be suspended.
        if defers or command in ("off", "release", "fewer", "defer", "key") or self._chance.random() < 0.3:
            self._split()
        if self._chance.random() < 0.4:
            self._crash(self._chance.choice(sorted(self._crew.members)))
        if command == "skip":
            self._start_crash_loop()
        if defers:
            self._start_deferral()
        if state == "paused":
            self._insist("pause")
        elif state == "suspended":
            self._suspend()
        getattr(self, f"_{command}")()
        if state == "suspended":
            self._continue()
        if RATE in self._settings:
            self._insist("limit", "--records-per-second", "none", sets={RATE: None})
        if command == "skip":
            self._await_skipped()
        self._set_troubles()
        self._await_slices_max()
        if state == "paused":
            self._insist("resume")
        if defers or command == "defer":
            self._until("the deferral ends", lambda: self._deferral_phase() == "none")

    def finish(self) -> None:
        """Waits until all records are worked on, and checks them."""
        self._crew.hurry()
        self._until("all records are worked on", lambda: not self._judge(len(self._crew.written)).missing())
        self._judge(len(self._crew.written)).check()

    def _cli(self, verb: str, *words: str) -> Result:
        context = self._crew.context
        line = [context.environment.binary, "group", verb, self._crew.group, *words]
        listener = f"http://{context.broker.host}:{context.broker.port + 1}"
        with ThreadPoolExecutor(1) as thread:
            running = thread.submit(
                subprocess.run,
                [*line, "--bootstrap", self._servers.bootstrap],
                capture_output=True,
                text=True,
                timeout=2 * HOLD_SECONDS,
                check=False,
                env={**os.environ, "ANABRANCH_ADMIN": listener},
            )
            while wait([running], 0.5).not_done:
                self._replace_crashed()
        done = running.result()
        return Result(done.returncode, done.stdout, done.stdout + done.stderr)

    def _run(self, verb: str, *words: str, sets: Mapping[str, str | None] | None = None) -> Result:
        """Runs a command that is to store `sets`, where None deletes a setting."""
        before = self._settings
        wanted = {name: value for name, value in {**before, **(sets or {})}.items() if value is not None}
        result = self._cli(verb, *words)
        self.commands += 1
        self._crew.context.log(
            f"{time.strftime('%T')} {verb} {' '.join(words)}: {result.code}; {result.text[-400:]}"
        )
        self._until("the settings are read", self._read_settings)
        try:
            check_settings(before, wanted, self._settings, result)
        except Failure as error:
            raise Failure(f"group {verb} {' '.join(words)}: {error}") from None
        return result

    def _insist(self, verb: str, *words: str, sets: Mapping[str, str | None] | None = None) -> Result:
        """Repeats a command until it succeeds, as an operator does while a server restarts."""
        results: list[Result] = []

        def succeeds() -> bool:
            time.sleep(0.5 if results else 0)
            results.append(self._run(verb, *words, sets=sets))
            return results[-1].code == 0

        self._until(f"group {verb} succeeds", succeeds)
        return results[-1]

    def _read_settings(self) -> bool:
        result = self._cli("config", "--format", "json")
        if result.code == 0:
            rows = json.loads(result.output)
            self._settings = {row["name"]: row["value"] for row in rows if row["source"] == "group"}
        else:
            time.sleep(0.5)
        return result.code == 0

    def _until(self, what: str, holds: Callable[[], object]) -> None:
        def look() -> object:
            self._replace_crashed()
            with contextlib.suppress(OSError, http.client.HTTPException):
                if holds():
                    return True
            time.sleep(0.2)
            return False

        self._crew.context.until(HOLD_SECONDS, f"{what}, with {self._settings}", look)

    def _join(self) -> None:
        self._joined += 1
        # If its first Metadata request fails, librdkafka joins at its next refresh.
        self._crew.join(f"m{self._joined}", driver=self._crew.context.spawn(), refresh_ms=5_000)

    def _set_troubles(self, **troubles: int) -> str:
        """Replaces the file that the members read at each poll, and returns its path."""
        path: str = self._crew.context.file("troubles.json")
        Path(f"{path}.new").write_text(json.dumps(troubles), encoding="ascii")
        os.replace(f"{path}.new", path)
        return path

    def _replace_crashed(self) -> None:
        """Reads the work logs, and starts a member for each one that a record has crashed."""
        self._crew.read()
        for log in list(self._crew.logs):
            if log.member in self._crew.members and any(what == "crash" for _, what in log.failures):
                self._crashes += 1
                self._crash(log.member)

    def _start_crash_loop(self) -> None:
        self._skipped.append(len(self._crew.written) + KEYS)
        self._set_troubles(crash_at=self._skipped[-1])
        self._crashes = 0
        self._until("a record crashes one member after another", lambda: self._crashes >= MEMBERS)

    def _skip(self) -> None:
        # Without a restart, one command must be enough.
        with self._servers.restarting:
            self._until("the group is served", lambda: self._cli("limit").code == 0)
            place = f"{self._crew.topic}:0"
            result = self._run("skip", place, str(self._skipped[-1]), "--wait", f"{HOLD_SECONDS}s")
        check(result.code == 0, f"a record that crashes its members was not skipped: {result.text}")

    def _await_skipped(self) -> None:
        """Waits for the next record of the skipped one's key. The skipped one would still crash a member."""
        later = (0, self._skipped[-1] + KEYS)
        self._until("the group passes the skipped record", lambda: later in self._crew.done())

    def _crash(self, name: str) -> None:
        self._crew.context.log(f"{time.strftime('%T')} {name} crashes")
        self._crew.members[name].driver.kill()
        self._crew.lose(name)
        self._join()

    def _holders(self) -> int:
        """Counts the members with a slice. Fails unless the broker shows the group."""
        rows = self._crew.shown()["partitions"]
        return len({share["member"] for row in rows for share in row["shares"] if share["end"] is None})

    def _split(self) -> None:
        most = str(MEMBERS)
        sets = {MODE: "slices", ORDER: "key", STANDING: "true", SLICES_MAX: most, RELEASED: None}
        flags = ["--standing", "--slices-max", most]
        if self._chance.random() < 0.5:
            flags += ["--keepers", "1"]
            sets[KEEPERS] = "1"
        self._insist("enable", *flags, sets=sets)

        def is_split() -> bool:
            if self._holders() < MEMBERS:
                self._run("split", f"{self._crew.topic}:0")
                time.sleep(1)
            return self._holders() >= MEMBERS

        self._until("the partition is split", is_split)

    def _await_slices_max(self) -> None:
        if self._settings.get(MODE) == "off" or self._settings.get(SLICES_MAX) == "1":
            self._until("the slices merge", lambda: self._holders() <= 1)

    def _suspend(self) -> None:
        if self._chance.random() < 0.3:
            self._run("suspend", "--wait", "10ms", sets={SUSPENDED: "true"})
        self._insist("suspend", "--wait", f"{HOLD_SECONDS}s", sets={SUSPENDED: "true"})
        self._stopped_us = now_us()
        self._check_stopped()

    def _check_stopped(self) -> None:
        self._crew.read()
        since_us = self._stopped_us or now_us()
        late = [one for log in self._crew.logs for one in log.deliveries if one.begun > since_us]
        check(not late, lambda: f"{len(late)} records were worked on in a stopped group, first {late[0]}")
        if self._servers.is_locked:
            check(self._servers.is_locked(self._crew.group), "a stopped group is not locked in Kafka")

    def _continue(self) -> None:
        time.sleep(self._chance.uniform(0, 2))
        self._check_stopped()
        self._stopped_us = None
        self._insist("continue", sets={SUSPENDED: None})
        since_us = now_us()
        self._until(
            "the group works again", lambda: any((log.last_commit or 0) > since_us for log in self._crew.logs)
        )

    def _deferral_phase(self) -> str:
        return str(self._crew.get(f"groups/{self._crew.group}/deferral")["phase"])

    def _start_deferral(self) -> None:
        """Defers the backlog that a rate limit causes. The command is rejected until that is long enough."""
        self._insist("limit", "--records-per-second", str(LIMIT), sets={RATE: str(LIMIT)})
        result = self._insist(*DEFER, "--execute")
        boundary = json.loads(result.output)["partitions"][0]["boundary"]
        check(boundary <= len(self._crew.written), f"the boundary is beyond the log: {result.text}")
        self._crew.boundaries.append((0, boundary))

    def _defer(self) -> None:
        is_deferring = RATE in self._settings
        if self._stopped_us:
            result = self._run(*DEFER, "--execute", "--wait", "5s")
            check(is_deferring or result.code != 0, "a suspended group has begun to defer")
            return
        if not is_deferring:
            self._start_deferral()
        _, boundary = self._crew.boundaries[-1]
        self._until("a new record is worked on", lambda: max(self._crew.done())[1] >= boundary)
        if self._chance.random() < 0.5:
            return

        def is_cancelled() -> bool:
            self._run("defer", "--cancel", "--execute")
            return self._deferral_phase() in ("cancelled", "ending", "none")

        self._until("the deferral is cancelled", is_cancelled)

    def _off(self) -> None:
        self._insist("config", f"{MODE}=off", sets={MODE: "off"})

    def _release(self) -> None:
        is_locked = self._servers.is_locked
        sets = {MODE: "off", RELEASED: "true"}
        if self._stopped_us or not is_locked:
            # Forced only where it must be refused, since it would repeat records.
            for force in ([], ["--force"]):
                result = self._run("release", *force, "--wait", "5s", sets=sets)
                check(result.code != 0, f"a group that Kafka cannot take was released: {result.text}")
            return
        if self._chance.random() < 0.5:
            self._run("release", "--wait", "10ms", sets=sets)
        self._insist("release", "--wait", f"{HOLD_SECONDS}s", sets=sets)
        check(not is_locked(self._crew.group), "a released group is still locked in Kafka")

    def _fewer(self) -> None:
        self._insist("limit", "--slices-max", "1", sets={SLICES_MAX: "1"})

    def _rate(self) -> None:
        self._insist("limit", "--records-per-second", str(LIMIT), sets={RATE: str(LIMIT)})
        began, first = time.monotonic(), len(self._crew.written)
        time.sleep(4)
        done = sum(offset >= first for _, offset in self._crew.done())
        seconds = time.monotonic() - began
        # A restart may add a full bucket, which holds the records of a second at most.
        check(
            done <= LIMIT * (seconds + 2) + 2,
            f"{done} new records in {seconds:.1f} s under a limit of {LIMIT}",
        )
        self._insist("limit", "--records-per-second", "none", sets={RATE: None})

    def _key(self) -> None:
        # The broker shows that the setting is there, and hides its value.
        self._brake_part(("--key", BRAKED_KEY), BRAKED_KEYS, lambda _: "")

    def _topic(self) -> None:
        name = self._chance.choice([self._crew.topic, f"{self._crew.topic}:0"])
        self._brake_part(("--topic", name), BRAKED_TOPICS, lambda brake: f"{name}={brake}")

    def _brake_part(self, part: tuple[str, str], setting: str, value: Callable[[str], str]) -> None:
        """Suspends and continues a key, topic or partition, and then limits it for a moment."""
        suspended = {setting: value("suspended")}
        if RATE in self._settings:
            # That is rejected unless the deferral has ended meanwhile.
            self._run("suspend", *part, "--wait", "5s", sets=suspended)
            self._insist("continue", *part, sets={setting: None})
            return
        self._insist("suspend", *part, "--wait", f"{HOLD_SECONDS}s", sets=suspended)
        self._check_part_stopped(BRAKED_KEY if setting == BRAKED_KEYS else None)
        self._insist("continue", *part, sets={setting: None})
        self._insist("limit", *part, "--records-per-second", str(LIMIT), sets={setting: value(str(LIMIT))})
        time.sleep(self._chance.uniform(0, 2))
        self._insist("limit", *part, "--records-per-second", "none", sets={setting: None})

    def _check_part_stopped(self, key: str | None) -> None:
        """Checks that no member works on a key while the others go on, or without a key that none works."""
        since_us = now_us()
        later = len(self._crew.written) + KEYS
        if key and not self._stopped_us:
            self._until("other keys go on", lambda: max(self._crew.done())[1] >= later)
        else:
            time.sleep(2)
        self._crew.read()
        begun = [one for log in self._crew.logs for one in log.deliveries if one.begun > since_us]
        late = [one for one in begun if key in (None, self._crew.written[one.place][0])]
        check(not late, lambda: f"{len(late)} suspended records were worked on, first {late[0]}")

    def _resume(self) -> None:
        result = self._insist("resume")
        check(
            not self._stopped_us or "group continue" in result.text, f"it is still suspended: {result.text}"
        )

    def _reset(self) -> None:
        words = ("--all-topics", "--shift-by", "-50", "--execute", "--format", "json")
        if not self._stopped_us:
            check(self._run("reset", *words).code != 0, "a group was reset while its members work")
            return
        # The result of a reset that a restart cuts off is not known.
        with self._servers.restarting:
            result = self._insist("reset", *words)
        offset = json.loads(result.output)["partitions"][0]["new_offset"]
        self._check_stopped()
        self._judge(offset).check()
        self._start = offset
        self._crew.boundaries.clear()
        if self._chance.random() < 0.7:
            self._crew.context.log("the members keep committing their offsets from before the reset")
            self._set_troubles(repeat_before_us=now_us())
        for log in self._crew.logs:
            log.deliveries.clear()

    def _judge(self, end: int) -> Judge:
        """Returns the judge of the work since the latest reset, which must cover all below `end`."""
        self._crew.read()
        done = {one.place for log in self._crew.logs for one in log.deliveries}
        written = dict(self._crew.written).items()
        due = {
            place: record
            for place, record in written
            if self._start <= place[1]
            and (place in done or (place[1] < end and place[1] not in self._skipped))
        }
        return Judge(due, self._crew.logs, boundaries=self._crew.boundaries)
