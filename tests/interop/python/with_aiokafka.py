"""Implements the commands of client.py with aiokafka."""

import asyncio
import sys
import threading
import time

import aiokafka
from aiokafka import TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic, RecordsToDelete
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.protocol.commit import OffsetFetchRequest, OffsetFetchRequest_v1

import records

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]

# From version 2 on, an error of the coordinator is at the top of the response. aiokafka ignores it there, and concludes
# that the group has no offsets. Version 1 repeats the error for each partition.
OffsetFetchRequest._CLASSES = (OffsetFetchRequest_v1,)


def write(boot, topic, codec, count):
    async def run():
        producer = aiokafka.AIOKafkaProducer(bootstrap_servers=boot, acks="all", enable_idempotence=True, linger_ms=5,
                                             compression_type=None if codec == "none" else codec)
        await producer.start()
        sent = []
        for number in range(count):
            key, value, headers, timestamp = records.record(number)
            sent.append(await producer.send(topic, value, key, number % records.PARTITIONS, timestamp, headers))
        await asyncio.gather(*sent)
        await producer.stop()

    asyncio.run(run())


def read(boot, topic, count):
    async def run():
        consumer = aiokafka.AIOKafkaConsumer(bootstrap_servers=boot, group_id=None, auto_offset_reset="none", check_crcs=True)
        await consumer.start()
        partitions = [TopicPartition(topic, partition) for partition in range(records.PARTITIONS)]
        consumer.assign(partitions)
        await consumer.seek_to_beginning(*partitions)
        got, deadline = [], time.time() + 60
        while len(got) < count and time.time() < deadline:
            for messages in (await consumer.getmany(timeout_ms=500)).values():
                got += [(message.partition, message.offset, message.key, message.value, message.headers, message.timestamp)
                        for message in messages]
        await consumer.stop()
        return got

    return asyncio.run(run())


def member(boot, topic, group, protocol, leave, print_record):
    async def run():
        consumer = aiokafka.AIOKafkaConsumer(topic, bootstrap_servers=boot, group_id=group, enable_auto_commit=False,
                                             auto_offset_reset="earliest", session_timeout_ms=6000,
                                             heartbeat_interval_ms=500)
        await consumer.start()
        while not leave.is_set():
            for messages in (await consumer.getmany(timeout_ms=200, max_records=500)).values():
                for message in messages:
                    print_record(message.partition, message.offset, message.value)
            sys.stdout.flush()
            try:
                await consumer.commit()
            except aiokafka.errors.KafkaError as error:
                print(error, file=sys.stderr)
        await consumer.stop()

    asyncio.run(run())


class Session:
    """The consumer assigns its partitions manually, because aiokafka has no fencing by generation (KIP-447)."""

    def __init__(self, boot, name, timeout_ms, source=None):
        self.name, self.source = name, source
        loop = asyncio.new_event_loop()
        threading.Thread(target=loop.run_forever, daemon=True).start()
        self.run = lambda coroutine: asyncio.run_coroutine_threadsafe(coroutine, loop).result()
        self.run(self.start(boot, int(timeout_ms)))

    async def start(self, boot, timeout_ms):
        self.producer = aiokafka.AIOKafkaProducer(bootstrap_servers=boot, transactional_id=self.name, transaction_timeout_ms=timeout_ms)
        await self.producer.start()
        if self.source:
            self.consumer = aiokafka.AIOKafkaConsumer(bootstrap_servers=boot, group_id=self.name, enable_auto_commit=False,
                                                      auto_offset_reset="earliest", isolation_level="read_committed")
            await self.consumer.start()
            self.consumer.assign([TopicPartition(self.source, partition) for partition in range(records.PARTITIONS)])

    def begin(self):
        self.run(self.producer.begin_transaction())

    def send(self, topic, *values):
        async def send_all():
            await asyncio.gather(*[await self.producer.send(topic, value.encode(), partition=partition) for partition, value in values])

        self.run(send_all())

    def poll(self, count):
        polled = self.run(self.consumer.getmany(timeout_ms=1000, max_records=int(count))).values()
        return [(message.partition, message.offset, message.value) for messages in polled for message in messages]

    def offsets(self, *offsets):
        positions = {TopicPartition(self.source, partition): offset for partition, offset in offsets}
        self.run(self.producer.send_offsets_to_transaction(positions, self.name))

    def commit(self):
        self.run(self.producer.commit_transaction())

    def abort(self):
        async def rewind():
            for partition in self.consumer.assignment():
                self.consumer.seek(partition, await self.consumer.committed(partition) or 0)

        self.run(self.producer.abort_transaction())
        if self.source:
            self.run(rewind())


