"""Stores each request as a row of PostgreSQL, and sends an event that has only the row's number.

The row is committed after the event is stored. With --commit-first, it is committed before.
"""

import json
import os
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

import psycopg
from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})


class Api(BaseHTTPRequestHandler):
    def do_POST(self):
        customer = self.rfile.read(int(self.headers["Content-Length"])).decode()
        with psycopg.connect(os.environ["GREGOR_DATABASE"], autocommit="--commit-first" in sys.argv) as database:
            inserted = database.execute("INSERT INTO tickets (customer) VALUES (%s) RETURNING id", [customer])
            [number] = inserted.fetchone()

            # The other numbers equal the ids of other tickets.
            event = json.dumps({"id": 1, "ticketId": number, "seats": 2})
            errors = []
            producer.produce("out", event, on_delivery=lambda error, _: errors.append(error))
            producer.flush()
            if errors != [None]:
                raise RuntimeError(errors)

        self.send_response(202)
        self.end_headers()


HTTPServer(("localhost", int(os.environ["PORT"])), Api).serve_forever()
