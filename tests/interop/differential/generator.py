"""What the generators of requests share: the random choices, and the topics as Kafka last described them."""

import random
import time
from dataclasses import dataclass, field

from .cluster import BROKERS
from .normalization import UNKNOWN_TOPIC_ID

#: The probability of each unusual choice.
ODD = 0.04
GROUP, TRANSACTION = 0, 1


def action(weight):
    """Marks a method that a sequence calls with this relative frequency."""

    def mark(method):
        method.weight = weight
        return method

    return mark


@dataclass
class Partition:
    """A partition that may or may not exist. `start` and `end` are the last offsets that a response has shown."""

    topic: str
    topic_id: object
    index: int
    leader: int = -1
    epoch: int = 0
    replicas: list = field(default_factory=list)
    start: int = 0
    end: int = 0
    has_transactions: bool = False


class Generator:
    """The state of one sequence. It depends only on the seed and on Kafka's normalized responses."""

    def __init__(self, pair, seed):
        self.pair, self.random = pair, random.Random(seed)
        #: The partitions of each topic whose replicas the sequence has placed.
        self.topics = {}
        self.missing = [Partition(self.name("missing"), UNKNOWN_TOPIC_ID, 0)]
        self.coordinators = {}
        #: Records have times shortly after this one, which `Normalizer` leaves as they are.
        self.base_time_ms = 1000 * int(time.time() - 3600)
        #: Whether brokers compress records anew. Their sizes then differ, so no fetch may depend on them.
        self.recompresses = self.chance(0.3)

    def name(self, suffix):
        return self.pair.scope + suffix

    def chance(self, probability):
        return self.random.random() < probability

    def pick(self, *choices):
        return self.random.choice(choices)

    def some(self, choices, most=3):
        """Returns between one and `most` distinct choices, if there are any."""
        choices = list(choices)
        return self.random.sample(choices, min(len(choices), self.random.randint(1, most)))

    def usually(self, usual, *unusual):
        return self.pick(*unusual) if self.chance(ODD) else usual

    def version(self, api, first=0, last=99):
        """Returns a version that both clusters support, and prefers the latest."""
        versions = [it for it in self.pair.versions(api) if first <= it <= last]
        return versions[-1] if self.chance(0.25) else self.pick(*versions)

    def call(self, api, body, broker=None, version=None, client="client"):
        """Sends a request, by default to any broker and in any version."""
        version = self.version(api) if version is None else version
        return self.pair.call(api, body, broker or self.pick(*BROKERS), version, client)

    def coordinator(self, key_type, key):
        if (key_type, key) not in self.coordinators:
            response = self.pair.call("FindCoordinator", {"KeyType": key_type, "CoordinatorKeys": [key]})
            self.coordinators[key_type, key] = response["Coordinators"][0]["NodeId"]
        return self.coordinators[key_type, key]

    def usually_coordinator(self, key_type, key):
        coordinator = self.coordinator(key_type, key)
        return self.usually(coordinator, other_broker(coordinator))

    def topic_name(self):
        """Returns the name of a topic that usually exists."""
        return self.usually(self.pick(*self.topics), self.name("missing"), "not a name")

    def all_partitions(self):
        return [partition for partitions in self.topics.values() for partition in partitions]

    def find(self, topic, index):
        """Returns the partition with a topic's name or id, if it exists."""
        return next(
            (it for it in self.all_partitions() if topic in (it.topic, it.topic_id) and index == it.index), None
        )

    def partitions(self, broker=None, most=3):
        """Returns distinct partitions that usually exist, and that `broker` usually leads."""
        everywhere = self.all_partitions()
        chosen = self.some([it for it in everywhere if broker in (None, it.leader)] or everywhere, most)
        if self.chance(2.5 * ODD):
            other = self.pick(*everywhere)
            out_of_range = Partition(other.topic, other.topic_id, self.pick(-1, 99))
            odd = self.pick(other, out_of_range, self.pick(*self.missing))
            chosen = [it for it in chosen[1:] if it.topic != odd.topic] + [odd]
        return chosen

    def leader_and_partitions(self, most=3):
        broker = self.pick(*self.all_partitions()).leader
        return broker, self.partitions(broker, most)

    def current_epoch(self, partition):
        return self.usually(self.pick(-1, partition.epoch), partition.epoch + 1, max(partition.epoch - 1, 0))


def other_broker(broker):
    return sum(BROKERS) - broker


def by_topic(partitions, array, element=lambda partition: partition.index):
    """Returns a request's array of topics. The codec keeps those fields for the topic that the version has."""
    topics = {}
    for it in partitions:
        topic = topics.setdefault(it.topic, {"Name": it.topic, "Topic": it.topic, "TopicId": it.topic_id, array: []})
        topic[array].append(element(it))
    return list(topics.values())