async def offset(boot, topic, lookup):
    consumer = aiokafka.AIOKafkaConsumer(bootstrap_servers=boot, group_id=None)
    await consumer.start()
    try:
        return await lookup(consumer, TopicPartition(topic, 0))
    finally:
        await consumer.stop()


async def end(consumer, partition):
    return (await consumer.end_offsets([partition]))[partition]


async def beginning(consumer, partition):
    return (await consumer.beginning_offsets([partition]))[partition]


async def by_time(consumer, partition):
    return (await consumer.offsets_for_times({partition: records.record(9)[3]}))[partition].offset


def admin_checks(boot, topic):
    resource = ConfigResource(ConfigResourceType.TOPIC, topic)

    def call(request):
        async def run():
            client = AIOKafkaAdminClient(bootstrap_servers=boot)
            await client.start()
            try:
                return await request(client)
            finally:
                await client.close()

        return asyncio.run(run())

    def wait(request, want):
        for _ in range(100):
            got = call(request)
            if want(got):
                return
            time.sleep(0.1)
        raise AssertionError(f"condition not met within 10 s, last response: {got}")

    def assert_no_errors(response):
        assert all(error[1] == 0 for error in response.topic_errors), response

    def create():
        new_topic = NewTopic(topic, 3, 3, topic_configs={"retention.ms": "-1"})
        assert_no_errors(call(lambda client: client.create_topics([new_topic])))
        wait(lambda client: client.list_topics(), lambda topics: topic in topics)

    def described(partitions):
        wait(lambda client: client.describe_topics([topic]),
             lambda response: len(response[0]["partitions"]) == partitions)

    def partitions():
        call(lambda client: client.create_partitions({topic: NewPartitions(5)}))
        described(5)

    def configs():
        changed = ConfigResource(ConfigResourceType.TOPIC, topic, {"retention.ms": "7200000"})
        call(lambda client: client.alter_configs([changed]))
        wait(lambda client: client.describe_configs([resource]), lambda response: "7200000" in str(response))

    def cluster():
        response = call(lambda client: client.describe_cluster())
        assert len(response["brokers"]) == 3, response

    def offsets(lookup, want):
        got = asyncio.run(offset(boot, topic, lookup))
        assert got == want, got

    def delete_records():
        partition = TopicPartition(topic, 0)
        got = call(lambda client: client.delete_records({partition: RecordsToDelete(before_offset=7)}))
        assert got[partition] == 7, got
        offsets(beginning, 7)

    def delete():
        call(lambda client: client.delete_topics([topic]))
        wait(lambda client: client.list_topics(), lambda topics: topic not in topics)

    return [
        ("create topic, list topics", create),
        ("describe topics", lambda: described(3)),
        ("describe cluster", cluster),
        ("alter configs, describe configs", configs),
        ("create partitions", partitions),
        ("produce to the topic", lambda: write(boot, topic, "none", 60)),
        ("list offsets", lambda: offsets(end, 20)),
        ("list offsets by timestamp", lambda: offsets(by_time, 3)),
        ("delete records", delete_records),
        ("delete topic", delete),
    ]
