"""`gregor broker` grows and shrinks a cluster that serves, and continues after an interruption."""

import collections
import json
import signal
import subprocess

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from processes import LocalCluster, run

pytestmark = pytest.mark.drain
#: A throttle under which a partition of `fill` takes most of a minute: one fetch for each window of the quota.
CRAWL = ["--throttle", "1KB", "--execute"]


class Operator:
    """Runs `gregor broker`, and observes the cluster with librdkafka."""

    def __init__(self, gregor, bootstrap):
        self.gregor, self.bootstrap = gregor, bootstrap
        self.admin = AdminClient({"bootstrap.servers": bootstrap})

    def command(self, *arguments):
        noun = "reassignment" if arguments[0] == "cancel" else "broker"
        # Some topics have fewer replicas than the cluster's min.insync.replicas.
        consent = ["--interrupt-writes"] if "--execute" in arguments else []
        return [str(word) for word in (self.gregor, noun, "-b", self.bootstrap, *arguments, *consent)]

    def json(self, *arguments):
        return json.loads(run(*self.command(*arguments, "-o", "json"), timeout=300))

    def error(self, *arguments):
        result = subprocess.run(self.command(*arguments), capture_output=True, text=True, timeout=120)
        assert result.returncode == 1, result
        return result.stderr

    def start(self, *arguments, until="in progress"):
        """Starts a command, and returns it when it has printed a text."""
        process = subprocess.Popen(self.command(*arguments), stderr=subprocess.PIPE, text=True)
        self.await_line(process, until)
        return process

    @staticmethod
    def await_line(process, text):
        for line in process.stderr:
            print(line, end="")
            if text in line:
                return
        pytest.fail(f"the command ended without '{text}'")

    def create(self, name, replicas, **config):
        topic = NewTopic(name, len(replicas), replica_assignment=replicas, config=config)
        self.admin.create_topics([topic])[name].result()

    def fill(self, name, partitions):
        """Writes 4 MB to each partition."""
        producer = Producer({"bootstrap.servers": self.bootstrap})
        for index in range(40 * partitions):
            producer.produce(name, bytes(100_000), partition=index % partitions)
        assert producer.flush(60) == 0

    def partitions(self):
        topics = self.admin.list_topics(timeout=60).topics
        return {(name, index): it for name, topic in topics.items() for index, it in topic.partitions.items()}

    def assert_even(self, brokers):
        partitions = self.partitions().values()
        replicas = collections.Counter(broker for partition in partitions for broker in partition.replicas)
        leaders = collections.Counter(partition.leader for partition in partitions)
        for counts in replicas, leaders:
            assert sorted(counts) == brokers
            assert max(counts.values()) - min(counts.values()) <= 1, counts

    def throttles(self, topics, brokers):
        """Returns the throttle settings of these topics and brokers."""
        found = {}
        # librdkafka forgets a broker that was down, and would wait for it without asking for new metadata.
        self.admin.list_topics(timeout=60)
        for kind, names in ("topic", topics), ("broker", brokers):
            for name in names:
                [future] = self.admin.describe_configs([ConfigResource(kind, str(name))]).values()
                own = (it for it in future.result().values() if "throttled" in it.name and not it.is_default)
                found |= {(name, entry.name): entry.value for entry in own}
        return found

    def set_on_broker(self, broker, key, value):
        entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource("broker", str(broker), incremental_configs=[entry])
        self.admin.incremental_alter_configs([resource])[resource].result()


@pytest.fixture
def operator(gregor, cluster):
    return Operator(gregor, cluster.bootstrap)


