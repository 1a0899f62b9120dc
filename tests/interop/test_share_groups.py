"""The share consumers of Java, librdkafka and franz-go, and Kafka's tools for share groups, against three nodes."""

import base64
import contextlib
import json
import os
import re
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

import confluent_kafka as kafka
import pytest
from confluent_kafka.admin import AdminClient

from differential.cluster import Connection
from processes import run

pytestmark = pytest.mark.share_groups
HERE = Path(__file__).resolve().parent
GROUP, TOPIC, DEAD_LETTERS = "workers", "jobs", "dlq.jobs"
PARTITIONS, DELIVERY_LIMIT = 3, 5
#: What the workers do with a record depends on the start of its value.
KINDS = 37 * ["good"] + ["flaky", "invalid", "poison"]
#: The key of gregor's own record in `__consumer_offsets`, which Kafka's tools skip.
LAST_STATE_EPOCH = (10_000).to_bytes(2).decode()
FRANZ_GO_TESTS = [
    "TestConsumeRegexShareSkipsInternal",
    "TestShareGroup",
    "TestShareGroupAckOnClose",
    "TestShareGroupETL",
    "TestShareGroupOffsetsAdmin",
]


class Queue:
    """A topic, a share group that reads it from the start, the group's dead-letter topic, and its workers."""

    def __init__(self, cluster, work):
        self.cluster, self.log = cluster, work / "workers.log"
        self.produced, self.workers = [], []
        self.producer = kafka.Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
        for topic in TOPIC, DEAD_LETTERS:
            cluster.create_topic(topic, PARTITIONS)
        self.gregor("config", "set", "--topic", DEAD_LETTERS, "errors.deadletterqueue.group.enable=true")
        dead_letters = (
            f"errors.deadletterqueue.topic.name={DEAD_LETTERS}",
            "errors.deadletterqueue.copy.record.enable=true",
        )
        self.gregor("config", "set", "--group", GROUP, "share.auto.offset.reset=earliest", *dead_letters)

    def gregor(self, *arguments):
        return run(self.cluster.gregor, *arguments, "-b", self.cluster.bootstrap)

    def tool(self, name, *arguments):
        return run(HERE / "kafka/tool", name, "--bootstrap-server", self.cluster.bootstrap, *arguments)

    def produce(self, count):
        values = [f"{KINDS[n % len(KINDS)]}-{n}" for n in range(len(self.produced), len(self.produced) + count)]
        for value in values:
            self.producer.produce(TOPIC, value, partition=partition_of(value))
        self.produced += values
        return values

    def start_worker(self, *command):
        with self.log.open("a") as log:
            self.workers.append(subprocess.Popen([*command, self.cluster.bootstrap, GROUP, TOPIC], stdout=log))

    def events(self):
        """Returns the event, the value and the delivery count of each line of the workers, in the order of writing."""
        return re.findall(r"^(delivered|accepted|confirmed) (\S+) (\d+)\n", self.log.read_text(), re.MULTILINE)

    def values(self, wanted):
        return {value for event, value, _ in self.events() if event == wanted}

    def dead_letters(self):
        return self.gregor("consume", DEAD_LETTERS, "--from-beginning", "--exit").split()

    def call(self, node, api, version, **body):
        with contextlib.closing(Connection(int(self.cluster.addresses[node - 1].split(":")[1]))) as connection:
            return connection.call(api, version, **body)

    def coordinator(self, key_type=0, key=GROUP):
        [found] = self.call(1, "FindCoordinator", 6, KeyType=key_type, CoordinatorKeys=[key])["Coordinators"]
        assert found["ErrorCode"] == 0, found
        return found["NodeId"]

    def topic(self):
        return self.call(1, "Metadata", 12, Topics=[{"Name": TOPIC}])["Topics"][0]

    def leader(self):
        return self.topic()["Partitions"][0]["LeaderId"]

    def share_coordinator(self):
        topic_id = base64.urlsafe_b64encode(self.topic()["TopicId"].bytes).decode().rstrip("=")
        return self.coordinator(2, f"{GROUP}:{topic_id}:0")

    def lags(self):
        wanted = [{"GroupId": GROUP, "Topics": None}]
        [group] = self.call(self.coordinator(), "DescribeShareGroupOffsets", 1, Groups=wanted)["Groups"]
        return [it["Lag"] for topic in group["Topics"] for it in topic["Partitions"]]

    def wait_until(self, what, condition, load=0):
        """Produces `load` records before each look at the condition."""
        deadline = time.monotonic() + 180
        while not condition():
            assert time.monotonic() < deadline, f"gave up waiting until {what}"
            assert all(it.poll() is None for it in self.workers), "a worker has failed"
            self.produce(load)
            time.sleep(0.2)

    def await_progress(self):
        """Keeps producing until every partition has a confirmed accept of a new record."""
        first = len(self.produced)

        def partitions():
            return {partition_of(it) for it in self.values("confirmed").intersection(self.produced[first:])}

        self.wait_until("all partitions deliver", lambda: len(partitions()) == PARTITIONS, load=10)

    def drain(self):
        assert self.producer.flush(120) == 0
        self.wait_until("the lag is zero", lambda: self.lags() == PARTITIONS * [0])


