"""`gregor mirror` from Apache Kafka to a cluster of three nodes. docs/migrating.md has the procedures."""

import collections
import contextlib
import itertools
import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from processes import run

pytestmark = pytest.mark.mirror

HERE = Path(__file__).resolve().parent
KAFKA_SETTINGS = "log.cleaner.backoff.ms=500\nlog.initial.task.delay.ms=0\noffsets.topic.num.partitions=1\n"
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "500", "min.cleanable.dirty.ratio": "0.01"}
Record = collections.namedtuple("Record", "key value headers timestamp")


def wait_until(what, condition, seconds=120):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"waited {seconds} s until {what}"
        time.sleep(0.5)


def read(bootstrap, topic, isolation="read_committed"):
    """Returns the records of a topic by partition and offset. A topic that does not exist has none."""
    config = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True}
    # Only an empty response counts as the end, and a long wait would never give one while the topic is written.
    config["fetch.wait.max.ms"] = 5
    records = {}
    with contextlib.closing(Consumer({"bootstrap.servers": bootstrap, "isolation.level": isolation, **config})) as consumer:
        found = consumer.list_topics(timeout=60).topics.get(topic)
        unfinished = set(found.partitions if found else [])
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unfinished])
        while unfinished:
            message = consumer.poll(60)
            assert message is not None, f"the partitions {unfinished} of {topic} do not end"
            if not message.error():
                record = Record(message.key(), message.value(), message.headers(), message.timestamp())
                records[message.partition(), message.offset()] = record
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(message.partition())
    return records


