"""Passes on each input that Redis does not list as seen. With --mark-first, it lists an input before it sends it."""

import os
import sys

from confluent_kafka import Consumer, Producer
from redis import Redis

servers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer(servers | {"group.id": "filter", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer(servers | {"enable.idempotence": True})
seen = Redis.from_url(os.environ["GREGOR_DATABASE"])


def send(value):
    delivered = []
    producer.produce("out", value, on_delivery=lambda error, _: delivered.append(error is None))
    producer.flush()
    if not any(delivered):
        sys.exit(f"cannot send {value}")


consumer.subscribe(["in"])
while True:
    record = consumer.poll(1)
    if record is None or record.error():
        continue
    if "--mark-first" in sys.argv:
        if seen.set(record.value(), 1, nx=True):
            send(record.value())
    elif not seen.exists(record.value()):
        send(record.value())
        seen.set(record.value(), 1)
    consumer.commit(record, asynchronous=False)
