"""Requests of plain, idempotent and transactional producers, and those that describe them."""

from dataclasses import dataclass, field

from .batches import CONTROL, TRANSACTIONAL, Batch
from .cluster import NEVER_MS, Cluster
from .generator import GROUP, TRANSACTION, action, by_topic
from .normalization import UNKNOWN_NUMBER

DAY_MS = 86_400_000
DAMAGES = (
    {"Crc": 1},
    {"Magic": 1},
    {"Magic": 3},
    {"BaseOffset": 5},
    {"Length": 10},
    {"Length": 100_000},
    {"LastOffsetDelta": 7},
    {"RecordCount": 0},
    {"RecordCount": 9, "LastOffsetDelta": 8},
    {"MaxTimestamp": 1},
    {"Attributes": CONTROL},
    {"Attributes": 0x08},
)


@dataclass
class Producer:
    """An idempotent producer. With a transactional id, it uses version 1 or 2 of the transaction protocol (KIP-890)."""

    transactional_id: str | None = None
    protocol: int = 1
    id: object = -1
    epoch: int = -1
    sequences: dict = field(default_factory=dict)
    #: The partitions that it has added to its transaction.
    added: list = field(default_factory=list)
    #: The requests that it may send again: not those of a transaction that has ended.
    sent: list = field(default_factory=list)

    def adopt(self, response):
        if response.get("ErrorCode") == "NONE" and response.get("ProducerId", -1) != -1:
            self.id, self.epoch, self.sequences = response["ProducerId"], response["ProducerEpoch"], {}


