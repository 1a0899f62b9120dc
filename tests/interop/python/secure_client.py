"""Runs a Python client on each row of a matrix of logins, and prints one `ok` or `FAIL` line per row.

../security.sh describes the checks. The Java, Go and Node.js programs use the same matrix.

    secure_client.py CLIENT matrix DIR FILE
        Produces and consumes with each accepted login, and expects an authentication error for each rejected one.
    secure_client.py confluent sessions DIR FILE SECONDS
        Produces and consumes with all logins at the same time. Each client must re-authenticate at least twice, and
        must not lose a connection or a record.
"""

import collections
import concurrent.futures
import logging
import sys
import time

import confluent_kafka
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider

from client import attempt

Login = collections.namedtuple("Login", "name outcome address protocol mechanism user secret dir")
TIMEOUT = 60


class LogLines(logging.Handler):
    """Collects the messages of a logger."""

    def __init__(self, name, level):
        super().__init__()
        self.lines = []
        self.logger = logging.getLogger(name)
        self.logger.setLevel(level)
        self.logger.handlers = [self]

    def emit(self, record):
        self.lines.append(record.getMessage())


def consume_all(poll, missing):
    deadline = time.time() + TIMEOUT
    while missing:
        assert time.time() < deadline, f"{len(missing)} records are missing"
        missing.difference_update(poll())


