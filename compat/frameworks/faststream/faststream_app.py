"""A FastStream subscriber on aiokafka, with the defaults. compat/README.md describes its environment."""

import asyncio
import os
import time
from pathlib import Path

from faststream import FastStream
from faststream.kafka import KafkaBroker, KafkaMessage

PACE = Path(os.environ["PACE"])
LOG = open(os.environ["WORK_LOG"] + "0", "a", buffering=1, encoding="utf-8")

broker = KafkaBroker(os.environ["BOOTSTRAP"], logger=None)


@broker.subscriber(os.environ["TOPIC"], group_id=os.environ["GROUP"], auto_offset_reset="earliest")
async def work(message: KafkaMessage) -> None:
    record = message.raw_message
    assert not isinstance(record, tuple), "the subscriber takes no batches"
    begun = time.time_ns() // 1000
    await asyncio.sleep(int(PACE.read_text()) / 1e6)
    head = message.body.decode().partition("|")[0]
    LOG.write(f"R {begun} {time.time_ns() // 1000} {record.partition} {record.offset} {head}\n")


asyncio.run(FastStream(broker).run())
