"""Copies `in` to `out` with kafka-python: waits for each acknowledgement, and then commits.

It keeps the default `auto_offset_reset`, which is `latest`, so it needs a group that has offsets.
"""

import os

from kafka import KafkaConsumer, KafkaProducer

brokers = os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")
consumer = KafkaConsumer("in", bootstrap_servers=brokers, group_id="service", enable_auto_commit=False)
producer = KafkaProducer(bootstrap_servers=brokers, acks="all")
while True:
    if records := [record for batch in consumer.poll(timeout_ms=100).values() for record in batch]:
        for sent in [producer.send("out", record.value, record.key) for record in records]:
            sent.get()
        consumer.commit()
