"""Exactly once: the offsets are part of the transaction.

With --commit-outside it duplicates records: the offsets are committed after the transaction.
"""

import sys

from clients import batches, connect_transactional, forward, subscribe

consumer, producer = subscribe(), connect_transactional("service")
for records in batches(consumer):
    producer.begin_transaction()
    for record in records:
        forward(producer, record)
    if "--commit-outside" in sys.argv:
        producer.commit_transaction()
        consumer.commit(asynchronous=False)
    else:
        offsets = consumer.position(consumer.assignment())
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
        producer.commit_transaction()
