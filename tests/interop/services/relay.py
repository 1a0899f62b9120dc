"""At least once: sends a batch, flushes, and commits. Each of these arguments plants a mistake:

    --commit-first                          loses records: commits before the output is acknowledged
    -P enable.idempotence=false             duplicates records without a crash: a retry writes them again
    -P enable.idempotence=false -P acks=1   loses records when a leader fails before its followers have them
    -C auto.offset.reset=latest             loses records after a crash before the first commit
"""

import argparse

from clients import batches, connect, forward, subscribe

parser = argparse.ArgumentParser()
parser.add_argument("--commit-first", action="store_true")
for flag, client in ("-C", "consumer"), ("-P", "producer"):
    parser.add_argument(flag, dest=client, action="append", default=[], type=lambda text: text.split("=", 1))
arguments = parser.parse_args()

consumer, producer = subscribe(arguments.consumer), connect(arguments.producer)
for records in batches(consumer):
    for record in records:
        forward(producer, record)
    if arguments.commit_first:
        consumer.commit(asynchronous=False)
        producer.flush()
    else:
        producer.flush()
        consumer.commit(asynchronous=False)