def test_three_brokers_grow_to_five_and_drain_to_three_under_verify(gregor, cluster, operator):
    operator.create("pairs", [[1 + index % 3, 1 + (index + 1) % 3] for index in range(12)])
    operator.create("singles", [[1 + index % 3] for index in range(9)])
    with Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "billing"}) as consumer:
        consumer.subscribe(["pairs"])
        while not consumer.assignment():
            consumer.poll(0.1)
    cluster.control("add")
    cluster.control("add")
    verify = [gregor, "verify", "-b", cluster.bootstrap, "--topic", "checked", "--keep", "-r", "3", "--rate", "500"]
    with subprocess.Popen([*verify, "--for", "150s", "-o", "json"], stdout=subprocess.PIPE) as verifying:
        run(gregor, "consume", "-b", cluster.bootstrap, "checked", "--wait", "60s", "--from-beginning", "-n", 1)
        before = {key: partition.replicas for key, partition in operator.partitions().items()}
        preview = operator.json("rebalance")
        assert {key: partition.replicas for key, partition in operator.partitions().items()} == before

        grown = operator.json("rebalance", "--throttle", "10MB", "--concurrency", 30, "--execute")
        assert grown["brokers"] == preview["brokers"]
        assert "__consumer_offsets" in {move["topic"] for move in grown["moves"]}
        operator.assert_even([1, 2, 3, 4, 5])
        assert operator.json("rebalance")["moves"] == []

        assert "replication factor of 3" in operator.error("drain", 3, 4, 5, "--execute")
        assert "drain 4` first" in operator.error("unregister", 4)
        drained = operator.json("drain", 4, 5, "--concurrency", 30, "--execute")
        assert all(set(move["from"]) - set(move["to"]) in ({4}, {5}, {4, 5}) for move in drained["moves"])
        operator.assert_even([1, 2, 3])
        assert verifying.poll() is None, "the verification ended before the moves"
        assert "is running" in operator.error("unregister", 4)
        cluster.control("stop", 4, 5)
        report = json.load(verifying.stdout)
    print(report)
    assert (verifying.returncode, report["lost"], report["rejected"]) == (0, 0, 0)
    assert {key: len(it.replicas) for key, it in operator.partitions().items()} == {
        key: len(replicas) for key, replicas in before.items()
    }
    assert operator.json("unregister", 4, 5) == [{"broker": 4}, {"broker": 5}]


def test_drain_continues_after_signals_and_keeps_settings_of_user(operator):
    operator.create("orders", [[3, 1]] * 3, **{"leader.replication.throttled.replicas": "0:3,7:1"})
    operator.create("doomed", [[3, 2]] * 2, **{"follower.replication.throttled.replicas": "*"})
    operator.set_on_broker(1, "leader.replication.throttled.rate", "900000000")
    operator.fill("orders", 3)
    operator.fill("doomed", 2)
    settings = operator.throttles(["orders", "doomed"], [1, 2, 3])
    assert len(settings) == 3

    with operator.start("drain", 3, *CRAWL, "--concurrency", 1) as drain:
        drain.send_signal(signal.SIGINT)
        assert "continues with 2 reassignments, throttled" in drain.stderr.read()
    assert drain.returncode == 130
    assert len(operator.json("cancel")["cancelled"]) == 2
    assert operator.throttles(["orders", "doomed"], [1, 2, 3]) == settings

    with operator.start("drain", 3, *CRAWL) as drain:
        drain.kill()
    assert operator.json("drain", 3)["already_in_progress"] == 5
    with operator.start("drain", 3, "--execute", until="keeping the throttle of an interrupted run") as drain:
        operator.await_line(drain, "0 of 5 partitions done")
        drain.kill()

    operator.json("drain", 3, "--throttle", "none", "--execute")
    assert {tuple(sorted(partition.replicas)) for partition in operator.partitions().values()} == {(1, 2)}
    assert operator.throttles(["orders", "doomed"], [1, 2, 3]) == settings


