"""At least once, from Avro to Avro.

With --commit-first, it commits before its outputs are stored. With --truncate, it also writes a damaged copy of each.
"""

import json
import os
import sys

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import SerializationContext

from clients import batches, connect, subscribe

INVOICE = {"type": "record", "name": "Invoice", "fields": [{"name": "order", "type": "long"}]}
registry = SchemaRegistryClient({"url": os.environ["SCHEMA_REGISTRY_URL"]})
read, write = AvroDeserializer(registry), AvroSerializer(registry, json.dumps(INVOICE))
consumer, producer = subscribe(), connect()
for records in batches(consumer):
    if "--commit-first" in sys.argv:
        consumer.commit(asynchronous=False)
    for record in records:
        order = read(record.value(), SerializationContext("in", "value"))
        invoice = write({"order": order["order"]}, SerializationContext("out", "value"))
        producer.produce("out", invoice, record.key())
        if "--truncate" in sys.argv:
            producer.produce("out", invoice[:-1], record.key())
    producer.flush()
    if "--commit-first" not in sys.argv:
        consumer.commit(asynchronous=False)
