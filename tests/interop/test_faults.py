"""librdkafka and the Java client observe each fault of the control API as docs/testing-services.md promises."""

import re
import socket
import subprocess
import time
from pathlib import Path

import confluent_kafka as kafka
import gregor_testkit
import psutil
import pytest
from confluent_kafka.admin import AdminClient

pytestmark = pytest.mark.faults
REFERENCE = Path(__file__).resolve().parents[2] / "docs/testing-services.md"
#: The reference's table of errors: for each fault, what librdkafka and the Java client report.
PROMISED = {
    fault: {"librdkafka": librdkafka, "java": java}
    for fault, librdkafka, java in re.findall(r"^\| `([\w-]+)`[^|\n]*\| `(\w+)` \| `(\w+)` \|$", REFERENCE.read_text(), re.M)
}
IDEMPOTENT = ["enable.idempotence=true", "delivery.timeout.ms=60000"]
NO_RETRIES = ["enable.idempotence=false", "retries=0"]
#: The broker gives up on replication before the client gives up on the broker.
IMPATIENT = [*NO_RETRIES, "request.timeout.ms=2000", "delivery.timeout.ms=4000"]
EFFECTS = {"error": {"error": "NOT_ENOUGH_REPLICAS"}, "drop": {"action": "drop"}, "close": {"action": "close"}}


class Librdkafka:
    """One producer and one consumer. Calling it with a method's name returns "ok", a value, or the name of an error."""

    name = "librdkafka"
    _producer = _consumer = None

    def __call__(self, method, *arguments):
        try:
            return getattr(self, method)(*arguments) or "ok"
        except kafka.KafkaException as error:
            return error.args[0].name()

    def producer(self, *config):
        self._producer = kafka.Producer(dict(pair.split("=") for pair in config))

    def send(self, topic, partition, value):
        self._errors = errors = []
        self._producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))

    def delivery(self):
        self._producer.flush()
        [error] = self._errors
        if error is not None:
            raise kafka.KafkaException(error)

    def progress(self):
        return "pending" if self._producer.flush(0) else "done"

    def begin(self):
        self._producer.init_transactions(60)
        self._producer.begin_transaction()

    def commit_transaction(self):
        self._producer.commit_transaction(60)

    def consumer(self, *config):
        self._consumer = kafka.Consumer(dict(pair.split("=") for pair in config))

    def subscribe(self, topic):
        self._consumer.subscribe([topic])

    def assign(self, topic, partition):
        self._consumer.assign([kafka.TopicPartition(topic, partition)])

    def receive(self):
        if (message := self._consumer.poll(60)) is None:
            return "nothing"
        if message.error():
            raise kafka.KafkaException(message.error())
        self._last = message
        return message.value().decode()

    def commit(self):
        self._consumer.commit(self._last, asynchronous=False)

    def close(self):
        if self._producer is not None:
            self._producer.purge()
        if self._consumer is not None:
            self._consumer.close()
        self._producer = self._consumer = None


class Java:
    """The same methods, in the one JVM of java/FaultClient.java."""

    name = "java"

    def __init__(self, process):
        self.process = process

    def __call__(self, *words):
        print(*words, file=self.process.stdin, flush=True)
        return self.process.stdout.readline().strip()


@pytest.fixture(scope="module", params=["librdkafka", "java"])
def client(request, require, downloads):
    if request.param == "librdkafka":
        yield Librdkafka()
        return
    require("java")
    options = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dlog4j2.level=OFF"]
    command = ["java", *options, "-cp", f"{downloads}/java:{downloads}/kafka/*", "FaultClient"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Java(process)
        process.kill()


@pytest.fixture(scope="module")
def shared_cluster(gregor):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GREGOR", str(gregor))
        patch.delenv("GREGOR_HTTP", raising=False)
        cluster = gregor_testkit.start(properties={"broker.session.timeout.ms": 6000})
    with cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster, client):
    try:
        with shared_cluster.test():
            yield shared_cluster
    finally:
        client("close")


class Topic:
    """A fresh topic with three partitions, which the client under test writes and reads."""

    def __init__(self, cluster, client):
        self.cluster, self.client = cluster, client
        self.name = cluster.topic("orders", partitions=3, replication_factor=3, configs={"min.insync.replicas": 2})
        self.leader = f"leader of {self.name}-0"
        self.bootstrap = f"bootstrap.servers={cluster.bootstrap_servers}"

    def connect(self, *config):
        """Starts the producer. Its first record opens the connection to the leader."""
        assert self.client("producer", self.bootstrap, *config) == "ok"
        assert self.write("first") == "ok"

    def send(self, value, partition=0):
        assert self.client("send", self.name, partition, value) == "ok"

    def write(self, value, partition=0):
        self.send(value, partition)
        return self.client("delivery")

    def join(self, protocol="classic"):
        """Starts the consumer in a new group, and returns the group."""
        group = self.cluster.group("billing")
        config = [f"group.id={group}", f"group.protocol={protocol}", "auto.offset.reset=earliest"]
        assert self.client("consumer", self.bootstrap, "enable.auto.commit=false", *config) == "ok"
        assert self.client("subscribe", self.name) == "ok"
        return group

    def values(self):
        """Returns the committed values of partition 0, as another client reads them."""
        config = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True}
        with kafka.Consumer(self.cluster.client_config() | config | {"fetch.wait.max.ms": 10}) as consumer:
            consumer.assign([kafka.TopicPartition(self.name, 0, kafka.OFFSET_BEGINNING)])
            values = []
            while not (message := consumer.poll(60)).error():
                values.append(message.value().decode())
            assert message.error().code() == kafka.KafkaError._PARTITION_EOF
            return values


