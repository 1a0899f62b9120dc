import gregor_testkit
import pytest


@pytest.fixture(scope="session")
def gregor_cluster():
    """Replaces the default cluster with one that fences a silent broker after 3 seconds."""
    properties = {"broker.session.timeout.ms": 3000, "broker.heartbeat.interval.ms": 500}
    with gregor_testkit.start(nodes=3, properties=properties) as cluster:
        yield cluster