def test_throttle_none_lifts_rate_of_killed_run_before_moves_end(cluster, operator):
    operator.create("orders", [[3]], **{"follower.replication.throttled.replicas": "*"})
    operator.fill("orders", 1)
    with operator.start("drain", 3, *CRAWL) as drain:
        drain.kill()
    # Without its source, the reassignment cannot end.
    cluster.control("kill", 3)
    with operator.start("drain", 3, "--throttle", "none", "--execute", until="without broker 3") as drain:
        found = operator.throttles(["orders"], [1, 2])
        drain.kill()
    assert found == {("orders", "follower.replication.throttled.replicas"): "*"}


def test_drain_covers_topics_that_change_meanwhile(operator):
    operator.create("doomed", [[3]] * 4)
    operator.fill("doomed", 4)
    with operator.start("drain", 3, *CRAWL, "--concurrency", 1) as drain:
        operator.create("late", [[3, 1]])
        operator.admin.delete_topics(["doomed"])["doomed"].result()
        print(drain.stderr.read())
    assert drain.returncode == 0
    assert {key: sorted(it.replicas) for key, it in operator.partitions().items()} == {("late", 0): [1, 2]}
    assert operator.throttles(["late"], [1, 2, 3]) == {}


def test_drain_replaces_dead_broker_that_reassignments_wait_for(cluster, operator):
    operator.create("orders", [[1, 2], [2, 3], [3, 1]] * 2)
    operator.fill("orders", 6)
    cluster.control("add")
    operator.create("lonely", [[4]])
    with operator.start("rebalance", *CRAWL) as rebalance:
        cluster.control("kill", 4)
        operator.await_line(rebalance, "cannot move without broker 4")
        rebalance.kill()
    assert "broker 4 is down" in operator.error("rebalance")

    assert "lonely-0 has no leader" in operator.error("drain", 4, "--throttle", "none", "--execute")
    assert [key for key, partition in operator.partitions().items() if 4 in partition.replicas] == [("lonely", 0)]
    assert operator.throttles(["orders"], [1, 2, 3]) == {}


def test_cancel_keeps_replication_factor_after_drain_replaced_reassignment(cluster, operator):
    operator.create("orders", [[1]] * 2)
    operator.fill("orders", 2)
    with operator.start("drain", 1, *CRAWL) as drain:
        drain.kill()
    with operator.start("drain", 1, 3, *CRAWL) as drain:
        drain.kill()
    assert len(operator.json("cancel")["cancelled"]) == 2
    assert [(it["broker"], it["replicas"]) for it in operator.json("rebalance")["brokers"]] == [(1, 2), (2, 0), (3, 0)]


def test_rate_left_on_dead_broker_does_not_throttle_next_run(cluster, operator):
    operator.create("orders", [[1, 3]])
    operator.fill("orders", 1)
    with operator.start("drain", 3, *CRAWL) as drain:
        drain.kill()
    cluster.control("stop", 3)
    operator.json("cancel")
    cluster.control("heal")
    assert operator.throttles(["orders"], [3])
    result = subprocess.run(operator.command("drain", 3, "--execute"), capture_output=True, text=True, timeout=120)
    assert result.returncode == 0 and "keeping the throttle" not in result.stderr, result
    assert operator.throttles(["orders"], [1, 2, 3]) == {}


def test_dead_broker_is_not_reported_empty_when_acls_hide_topic(gregor, work, port):
    cluster = LocalCluster(gregor, work / "cluster", port)
    cluster.control("start", "-n", 3, "--base-port", port, "--sasl", "plain")

    def run_with(file, *arguments):
        [credentials] = cluster.directory.glob(f"**/{file}.properties")
        command = [gregor, *arguments, "-b", cluster.addresses[0], "--command-config", credentials]
        return subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=120)

    assert run_with("client", "topic", "create", "hidden", "-p", 3, "-r", 2).returncode == 0
    assert run_with("client", "acl", "create", "alice", "all", "cluster").returncode == 0
    cluster.control("stop", 3)
    for arguments in ["drain", 3, "--execute"], ["unregister", 3]:
        result = run_with("alice", "broker", *arguments)
        assert result.returncode == 1 and "may have a replica of hidden-" in result.stderr, result
