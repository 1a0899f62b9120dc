"""Real nodes lose no committed record when their file system loses its power under a mixed load.

The nodes share a file system on a loop device. A power loss shuts it down without a flush of its log, which drops all that
the kernel had not written, and then kills the nodes. POWER_LOSSES is the number of rounds of each test.
"""

import collections
import contextlib
import fcntl
import itertools
import json
import os
import random
import signal
import struct
import subprocess
import threading
import time

import psutil
import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from processes import run

pytestmark = pytest.mark.power_loss

ROUNDS = int(os.environ.get("POWER_LOSSES", 3))
FS_IOC_SHUTDOWN = 0x8004587D
WITHOUT_LOG_FLUSH = 2
JOURNAL_BYTES = 16 << 20
PARTITIONS = 4
KEYS = 20
TOPICS = {
    "plain": {},
    "rolled": {"segment.ms": "400"},
    "unacknowledged": {},
    "compacted": {"cleanup.policy": "compact", "segment.ms": "300", "min.cleanable.dirty.ratio": "0.01"},
    "transactions": {},
}
SERVER = ["log.cleaner.backoff.ms=100", "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2"]


def eventually(probe, what, seconds=60):
    deadline = time.monotonic() + seconds
    while not (result := probe()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)
    return result


class Machine:
    """A file system, and the nodes on it."""

    def __init__(self, gregor, work, port, file_system, nodes):
        self.gregor, self.work, self.nodes = gregor, work, range(1, nodes + 1)
        self.image, self.root = work / "disk.img", work / "disk"
        self.processes = {}
        self.root.mkdir()
        run("truncate", "--size=4G", self.image)
        run(f"mkfs.{file_system}", "-q", self.image)
        self.mount()

        overrides = [f"--override={setting}" for setting in SERVER]
        directory = ["--dir", self.root / "cluster"]
        started = run(gregor, "cluster", "start", *directory, "-n", nodes, "--base-port", port, *overrides, "-o", "json")
        self.client = {"bootstrap.servers": json.loads(started)["bootstrap_servers"], "log_level": 0}
        run(gregor, "cluster", "stop", *directory)
        run("sync", "--file-system", self.root)

    def mount(self):
        run("mount", "-o", "loop", self.image, self.root)

    def start(self, nodes=None):
        for node in nodes or self.nodes:
            with open(self.work / f"node-{node}.log", "a") as log:
                command = [self.gregor, "server", "--config", self.root / f"cluster/node-{node}/server.properties"]
                self.processes[node] = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self, nodes=None):
        for node in nodes or self.processes:
            self.processes[node].kill()
        for node in nodes or self.processes:
            self.processes[node].wait()

    def lose_power(self):
        root = os.open(self.root, os.O_RDONLY)
        fcntl.ioctl(root, FS_IOC_SHUTDOWN, struct.pack("I", WITHOUT_LOG_FLUSH))
        os.close(root)
        self.kill()
        run("umount", self.root)
        self.mount()

    def journals(self):
        return [path for path in self.root.glob("cluster/node-*/data/gregor-journal") if path.stat().st_size]

    def lose_power_during_replay(self):
        """Returns whether a node had read its journal, and had to replay it again."""
        journal = self.root / "cluster/node-1/data/gregor-journal"
        had_journal = journal in self.journals()
        self.start()
        first = psutil.Process(self.processes[1].pid)
        while had_journal and first.io_counters().read_chars < JOURNAL_BYTES:
            time.sleep(0.0005)
        time.sleep(random.uniform(0, 0.02))
        self.lose_power()
        return had_journal and journal in self.journals()

    def doctor(self):
        command = [self.gregor, "doctor", "-b", self.client["bootstrap.servers"]]
        return subprocess.run(command, capture_output=True, text=True)

    def wait_until_in_sync(self):
        admin = AdminClient(self.client)

        def is_in_sync():
            with contextlib.suppress(KafkaException):
                cluster = admin.list_topics(timeout=1)
                partitions = [partition for topic in cluster.topics.values() for partition in topic.partitions.values()]
                is_whole = all(len(partition.isrs) == len(partition.replicas) for partition in partitions)
                return is_whole and len(cluster.brokers) == len(self.nodes)

        eventually(is_in_sync, "all replicas to be in sync")

    def fail_over(self, node):
        """Kills a node that has records which its followers lack, so that it must truncate them."""
        others = [self.processes[other] for other in self.nodes if other != node]
        for process in others:
            process.send_signal(signal.SIGSTOP)
        time.sleep(0.3)
        self.kill([node])
        for process in others:
            process.send_signal(signal.SIGCONT)
        time.sleep(2.5)
        self.start([node])

    def read(self, topics):
        """Returns the committed records, by topic, partition and offset."""
        consumer = Consumer({**self.client, "group.id": "unused", "enable.partition.eof": True, "fetch.wait.max.ms": 10})
        unread = set(itertools.product(topics, range(PARTITIONS)))
        consumer.assign([TopicPartition(*partition, OFFSET_BEGINNING) for partition in unread])
        records, deadline = {}, time.monotonic() + 60
        while unread:
            assert time.monotonic() < deadline, f"cannot read {unread}"
            for message in consumer.consume(10_000, 0.1):
                if message.error() is None:
                    records[place_of(message)] = message.value()
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unread.discard((message.topic(), message.partition()))
        consumer.close()
        return records


