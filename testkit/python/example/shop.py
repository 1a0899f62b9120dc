"""The service under test. `Checkout` writes orders to a topic, and `Billing` charges for each of them once."""

import logging
import threading
from concurrent.futures import Future

from confluent_kafka import Consumer, KafkaException, Producer

log = logging.getLogger(__name__)


class Worker:
    """Calls `step` in a thread for the duration of a `with` block."""

    def __enter__(self):
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.thread.join()

    def run(self):
        while not self.stopping.is_set():
            self.step()
        self.close()


class Checkout(Worker):
    def __init__(self, config, topic):
        self.topic = topic
        self.producer = Producer(config | {"acks": "all", "enable.idempotence": True})

    def place(self, order):
        """Returns a future that completes when the order is stored."""
        stored = Future()

        def on_delivery(error, _):
            if error:
                stored.set_exception(KafkaException(error))
            else:
                stored.set_result(None)

        self.producer.produce(self.topic, order, on_delivery=on_delivery)
        return stored

    def step(self):
        self.producer.poll(0.1)

    def close(self):
        self.producer.flush(10)
        self.producer.close()


class Billing(Worker):
    def __init__(self, config, topic, group, charge):
        self.charge = charge
        # A real service keeps these in its database.
        self.charged = set()
        settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        self.consumer = Consumer(config | settings)
        self.consumer.subscribe([topic])

    def step(self):
        if (message := self.consumer.poll(0.1)) is None:
            return
        if message.error():
            log.warning("fetch failed: %s", message.error())
            return
        order = message.value().decode()
        if order not in self.charged:
            self.charge(order)
            self.charged.add(order)
        try:
            self.consumer.commit(message, asynchronous=False)
        except KafkaException as error:
            log.warning("commit failed, so order %s may arrive again: %s", order, error)

    def close(self):
        self.consumer.close()
