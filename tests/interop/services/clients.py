"""The Kafka clients of the Python services in this directory, with librdkafka's default timeouts."""

import os

from confluent_kafka import Consumer, Producer

SERVERS = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}


def subscribe(config=(), **callbacks):
    """Returns a consumer of the topic `in`. It commits only on request, unless `config` says otherwise."""
    defaults = {"group.id": "service", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer(SERVERS | defaults | dict(config))
    consumer.subscribe(["in"], **callbacks)
    return consumer


def connect(config=()):
    """Returns an idempotent producer that ends the process if a record cannot be delivered."""
    return Producer(SERVERS | {"enable.idempotence": True, "on_delivery": exit_on_error} | dict(config))


def connect_transactional(transactional_id):
    """Returns a producer that is ready to begin a transaction."""
    producer = Producer(SERVERS | {"transactional.id": transactional_id})
    producer.init_transactions()
    return producer


def exit_on_error(error, _record):
    if error:
        os.write(2, f"delivery failed: {error}\n".encode())
        os._exit(1)


def batches(consumer, size=4):
    """Yields lists of at most `size` records, without end."""
    while True:
        if records := [record for record in consumer.consume(size, 0.05) if not record.error()]:
            yield records


def forward(producer, record):
    """Sends the output for an input record, without waiting for the acknowledgement."""
    producer.produce("out", b"done " + record.value(), record.key())
