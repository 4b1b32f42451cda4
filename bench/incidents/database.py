#!/usr/bin/env python3
"""Applies a backlog of row changes to PostgreSQL, through a node and on Kafka alone, and prints a table."""

import argparse
import contextlib
import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
sys.path.insert(0, str(ROOT / "compat"))

# ruff: noqa: E402
from brokers import KAFKA, NODE, SETTLE_SECONDS, WIDE, WIDE_PARTITIONS, Brokers
from group import JVM, Group, classpath
from loads import JAVA, Incident
from postgres import INSTALLATIONS, Postgres, newest_installation

from runner import setup
from runner.errors import Failure
from runner.link import DelayingLink
from runner.node import PORTS
from runner.scenarios.registry import check

SIDES = {NODE: "through a node", KAFKA: "Kafka alone", WIDE: f"Kafka, {WIDE_PARTITIONS} partitions"}
MEMBERS = 8
ACCOUNTS = 1_000
INVOICES = 200_000
ROUND_TRIP_MS = 10
TABLES = f"""
CREATE TABLE accounts (id int PRIMARY KEY, version int, paid bigint, billed bigint);
INSERT INTO accounts SELECT id, -1, 0, 0 FROM generate_series(0, {ACCOUNTS - 1}) id;
CREATE TABLE invoices AS
    SELECT n % {ACCOUNTS} AS account, n AS amount FROM generate_series(0, {INVOICES - 1}) n;
"""
INDEX = "CREATE INDEX ON invoices (account) INCLUDE (amount);"


class Account(NamedTuple):
    """A row of the table `accounts`."""

    id: int
    version: int = -1
    paid: int = 0
    billed: int = 0


class Database(NamedTuple):
    """The database of one group, and the port at which its members connect."""

    server: Postgres
    name: str
    port: int


def payment(number: int) -> int:
    """Returns the amount of a record. It is positive, so every missing record changes a sum."""
    return 1 + number % 997


class DatabaseGroup(Group):
    """Members that apply each record to a database."""

    def __init__(self, incident: Incident, side: str, brokers: Brokers, database: Database) -> None:
        self._database = database
        super().__init__(incident, JAVA, side, brokers)

    def _command(self, environment: setup.Environment) -> list[str]:
        server, name, port = self._database
        path = f"{classpath(environment, JAVA)}:{environment.path('jdbc', 'jars', '*')}"
        return [*JVM, "-cp", path, "DatabaseMembers", server.jdbc_url(name, port)]

    def _record(self, number: int, key: int) -> tuple[bytes, bytes]:
        return b"%d" % key, b"%d,%d" % (number, payment(number))

    def _check_table(self) -> None:
        expected = [Account(key) for key in range(ACCOUNTS)]
        for number, (_, key, _) in enumerate(self._sent):
            billed = sum(range(key, INVOICES, ACCOUNTS))
            expected[key] = Account(key, number, expected[key].paid + payment(number), billed)
        server, name, _ = self._database
        found = [Account(*map(int, row)) for row in server.query(name, "SELECT * FROM accounts ORDER BY id")]
        check(len(found) == ACCOUNTS, f"the database {name} has {len(found)} of {ACCOUNTS} accounts")
        for row, wanted in zip(found, expected, strict=True):
            check(row == wanted, f"the database {name} has {row} instead of {wanted}")

    def measure(self) -> str:
        """Drains the backlog, and returns the group's cell. Raises `Failure` if the final table is wrong."""
        server, name, _ = self._database
        before = server.cpu_seconds(name)
        outcome = self.run()
        busy = (server.cpu_seconds(name) - before) / outcome.seconds[0]
        self.stop()
        self._check_table()
        return f"{outcome.text(0)} ({busy * 100:.0f} %)"


def print_table(environment: setup.Environment, programs: Path, records: int) -> None:
    """Measures both rows, and prints them."""
    javac = ["javac", "-proc:none", "-cp", classpath(environment, JAVA), "-d", environment.logs]
    subprocess.run([*javac, str(HERE / "DatabaseMembers.java")], check=True)
    incident = Incident(f"{records:,} row changes, {MEMBERS} members", MEMBERS, 0, records, keys=ACCOUNTS)
    with ThreadPoolExecutor(2 * len(SIDES)) as pool, contextlib.ExitStack() as stack:
        server = Postgres(programs, Path(environment.logs, "postgres.log"), stack)
        version = server.query("postgres", "SHOW server_version")[0][0].split()[0]
        relay_port = PORTS.take()
        stack.callback(DelayingLink([relay_port], [server.port], ROUND_TRIP_MS / 1000).close)
        brokers = Brokers(environment, set(SIDES), stack)

        def group(row: str, side: str, schema: str, port: int) -> DatabaseGroup:
            database = Database(server, f"{row}_{side}", port)
            server.query("postgres", f"CREATE DATABASE {database.name}")
            server.query(database.name, f"{schema} VACUUM ANALYZE accounts, invoices; CHECKPOINT;")
            return DatabaseGroup(incident, side, brokers, database)

        distant = [group("distant", side, TABLES + INDEX, relay_port) for side in SIDES]
        saturated = [group("saturated", side, TABLES, server.port) for side in SIDES]
        list(pool.map(Group.form, distant + saturated))
        time.sleep(SETTLE_SECONDS)
        # Groups that wait for the network can run at once. Each of the others needs the server's whole core.
        distant_cells = list(pool.map(DatabaseGroup.measure, distant))
        saturated_cells = [one.measure() for one in saturated]
    for row in (
        [f"{incident.title}, PostgreSQL {version}", *SIDES.values()],
        ["---"] * (1 + len(SIDES)),
        [f"bound by latency: the database is {ROUND_TRIP_MS} ms away", *distant_cells],
        [f"the database is saturated: each change scans {INVOICES:,} rows", *saturated_cells],
    ):
        print("|", " | ".join(row), "|")


def main() -> int:
    """Prints the table. The exit code is 1 if a record is lost or out of order, or a final table is wrong."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=str(ROOT / "target" / "dist" / "anabranch"))
    parser.add_argument("--cache", default=str(ROOT / ".cache" / "compat"), help="where clients are kept")
    parser.add_argument("--records", type=int, default=2_400, help="of each backlog")
    options = parser.parse_args()
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: run `cargo build --profile dist -p anabranch`")
    if not 1 <= options.records <= 30_000:
        parser.error("--records must be between 1 and 30,000")
    programs = newest_installation()
    if not programs:
        parser.error(f"{INSTALLATIONS} has no PostgreSQL server: install the Debian package postgresql")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    environment = setup.Environment(options.cache, os.path.abspath(options.binary), "database-incident")
    setup.ensure(environment, {"tools", "jdbc"})
    try:
        print_table(environment, programs, options.records)
    except Failure as error:
        print(f"{error}; logs in {environment.logs}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
