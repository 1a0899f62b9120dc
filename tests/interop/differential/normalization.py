"""Removes from a response what two correct clusters need not agree on: ids, times, placement and order."""

import re
import time
from collections import Counter
from uuid import UUID

from .batches import Batch, decode_batches
from .cluster import BROKERS
from .codec import NO_UUID, Field, Reader, error_name

#: Ids that no cluster has issued, for requests that need one.
UNKNOWN_TOPIC_ID = UUID(int=0xBAD)
UNKNOWN_NUMBER = 999_999_999
#: The fields with an id that the cluster chooses, and the values that are not such an id.
ID_FIELDS = {
    "TopicId": (NO_UUID, UNKNOWN_TOPIC_ID),
    "ProducerId": (-1, UNKNOWN_NUMBER),
    "SessionId": (0, UNKNOWN_NUMBER),
}
MEMBER_ID_FIELDS = {"MemberId", "Leader"}
#: A member id that the coordinator has generated: a classic one starts with the client id or the instance id.
GENERATED_MEMBER_ID = re.compile(r"((?P<prefix>.*)-)?[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[\w-]{22}")
#: The fields with a `ConsumerProtocolAssignment`, in which a coordinator lists the topics in any order.
ASSIGNMENT_FIELDS = {"Assignment", "MemberAssignment"}
TIME_FIELDS = {"Timestamp", "MaxTimestamp", "LastTimestamp", "LogAppendTimeMs", "TransactionStartTimeMs"}
#: The fields that depend on the machine, or on the number of records in the metadata log.
COUNTERS = {"UsableBytes", "FinalizedFeaturesEpoch"}
#: The arrays whose order has a meaning. All others are sorted.
ORDERED = {"ReplicaNodes", "Replicas", "Synonyms", "Records", "Contents", "Headers", "AcquiredRecords"}
#: The fields that identify an element of an array.
KEYS = (
    *("Name", "Topic", "TopicId", "GroupId", "TransactionalId", "MemberId", "ResourceName", "ResourceType", "Key"),
    *("PartitionIndex", "Partition", "PartitionId", "Index", "NodeId", "BrokerId", "ProducerId", "BatchIndex"),
    *("FirstOffset", "EntityType", "TopicName", "ApiKey", "SubtopologyId", "StatusCode"),
)
#: A name that belongs to one sequence or script. A listing also has the names that earlier ones have left behind.
SCOPE = re.compile(r"s\d+-")
#: The name of a topic whose replicas the controller has placed contains this.
PLACED = "placed"
#: The start of a streams group's status that lists topics in any order.
MISSING_TOPICS = "Internal topics are missing: "


def key_of(element):
    """Returns the text that identifies an element of an array."""
    names = [name for name in KEYS if name in element and not (name == "TopicId" and element.get("Name"))]
    return " ".join(str(element[name]) for name in names)