def partition_of(value):
    return int(value.split("-")[1]) % PARTITIONS


def is_hopeless(value):
    return value.startswith(("invalid", "poison"))


@pytest.fixture
def queue(cluster, work):
    queue = Queue(cluster, work)
    yield queue
    # The producer would go on connecting to the ports of the next test.
    queue.producer.purge()
    del queue.producer


@pytest.fixture(params=["librdkafka", "java"])
def worker(request, require, downloads):
    """The command of a worker."""
    if request.param == "librdkafka":
        return sys.executable, HERE / "python/share_worker.py"
    require("java")
    options = "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dlog4j2.level=OFF"
    return "java", *options, "-cp", f"{downloads}/java:{downloads}/kafka/*", "ShareWorker"


def test_workers_get_each_record_as_often_as_they_release_it(queue, worker):
    for _ in range(2):
        queue.start_worker(*worker)
    queue.await_progress()
    queue.produce(400)
    queue.drain()
    deliveries = {"good": 1, "invalid": 1, "flaky": 2, "poison": DELIVERY_LIMIT}
    expected = [(it, count + 1) for it in queue.produced for count in range(deliveries[it.split("-")[0]])]
    assert sorted((it, int(count)) for event, it, count in queue.events() if event == "delivered") == sorted(expected)
    assert sorted(queue.dead_letters()) == sorted(filter(is_hopeless, queue.produced))


def test_records_are_accepted_or_dead_lettered_while_nodes_are_killed(queue, worker):
    for _ in range(2):
        queue.start_worker(*worker)
    queue.await_progress()
    for victim in queue.leader, queue.share_coordinator, queue.coordinator:
        node = victim()
        # The node dies while the workers are in the middle of this backlog.
        backlog = queue.produce(3000)
        queue.wait_until("the backlog is begun", lambda: queue.values("confirmed").intersection(backlog))
        queue.cluster.control("kill", node)
        print(f"killed node {node}, the {victim.__name__}; {len(set(backlog) - queue.values('delivered'))} undelivered")
        queue.await_progress()
        queue.cluster.control("heal")
    queue.drain()

    confirmed, returned = set(), []
    for event, value, _ in queue.events():
        if event == "confirmed":
            confirmed.add(value)
        elif event == "delivered" and value in confirmed:
            returned.append(value)
    dead_letters = queue.dead_letters()
    print(len(queue.produced), "records,", len(dead_letters), "dead letters,", Counter(it[0] for it in queue.events()))
    assert returned == []
    # An accept may be stored although its confirmation is lost.
    assert queue.values("accepted").union(dead_letters) == set(queue.produced)
    assert confirmed.isdisjoint(dead_letters)
    assert max(int(count) for *_, count in queue.events()) == DELIVERY_LIMIT


