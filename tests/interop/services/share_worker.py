"""Copies records from `in` to `out`, as a member of a share group that commits its acknowledgements."""

import argparse
import os
import time

from confluent_kafka import AcknowledgeType, KafkaException, Producer, ShareConsumer

parser = argparse.ArgumentParser()
parser.add_argument("--accept-first", action="store_true", help="mistake: accept a record before its output is stored")
parser.add_argument("--on-error", default="RETRY", choices=["RETRY", "ACCEPT", "RELEASE", "REJECT"])
options = parser.parse_args()

servers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = ShareConsumer(servers | {"group.id": "workers", "share.acknowledgement.mode": "explicit"})
producer = Producer(servers)


def is_stored(record):
    errors = []
    try:
        producer.produce("out", record.value(), record.key(), on_delivery=lambda error, _: errors.append(error))
    except KafkaException:
        return False
    producer.flush()
    return errors[0] is None


def process(record):
    while not is_stored(record):
        if options.on_error != "RETRY":
            return AcknowledgeType[options.on_error]
        time.sleep(0.5)
    return AcknowledgeType.ACCEPT


consumer.subscribe(["in"])
while True:
    records = list(consumer.poll(0.1))
    for record in records:
        consumer.acknowledge(record, AcknowledgeType.ACCEPT if options.accept_first else process(record))
    if records:
        consumer.commit_sync()
    if options.accept_first:
        for record in records:
            process(record)
