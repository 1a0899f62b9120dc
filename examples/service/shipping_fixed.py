"""Writes a shipment for each order, as a member of a share group, and accepts the order once that is stored."""

import os
import time

from confluent_kafka import AcknowledgeType, KafkaException, Producer, ShareConsumer

servers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = ShareConsumer(servers | {"group.id": "shipping", "share.acknowledgement.mode": "explicit"})
producer = Producer(servers | {"enable.idempotence": True})


def ship(order):
    """Returns the error of the write, if any."""
    errors = []
    try:
        producer.produce("shipments", order.value(), order.key(), on_delivery=lambda error, _: errors.append(error))
    except KafkaException as error:
        return error
    producer.flush()
    return errors[0]


consumer.subscribe(["orders"])
while True:
    for order in consumer.poll(0.1):
        # Releasing the order, or exiting, would use up its deliveries long before an outage ends.
        while error := ship(order):
            print(f"cannot write a shipment: {error}", flush=True)
            time.sleep(1)
        consumer.acknowledge(order, AcknowledgeType.ACCEPT)
