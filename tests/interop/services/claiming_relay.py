"""Relays an outbox whose rows it claims for 30 s, or with --long-claims for 10 minutes.

With --delete-first, it deletes them before it sends them.
"""

import os
import sys
import time

import psycopg
from confluent_kafka import Producer

SECONDS = 600 if "--long-claims" in sys.argv else 30
CLAIM = f"UPDATE outbox SET due = now() + interval '{SECONDS} s' WHERE due <= now() RETURNING position, event"
TAKE = "DELETE FROM outbox RETURNING position, event"

producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "enable.idempotence": True})
database = psycopg.connect(os.environ["GREGOR_DATABASE"], autocommit=True)
database.execute("ALTER TABLE outbox ADD IF NOT EXISTS due timestamptz DEFAULT now()")
results = []

while True:
    for position, event in database.execute(TAKE if "--delete-first" in sys.argv else CLAIM).fetchall():
        producer.produce("out", event, on_delivery=lambda error, _: results.append(error))
        producer.flush()
        if error := results.pop():
            sys.exit(f"cannot send: {error}")
        database.execute("DELETE FROM outbox WHERE position = %s", [position])
    time.sleep(0.2)
