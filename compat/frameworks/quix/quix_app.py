"""A Quix Streams application, with or without state. compat/README.md describes its environment."""

import os
import time
from pathlib import Path

from quixstreams import Application, State, message_context

PACE = Path(os.environ["PACE"])
LOG = open(os.environ["WORK_LOG"] + "0", "a", buffering=1, encoding="utf-8")


def work(value: str) -> None:
    begun = time.time_ns() // 1000
    time.sleep(int(PACE.read_text()) / 1e6)
    record, head = message_context(), value.partition("|")[0]
    LOG.write(f"R {begun} {time.time_ns() // 1000} {record.partition} {record.offset} {head}\n")


def count(value: str, state: State[str, int]) -> None:
    """Logs the record with the number that its key's state gives it, so that wrong state fails the check."""
    number = state.get("records", 0)
    state.set("records", number + 1)
    work(f"{value.partition(':')[0]}:{number}")


app = Application(os.environ["BOOTSTRAP"], consumer_group=os.environ["GROUP"], auto_offset_reset="earliest")
records = app.dataframe(app.topic(os.environ["TOPIC"], value_deserializer="str"))
if os.environ["APPLICATION"] == "state":
    records.update(count, stateful=True)
else:
    records.update(work)
app.run()
