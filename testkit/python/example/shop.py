"""The service under test. `Checkout` stores orders, `Billing` charges for them, and `Shipping` ships them."""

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


class Shipping(Worker):
    """Writes a shipment for each order, in a transaction. `name` is its group id and its transactional id."""

    def __init__(self, config, orders, shipments, name):
        self.config, self.orders, self.shipments, self.name = config, orders, shipments, name
        self.connect()

    def connect(self):
        self.producer = Producer(self.config | {"transactional.id": self.name})
        self.producer.init_transactions(30)
        settings = {"group.id": self.name, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        self.consumer = Consumer(self.config | settings)
        self.consumer.subscribe([self.orders])

    def step(self):
        if (message := self.consumer.poll(0.1)) is None or message.error():
            return
        offsets = self.consumer.position(self.consumer.assignment())
        try:
            self.producer.begin_transaction()
            self.producer.produce(self.shipments, message.value())
            self.producer.send_offsets_to_transaction(offsets, self.consumer.consumer_group_metadata(), 30)
            self.producer.commit_transaction(30)
        except KafkaException as error:
            log.warning("the transaction failed, so shipping resumes at its committed offsets: %s", error)
            self.close()
            self.connect()

    def close(self):
        self.consumer.close()