def place_of(message):
    return message.topic(), message.partition(), message.offset()


class Load:
    """Clients, and what the cluster has promised them."""

    def __init__(self, machine):
        self.machine = machine
        self.numbers = itertools.count()
        self.stopped = threading.Event()
        # The records that a producer with acks=all, or a consumer, has seen committed.
        self.committed = {}
        self.last_of_key = {}
        self.committed_transactions, self.aborted_transactions = set(), set()
        # The first number that the topic "recreated" may have, and what was acknowledged since. Unknown during a recreation.
        self.recreated = None
        self.recreations = 0
        self.create(AdminClient(machine.client), TOPICS)

    def create(self, admin, topics):
        new = [NewTopic(name, PARTITIONS, len(self.machine.nodes), config=config) for name, config in topics.items()]
        for created in admin.create_topics(new, request_timeout=2).values():
            created.result()

    def value(self):
        return f"{next(self.numbers)} ".encode() + b"x" * random.choice([10, 10, 10, 200, 3_000])

    @contextlib.contextmanager
    def running(self):
        self.stopped.clear()
        clients = [self.produce, self.produce_without_acks, self.transact, self.recreate]
        threads = [threading.Thread(target=self.repeat, args=[client], daemon=True) for client in clients]
        for thread in threads:
            thread.start()
        yield
        self.stopped.set()
        for thread in threads:
            thread.join()

    def repeat(self, client):
        while not self.stopped.is_set():
            with contextlib.suppress(KafkaException):
                client()

    def producer(self, **settings):
        return Producer({**self.machine.client, "linger.ms": 0, "enable.idempotence": True, **settings})

    def on_delivery(self, error, message):
        if error is None and message.topic() == "compacted":
            self.last_of_key[message.key()] = max(self.last_of_key.get(message.key(), 0), number_of(message.value()))
        elif error is None and message.offset() is not None:
            self.committed[place_of(message)] = message.value()

    def produce(self):
        producer = self.producer()
        while not self.stopped.wait(0.005):
            for topic in ["plain", "rolled"]:
                producer.produce(topic, self.value(), partition=random.randrange(PARTITIONS), on_delivery=self.on_delivery)
            key = str(random.randrange(KEYS)).encode()
            producer.produce("compacted", key + b" " + self.value(), key, on_delivery=self.on_delivery)
            producer.poll(0)
        producer.flush(0.1)

    def produce_without_acks(self):
        producer = self.producer(**{"acks": 1, "enable.idempotence": False})
        consumer = Consumer({**self.machine.client, "group.id": "unused", "enable.auto.commit": False})
        consumer.assign([TopicPartition("unacknowledged", index, OFFSET_BEGINNING) for index in range(PARTITIONS)])
        while not self.stopped.wait(0.005):
            producer.produce("unacknowledged", self.value(), partition=random.randrange(PARTITIONS))
            for message in consumer.consume(10_000, 0):
                self.on_delivery(message.error(), message)

    def transact(self):
        producer = self.producer(**{"transactional.id": "payments"})
        producer.init_transactions(2)
        while not self.stopped.wait(0.01):
            value = self.value()
            producer.begin_transaction()
            for partition in range(PARTITIONS):
                producer.produce("transactions", value, partition=partition)
            if random.random() < 0.2:
                self.aborted_transactions.add(value)
                producer.flush(1)
                producer.abort_transaction(1)
            else:
                producer.commit_transaction(1)
                self.committed_transactions.add(value)

    def recreate(self):
        admin = AdminClient(self.machine.client)
        self.recreated = None
        if "recreated" in admin.list_topics(timeout=1).topics:
            admin.delete_topics(["recreated"], request_timeout=2)["recreated"].result()
        self.create(admin, {"recreated": {}})
        self.recreated = (next(self.numbers), acknowledged := [])
        self.recreations += 1
        producer, until = self.producer(), time.monotonic() + random.uniform(1, 6)
        while time.monotonic() < until and not self.stopped.wait(0.01):
            note = lambda error, message: error or acknowledged.append(message.value())  # noqa: E731
            producer.produce("recreated", self.value(), partition=0, on_delivery=note)
            producer.poll(0)

    def broken_promises(self):
        # This ends the transaction that the power loss has interrupted.
        self.producer(**{"transactional.id": "payments"}).init_transactions(60)
        records = self.machine.read([*TOPICS, *["recreated"] * bool(self.recreated)])
        values = {topic: [value for place, value in records.items() if place[0] == topic] for topic in [*TOPICS, "recreated"]}
        broken = [f"{place} is lost" for place, value in self.committed.items() if records.get(place) != value]

        for key, number in self.last_of_key.items():
            if not any(value.startswith(key + b" ") and number_of(value) >= number for value in values["compacted"]):
                broken.append(f"the last value of key {key} is lost")
        copies = collections.Counter(values["transactions"])
        for value in copies.keys() | self.committed_transactions:
            if copies[value] != (0 if value in self.aborted_transactions else PARTITIONS):
                broken.append(f"transaction {number_of(value)} has {copies[value]} records")
        if self.recreated:
            first, acknowledged = self.recreated
            broken += [f"{number_of(value)} is back from a deleted topic" for value in values["recreated"] if number_of(value) < first]
            broken += [f"{number_of(value)} of the recreated topic is lost" for value in {*acknowledged} - {*values["recreated"]}]
        return broken


