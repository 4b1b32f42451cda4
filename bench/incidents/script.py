"""The command line of a script that prints one table, and the Java members that it runs."""

import argparse
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from group import JVM, classpath
from loads import JAVA

from runner import setup
from runner.errors import Failure

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent


def java_members(environment: setup.Environment, system_property: str) -> list[str]:
    """Returns the command that runs `Members.java` with a system property."""
    return [*JVM, system_property, "-cp", classpath(environment, JAVA), "Members"]


def run(description: str | None, name: str, print_table: Callable[[setup.Environment], None]) -> int:
    """Compiles the members and prints the table. The exit code is 1 if a record is lost or out of order."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--binary", default=str(ROOT / "target" / "dist" / "anabranch"))
    parser.add_argument("--cache", default=str(ROOT / ".cache" / "compat"), help="where clients are kept")
    options = parser.parse_args()
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: run `cargo build --profile dist -p anabranch`")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    environment = setup.Environment(options.cache, os.path.abspath(options.binary), name)
    setup.ensure(environment, {"tools"})
    javac = ["javac", "-proc:none", "-cp", classpath(environment, JAVA), "-d", environment.logs]
    subprocess.run([*javac, str(HERE / "Members.java")], check=True)
    try:
        print_table(environment)
    except Failure as error:
        print(f"{error}; logs in {environment.logs}", file=sys.stderr)
        return 1
    return 0
