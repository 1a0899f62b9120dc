"""Stores each order that is posted to it, and announces it in a topic. It has a bug: see README.md."""

import json
import os
from http.server import BaseHTTPRequestHandler, HTTPServer

import psycopg
from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "enable.idempotence": True})


class Orders(BaseHTTPRequestHandler):
    def do_POST(self):
        order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with psycopg.connect(os.environ["DATABASE_URL"]) as database:
            database.execute("INSERT INTO orders VALUES (%(id)s, %(item)s)", order)

        delivered = []
        producer.produce("orders", json.dumps(order), on_delivery=lambda error, _: delivered.append(error is None))
        producer.flush(10)
        self.send_response(201 if any(delivered) else 503)
        self.end_headers()


HTTPServer(("localhost", int(os.environ["PORT"])), Orders).serve_forever()
