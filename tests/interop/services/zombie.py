"""Exactly once with several instances: the group's generation fences an instance that has lost its partitions.

With --no-generation it duplicates records, but only if another instance takes over from a paused one: it reads the
group metadata once, before it has joined, so its commits carry no generation (KIP-447).
"""

import os
import sys

from confluent_kafka import TopicPartition

from clients import batches, connect_transactional, forward, subscribe

producer = connect_transactional("service-" + os.environ["GREGOR_INSTANCE"])
consumer = subscribe()
group = consumer.consumer_group_metadata()

for [record] in batches(consumer, size=1):
    if "--no-generation" not in sys.argv:
        group = consumer.consumer_group_metadata()
    producer.begin_transaction()
    forward(producer, record)
    producer.flush()
    producer.send_offsets_to_transaction([TopicPartition("in", record.partition(), record.offset() + 1)], group)
    producer.commit_transaction()
