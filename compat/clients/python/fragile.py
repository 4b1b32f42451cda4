"""A consumer that prints each value, and fails at the value `poison`: BOOTSTRAP GROUP TOPIC crash|close."""

import os
import sys
import time

from confluent_kafka import Consumer


def main() -> None:
    """Consumes until the poison record. With `crash`, only the session is shorter than by default."""
    bootstrap, group, topic, ending = sys.argv[1:]
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": group,
            "auto.offset.reset": "earliest",
            "session.timeout.ms": 6000,
            # Otherwise `close` commits the record that has failed.
            "enable.auto.commit": ending == "crash",
        }
    )
    consumer.subscribe([topic])
    while True:
        message = consumer.poll(0.2)
        if message is None or message.error():
            continue
        value = message.value() or b""
        os.write(1, value + b"\n")
        if value == b"poison":
            break
        time.sleep(0.002)
        if ending == "close":
            consumer.commit(message=message, asynchronous=True)
    if ending == "close":
        consumer.close()
    os._exit(1)


if __name__ == "__main__":
    main()
