"""The expectations. Importing a module registers its scenarios, in the order of the table."""

import subprocess

from ..clients import tool_version
from ..frameworks import named as framework_named
from ..setup import JAVA_OLD_VERSIONS
from .registry import ALL
from . import records, compaction, offsets, groups, recognised, members, queues, restarts, transactions, transaction_table, topics, admin, mixed, elastic, elastic_callbacks, elastic_cases, elastic_jobs, elastic_users, elastic_records, elastic_scaling, elastic_join, protocol, ui, console, kcat, security, old_java, tools, share, mainjob, guide, frameworks, framework_transactions
from . import brakes, dead_letters, deferral, drill, elastic_ordering, elastic_quiet, elastic_reconnects, failing, not_enabled, upstream_groups, upstream_records, upstream_security

__all__ = ["ALL", "version_of"]

_KCAT = []


def version_of(context):
    """The client's version, as it tells it itself."""
    client = context.client
    if client.kind == "library":
        return context.driver.version
    if client.kind == "framework":
        return framework_named(client.name).version
    if client.name == "anabranch-cli":
        command = [context.environment.binary, "version"]
        return subprocess.run(command, capture_output=True, text=True, timeout=20, check=False).stdout.strip()
    if client.name == "java-old":
        return " and ".join(JAVA_OLD_VERSIONS)
    if client.name == "kcat":
        if not _KCAT:
            said = subprocess.run(["kcat", "-V"], capture_output=True, text=True, timeout=20, check=False).stdout
            line = next(line for line in said.splitlines() if line.startswith("Version"))
            library = line.split("librdkafka ")[1].split(" ")[0]
            _KCAT.append(f"{line.split()[1]} (librdkafka {library})")
        return _KCAT[0]
    return tool_version() if client.part == "tools" else ""
