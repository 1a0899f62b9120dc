"""Writes a record for each signup that is posted to it, and responds once a broker has acknowledged that."""

import os
from http.server import BaseHTTPRequestHandler, HTTPServer

from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "enable.idempotence": True})


class Signups(BaseHTTPRequestHandler):
    def do_POST(self):
        signup = self.rfile.read(int(self.headers["Content-Length"]))
        delivered = []
        producer.produce("signups", signup, on_delivery=lambda error, _: delivered.append(error is None))
        producer.flush(10)
        self.send_response(201 if any(delivered) else 503)
        self.end_headers()


HTTPServer(("localhost", int(os.environ["PORT"])), Signups).serve_forever()
