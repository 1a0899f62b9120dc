"""A member of a share group that runs until it is killed: `share_worker.py BOOTSTRAP GROUP TOPIC`.

It rejects `invalid` records, always releases `poison` ones, releases `flaky` ones once, and accepts the rest. It prints
`EVENT VALUE DELIVERY_COUNT` when a record is `delivered` or `accepted`, and when the broker has `confirmed` an accept.
"""

import os
import sys
import time

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer


def report(event, record):
    # All workers append to one file, so a line must be one write.
    os.write(1, f"{event} {record.value().decode()} {record.delivery_count()}\n".encode())


def decide(value, count):
    if value.startswith(b"invalid"):
        return AcknowledgeType.REJECT
    fails = value.startswith(b"poison") or value.startswith(b"flaky") and count == 1
    return AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT


bootstrap, group, topic = sys.argv[1:]
consumer = ShareConsumer({"bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": "explicit"})
consumer.subscribe([topic])
while True:
    accepted = []
    for record in consumer.poll(1):
        if record.error():
            raise KafkaException(record.error())
        report("delivered", record)
        consumer.acknowledge(record, type := decide(record.value(), record.delivery_count()))
        if type == AcknowledgeType.ACCEPT:
            report("accepted", record)
            accepted.append(record)
    # The work, during which the worker holds its records.
    time.sleep(0.002 * len(accepted))
    confirmed = {tp.partition for tp, error in consumer.commit_sync().items() if error is None}
    for record in accepted:
        if record.partition() in confirmed:
            report("confirmed", record)