def number_of(value):
    return int(value.split()[-2])


@pytest.fixture
def start_machine(gregor, work, port):
    machines = []

    def start(file_system, nodes):
        machines.append(machine := Machine(gregor, work, port, file_system, nodes))
        machine.start()
        machine.wait_until_in_sync()
        return machine

    yield start
    for machine in machines:
        machine.kill()
        run("umount", machine.root)


@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_power_losses_take_no_committed_record(start_machine, file_system, nodes):
    machine = start_machine(file_system, nodes)
    load = Load(machine)
    with_journal = during_replay = 0
    for number in range(ROUNDS):
        with load.running():
            time.sleep(random.uniform(1, 3))
            if nodes > 1 and number % 3 == 1:
                machine.fail_over(random.choice(machine.nodes))
                time.sleep(random.uniform(0.2, 2))
            machine.lose_power()
        with_journal += bool(machine.journals())
        if number % 2 == 0:
            during_replay += machine.lose_power_during_replay()
        machine.start()
        machine.wait_until_in_sync()
        assert load.broken_promises() == [], f"after power loss {number + 1}"

    with contextlib.suppress(AssertionError):
        eventually(lambda: machine.doctor().returncode == 0, "a healthy cluster", seconds=20)
    doctor = machine.doctor()
    assert doctor.returncode == 0 and "only copy" not in doctor.stdout, doctor.stdout
    assert with_journal > 0 and load.committed_transactions and load.last_of_key
    print(
        f"{ROUNDS} power losses, {with_journal} with a journal, and {during_replay} more during its replay; checked "
        f"{len(load.committed)} records, {len(load.committed_transactions)} transactions and {load.recreations} recreations"
    )


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_power_loss_takes_records_without_the_replay(start_machine, file_system):
    machine = start_machine(file_system, 1)
    load = Load(machine)
    with load.running():
        time.sleep(3)
        machine.lose_power()
    segments = machine.root.glob("cluster/node-1/data/plain-*/*.log")
    dump = subprocess.run([machine.gregor, "log", "dump", *segments], capture_output=True, text=True)
    assert dump.returncode == 1 and "lacks records that the journal has" in dump.stderr
    for journal in machine.journals():
        journal.write_bytes(b"")
    machine.start()
    machine.wait_until_in_sync()
    broken = load.broken_promises()
    assert any(promise.endswith("is lost") for promise in broken)
    print(f"without the replay, {len(broken)} promises are broken; checked {len(load.committed)} records")
