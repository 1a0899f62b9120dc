"""Writes an invoice for each order. It has a bug: see README.md."""

import json
import os
import sys

from confluent_kafka import Consumer, Producer

servers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer(servers | {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer(servers | {"enable.idempotence": True})


def on_delivery(error, _invoice):
    if error:
        sys.exit(f"cannot write an invoice: {error}")


consumer.subscribe(["orders"])
while True:
    orders = [record for record in consumer.consume(10, timeout=0.1) if not record.error()]
    if not orders:
        continue
    for order in orders:
        invoice = {"invoice_for": json.loads(order.value())["order"]}
        producer.produce("invoices", json.dumps(invoice), order.key(), on_delivery=on_delivery)
    print(f"billed {len(orders)} orders", flush=True)
    consumer.commit(asynchronous=False)
    producer.flush()