class Confluent:
    SASL_ERROR = "SASL authentication error"

    def __init__(self, login):
        self.errors = []
        self.log = LogLines(login.name, logging.DEBUG)
        self.config = {"bootstrap.servers": login.address, "security.protocol": login.protocol,
                       "error_cb": lambda error: self.errors.append(error.str()), "logger": self.log.logger}
        if login.protocol.endswith("SSL"):
            self.config["ssl.ca.location"] = f"{login.dir}/ca.crt"
        if login.protocol == "SSL" and login.secret:
            file = f"{login.dir}/{login.secret}"
            self.config |= {"ssl.certificate.location": file, "ssl.key.location": file}
        if login.mechanism == "OAUTHBEARER":
            self.config |= {"sasl.mechanism": login.mechanism, "oauth_cb": lambda _: (login.secret, time.time() + 3600)}
        elif login.mechanism:
            self.config |= {"sasl.mechanism": login.mechanism, "sasl.username": login.user,
                            "sasl.password": login.secret}

    def producer(self):
        return confluent_kafka.Producer(self.config | {"enable.idempotence": True})

    def consumer(self, topic, group):
        consumer = confluent_kafka.Consumer(
            self.config | {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
        consumer.subscribe([topic])
        return consumer

    @staticmethod
    def poll(consumer, seconds=0.1):
        messages = consumer.consume(1000, seconds)
        for message in messages:
            assert not message.error(), message.error()
        return [message.value() for message in messages]

    def round_trip(self, topic, group, values):
        producer, results = self.producer(), []
        for number, value in enumerate(values):
            producer.produce(topic, value, partition=number % 3, on_delivery=lambda error, _: results.append(error))
        producer.flush(TIMEOUT)
        assert results == [None] * len(values), (results, self.errors)
        consumer = self.consumer(topic, group)
        try:
            consume_all(lambda: self.poll(consumer), set(values))
            consumer.commit(asynchronous=False)
        finally:
            consumer.close()

    def connection_errors(self, expected):
        producer, deadline = self.producer(), time.time() + TIMEOUT / 4
        while time.time() < deadline and not any(expected in error for error in self.errors):
            producer.poll(0.05)
        return self.errors

    def sessions(self, topic, group, seconds):
        self.config["debug"] = "broker"
        producer, consumer = self.producer(), self.consumer(topic, group)
        try:
            missing, results, sent, end = set(), [], 0, time.time() + seconds
            while time.time() < end:
                value = f"{group} {sent}".encode()
                missing.add(value)
                producer.produce(topic, value, partition=sent % 3, on_delivery=lambda error, _: results.append(error))
                sent += 1
                producer.poll(0)
                missing.difference_update(self.poll(consumer))
            producer.flush(TIMEOUT)
            assert results == [None] * sent, set(results)
            consume_all(lambda: self.poll(consumer), missing)
            lost = [line for line in self.log.lines if "Disconnected" in line]
            assert not self.errors and not lost, (self.errors, lost)
            for role in ("producer", "consumer"):
                count = sum(f"#{role}-" in line and "UP -> REAUTH" in line for line in self.log.lines)
                assert count >= 2, f"the {role} re-authenticated {count} times"
        finally:
            consumer.close()


class FixedToken(AbstractTokenProvider):
    def __init__(self, value):
        self.value = value

    def token(self):
        return self.value


class KafkaPython:
    SASL_ERROR = "SaslAuthenticationFailed"

    def __init__(self, login):
        self.log = LogLines("kafka", logging.WARNING)
        self.config = {"bootstrap_servers": login.address, "security_protocol": login.protocol,
                       "ssl_cafile": f"{login.dir}/ca.crt"}
        if login.protocol == "SSL" and login.secret:
            self.config["ssl_certfile"] = f"{login.dir}/{login.secret}"
        if login.mechanism:
            self.config |= {"sasl_mechanism": login.mechanism, "sasl_plain_username": login.user,
                            "sasl_plain_password": login.secret, "sasl_oauth_token_provider": FixedToken(login.secret)}

    def round_trip(self, topic, group, values):
        producer = kafka.KafkaProducer(**self.config)
        try:
            for number, value in enumerate(values):
                producer.send(topic, value, partition=number % 3).get(TIMEOUT)
        finally:
            producer.close(5)
        consumer = kafka.KafkaConsumer(topic, group_id=group, auto_offset_reset="earliest", enable_auto_commit=False,
                                       **self.config)
        try:
            # kafka-python 3.0.12 loses an assignment that arrives between two polls. Long polls make that unlikely.
            consume_all(lambda: [one.value for batch in consumer.poll(10000).values() for one in batch], set(values))
            consumer.commit()
        finally:
            consumer.close()

    def connection_errors(self, expected):
        """kafka-python logs an authentication error, and retries until its bootstrap timeout. It discards a response
        that it reads together with the end of the stream, also with Apache Kafka, so this may take several attempts."""
        for timeout_ms in [500] + [1500] * 20:
            try:
                kafka.KafkaProducer(bootstrap_timeout_ms=timeout_ms, **self.config).close(5)
                raise AssertionError("the broker accepted the client")
            except kafka.errors.KafkaError as error:
                self.log.lines.append(repr(error))
            if any(expected in line for line in self.log.lines):
                break
        return self.log.lines


def check_rejected(client, login):
    expected = "alert" if login.protocol == "SSL" else client.SASL_ERROR
    errors = client.connection_errors(expected)
    assert any(expected in error for error in errors), f"no error contains '{expected}': {errors[:3]}"


def main(name, command, directory, file, seconds=0):
    with open(file) as lines:
        logins = [Login(*line.rstrip("\n").split("|"), directory) for line in lines]
    pool, running = concurrent.futures.ThreadPoolExecutor(len(logins)), {}
    for row, login in enumerate(logins):
        client = {"confluent": Confluent, "kafka-python": KafkaPython}[name](login)
        topic = f"{login.user}-{name}"
        if command == "sessions":
            running[login] = pool.submit(client.sessions, f"{topic}-sessions", f"{topic}-sessions-{row}", int(seconds))
        elif login.outcome == "accepted":
            group = f"{topic}-{row}"
            values = [f"{group} {number} {'x' * (number * number * 1000)}".encode() for number in range(6)]
            attempt(f"{name} produces and consumes: {login.name}", lambda: client.round_trip(topic, group, values))
        else:
            attempt(f"{name} is rejected: {login.name}", lambda: check_rejected(client, login))
    for login, future in running.items():
        attempt(f"{name} re-authenticates under load: {login.name}", future.result)


if __name__ == "__main__":
    main(*sys.argv[1:])
