"""Selects the pairs of `--sample`: every client with the core scenarios, every scenario with a client.

Frameworks and drills are slow, so the sample has only those of their rows that `--short` has.
"""

import zlib
from collections.abc import Iterable
from typing import Protocol

from .frameworks import SCENARIO_PREFIX

# What every client library must pass in every run: records with and without compression, consumer groups of
# both protocols, commits across a restart, the broker's recognition of the library, and a split.
CORE = (
    "records-none",
    "records-zstd",
    "group-eager",
    "group-cooperative",
    "group-kip848",
    "group-recognised",
    "commits-restart",
    "admin-topics",
    "elastic-split",
)
# The pairs of `--gate`. A new pair goes into the sample, unless it replaces one of these.
GATE = tuple((client, scenario) for client in ("java-4.4", "librdkafka") for scenario in CORE)
# The programs of docs/standalone/first-split.md have one scenario, and each of them runs it.
CORE_OF_GUIDES = ("guide-first-split",)
# How the names of drills begin. The default run drills in `upstream-runbook` and in the CLI's tests.
DRILLS = ("drill-", "elastic-drill")
# These libraries need the least CPU time, so they get the long scenarios.
LIGHT_CLIENTS = ("librdkafka", "franz-go")


class Client(Protocol):
    """The part of a client that the selection reads."""

    name: str

    def can(self, capability: str) -> bool:
        """Returns whether the client has the capability."""


class Scenario(Protocol):
    """The part of a scenario that the selection reads."""

    name: str
    needs: Iterable[str]

    def is_short(self, client: Client) -> bool:
        """Returns whether `--short` runs the scenario with this client."""


def of[C: Client, S: Scenario](matrix: list[tuple[C, S]]) -> list[tuple[C, S]]:
    """Returns the sample of the (client, scenario) pairs, in their order. All of them are applicable."""
    able: dict[str, list[C]] = {}
    for client, scenario in matrix:
        if all(client.can(capability) for capability in scenario.needs):
            able.setdefault(scenario.name, []).append(client)
    return [
        (client, scenario)
        for client, scenario in matrix
        if client in _clients(scenario, able.get(scenario.name, []))
    ]


def _clients[C: Client](scenario: Scenario, able: list[C]) -> list[C]:
    if scenario.name in CORE + CORE_OF_GUIDES or not able:
        return able
    preferred = [client for client in able if scenario.is_short(client)]
    if scenario.name.startswith((SCENARIO_PREFIX, *DRILLS)):
        return preferred
    preferred = preferred or [client for client in able if client.name in LIGHT_CLIENTS] or able
    # A hash of the name spreads the scenarios over the clients, and a new scenario moves no other.
    return [preferred[zlib.crc32(scenario.name.encode()) % len(preferred)]]