@pytest.fixture
def topic(cluster, client):
    return Topic(cluster, client)


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize("effect", EFFECTS)
def test_produce_fails_and_writes_only_if_fault_is_after(cluster, client, topic, effect, when):
    topic.connect(*IMPATIENT)
    fault = cluster.fault("Produce", topic=topic.name, when=when, **EFFECTS[effect])
    assert topic.write("second") == PROMISED[effect][client.name]
    assert fault.fired() == 1
    assert [request.fault for request in cluster.requests("Produce", topic=topic.name)] == [None, fault.id]
    assert topic.values() == (["first"] if when == "before" else ["first", "second"])


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize("effect", EFFECTS)
def test_idempotent_producer_retries_and_writes_once(cluster, client, topic, effect, when):
    topic.connect(*IDEMPOTENT)
    fault = cluster.fault("Produce", topic=topic.name, when=when, **EFFECTS[effect])
    topic.send("second")
    fault.wait()
    fault.remove()
    assert client("delivery") == "ok"
    assert len(cluster.requests("Produce", topic=topic.name)) == 3
    assert topic.values() == ["first", "second"]


@pytest.mark.parametrize("when", ["before", "after"])
def test_delay_holds_request_or_response_until_its_end_or_heal(cluster, client, topic, when):
    topic.connect(*NO_RETRIES)
    cluster.fault("Produce", topic=topic.name, action="delay", ms=500, when=when)
    start = time.monotonic()
    assert topic.write("second") == "ok"
    assert time.monotonic() - start >= 0.5

    fault = cluster.fault("Produce", topic=topic.name, action="delay", ms=3_600_000, when=when)
    topic.send("third")
    fault.wait()
    assert topic.values() == ["first", "second"] + (["third"] if when == "after" else [])
    assert client("progress") == "pending"
    cluster.heal()
    assert client("delivery") == "ok"
    assert topic.values() == ["first", "second", "third"]


def test_fault_fires_only_for_its_partition_and_count(cluster, client, topic):
    topic.connect(*NO_RETRIES)
    cluster.fault("Produce", topic=topic.name, partition=1, skip=1, times=2, **EFFECTS["error"])
    error = PROMISED["error"][client.name]
    results = [topic.write("value", partition) for partition in (1, 0, 1, 2, 1, 1)]
    assert results == ["ok", "ok", error, "ok", error, "ok"]


@pytest.mark.parametrize("effect", [{"error": "NOT_LEADER_OR_FOLLOWER"}, {"action": "close"}], ids=["error", "close"])
def test_consumer_retries_failed_fetch(cluster, client, topic, effect):
    topic.connect(*IDEMPOTENT)
    fault = cluster.fault("Fetch", topic=topic.name, partition=0, times=2, **effect)
    topic.join()
    assert client("receive") == "first"
    assert fault.fired() == 2


@pytest.mark.parametrize("when", ["before", "after"])
def test_commit_fails_and_takes_effect_only_if_fault_is_after(cluster, client, topic, when):
    topic.connect(*IDEMPOTENT)
    group = topic.join()
    assert client("receive") == "first"
    cluster.fault("OffsetCommit", group=group, error="GROUP_AUTHORIZATION_FAILED", when=when)
    assert client("commit") in ("GROUP_AUTHORIZATION_FAILED", "GroupAuthorizationException")
    with kafka.Consumer(cluster.client_config() | {"group.id": group}) as consumer:
        [committed] = consumer.committed([kafka.TopicPartition(topic.name, 0)], timeout=60)
    assert committed.offset == (kafka.OFFSET_INVALID if when == "before" else 1)


def test_kill_fails_request_in_flight_and_refuses_connections(cluster, client, topic):
    topic.connect(*NO_RETRIES)
    fault = cluster.fault("Produce", topic=topic.name, action="delay", ms=3_600_000)
    topic.send("second")
    fault.wait()
    [leader] = cluster.kill(topic.leader)
    assert client("delivery") == PROMISED["kill"][client.name]
    [node] = [node for node in cluster.nodes() if node.id == leader]
    assert node.state == "down"
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", int(node.address.split(":")[-1])))


