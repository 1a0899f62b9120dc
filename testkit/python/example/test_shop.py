import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from shop import Billing, Checkout, Shipping


@pytest.fixture
def orders(gregor):
    return gregor.topic("orders", partitions=1, replication_factor=3)


@pytest.fixture
def checkout(gregor, orders):
    with Checkout(gregor.client_config(), orders) as checkout:
        yield checkout


def test_order_survives_when_leader_dies(gregor, orders, checkout):
    checkout.place("first").result(30)

    leader = gregor.isolate(f"leader of {orders}-0")
    stored = checkout.place("second")  # The leader cannot replicate it.
    gregor.ready(topics=[orders])  # Another broker has taken over.
    gregor.kill(leader)

    stored.result(30)
    assert read(gregor, orders) == ["first", "second"], "a confirmed order is lost"


def test_order_is_stored_once_when_response_is_lost(gregor, orders, checkout):
    gregor.fault("Produce", topic=orders, action="close", when="after")

    checkout.place("first").result(30)

    assert read(gregor, orders) == ["first"], "an order is stored twice"


def test_order_is_charged_once_when_member_is_expired(gregor, orders, checkout):
    group = gregor.group("billing")
    charges = []

    def charge(order):
        charges.append(order)
        if len(charges) == 1:
            gregor.expire(group)  # As if the payment took longer than the session timeout.

    with Billing(gregor.client_config(), orders, group, charge):
        checkout.place("first").result(30)
        gregor.ready(topics=[orders], groups=[group], lag=0)

    assert "UNKNOWN_MEMBER_ID" in gregor.requests("OffsetCommit", group=group)[0].errors
    assert charges == ["first"], "an order is charged twice"


def test_order_is_shipped_once_when_transaction_fails(gregor, orders, checkout):
    shipments, name = gregor.topic("shipments", partitions=1), gregor.group("shipping")
    gregor.fault("EndTxn", transactional_id=name, error="PRODUCER_FENCED")

    with Shipping(gregor.client_config(), orders, shipments, name):
        checkout.place("first").result(30)
        gregor.ready(topics=[orders], groups=[name], lag=0)
        assert read(gregor, shipments) == ["first"], "an order is not shipped exactly once"

    commits = gregor.requests("EndTxn", transactional_id=name)
    assert commits[0].errors == ["PRODUCER_FENCED"] and commits[-1].errors == []


def read(gregor, topic):
    """Returns the committed values in partition 0, once its transactions have ended."""
    settings = {"group.id": gregor.group("reader"), "enable.auto.commit": False, "enable.partition.eof": True}
    with Consumer(gregor.client_config() | settings | {"fetch.wait.max.ms": 10}) as consumer:
        partition = TopicPartition(topic, 0, OFFSET_BEGINNING)
        consumer.assign([partition])
        values = []
        while (message := consumer.poll(30)) is not None:
            if not message.error():
                values.append(message.value().decode())
                continue
            assert message.error().code() == KafkaError._PARTITION_EOF
            if message.offset() >= consumer.get_watermark_offsets(partition, cached=True)[1]:
                return values
        pytest.fail(f"{topic} was not read to its end")
