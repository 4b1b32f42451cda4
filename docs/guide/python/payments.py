"""Books payments as a member of a share group: python payments.py BOOTSTRAP GROUP TOPIC"""

import sys

from confluent_kafka import AcknowledgeType, KafkaException, Message, ShareConsumer


def book(payment: Message) -> AcknowledgeType:
    text = (payment.value() or b"").decode()
    if text.endswith("invalid"):
        return AcknowledgeType.REJECT  # never delivered again
    if text.endswith("busy") and payment.delivery_count() == 1:
        return AcknowledgeType.RELEASE  # delivered again after the backoff
    print(text, flush=True)
    return AcknowledgeType.ACCEPT


bootstrap, group, topic = sys.argv[1:]
with ShareConsumer(
    {"bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": "explicit"}
) as consumer:
    consumer.subscribe([topic])
    while True:
        for payment in consumer.poll(1.0):
            if payment.error():
                raise KafkaException(payment.error())
            consumer.acknowledge(payment, book(payment))
