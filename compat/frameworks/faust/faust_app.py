"""A Faust agent without tables. compat/README.md describes its environment."""

import asyncio
import os
import time
from pathlib import Path

import faust

PACE = Path(os.environ["PACE"])
LOG = open(os.environ["WORK_LOG"] + "0", "a", buffering=1, encoding="utf-8")

# Without standby replicas Faust uses aiokafka's round robin assignor, so only its name keeps it unsplit.
app = faust.App(
    os.environ["GROUP"],
    broker=f"kafka://{os.environ['BOOTSTRAP']}",
    table_standby_replicas=0,
    topic_partitions=1,
    web_enabled=False,
)


@app.agent(app.topic(os.environ["TOPIC"], key_serializer="raw", value_serializer="raw"))
async def work(stream: faust.StreamT[bytes]) -> None:
    async for event in stream.events():
        record, begun = event.message, time.time_ns() // 1000
        await asyncio.sleep(int(PACE.read_text()) / 1e6)
        head = (record.value or b"").decode().partition("|")[0]
        LOG.write(f"R {begun} {time.time_ns() // 1000} {record.partition} {record.offset} {head}\n")


app.main()