class Producers:
    """Leaves every record replicated and every decided transaction complete."""

    def __init__(self, generator, groups):
        self.g, self.groups = generator, groups
        self.idempotent = [Producer(), Producer()]
        self.transactional = [Producer(generator.name(f"x{n}"), generator.pick(1, 2)) for n in (1, 2)]

    def batch(self, header, may_be_invalid):
        g = self.g

        def record():
            timestamp = g.base_time_ms + g.random.randrange(1000)
            key, value = g.pick(b"a", b"b"), g.usually(g.pick(b"value", 60 * b"v"), None, b"")
            if may_be_invalid and g.chance(0.12):
                # These depend on the topic's configs.
                other_time = g.pick(-1, timestamp + DAY_MS // 2, timestamp - 2 * DAY_MS)
                # A broker forgets an idempotent producer with an old timestamp, at a time of its own.
                other_time = max(other_time, timestamp) if header else other_time
                return g.pick((other_time, key, value), (timestamp, None, value), (timestamp, key, 2000 * b"v"))
            return timestamp, key, value

        batch = Batch([record() for _ in range(g.pick(1, 1, 2, 4))], g.pick(0, 0, 0, 0, 1, 2, 3, 4), header)
        if may_be_invalid and g.chance(0.15):
            batch.header |= g.pick(*DAMAGES)
        elif may_be_invalid and g.chance(0.03):
            batch.copies = g.pick(0, 2)
        return batch

    def identity(self, producer):
        g = self.g
        epoch = g.usually(producer.epoch, max(producer.epoch - 1, 0), producer.epoch + 1)
        return {"ProducerId": producer.id if g.chance(0.99) else UNKNOWN_NUMBER, "ProducerEpoch": epoch}

    def produce(self, producer, broker, partitions, version, acks=-1):
        g = self.g
        identity = self.identity(producer) if producer else {}
        is_transactional = producer and producer.transactional_id
        # The brokers check in different orders, so a request gets one kind of mistake. Some damage makes Kafka reject
        # the other partitions too, which ends the sequence.
        is_sound = acks in (-1, 1) and not is_transactional and all(it.leader == broker for it in partitions)
        may_be_invalid = is_sound and (len(partitions) == 1 or g.chance(0.15))

        def batch(partition):
            if not producer:
                return self.batch({}, may_be_invalid)
            sequence = producer.sequences.get((partition.topic_id, partition.index), 0)
            if is_transactional and identity["ProducerEpoch"] != producer.epoch:
                # Otherwise the batch could repeat one of an earlier transaction.
                sequence += 500
            # Kafka remembers the lowest sequence number that it has rejected in a transaction, and insists on it.
            mistakes = [sequence + 3] + ([] if is_transactional else [0]) + ([-1] if may_be_invalid else [])
            if is_transactional and producer.protocol == 1 and sequence == 0:
                mistakes = [sequence]
            header = identity | {"BaseSequence": g.usually(sequence, *mistakes)}
            return self.batch(header | ({"Attributes": TRANSACTIONAL} if is_transactional else {}), may_be_invalid)

        batches = {(it.topic, it.index): batch(it) for it in partitions}
        topics = by_topic(
            partitions, "PartitionData", lambda it: {"Index": it.index, "Records": batches[it.topic, it.index]}
        )
        body = {"TransactionalId": producer and producer.transactional_id, "Acks": acks, "TimeoutMs": NEVER_MS}
        request = body | {"TopicData": topics}, broker, version
        for topic in g.call("Produce", *request).get("Responses", []):
            for it in topic["PartitionResponses"]:
                partition = g.find(topic.get("Name") or topic["TopicId"], it["Index"])
                if it["ErrorCode"] == "NONE":
                    written = batches[partition.topic, partition.index]
                    partition.has_transactions |= bool(is_transactional)
                    partition.end = max(partition.end, it["BaseOffset"] + len(written.records))
                    if producer:
                        sequence = written.header["BaseSequence"] + len(written.records)
                        producer.sequences[partition.topic_id, partition.index] = sequence
        if acks != -1:
            self.await_replication(partitions)
        elif producer:
            producer.sent.append(request)

    def await_replication(self, partitions):
        for it in partitions:
            if self.g.find(it.topic, it.index):
                self.g.pair.each(Cluster.await_replication, it.topic, it.index)

    @action(7)
    def produce_plain(self):
        g = self.g
        self.produce(None, *g.leader_and_partitions(), g.version("Produce"), g.pick(-1, -1, -1, 1, 1, 0))

    @action(0.3)
    def produce_with_invalid_acks(self):
        g = self.g
        partition = g.pick(*g.all_partitions())
        # Before version 7, zstd would be a second mistake.
        self.produce(None, partition.leader, [partition], g.version("Produce", first=7), acks=2)

    @action(6)
    def produce_idempotent(self):
        g = self.g
        producer = g.pick(*self.idempotent)
        if producer.id == -1 or g.chance(0.03):
            self.initialize(producer)
        elif g.chance(0.05):
            # An idempotent producer bumps its own epoch (KIP-360).
            producer.epoch, producer.sequences = producer.epoch + 1, {}
        if producer.id != -1:
            self.produce(producer, *g.leader_and_partitions(), g.version("Produce"))

    @action(1.5)
    def produce_again(self):
        g = self.g
        if sent := g.pick(*self.idempotent, *self.transactional).sent:
            g.call("Produce", *g.pick(*sent[-8:]))

    def initialize(self, producer):
        g = self.g
        body = {
            "TransactionalId": producer.transactional_id,
            "TransactionTimeoutMs": g.usually(NEVER_MS, 0, NEVER_MS + 1),
        }
        # With an open transaction, this ends the sequence.
        if producer.id != -1 and g.chance(0.08 if producer.added else 0.6):
            body |= g.usually(self.identity(producer), {"ProducerEpoch": 0})
        if producer.transactional_id:
            version = g.version("InitProducerId")
            response = self.to_coordinator(producer, "InitProducerId", body, version)
            while response["ErrorCode"] in ("CONCURRENT_TRANSACTIONS", "NOT_COORDINATOR"):
                response = self.to_coordinator(producer, "InitProducerId", body, version)
            producer.adopt(response)
            producer.added, producer.sent = [], []
        else:
            producer.adopt(g.call("InitProducerId", g.usually(body, body | {"TransactionalId": ""})))

    def to_coordinator(self, producer, api, body, version=None):
        g, id = self.g, producer.transactional_id
        response = g.call(api, {"TransactionalId": id} | body, g.usually_coordinator(TRANSACTION, id), version)
        g.pair.each(Cluster.await_markers, g.coordinator(TRANSACTION, id), id)
        return response

    def transactional_producer(self):
        producer = self.g.pick(*self.transactional)
        while producer.id == -1:
            self.initialize(producer)
        return producer

    @action(1.5)
    def restart(self):
        self.initialize(self.g.pick(*self.transactional))

    @action(7)
    def produce_in_transaction(self):
        g, producer = self.g, self.transactional_producer()
        broker, partitions = g.leader_and_partitions(most=2)
        if producer.protocol == 1 and any(it not in producer.added for it in partitions) and g.chance(0.9):
            fields = self.identity(producer) | {"TransactionalId": producer.transactional_id}
            fields["Topics"] = by_topic(partitions, "Partitions")
            body = {f"V3AndBelow{name}": value for name, value in fields.items()}
            self.to_coordinator(producer, "AddPartitionsToTxn", body)
        producer.added += partitions
        version = g.version("Produce", first=12) if producer.protocol == 2 else g.version("Produce", last=11)
        self.produce(producer, broker, partitions, version)

    @action(2.5)
    def commit_offsets_in_transaction(self):
        g, producer, group = self.g, self.transactional_producer(), self.groups.group()
        if producer.protocol == 1 and g.chance(0.9):
            self.to_coordinator(producer, "AddOffsetsToTxn", self.identity(producer) | {"GroupId": group.name})
        body = (
            self.identity(producer) | self.groups.commit_fields(group) | {"TransactionalId": producer.transactional_id}
        )
        version = g.version("TxnOffsetCommit", **{"first": 5} if producer.protocol == 2 else {"last": 4})
        g.call("TxnOffsetCommit", body, g.usually_coordinator(GROUP, group.name), version)
        producer.added.append(group.name)
        self.groups.anchor(group)

    @action(5)
    def end_transaction(self):
        g, producer = self.g, self.transactional_producer()
        if not producer.added and g.chance(0.7):
            return
        body = self.identity(producer) | {"Committed": g.chance(0.55)}
        version = 5 if producer.protocol == 2 else g.version("EndTxn", last=4)
        producer.adopt(self.to_coordinator(producer, "EndTxn", body, version))
        producer.added, producer.sent = [], []
        if g.chance(0.15):
            producer.adopt(self.to_coordinator(producer, "EndTxn", body | {"Committed": g.chance(0.5)}, version))

    @action(2)
    def describe_producers(self):
        broker, partitions = self.g.leader_and_partitions()
        self.g.call("DescribeProducers", {"Topics": by_topic(partitions, "PartitionIndexes")}, broker)

    @action(1.5)
    def describe_transactions(self):
        g, id = self.g, self.transactional_producer().transactional_id
        ids = g.usually([id], [id, id], [id, g.name("missing")], [""])
        g.call("DescribeTransactions", {"TransactionalIds": ids}, g.usually_coordinator(TRANSACTION, id))

    @action(1)
    def list_transactions(self):
        g = self.g
        states = ["Empty", "Ongoing", "CompleteCommit", "CompleteAbort", "Dead", "ongoing"]
        body = {
            "StateFilters": g.pick([], g.some(states)),
            "ProducerIdFilters": g.pick([], [], [it.id for it in g.some(self.transactional)]),
            "DurationFilter": g.pick(-1, -1, DAY_MS),
            "TransactionalIdPattern": g.pick(None, None, "", ".*x1", "x1", "("),
        }
        g.call("ListTransactions", body)
