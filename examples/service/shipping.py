"""Writes a shipment for each order, as a member of a share group. It has a bug: see README.md."""

import os

from confluent_kafka import Producer, ShareConsumer

servers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = ShareConsumer(servers | {"group.id": "shipping"})
producer = Producer(servers | {"enable.idempotence": True})

consumer.subscribe(["orders"])
while True:
    for order in consumer.poll(0.1):
        producer.produce("shipments", order.value(), order.key())
    producer.poll(0)