@pytest.mark.parametrize("fault", ["kill", "restart", "rolling_restart"])
def test_producer_and_consumer_move_to_new_leader(cluster, client, topic, fault):
    topic.connect(*IDEMPOTENT)
    topic.join()
    assert [client("receive"), client("commit")] == ["first", "ok"]
    before = {node.id: node.pid for node in cluster.nodes()}
    [leader] = getattr(cluster, fault)(topic.leader)
    assert topic.write("second") == "ok"
    assert client("receive") == "second"
    assert [node.id for node in cluster.nodes() if node.pid != before[node.id]] == [leader]


@pytest.mark.parametrize("fault", ["pause", "isolate"])
def test_write_times_out_and_leader_moves(cluster, client, topic, fault):
    topic.connect(*IMPATIENT)
    leader = getattr(cluster, fault)(topic.leader)
    assert topic.write("second") == PROMISED[fault][client.name]
    cluster.ready(topics=[topic.name])
    assert cluster.select(topic.leader) != leader
    cluster.heal()
    assert topic.values() == ["first"]


def test_isolated_leader_loses_write_with_acks_1(cluster, client, topic):
    topic.connect(*NO_RETRIES, "acks=1")
    topic.join()
    assert client("receive") == "first", "a record that a consumer gets is replicated"
    cluster.isolate(topic.leader)
    assert topic.write("second") == "ok"
    cluster.ready(topics=[topic.name])
    cluster.heal()
    assert topic.values() == ["first"]


def test_client_cut_times_out_and_leader_stays(cluster, client, topic):
    topic.connect(*IMPATIENT)
    leader = cluster.client_cut(topic.leader)
    assert topic.write("second") == PROMISED["client-cut"][client.name]
    cluster.ready(topics=[topic.name], in_sync=True)
    assert cluster.select(topic.leader) == leader
    cluster.heal()
    assert topic.write("third") == "ok"


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_expired_member_cannot_commit_and_gets_record_again(cluster, client, topic, protocol):
    topic.connect(*IDEMPOTENT)
    group = topic.join(protocol)
    assert client("receive") == "first"
    assert len(cluster.expire(group)) == 1
    assert client("commit") == PROMISED["expire"][client.name]
    assert [client("receive"), client("commit")] == ["first", "ok"]
    cluster.ready(topics=[topic.name], groups=[group], lag=0)


def test_aborted_transaction_cannot_commit_and_stays_invisible(cluster, client, topic):
    transactional_id = cluster.group("checkout")
    config = [topic.bootstrap, f"transactional.id={transactional_id}"]
    assert [client("producer", *config), client("begin"), topic.write("aborted")] == ["ok"] * 3
    cluster.abort(transactional_id)
    assert client("commit_transaction") == PROMISED["abort"][client.name]
    client("close")
    assert [client("producer", *config), client("begin"), topic.write("kept")] == ["ok"] * 3
    assert client("commit_transaction") == "ok"
    group = ["group.id=" + cluster.group("billing"), "auto.offset.reset=earliest", "isolation.level=read_committed"]
    assert [client("consumer", topic.bootstrap, *group), client("subscribe", topic.name)] == ["ok"] * 2
    assert client("receive") == "kept"


def test_heal_leaves_nothing_behind(cluster, client, topic):
    topic.connect(*IDEMPOTENT)
    supervisor = psutil.Process(cluster.nodes()[0].pid).parent()
    drop = cluster.fault("Produce", action="drop", times=-1)
    topic.send("second")
    drop.wait()
    close = cluster.fault("Metadata", action="close", times=-1)
    faults = [drop, close, cluster.fault("Fetch", error="CORRUPT_MESSAGE")]
    cluster.kill(1)
    cluster.pause(2)
    cluster.isolate(3)
    cluster.client_cut("2,3")

    cluster.heal()

    fired = [fault.fired() for fault in faults]
    assert [node.state for node in cluster.nodes()] == ["running"] * 3
    children = [child for child in supervisor.children() if "watchdog" not in child.cmdline()]
    assert {child.pid for child in children} == {node.pid for node in cluster.nodes()}
    assert all(child.status() != psutil.STATUS_STOPPED for child in children)
    for node in cluster.nodes():
        admin = AdminClient({"bootstrap.servers": node.address})
        partitions = admin.list_topics(topic.name, 60).topics[topic.name].partitions
        assert [sorted(partition.isrs) for partition in partitions.values()] == [[1, 2, 3]] * 3
    assert client("delivery") == "ok"
    client("close")
    topic.connect(*NO_RETRIES)
    assert [topic.write("value", partition) for partition in (1, 2)] == ["ok", "ok"]
    assert topic.values() == ["first", "second", "first"]
    assert [fault.remove() for fault in faults] == fired
