"""Writes a record for each request. After a failed write it refuses requests for as many seconds as its argument says."""

import os
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "retries": 0})


class Api(BaseHTTPRequestHandler):
    refuses_until = 0

    def do_POST(self):
        value = self.rfile.read(int(self.headers["Content-Length"]))
        delivered = []
        if time.monotonic() >= Api.refuses_until:
            producer.produce("out", value, on_delivery=lambda error, _: delivered.append(error is None))
            producer.flush()
            if not any(delivered):
                Api.refuses_until = time.monotonic() + float(sys.argv[1])
        self.send_response(201 if any(delivered) else 503)
        self.end_headers()


HTTPServer(("localhost", int(os.environ["PORT"])), Api).serve_forever()
