"""librdkafka consumers with default settings. Arguments: the broker, and the name of the topic and group.

Each line of input starts a member, and has its client id, its milliseconds for a record, and perhaps its
`group.protocol`. A member prints the value of each record that it has finished, and when it began it, in
microseconds since 1970. A value is TEXT or TEXT@COST, where the cost multiplies the member's time.
"""

import os
import sys
import threading
import time

from confluent_kafka import Consumer


def consume(bootstrap: str, topic: str, name: str, work_ms: str, protocol: str = "classic") -> None:
    """Runs one member."""
    settings = {"bootstrap.servers": bootstrap, "group.id": topic, "client.id": name}
    consumer = Consumer({**settings, "group.protocol": protocol})
    consumer.subscribe([topic])
    while True:
        record = consumer.poll(1)
        if record is None:
            continue
        if record.error():
            print(record.error(), file=sys.stderr)
            continue
        begun = time.time_ns() // 1000
        cost = float((record.value() or b"").partition(b"@")[2] or 1)
        time.sleep(round(int(work_ms) * cost) / 1000)
        os.write(sys.stdout.fileno(), b"%s %d\n" % (record.value() or b"", begun))


if __name__ == "__main__":
    for line in sys.stdin:
        threading.Thread(target=consume, args=(*sys.argv[1:], *line.split()), daemon=True).start()
