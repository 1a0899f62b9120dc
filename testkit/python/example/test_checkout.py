"""A test that has moved from Testcontainers."""

import pytest

from shop import Checkout


@pytest.fixture(scope="session")
def config(gregor_cluster):
    return gregor_cluster.client_config()


def test_order_is_confirmed(config):
    with Checkout(config, "orders") as checkout:
        checkout.place("first").result(30)