def load_group_coordinators(cluster):
    """Describes a group in each of the 50 partitions of `__consumer_offsets`. Consecutive letters hash to consecutive ones."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    groups = [chr(ord("A") + index) for index in range(50)]
    deadline = time.monotonic() + 120
    while any(result.exception() for result in admin.describe_consumer_groups(groups).values()):
        assert time.monotonic() < deadline, "the group coordinators did not load"
        time.sleep(0.2)


def test_franz_go_passes_its_own_share_tests(cluster, require):
    require("go")
    # TestShareGroupOffsetsAdmin does not retry COORDINATOR_LOAD_IN_PROGRESS.
    load_group_coordinators(cluster)
    environment = os.environ | {"KGO_SEEDS": cluster.bootstrap, "KGO_TEST_RF": "3", "KGO_TEST_RECORDS": "50000"}
    command = "go", "test", "-C", HERE / "go", "-mod=readonly", "-vet=off", "-count=1", "-v"
    selected = "-run", f"^({'|'.join(FRANZ_GO_TESTS)})$", "github.com/twmb/franz-go/pkg/kgo"
    output = run(*command, *selected, env=environment, timeout=900)
    # The tests skip themselves if the broker lacks a version.
    assert "--- SKIP" not in output, output
    assert sorted(re.findall(r"^--- PASS: (\w+)", output, re.MULTILINE)) == FRANZ_GO_TESTS


def documents(text):
    """Parses JSON documents that follow each other without a separator."""
    while text := text.lstrip():
        document, end = json.JSONDecoder().raw_decode(text)
        yield document
        text = text[end:]


def test_kafka_tools_consume_and_manage_share_group(queue, require, check):
    def groups(*arguments):
        output = queue.tool("consumer.group.ShareGroupCommand", *arguments)
        return [row for line in output.splitlines() if (row := line.split()) and row[0] == GROUP]

    def stored(topic, formatter):
        raw = list(documents(queue.gregor("consume", topic, "--from-beginning", "--exit", "-o", "json")))
        records = []
        # Without --partition the tool joins a group, whose own records would count towards --max-messages.
        for partition, count in Counter(record["partition"] for record in raw).items():
            options = "--topic", topic, "--partition", partition, "--offset", "earliest", "--max-messages", count
            output = queue.tool("ConsoleConsumer", *options, "--formatter", f"org.apache.kafka.tools.consumer.{formatter}")
            records += documents(output)
        assert len(records) == sum(it["key"] != LAST_STATE_EPOCH for it in raw)
        return records

    require("java")
    group, topic = ("--group", GROUP), ("--topic", TOPIC)
    with check("kafka-console-share-consumer --reject"):
        values = sorted(queue.produce(30))
        output = queue.tool("consumer.ConsoleShareConsumer", *group, *topic, "--max-messages", 30, "--reject")
        assert sorted(output.split()) == values
        queue.drain()
        assert sorted(queue.dead_letters()) == values
    with check("kafka-share-groups --reset-offsets, --describe"):
        assert len(groups("--reset-offsets", *group, *topic, "--to-offset", 4, "--execute")) == PARTITIONS
        assert groups("--describe", *group) == [[GROUP, TOPIC, str(index), "4", "6"] for index in range(PARTITIONS)]
    with check("kafka-verifiable-share-consumer"):
        options = "--group-id", GROUP, "--max-messages", 18, "--acknowledgement-mode", "sync"
        events = documents(queue.tool("VerifiableShareConsumer", *topic, *options))
        assert sum(it["count"] for it in events if it["name"] == "offsets_acknowledged" and it["success"]) == 18
    with check("kafka-share-consumer-perf-test"):
        queue.produce(3000)
        output = queue.tool("ShareConsumerPerformance", *group, *topic, "--num-records", 3000, "--timeout", 60_000)
        assert "3000" in output.splitlines()[-1].split(", "), output
        queue.drain()
    with check("kafka-share-groups and kafka-groups with a member"):
        config = {"bootstrap.servers": queue.cluster.bootstrap, "group.id": GROUP, "client.id": "member"}
        with kafka.ShareConsumer(config) as member:
            member.subscribe([TOPIC])
            queue.produce(1)
            queue.wait_until("the member has a record", lambda: len(member.poll(1)))
            assert groups("--list", "--state") == [[GROUP, "Stable"]]
            assert groups("--describe", *group, "--state")[0][-2:] == ["Stable", "1"]
            assert groups("--describe", *group, "--members")[0][-3:] == ["member", "3", f"{TOPIC}:0,1,2"]
            assert queue.tool("GroupsCommand", "--list", "--share").split()[-3:] == [GROUP, "Share", "share"]
    with check("kafka-share-groups --delete-offsets, --delete"):
        groups("--delete-offsets", *group, *topic)
        assert queue.lags() == []
        groups("--delete", *group)
        assert groups("--list") == []
    with check("ShareGroupMessageFormatter"):
        records = stored("__consumer_offsets", "ShareGroupMessageFormatter")
        assert {it["key"]["type"] for it in records if it["value"]} == set(range(10, 16))
    with check("ShareGroupStateMessageFormatter"):
        records = stored("__share_group_state", "group.share.ShareGroupStateMessageFormatter")
        assert {(it["key"]["type"], it["key"]["data"]["groupId"]) for it in records} == {(0, GROUP), (1, GROUP)}
        *states, tombstone = (it["value"] for it in records if it["key"]["data"]["partition"] == 1)
        assert tombstone is None
        assert {4, 10, 1010} <= {it["data"]["startOffset"] for it in states}
        ranges = [batch for it in states for batch in it["data"]["stateBatches"]]
        assert ranges and all(it["deliveryCount"] == 1 for it in ranges)
