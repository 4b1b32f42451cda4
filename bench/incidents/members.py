"""librdkafka consumers with default settings. Arguments: the broker, and the name of the topic and group.

Each line of input starts a member, and has its client id, its milliseconds for a record, and perhaps its
`group.protocol` and the records of one call. A member prints the value of each record that it has finished,
and when it began it, in microseconds since 1970. A value is TEXT or TEXT@COST, where the cost multiplies the
member's time.
"""

import os
import sys
import threading
import time
from collections.abc import Iterator

from confluent_kafka import Consumer, Message


def records(consumer: Consumer, call_records: int) -> Iterator[Message]:
    """Yields the records of one call after the other."""
    while True:
        if call_records > 1:
            yield from consumer.consume(call_records, 1)
        elif (record := consumer.poll(1)) is not None:
            yield record


def consume(bootstrap: str, topic: str, line: str) -> None:
    """Runs the member of one line of input."""
    name, work_ms, *options = line.split()
    protocol = options[0] if options else "classic"
    call_records = int(options[1]) if options[1:] else 1
    settings = {"bootstrap.servers": bootstrap, "group.id": topic, "client.id": name}
    consumer = Consumer({**settings, "group.protocol": protocol})
    consumer.subscribe([topic])
    for record in records(consumer, call_records):
        if record.error():
            print(record.error(), file=sys.stderr)
            continue
        begun = time.time_ns() // 1000
        cost = float((record.value() or b"").partition(b"@")[2] or 1)
        time.sleep(round(int(work_ms) * cost) / 1000)
        os.write(sys.stdout.fileno(), b"%s %d\n" % (record.value() or b"", begun))


if __name__ == "__main__":
    for line in sys.stdin:
        threading.Thread(target=consume, args=(*sys.argv[1:], line), daemon=True).start()
