"""At least once: a worker thread writes the output. The consumer commits when the worker is idle, and on revocation.

With --cancel it loses records, but only in a rebalance: on revocation it cancels the queued work, which it leaves to
the next owner, and still commits its position. --kip-848 selects the consumer group protocol.
"""

import os
import sys
from concurrent.futures import ThreadPoolExecutor, wait

from confluent_kafka import KafkaException

from clients import connect, forward, subscribe

producer, worker, uncommitted = connect(), ThreadPoolExecutor(1), []


def process(record):
    try:
        forward(producer, record)
        producer.flush()
    except KafkaException:
        os._exit(1)


def commit():
    if uncommitted:
        uncommitted.clear()
        try:
            consumer.commit(asynchronous=False)
        except KafkaException as error:
            print(f"commit failed: {error}", file=sys.stderr)


def on_revoke(_consumer, partitions):
    print(f"revoked: {[tp.partition for tp in partitions]}", file=sys.stderr)
    if "--cancel" in sys.argv:
        for task in uncommitted:
            task.cancel()
    else:
        wait(uncommitted)
    commit()


consumer = subscribe({"group.protocol": "consumer" if "--kip-848" in sys.argv else "classic"}, on_revoke=on_revoke)
while True:
    record = consumer.poll(0.05)
    if record is not None and not record.error():
        uncommitted.append(worker.submit(process, record))
    if all(task.done() for task in uncommitted):
        commit()
