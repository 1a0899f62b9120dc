"""At least once with kafka-python. Each output is a JSON envelope with its input in base64.

The first argument is a JSON object with options of both clients. Each further one is a topic that gets a copy.
"""

import base64
import json
import os
import sys

from kafka import KafkaConsumer, KafkaProducer

options = {"bootstrap_servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")} | json.loads(sys.argv[1])
consumer = KafkaConsumer("in", group_id="service", enable_auto_commit=False, auto_offset_reset="earliest", **options)
producer = KafkaProducer(acks="all", **options)
while True:
    if records := [record for part in consumer.poll(timeout_ms=100).values() for record in part]:
        values = [json.dumps({"data": base64.b64encode(b"x" + record.value).decode()}).encode() for record in records]
        for sent in [producer.send(topic, value) for value in values for topic in ("out", *sys.argv[2:])]:
            sent.get()
        consumer.commit()
