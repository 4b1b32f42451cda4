"""A temporary HAProxy in TCP mode, which shows what any proxy in front of Kafka costs."""

import contextlib
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from runner.cluster import HOST
from runner.node import PORTS
from runner.scenarios.registry import check
from runner.wire import Wire

START_SECONDS = 30

CONFIGURATION = """\
global
    maxconn 100
listen kafka
    mode tcp
    bind {host}:{port}
    timeout connect 10s
    timeout client 15m
    timeout server 15m
    server kafka {target}
"""


class Proxy(NamedTuple):
    """A running HAProxy, and a connection through it."""

    pid: int
    wire: Wire


def find() -> str | None:
    """Returns the path of the program, which Debian keeps outside a user's PATH; `None` without one."""
    return shutil.which("haproxy", path=os.pathsep.join([*os.get_exec_path(), "/usr/sbin"]))


@contextlib.contextmanager
def in_front_of(target: str, directory: str) -> Iterator[Proxy]:
    """Runs HAProxy with its default buffers and threads. Its files go into `directory`."""
    program, port = find(), PORTS.take()
    check(program, "HAProxy is missing: run `apt-get install haproxy`")
    configuration, log = Path(directory, "haproxy.cfg"), Path(directory, "haproxy.log")
    configuration.write_text(CONFIGURATION.format(host=HOST, port=port, target=target), encoding="utf-8")
    command = ["setpriv", "--pdeathsig", "TERM", str(program), "-db", "-f", str(configuration)]
    with contextlib.ExitStack() as stack:
        output = stack.enter_context(log.open("w"))
        process = stack.enter_context(subprocess.Popen(command, stdout=output, stderr=output))
        stack.callback(process.terminate)
        deadline, wire = time.monotonic() + START_SECONDS, None
        while wire is None:
            check(
                process.poll() is None and time.monotonic() < deadline, f"HAProxy has not started; see {log}"
            )
            time.sleep(0.1)
            with contextlib.suppress(ConnectionRefusedError):
                wire = stack.enter_context(Wire(HOST, port))
        yield Proxy(process.pid, wire)
