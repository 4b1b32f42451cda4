"""The verdict on records that were worked on more than once.

On Kafka one member keeps a partition, and repeats nothing. So without a fault no repeat is right.
"""

from .errors import Failure

# The scenarios that kill, freeze or stall a member or a broker, by the beginnings of their names.
WITH_FAULTS = (
    "elastic-broker-kill",
    "elastic-death",
    "elastic-pause",
    "elastic-poison",
    "elastic-slow-record",
    "elastic-slow-skipped",
    "elastic-stalled",
    "upstream-fail-over",
)
# A framework with a known cause still fails above this fraction of its records.
KNOWN_FRACTION_MAX = 0.05


def are_wrong(scenario: str, repeats: int) -> bool:
    """Returns whether a scenario that met its other expectations is not right."""
    return repeats > 0 and not scenario.startswith(WITH_FAULTS)


def check_framework(repeats: int, records: int, known_cause: str) -> None:
    """Fails for any repeat without a known cause, and for too many with one."""
    if repeats > (records * KNOWN_FRACTION_MAX if known_cause else 0):
        raise Failure(f"{repeats} of {records} records were delivered again, without a fault")
