"""A framework's application at work: its processes, the records that it is given, and its work logs."""

import os
import shutil
import subprocess

from . import batch, messages
from .context import Context
from .errors import Failure
from .frameworks import MEMBERS, Framework
from .worklog import Judge, WorkLog, head

KEYS = 200
# kafkajs commits after all that one fetch has brought, at most 1 MB: with this size, every 2,000 records.
RECORD_BYTES = 500
BATCH_RECORDS = 100


class Application:
    """The members of one group on a new topic with one partition. `close` ends their processes."""

    def __init__(
        self, context: Context, framework: Framework, name: str, processes: int | None = None, sink: str = ""
    ) -> None:
        self._process_count, self._sink = processes or framework.processes, sink
        self._context, self._framework, self._name = context, framework, name
        self.topic, self._group_base = context.topic(), context.name("group")
        self.group = framework.group_prefix + self._group_base + framework.group_suffix
        self._directory = context.file(context.name(framework.name))
        os.makedirs(self._directory)
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._wire = context.wire()
        self._done: set[tuple[int, int]] = set()
        # The key of each record and its number among the records of that key, by partition and offset.
        self.written: dict[tuple[int, int], tuple[str, int]] = {}
        self.end = 0
        self.logs = [
            WorkLog(f"{process}-{number}", self._path(f"work-{process}-{number}"))
            for process in range(self._process_count)
            for number in range(MEMBERS // self._process_count)
        ]

    def _path(self, name: str) -> str:
        return os.path.join(self._directory, name)

    def start(self, record_us: int, processes: int | None = None) -> None:
        """Starts the processes, or only the first so many."""
        self.set_pace(record_us)
        self.set_failing("")
        for process in range(processes or self._process_count):
            self.launch(process)

    def launch(self, process: int) -> None:
        """Starts a process, in a working directory of its own."""
        home = self._path(f"home-{process}")
        os.makedirs(home, exist_ok=True)
        environment = {
            **os.environ,
            "APPLICATION": self._name,
            "BOOTSTRAP": self._context.broker.bootstrap,
            "CLUSTER": getattr(self._context.broker, "cluster", self._context.broker).bootstrap,
            "TOPIC": self.topic,
            "SINK": self._sink,
            "GROUP": self._group_base,
            "PROCESS": str(process),
            "MEMBERS": str(MEMBERS // self._process_count),
            "PACE": self._path("pace"),
            "FAILING": self._path("failing"),
            "WORK_LOG": self._path(f"work-{process}-"),
        }
        command = self._framework.command(self._context.environment)
        with open(self._path(f"output-{process}"), "ab") as output:
            self._processes[process] = subprocess.Popen(
                command, cwd=home, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )

    def kill(self, process: int) -> None:
        """Ends a process with SIGKILL."""
        victim = self._processes.pop(process)
        victim.kill()
        victim.wait()

    def reconnect(self) -> None:
        """Opens a new connection to a broker that was restarted."""
        self._wire = self._context.wire()

    def set_pace(self, record_us: int) -> None:
        """Sets how many microseconds the work on a record takes from now on."""
        self._replace("pace", str(record_us))

    def set_failing(self, key: str) -> None:
        """Sets the key whose records fail from now on; none if it is empty."""
        self._replace("failing", key)

    def _replace(self, name: str, text: str) -> None:
        with open(self._path(f"{name}.new"), "w", encoding="ascii") as out:
            out.write(text)
        os.replace(self._path(f"{name}.new"), self._path(name))

    def write(self, count: int) -> None:
        """Appends records, with the keys in turn."""
        end = self.end + count
        while self.end < end:
            records = []
            for offset in range(self.end, min(end, self.end + BATCH_RECORDS)):
                key, number = self.written[(0, offset)] = f"k{offset % KEYS}", offset // KEYS
                records.append((key.encode(), f"{head(key, number)}|".ljust(RECORD_BYTES, "x").encode()))
            self._context.raw_write(self.topic, batch.build(records))
            self.end += len(records)

    def is_formed(self) -> bool:
        """Returns whether all members have joined and the group is stable."""
        self.check_alive()
        group = messages.describe_group(self._wire, self.group)
        return group["state"] == "Stable" and len(group["members"]) == MEMBERS

    def committed(self) -> int:
        """Returns the committed offset that a client outside the group sees, or -1."""
        self.check_alive()
        return messages.offset_fetch(self._wire, self.group, self.topic, [0]).get(0, [-1])[0]

    def done(self) -> set[tuple[int, int]]:
        """Returns the partition and offset of each record that a member has worked on."""
        self.check_alive()
        for log in self.logs:
            self._done.update(delivery.place for delivery in log.read())
        return self._done

    def members_with_slices(self) -> int:
        """Returns how many members have worked on a record of a slice."""
        self.done()
        return sum(log.first_in_slice is not None for log in self.logs)

    def judge(self) -> Judge:
        """Returns the judge of all that the members have done."""
        self.done()
        return Judge(self.written, self.logs)

    def check_alive(self) -> None:
        """Fails if a process has ended by itself."""
        for number, process in self._processes.items():
            if process.poll() is not None:
                raise Failure(f"process {number} has ended with {process.returncode}")

    def close(self, keep_files: bool) -> None:
        """Kills the processes. Unless `keep_files`, removes their logs and state."""
        for process in list(self._processes):
            self.kill(process)
        if keep_files:
            counts = [len(log.deliveries) for log in self.logs]
            self._context.log(f"records by member: {counts}; work logs and output: {self._directory}")
        else:
            shutil.rmtree(self._directory)
