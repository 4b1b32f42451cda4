"""Splits by an ordering key (`elastic.order.by`)."""

import json
from typing import Any

from ..context import Context
from ..workers import FENCED_SECONDS, Workers
from . import console
from .elastic import elastic
from .registry import check


class EventWorkers(Workers):
    """Workers whose records have unique keys. The id whose order is checked is a header, and a field."""

    def _line(self, key: str, size: int) -> str:
        record = json.loads(super()._line(key, size))
        event = json.dumps({"event": len(self.written), "id": key})
        return json.dumps({**record, "key": event, "headers": {"id": f"id-{key}"}}) + "\n"


@elastic("order-by", variants=("", "-kip848"), short=("",), who=("librdkafka",))
def order_by(context: Context, **options: Any) -> None:
    """Records with unique keys are split in the order of a field, and then of a header."""
    crew = EventWorkers(context, **options)
    crew.write(40_000)
    console.run(context, "group", "config", crew.group, "elastic.order.by=key:/id")
    crew.gather("first", "second")
    crew.until_shared("second")
    console.run(context, "group", "config", crew.group, "elastic.order.by=header:id")
    route = f"groups/{crew.group}/ordering"
    crew.until(FENCED_SECONDS, "the new order holds", lambda: crew.get(route)["holds"])
    crew.spread(2)
    crew.drain()
    crew.check()
    check(len(crew.decisions("split", done=True)) > 1, "the partition was not split again")
