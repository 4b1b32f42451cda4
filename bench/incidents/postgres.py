"""A temporary PostgreSQL on loopback, with one core."""

import contextlib
import os
import pwd
import secrets
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from runner.cluster import HOST
from runner.node import PORTS
from runner.scenarios.registry import check

INSTALLATIONS = Path("/usr/lib/postgresql")
USER = "bench"
WAIT_SECONDS = 60


def newest_installation() -> Path | None:
    """Returns the directory with the programs of Debian's newest PostgreSQL server; `None` without one."""
    found = (initdb.parent for initdb in INSTALLATIONS.glob("[0-9]*/bin/initdb"))
    return max(found, key=lambda programs: float(programs.parent.name), default=None)


class Postgres:
    """A running server with default settings. Closing `stack` ends it, and deletes its data."""

    def __init__(self, programs: Path, log: Path, stack: contextlib.ExitStack) -> None:
        self.port: int = PORTS.take()
        self._programs = programs
        self._password = secrets.token_hex(16)
        # Not in the cache, which the server's account may be unable to reach.
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="anabranch-postgres-")))
        (home / "password").write_text(self._password)
        launcher = ["taskset", "-c", str(max(os.sched_getaffinity(0))), "setpriv", "--pdeathsig", "QUIT"]
        if os.geteuid() == 0:
            # PostgreSQL does not run as root.
            account = pwd.getpwnam("nobody")
            launcher += [f"--reuid={account.pw_uid}", f"--regid={account.pw_gid}", "--clear-groups"]
            for path in (home / "password", home):
                os.chown(path, account.pw_uid, account.pw_gid)
        initdb = [*launcher, str(programs / "initdb"), "-D", "data", "--no-sync", "--no-locale", "-E", "UTF8"]
        initdb += ["-U", USER, "--auth=scram-sha-256", "--pwfile=password"]
        serve = [*launcher, str(programs / "postgres"), "-D", "data", "-h", HOST, "-p", str(self.port)]
        # Parallel workers gain nothing on one core.
        serve += ["-c", "unix_socket_directories=", "-c", "max_parallel_workers_per_gather=0"]
        with log.open("w") as output:
            done = subprocess.run(initdb, cwd=home, stdout=output, stderr=output, check=False)
            check(done.returncode == 0, f"initdb has failed; see {log}")
            server = stack.enter_context(subprocess.Popen(serve, cwd=home, stdout=output, stderr=output))
        stack.callback(server.send_signal, signal.SIGQUIT)
        deadline = time.monotonic() + WAIT_SECONDS
        while self._psql("postgres", "SELECT 1").returncode:
            is_starting = server.poll() is None and time.monotonic() < deadline
            check(is_starting, f"PostgreSQL has not started; see {log}")
            time.sleep(0.2)

    def _psql(self, database: str, sql: str) -> subprocess.CompletedProcess[str]:
        command = [str(self._programs / "psql"), "-XqAt", "-v", "ON_ERROR_STOP=1"]
        command += ["-h", HOST, "-p", str(self.port), "-U", USER, database]
        variables = {"PGPASSWORD": self._password}
        return subprocess.run(
            command, input=sql, env=variables, capture_output=True, text=True, timeout=WAIT_SECONDS
        )

    def query(self, database: str, sql: str) -> list[list[str]]:
        """Runs statements, and returns their rows. Raises `Failure` if one is rejected."""
        done = self._psql(database, sql)
        check(done.returncode == 0, f"PostgreSQL has rejected a statement: {done.stderr.strip()}")
        return [line.split("|") for line in done.stdout.splitlines()]

    def jdbc_url(self, database: str, port: int) -> str:
        """Returns the URL of a database, at the server's port or at that of a relay."""
        return f"jdbc:postgresql://{HOST}:{port}/{database}?user={USER}&password={self._password}"

    def cpu_seconds(self, database: str) -> float:
        """Returns the CPU time of the processes that serve a database's open JDBC connections."""
        sql = f"SELECT pid FROM pg_stat_activity WHERE datname = '{database}' AND application_name ~ 'JDBC'"
        ticks = 0
        for (pid,) in self.query("postgres", sql):
            ticks += sum(map(int, Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]))
        return ticks / os.sysconf("SC_CLK_TCK")
