"""At least once: sends each record until it is stored, and commits it. It notes each of its starts in the file `starts`."""

import argparse
import itertools
import time

from confluent_kafka import KafkaException, Producer

from clients import SERVERS, subscribe

parser = argparse.ArgumentParser()
parser.add_argument("--start-seconds", type=float, default=1)
parser.add_argument("--careless-after", type=int, help="mistake: ignore failed writes after this many records")
parser.add_argument("--quota", type=int, help="filter all records after this many")
options = parser.parse_args()

with open("starts", "a") as starts:
    print("start", file=starts)
time.sleep(options.start_seconds)
consumer, producer = subscribe(), Producer(SERVERS)


def is_stored(record):
    errors = []
    try:
        producer.produce("out", record.value(), record.key(), on_delivery=lambda error, _: errors.append(error))
    except KafkaException:
        return False
    producer.flush()
    return errors[0] is None


def is_beyond(limit, count):
    return limit is not None and count > limit


polled = (consumer.poll(0.1) for _ in itertools.count())
for count, record in enumerate((record for record in polled if record and not record.error()), start=1):
    if not is_beyond(options.quota, count):
        while not is_stored(record) and not is_beyond(options.careless_after, count):
            time.sleep(0.5)
    consumer.commit(record, asynchronous=False)
