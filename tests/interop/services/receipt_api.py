"""Responds to each request with a new id, and sends an event that has only this id.

With --respond-first, it does not wait until the event is stored.
"""

import json
import os
import sys
import uuid
from http.server import BaseHTTPRequestHandler, HTTPServer

from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})


class Api(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        receipt = str(uuid.uuid4())
        errors = []
        producer.produce("out", json.dumps({"receipt": receipt}), on_delivery=lambda error, _: errors.append(error))
        if "--respond-first" not in sys.argv:
            producer.flush()

        self.send_response(201 if all(error is None for error in errors) else 503)
        self.send_header("Location", f"/out/{receipt}")
        self.end_headers()


HTTPServer(("localhost", int(os.environ["PORT"])), Api).serve_forever()
