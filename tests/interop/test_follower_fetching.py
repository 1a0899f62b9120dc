"""Consumers with `client.rack` read from the follower in their rack (KIP-392), and lose nothing when it goes away."""

import contextlib
import json
import re
import time
import urllib.request
from pathlib import Path

import confluent_kafka as kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from processes import LocalCluster, run
from test_faults import client  # noqa: F401 (a fixture)

pytestmark = pytest.mark.follower_fetching
KAFKA_TOOL = Path(__file__).resolve().parent / "kafka/tool"
SELECTOR = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"
#: Nodes 1, 2 and 3 are in racks a, b and c.
LEADER, FOLLOWER = 1, 2
#: A local node serves its metrics this far above its client port.
HTTP_OFFSET = 552


class Orders:
    """A topic with one partition on the leader and the follower, and a producer that writes 0, 1, 2 and so on."""

    def __init__(self, cluster, port):
        self.cluster, self.port, self.written = cluster, port, 0
        self.admin = AdminClient({"bootstrap.servers": cluster.addresses[0]})
        topic = NewTopic("orders", 1, replica_assignment=[[LEADER, FOLLOWER]], config={"min.insync.replicas": "1"})
        self.admin.create_topics([topic])["orders"].result(60)
        self.producer = kafka.Producer({"bootstrap.servers": cluster.addresses[0], "enable.idempotence": True})

    def write(self, count):
        """Returns the values, once they are committed."""
        values = [str(number) for number in range(self.written, self.written + count)]
        self.written += count
        for value in values:
            self.producer.produce("orders", value)
        assert self.producer.flush(60) == 0
        return values

    def bytes_out(self, node):
        """Returns the bytes of the topic that a node has sent to consumers."""
        url = f"http://localhost:{self.port + 1000 * (node - 1) + HTTP_OFFSET}/metrics"
        with urllib.request.urlopen(url, timeout=30) as response:
            found = re.search(r'_bytesout_total\{topic="orders"\} (\d+)', response.read().decode())
        return int(found[1]) if found else 0

    def await_isr(self, members):
        deadline = time.monotonic() + 60
        while set(self.admin.list_topics("orders", 30).topics["orders"].partitions[0].isrs) != members:
            assert time.monotonic() < deadline, f"the ISR did not become {members}"
            time.sleep(0.1)

    def reassign(self, replicas, work):
        plan, move = work / "plan.json", {"topic": "orders", "partition": 0, "replicas": replicas}
        plan.write_text(json.dumps({"version": 1, "partitions": [move]}))
        options = ["--bootstrap-server", self.cluster.bootstrap, "--reassignment-json-file", plan, "--execute"]
        run(KAFKA_TOOL, "reassign.ReassignPartitionsCommand", *options)
        self.await_isr(set(replicas))


@pytest.fixture
def orders(gregor, work, port):
    cluster = LocalCluster(gregor, work / "cluster", port)
    cluster.control("start", "-n", 3, "--racks", "a,b,c", "--base-port", port, "--override", SELECTOR)
    orders = Orders(cluster, port)
    yield orders
    # The clients would go on connecting to the ports of the next test.
    del orders.admin, orders.producer


@pytest.mark.parametrize("loss", ["kill", "reassignment"])
def test_consumer_reads_from_follower_until_it_is_gone(client, orders, work, require, loss):
    require("java")

    def assert_delivered(count):
        for value in orders.write(count):
            assert client("receive") == value

    backlog = orders.write(50)
    config = [f"bootstrap.servers={orders.cluster.bootstrap}", "group.id=billing", "auto.offset.reset=earliest"]
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(client, "close")
        assert client("consumer", *config, "enable.auto.commit=false", "client.rack=b") == "ok"
        # A member with a rack would rebalance when the racks of the replicas change (KIP-881).
        assert client("assign", "orders", 0) == "ok"
        assert [client("receive") for _ in backlog] == backlog
        assert_delivered(50)
        assert orders.bytes_out(LEADER) == 0 < orders.bytes_out(FOLLOWER)

        unread = orders.write(50)
        if loss == "kill":
            orders.cluster.control("kill", FOLLOWER)
        else:
            orders.reassign([LEADER, 3], work)
        assert [client("receive") for _ in unread] == unread
        assert_delivered(50)
        assert orders.bytes_out(LEADER) > 0


def test_gregor_consume_reads_from_follower(gregor, orders, work):
    values = orders.write(50)
    (work / "client.properties").write_text("client.rack=b\n")
    options = ["-b", orders.cluster.bootstrap, "--command-config", work / "client.properties"]
    assert run(gregor, "consume", "orders", "--from-beginning", "--exit", *options).split() == values
    assert orders.bytes_out(LEADER) == 0 < orders.bytes_out(FOLLOWER)
