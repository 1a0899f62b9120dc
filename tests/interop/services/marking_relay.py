"""Relays an outbox, and marks each row once a broker has acknowledged its event.

    --give-up          also marks a row whose event was refused.
    --flush-timeout    also marks a row whose event is still in its buffer after 5 s.
    --never-reconnect  logs a database error and goes on with the same connection.
"""

import os
import sys
import time

import psycopg
from confluent_kafka import Producer

from clients import SERVERS

producer = Producer(SERVERS)
database = psycopg.connect(os.environ["GREGOR_DATABASE"], autocommit=True)
database.execute("ALTER TABLE outbox ADD IF NOT EXISTS done boolean DEFAULT false")


def has_failed(event):
    errors = []
    producer.produce("out", event, on_delivery=lambda error, _: errors.append(error))
    producer.flush(5 if "--flush-timeout" in sys.argv else -1)
    return any(errors)


while True:
    try:
        for position, event in database.execute("SELECT position, event FROM outbox WHERE NOT done").fetchall():
            if not has_failed(event) or "--give-up" in sys.argv:
                database.execute("UPDATE outbox SET done = true WHERE position = %s", [position])
    except psycopg.Error as error:
        if "--never-reconnect" not in sys.argv:
            raise
        print(error, flush=True)
    time.sleep(0.2)
