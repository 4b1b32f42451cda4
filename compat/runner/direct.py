"""The side of a scenario that goes past the node, to Kafka itself."""

import copy
from typing import Any

from .context import Context

# The scenarios and `workers` import each other, which works only in this order.
from .scenarios import console
from .workers import Workers


def directly(context: Context) -> Context:
    """Returns the same scenario as it is seen by clients that go to Kafka, and not to the node."""
    direct = copy.copy(context)
    direct.broker = context.broker.cluster
    return direct


def workers(context: Context, **options: Any) -> Workers:
    """Returns a group at the node, on a topic that is created and written in Kafka itself."""
    enabled = options.pop("enabled", True)
    crew = Workers(directly(context), enabled=False, **options)
    crew.context = context
    if enabled:
        console.enable(context, crew.group)
    return crew