class Normalizer:
    """Normalizes the responses of one cluster, and turns the aliases in a request back into that cluster's ids.

    An id's alias has the number of the request that revealed it, such as `ProducerId@12`. Two clusters therefore have
    equal aliases only if they issue, repeat and replace their ids at the same requests. The alias of a topic id counts
    the topics that have had the name, such as `orders@2`.
    """

    def __init__(self, cluster, scope):
        self.brokers_by_port = {port: broker for broker, port in cluster.ports.items()}
        self.scope, self.directory = scope, str(cluster.directory)
        self.start_ms = int(1000 * time.time())
        self.aliases, self.ids = {}, {}
        self.request_number, self.counts = 0, Counter()

    def resolve(self, value):
        """Returns a request, or a part of one, as this cluster needs it."""
        match value:
            case dict():
                return {name: self.resolve(it) for name, it in value.items()}
            case list():
                return [self.resolve(it) for it in value]
            case Batch():
                return value.encode(self.resolve)
            case _:
                return self.ids.get(value, value)

    def normalize(self, request_number, api, response):
        self.request_number = request_number
        if api == "Fetch":
            response = response | {"Responses": merge_topics(response["Responses"])}
        return self.struct(response)

    def struct(self, struct):
        result = {name: self.field(name, value, struct) for name, value in struct.items()}
        for aborted in result.get("AbortedTransactions") or []:
            starts = (batch["BaseOffset"] for batch in result["Records"])
            aborted["StartsAfterRecords"] = all(aborted["FirstOffset"] > start for start in starts)
        if PLACED in (struct.get("Name") or "") and isinstance(result.get("Partitions"), list):
            for partition in result["Partitions"]:
                hide_placement(partition)
        return result

    def field(self, name, value, struct):
        if name == "Records" and value is not None:
            value = decode_batches(value)
        if name == "AcquiredRecords" or name == "StateBatches":
            value = merge_ranges(value)
        if isinstance(value, dict):
            return self.struct(value)
        if isinstance(value, list):
            return self.array(name, value)
        if name.endswith("ErrorCode"):
            return error_name(value)
        if name in ID_FIELDS and value not in ID_FIELDS[name]:
            return self.alias(name, value, struct.get("Name") or name)
        if name in ASSIGNMENT_FIELDS and value:
            return decode_assignment(value)
        if name in MEMBER_ID_FIELDS and (generated := GENERATED_MEMBER_ID.fullmatch(value or "")):
            return self.alias("MemberId", value, generated["prefix"] or "MemberId")
        if name in TIME_FIELDS and self.start_ms <= value <= 1000 * time.time() + 1:
            return "now"
        if name == "Port" and value in self.brokers_by_port:
            return f"port of broker {self.brokers_by_port[value]}"
        if name == "ControllerId" and value in BROKERS:
            return "a broker"
        if name == "LogDir":
            self.ids[value.removeprefix(self.directory)] = value
            return value.removeprefix(self.directory)
        if name == "StatusDetail" and value.startswith(MISSING_TOPICS):
            return MISSING_TOPICS + ", ".join(sorted(value.removeprefix(MISSING_TOPICS).split(", ")))
        if name in COUNTERS and value > 0:
            return "positive"
        return value

    def array(self, name, elements):
        if elements and isinstance(elements[0], dict):
            elements = [self.struct(it) for it in elements if self.is_in_scope(it)]
            return elements if name in ORDERED else sorted(elements, key=lambda it: (key_of(it), repr(it)))
        return elements if name in ORDERED else sorted(elements)

    def is_in_scope(self, element):
        scope = SCOPE.search(key_of(element))
        return not scope or scope[0] == self.scope

    def alias(self, kind, id, label):
        if (kind, id) not in self.aliases:
            self.counts[label] += 1
            alias = f"{label}@{self.counts[label] if kind == 'TopicId' else self.request_number}"
            self.aliases[kind, id], self.ids[alias] = alias, id
        return self.aliases[kind, id]


def merge_topics(topics):
    """A fetch lists a topic once for each run of its partitions in the session's order."""
    merged = {}
    for topic in topics:
        merged.setdefault(key_of(topic), topic | {"Partitions": []})["Partitions"].extend(topic["Partitions"])
    return list(merged.values())


def merge_ranges(ranges):
    """Joins adjacent ranges of offsets that agree in all other fields. Where a broker divides them has no meaning."""
    merged = []
    for it in ranges:
        if merged and it == merged[-1] | {"FirstOffset": merged[-1]["LastOffset"] + 1, "LastOffset": it["LastOffset"]}:
            it = it | {"FirstOffset": merged.pop()["FirstOffset"]}
        merged.append(it)
    return merged


def decode_assignment(data):
    reader = Reader(data, flexible=False)
    version = reader.value("int16")
    topics = reader.field(Field("Topics", [Field("Topic", "string"), Field("Partitions", "int32", True)], True))
    return f"version {version} {sorted((it['Topic'], sorted(it['Partitions'])) for it in topics)} {reader.read()}"


def hide_placement(partition):
    """Replaces each broker of a partition with its position among the replicas."""
    if replicas := partition.get("ReplicaNodes"):
        positions = {broker: f"replica {position}" for position, broker in enumerate(replicas)}
        partition["LeaderId"] = positions.get(partition["LeaderId"], partition["LeaderId"])
        for name in "ReplicaNodes", "IsrNodes":
            partition[name] = sorted(positions[broker] for broker in partition[name])
