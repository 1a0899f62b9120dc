"""Checks MirrorMaker 2 replication between gregor and Apache Kafka, as configured in ../kafka/mirror-maker.properties.

    mirror.py fill GREGOR KAFKA
        On each cluster, creates the topic `mirrored` with the records of records.py, and commits its end offsets.
    mirror.py check GREGOR KAFKA
        Waits until each cluster has the other's records, checkpoints and topic configuration.
"""

import sys
import time

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, TopicPartition, admin

import records
import with_confluent
from client import attempt

TOPIC = "mirrored"
COUNT = 100 * records.PARTITIONS
END_OFFSETS = {partition: 100 for partition in range(records.PARTITIONS)}
RETENTION_MS = str(10**13)


class Cluster:
    def __init__(self, name, boot):
        self.name, self.boot, self.group = name, boot, f"mirrored-{name}"
        self.remote_topic = f"{name}.{TOPIC}"
        self.admin = admin.AdminClient({"bootstrap.servers": boot})


def result(futures):
    [future] = futures.values()
    return future.result(30)


def eventually(deadline, action):
    while True:
        try:
            return action()
        except Exception:  # MirrorMaker may not have replicated the change yet.
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def fill(cluster):
    result(cluster.admin.create_topics([admin.NewTopic(TOPIC, records.PARTITIONS, config={"retention.ms": "-1"})]))
    with_confluent.write(cluster.boot, TOPIC, "none", COUNT)
    consumer = Consumer({"bootstrap.servers": cluster.boot, "group.id": cluster.group})
    offsets = [TopicPartition(TOPIC, partition, offset) for partition, offset in END_OFFSETS.items()]
    eventually(time.monotonic() + 30, lambda: consumer.commit(offsets=offsets, asynchronous=False))
    consumer.close()


def check_records(source, target):
    # List all topics, because a Metadata request for one topic would auto-create it.
    assert source.remote_topic in target.admin.list_topics(timeout=10).topics, "the remote topic does not exist"
    records.check(source.remote_topic, COUNT, with_confluent.read(target.boot, source.remote_topic, COUNT))


def check_checkpoints(source, target):
    listed = result(target.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(source.group)]))
    offsets = {one.partition: one.offset for one in listed.topic_partitions if one.topic == source.remote_topic}
    assert offsets == END_OFFSETS, f"the translated offsets are {offsets}"


def check_configuration(source, target):
    change = admin.ConfigEntry("retention.ms", RETENTION_MS, incremental_operation=admin.AlterConfigOpType.SET)
    result(source.admin.incremental_alter_configs([admin.ConfigResource("topic", TOPIC, incremental_configs=[change])]))
    value = result(target.admin.describe_configs([admin.ConfigResource("topic", source.remote_topic)]))["retention.ms"].value
    assert value == RETENTION_MS, f"retention.ms is {value}"


def main(command, gregor_boot, kafka_boot):
    gregor, kafka = Cluster("gregor", gregor_boot), Cluster("kafka", kafka_boot)
    if command == "fill":
        fill(gregor)
        fill(kafka)
        return
    deadline = time.monotonic() + 120
    checks = {"records": check_records, "group checkpoints": check_checkpoints, "a configuration change": check_configuration}
    for what, check in checks.items():
        for source, target in (gregor, kafka), (kafka, gregor):
            name = f"MirrorMaker 2 copies {what} from {source.name} to {target.name}"
            attempt(name, lambda: eventually(deadline, lambda: check(source, target)))


if __name__ == "__main__":
    main(*sys.argv[1:])
