"""The client of test_advertised_host.py. Each line of its input is a call in JSON, and it prints each result."""

import http.client
import json
import socket
import sys
from urllib.parse import urlsplit

from confluent_kafka import Consumer, Producer

TIMEOUT = 60


class Client:
    def connect(self, config):
        self.config = config
        self.producer = Producer(config | {"enable.idempotence": True})

    def produce(self, topic, value, timeout=TIMEOUT):
        outcomes = ["waiting"]
        self.producer.produce(topic, value, on_delivery=lambda error, _: outcomes.append(error and error.name()))
        self.producer.flush(timeout)
        return outcomes[-1] or "stored"

    def consume(self, topic, count):
        consumer = Consumer(self.config | {"group.id": "billing", "auto.offset.reset": "earliest"})
        consumer.subscribe([topic])
        values = [record.value().decode() for record in consumer.consume(count, TIMEOUT)]
        consumer.close()
        return values

    def brokers(self):
        return sorted(f"{it.host}:{it.port}" for it in self.producer.list_topics(timeout=TIMEOUT).brokers.values())

    def open_ports(self, host, ports):
        def is_open(port):
            with socket.socket() as probe:
                return probe.connect_ex((host, port)) == 0

        return list(filter(is_open, ports))

    def register(self, url, subject, headers):
        connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=TIMEOUT)
        headers["Content-Type"] = "application/vnd.schemaregistry.v1+json"
        connection.request("POST", f"/subjects/{subject}/versions", json.dumps({"schema": '"string"'}), headers)
        return connection.getresponse().status


client = Client()
for line in sys.stdin:
    name, *arguments = json.loads(line)
    print(json.dumps(getattr(client, name)(*arguments)), flush=True)