def write(bootstrap, topic, values):
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    errors = []
    for value in values:
        producer.produce(topic, value, key=value, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0
    assert not any(errors), errors


@contextlib.contextmanager
def running(command, log):
    """Runs a program, and kills it at the end. Its standard output goes to `log`, and its errors to a file beside it."""
    with log.open("a") as output, log.with_suffix(".err").open("a") as errors:
        process = subprocess.Popen([str(word) for word in command], stdout=output, stderr=errors)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


class Kafka:
    """One node of Apache Kafka."""

    def __init__(self, directory, port):
        self.directory = directory
        self.port = port
        self.bootstrap = f"localhost:{port}"
        directory.mkdir()
        (directory / "overrides.properties").write_text(KAFKA_SETTINGS)
        self.control("start")
        self.admin = AdminClient({"bootstrap.servers": self.bootstrap})

    def control(self, action):
        run(HERE / "kafka/server", self.directory, self.port, action, timeout=180)

    def create_topic(self, name, partitions=1, config=None):
        self.admin.create_topics([NewTopic(name, partitions, 1, config=config or {})])[name].result()

    def delete_records(self, topic, before):
        for result in self.admin.delete_records([TopicPartition(topic, 0, before)]).values():
            result.result()

    def commit(self, group, topic, offsets):
        """Commits with a leader epoch that the target has not reached."""
        commits = [TopicPartition(topic, partition, offset, leader_epoch=99) for partition, offset in offsets.items()]
        with contextlib.closing(Consumer({"bootstrap.servers": self.bootstrap, "group.id": group})) as consumer:
            consumer.commit(offsets=commits, asynchronous=False)


class Transactions:
    """Writes the same records to `orders` and `state`, in transactions of which it aborts every third."""

    def __init__(self, bootstrap):
        self.config = {"bootstrap.servers": bootstrap, "transactional.id": "writer", "compression.type": "gzip"}
        self.must_stop = threading.Event()
        self.committed = []

    def run(self):
        producer = None
        for number in itertools.count():
            if self.must_stop.wait(0.02):
                return
            try:
                if producer is None:
                    producer = Producer(self.config)
                    producer.init_transactions(60)
                self.transact(producer, number)
            except KafkaException:
                producer = None

    def transact(self, producer, number):
        is_aborted = number % 3 == 0
        values = [f"{'aborted' if is_aborted else 'kept'}-{number}-{index}".encode() for index in range(6)]
        producer.begin_transaction()
        for topic, (index, value) in itertools.product(["orders", "state"], enumerate(values)):
            # Compaction removes all of some batches, and a part of others.
            key = value if index == number % 10 else str(index)
            producer.produce(topic, value, key=key, partition=index % 2, headers={"number": str(number)})
        producer.flush(60)
        if is_aborted:
            producer.abort_transaction(60)
        else:
            producer.commit_transaction(60)
            self.committed += values

    def wait_for_more(self):
        goal = len(self.committed) + 120
        wait_until("more transactions commit", lambda: len(self.committed) >= goal)


@contextlib.contextmanager
def transactions(bootstrap):
    writer = Transactions(bootstrap)
    with ThreadPoolExecutor() as pool:
        result = pool.submit(writer.run)
        try:
            yield writer
        finally:
            writer.must_stop.set()
        result.result()
    # This aborts a transaction that a failure has left open.
    Producer(writer.config).init_transactions(60)


@pytest.fixture
def kafka(require, work, port):
    require("java")
    return Kafka(work / "kafka", port + 500)


@pytest.fixture
def mirror(gregor, kafka, cluster):
    """`mirror("run", ...)` returns the words of that command, with both clusters."""
    return lambda action, *options: [gregor, "mirror", "-b", cluster.bootstrap, action, "--from", kafka.bootstrap, *options]


@pytest.fixture
def java(downloads):
    return ["java", "-Xmx256m", "-cp", f"{downloads}/java:{downloads}/kafka/*"]


@pytest.fixture
def members(require, downloads, java, monkeypatch):
    """For each client, the words before and after `member BOOTSTRAP TOPIC GROUP`."""
    require("go")
    require("node")
    monkeypatch.setenv("NODE_PATH", str(downloads / "node/node_modules"))
    python = [sys.executable, HERE / "python/client.py"]
    return {
        "java": ([*java, "Client", "java"], ["classic"]),
        "librdkafka": ([*python, "confluent"], ["classic"]),
        "kafka-python": ([*python, "kafka-python"], ["classic"]),
        "franz-go": ([downloads / "go/client", "franz-go"], []),
        "sarama": ([downloads / "go/client", "sarama"], []),
        "kafkajs": (["node", HERE / "node/client.js", "kafkajs"], []),
    }


def attempt(command):
    return subprocess.run(command, capture_output=True, text=True, timeout=180)


def assert_fails(command, reason):
    result = attempt(command)
    assert result.returncode == 1 and reason in result.stderr, result


def assert_member_reads(command, log, records, offsets):
    expected = set()
    for (partition, offset), record in records.items():
        if offset >= offsets[partition]:
            expected.add(f"{partition} {offset} {record.value.decode()}")
    with running(command, log):
        wait_until(f"{log} has all records", lambda: expected <= set(log.read_text().splitlines()))
    assert set(log.read_text().splitlines()) == expected


def test_records_and_groups_keep_their_offsets_while_both_sides_are_killed(kafka, cluster, mirror, members, work, check):
    kafka.create_topic("orders", 2)
    kafka.create_topic("state", 2, COMPACTED)
    # The target does not compact, so that it shows everything that was copied.
    copier = mirror("run", "--topic", ".*", "--replicas", "3", "--topic-config", "min.compaction.lag.ms=86400000")
    promotion = mirror("promote", "--topic", ".*", "--producers-stopped")

    with transactions(kafka.bootstrap) as writer:
        wait_until("Kafka compacts", lambda: len(writer.committed) > 2 * len(read(kafka.bootstrap, "state")) > 60)
        for node in 1, 2, 3:
            with running(copier, work / "copier.log"):
                copied = len(read(cluster.bootstrap, "orders"))
                wait_until("the copy advances", lambda: len(read(cluster.bootstrap, "orders")) > copied)
                cluster.control("kill", node)
                writer.wait_for_more()
                kafka.control("kill")
                cluster.control("restart", node)
                kafka.control("start")
                writer.wait_for_more()

        with check("a mirror has no other writer, and is not promoted while the source is written"):
            assert_fails(promotion, "stop its producer")
            with pytest.raises(AssertionError, match="POLICY_VIOLATION"):
                write(cluster.bootstrap, "orders", ["early"])

    positions = {0: 17, 1: 40}
    for client, topic in itertools.product(members, ["orders", "state"]):
        kafka.commit(f"{client}-{topic}", topic, positions)
    with running(copier, work / "copier.log") as process:
        run(*promotion)
        assert process.wait(60) == 0

    orders = read(cluster.bootstrap, "orders", "read_uncommitted")
    state = read(cluster.bootstrap, "state", "read_uncommitted")
    with check("each committed record has its offset, and no aborted one is copied"):
        assert orders == read(kafka.bootstrap, "orders")
        assert state.items() >= read(kafka.bootstrap, "state").items()
        values = {record.value for record in orders.values()}
        assert values >= set(writer.committed)
        assert values > {record.value for record in state.values()}
        # The offsets say what Kafka has aborted, and the values do not: after a kill it has committed an "aborted" one.
        assert read(kafka.bootstrap, "orders", "read_uncommitted").keys() > orders.keys()

    for topic in "orders", "state":
        write(cluster.bootstrap, topic, [f"after-{number}" for number in range(10)])
        records = read(cluster.bootstrap, topic)
        for client, (before, after) in members.items():
            with check(f"{client} resumes its group in {topic}"):
                group = f"{client}-{topic}"
                command = [*before, "member", cluster.bootstrap, topic, group, *after]
                assert_member_reads(command, work / f"{group}.log", records, positions)


def test_copy_that_cannot_go_on_stops_and_deletes_nothing(gregor, kafka, cluster, mirror, work, check):
    reasons = {
        "recreated": "deleted and created again",
        "overtaken": "has deleted offset 4 before it was copied",
        "shortened": "has lost records that the mirror has",
        "rewritten": "has lost records that the mirror has",
    }
    segments = {topic: kafka.directory / f"data/{topic}-0/{0:020}.log" for topic in reasons}
    sizes = {}
    for topic in reasons:
        kafka.create_topic(topic)
        write(kafka.bootstrap, topic, "ab")
        sizes[topic] = segments[topic].stat().st_size
        write(kafka.bootstrap, topic, "cd")
    originals = {topic: read(kafka.bootstrap, topic) for topic in reasons}
    # With the source's retention, a mirror that is overtaken would go on.
    with running(mirror("run", "--topic", ".*", "--topic-config", "retention.ms=-1"), work / "copier.log"):
        wait_until("all is copied", lambda: {topic: read(cluster.bootstrap, topic) for topic in reasons} == originals)

    kafka.control("kill")
    for topic in "shortened", "rewritten":
        os.truncate(segments[topic], sizes[topic])
    kafka.control("start")
    kafka.admin.delete_topics(["recreated"])["recreated"].result()
    kafka.create_topic("recreated")
    for topic in "recreated", "overtaken", "rewritten":
        write(kafka.bootstrap, topic, "uvwxyz")
    kafka.delete_records("overtaken", before=6)

    for topic, reason in reasons.items():
        with check(topic):
            assert_fails(mirror("run", "--topic", topic), reason)
            assert_fails(mirror("promote", "--topic", topic), reason)
            run(gregor, "mirror", "-b", cluster.bootstrap, "promote", "--topic", topic, "--accept-data-loss")
            assert read(cluster.bootstrap, topic) == originals[topic]
            write(cluster.bootstrap, topic, "e")


def test_streams_application_moves_with_exact_counts(kafka, cluster, mirror, java, work):
    lines = [f"w{number % 7} w{number % 11}" for number in range(300)]

    def count_words(bootstrap, state, line_count):
        totals = collections.Counter(" ".join(lines[:line_count]).split())
        expected = [f"{word} {count + 1}" for word, total in totals.items() for count in range(total)]
        application = [*java, "WordCount", bootstrap, "lines", "counts", work / state, "classic"]
        with running(application, work / f"{state}.log"):
            wait_until("all words are counted", lambda: len(read(bootstrap, "counts")) >= len(expected))
        assert sorted(record.value.decode() for record in read(bootstrap, "counts").values()) == sorted(expected)

    kafka.create_topic("lines", 2)
    kafka.create_topic("counts", 2)
    selection = ["--topic", ".*"]
    with running(mirror("run", *selection), work / "copier.log"):
        write(kafka.bootstrap, "lines", lines[:100])
        count_words(kafka.bootstrap, "state-on-kafka", 100)
        write(kafka.bootstrap, "lines", lines[100:200])
        promotion = mirror("promote", *selection, "--producers-stopped")
        wait_until("the killed member has expired", lambda: attempt(promotion).returncode == 0)

    write(cluster.bootstrap, "lines", lines[200:])
    count_words(cluster.bootstrap, "state-on-gregor", 300)
