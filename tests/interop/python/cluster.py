"""Observes a cluster and kills its nodes, for transactions.py, pipeline.py and applications.py."""

import subprocess
import threading
import time

import confluent_kafka
import kafka
from confluent_kafka import ConsumerGroupTopicPartitions, IsolationLevel, KafkaError, TopicPartition, admin

from with_confluent import one

#: The timeout of every wait, in seconds.
TIMEOUT = 90


def wait_until(what, condition):
    """Returns the first true result of the condition. An error counts as false, because nodes may be down."""
    deadline, failure = time.monotonic() + TIMEOUT, None
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (confluent_kafka.KafkaException, kafka.errors.KafkaError, OSError) as error:
            failure = error
        time.sleep(0.1)
    raise AssertionError(f"timed out after {TIMEOUT} s waiting until {what} (last error: {failure})")


class Cluster:
    def __init__(self, boot, control=""):
        """`control` is a command that accepts `kill NODE` and `restart NODE`."""
        self.boot, self.control = boot, control.split()
        self.config = {"bootstrap.servers": boot, "reconnect.backoff.max.ms": 500, "metadata.recovery.strategy": "none", "log_level": 0}
        self.admin = admin.AdminClient(self.config)

    def create_topic(self, topic, partitions):
        one(self.admin.create_topics([admin.NewTopic(topic, partitions)]))
        wait_until(f"{topic} has leaders", lambda: len(self.end_offsets(topic)) == partitions)

    def partitions(self, topic):
        return self.admin.list_topics(topic, 5).topics[topic].partitions

    def end_offsets(self, topic, isolation=IsolationLevel.READ_UNCOMMITTED):
        latest = {TopicPartition(topic, partition): admin.OffsetSpec.latest() for partition in self.partitions(topic)}
        if not latest:
            return {}
        listed = self.admin.list_offsets(latest, isolation_level=isolation, request_timeout=5)
        return {tp.partition: future.result().offset for tp, future in listed.items()}

    def last_stable_offsets(self, topic):
        return self.end_offsets(topic, IsolationLevel.READ_COMMITTED)

    def committed_offsets(self, group, topic, stable=True):
        """Names the partitions, because Kafka's answer for all topics omits those that have only a pending offset."""

        def fetch():
            request = [ConsumerGroupTopicPartitions(group, [TopicPartition(topic, partition) for partition in self.partitions(topic)])]
            client = admin.AdminClient(self.config)
            fetched = one(client.list_consumer_group_offsets(request, require_stable=stable, request_timeout=5)).topic_partitions
            return not any(tp.error for tp in fetched) and fetched

        return {tp.partition: tp.offset for tp in wait_until(f"the offsets of {group} are stable", fetch) if tp.offset >= 0}

    def transaction(self, name):
        """Returns the result of DescribeTransactions, which confluent-kafka does not have."""

        def describe():
            client = kafka.KafkaAdminClient(bootstrap_servers=self.boot.split(","))
            try:
                return client.describe_transactions([name])[name]
            finally:
                client.close()

        return wait_until(f"{name} is described", describe)

    def group_coordinator(self, group):
        def describe():
            # A new client, because librdkafka caches the coordinator.
            client = admin.AdminClient(self.config)
            return one(client.describe_consumer_groups([group], request_timeout=5)).coordinator

        return wait_until(f"{group} has a coordinator", describe).id

    def leader(self, topic, partition):
        return wait_until(f"{topic}-{partition} has a leader", lambda: max(self.partitions(topic)[partition].leader, 0))

    def crash(self, node, on_killed=lambda: None):
        """Kills a node with SIGKILL, calls `on_killed`, restarts the node two seconds later, and waits until it is in sync."""
        subprocess.run([*self.control, "kill", str(node)], check=True, stdout=subprocess.DEVNULL)
        on_killed()
        time.sleep(2)
        subprocess.run([*self.control, "restart", str(node)], check=True, stdout=subprocess.DEVNULL)
        wait_until("all replicas are in sync", lambda: all(
            len(partition.isrs) == len(partition.replicas) and partition.leader >= 0
            for topic in self.admin.list_topics(timeout=5).topics.values() for partition in topic.partitions.values()))

    def consumer(self, topic, isolation):
        consumer = confluent_kafka.Consumer(self.config | {
            "group.id": "unused", "enable.auto.commit": False, "isolation.level": isolation, "check.crcs": True,
            "enable.partition.eof": True, "auto.offset.reset": "error", "fetch.wait.max.ms": 100,
        })
        consumer.assign([TopicPartition(topic, partition, 0) for partition in self.partitions(topic)])
        return consumer

    def read_now(self, topic, isolation="read_committed"):
        """Returns the sorted (partition, offset, value) of the records that are visible now."""
        consumer, unfinished, read = self.consumer(topic, isolation), set(self.partitions(topic)), []
        while unfinished:
            message = consumer.poll(TIMEOUT)
            assert message is not None, f"partitions {unfinished} of {topic} were not read to the end"
            if not message.error():
                read.append((message.partition(), message.offset(), message.value().decode()))
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unfinished.discard(message.partition())
        consumer.close()
        return sorted(read)

    def read(self, topic, isolation="read_committed"):
        """As `read_now`, once the topic has no open transaction."""
        wait_until(f"{topic} has no open transaction", lambda: self.last_stable_offsets(topic) == self.end_offsets(topic))
        return self.read_now(topic, isolation)


class Reader:
    """Follows a topic with read_committed, and notes when it first saw each value."""

    def __init__(self, cluster, topic):
        self.records, self.seen_at, self.stopped = [], {}, threading.Event()
        self.thread = threading.Thread(target=self.follow, args=(cluster.consumer(topic, "read_committed"),), daemon=True)
        self.thread.start()

    def follow(self, consumer):
        while not self.stopped.is_set():
            if (message := consumer.poll(0.1)) is not None and not message.error():
                value = message.value().decode()
                self.seen_at.setdefault(value, time.monotonic())
                self.records.append((message.partition(), message.offset(), value))
        consumer.close()

    def wait_for_progress(self):
        before = len(self.records)
        wait_until("more records are committed", lambda: len(self.records) > before)

    def finish(self, final):
        """Checks that this reader saw the same records as a read after the run."""
        try:
            wait_until("the reader reaches the end", lambda: len(self.records) >= len(final))
        finally:
            self.stopped.set()
            self.thread.join()
        different = sorted(set(self.records) ^ set(final))
        assert sorted(self.records) == final, f"read {len(self.records)} records during the run, {len(final)} after it: {different[:5]}"
