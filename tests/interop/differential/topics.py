"""Requests that create, change, describe and delete topics and their partitions."""

from .cluster import BROKERS, NEVER_MS, Cluster, await_true
from .configs import topic_config
from .generator import Partition, action, by_topic
from .normalization import PLACED, UNKNOWN_TOPIC_ID

PLACEMENTS = [1, 2], [2, 1], [1, 2], [2, 1], [1], [2]
BAD_PLACEMENTS = [], [1, 1], [3], [1, 2, 3], [-1]


class Topics:
    """Keeps `Generator.topics` up to date, and never leaves it empty."""

    def __init__(self, generator):
        self.g = generator
        #: The topics that the controller has placed. They get no requests that need a leader.
        self.placed = []
        while not generator.topics:
            self.create()

    def refresh(self):
        g = self.g
        known = {(it.topic_id, it.index): it for it in g.all_partitions()}
        described = {it["Name"]: it for it in g.pair.call("Metadata", {"Topics": None})["Topics"]}
        self.placed = [name for name in described if PLACED in name]
        g.topics = {}
        for name, topic in described.items():
            for it in topic["Partitions"] if name.startswith(g.pair.scope) and PLACED not in name else []:
                id, index = topic["TopicId"], it["PartitionIndex"]
                partition = known.pop((id, index), Partition(name, id, index))
                before = partition.leader, partition.epoch, partition.replicas
                partition.leader, partition.epoch = it["LeaderId"], it["LeaderEpoch"]
                partition.replicas = it["ReplicaNodes"]
                g.topics.setdefault(name, []).append(partition)
                if before != (partition.leader, partition.epoch, partition.replicas):
                    g.pair.each(Cluster.await_replication, name, index)
        g.missing += [Partition(it.topic, it.topic_id, it.index) for it in known.values()]

    def placement(self, size):
        return self.g.usually(self.g.pick(*(it for it in PLACEMENTS if len(it) == size)), *BAD_PLACEMENTS)

    def send_create(self, topics):
        g = self.g
        for topic in topics:
            topic["Configs"] = [topic_config(g) for _ in range(g.pick(0, 0, 1, 2))]
        g.call("CreateTopics", {"Topics": topics, "timeoutMs": NEVER_MS, "validateOnly": g.chance(0.1)})
        self.refresh()

    @action(2)
    def create(self):
        g = self.g

        def topic(suffix):
            size, count = g.pick(1, 2, 2), g.pick(1, 2, 3)
            return {
                "Name": g.usually(g.name(suffix), "", ".", "not a name", g.name("x" * 250)),
                "NumPartitions": g.usually(-1, count),
                "ReplicationFactor": g.usually(-1, size),
                "Assignments": [
                    {"PartitionIndex": g.usually(index, 0, 5), "BrokerIds": self.placement(size)}
                    for index in range(count)
                ],
            }

        # `t.4` and `t_4` collide.
        suffixes = g.some(["t1", "t2", "t3", "t.4", "t_4"], 1)
        self.send_create([topic(suffix) for suffix in g.usually(suffixes, 2 * suffixes, ["t1", "t2"])])

    @action(1)
    def create_placed(self):
        g = self.g
        counts = {"NumPartitions": g.pick(-1, 1, 3, 3, 0, -2), "ReplicationFactor": g.pick(-1, 1, 2, 2, 0, 3)}
        self.send_create([{"Name": g.name(f"{PLACED}{g.pick(1, 2, 3)}")} | counts])

    @action(0.3)
    def create_automatically(self):
        g = self.g
        name = g.name(f"{PLACED}{g.pick(4, 5)}")
        g.call("Metadata", {"Topics": [{"Name": name}], "AllowAutoTopicCreation": True})

        def exists(cluster):
            return name in (it["Name"] for it in cluster.call(1, "Metadata", 1, Topics=None)["Topics"])

        for cluster in g.pair.clusters:
            await_true(f"{cluster.name} has created {name}", lambda: exists(cluster))
            cluster.await_metadata()
        self.refresh()

    @action(1)
    def delete(self):
        g = self.g
        spare = [it for it in g.some(g.topics, 1) if len(g.topics) > 1]
        names = g.some(spare + self.placed, 2) or [g.name("missing")]
        names = g.usually(names, 2 * names, names + [g.name("missing")])

        def topic(name):
            id = g.topics[name][0].topic_id if name in g.topics else UNKNOWN_TOPIC_ID
            return g.usually(g.pick({"Name": name}, {"TopicId": id}), {"Name": name, "TopicId": id}, {})

        g.call("DeleteTopics", {"TopicNames": names, "Topics": [topic(it) for it in names], "TimeoutMs": NEVER_MS})
        self.refresh()

    @action(1)
    def add_partitions(self):
        g = self.g
        if self.placed and g.chance(0.3):
            topic = {"Name": g.pick(*self.placed), "Count": g.pick(1, 2, 4, 5), "Assignments": None}
        else:
            name = g.topic_name()
            partitions, added = g.topics.get(name, g.missing[:1]), g.pick(1, 1, 2)
            # Kafka takes the replication factor from whichever partition comes first in a hash table.
            if len({len(it.replicas) for it in partitions}) > 1:
                return
            size = len(partitions[0].replicas) or 1
            topic = {
                "Name": name,
                "Count": len(partitions) + g.usually(added, 0, -1, added + 1),
                "Assignments": [{"BrokerIds": self.placement(g.usually(size, 3 - size))} for _ in range(added)],
            }
        topics = g.usually([topic], [topic, topic])
        g.call("CreatePartitions", {"Topics": topics, "TimeoutMs": NEVER_MS, "ValidateOnly": g.chance(0.1)})
        self.refresh()

    @action(2)
    def reassign(self):
        g = self.g

        def target(partition):
            replicas = g.pick(partition.replicas[::-1] or [1], g.pick(*PLACEMENTS))
            return {"PartitionIndex": partition.index, "Replicas": g.usually(replicas, None, None, *BAD_PLACEMENTS)}

        topics = by_topic(g.partitions(most=2), "Partitions", target)
        g.call("AlterPartitionReassignments", {"Topics": topics, "AllowReplicationFactorChange": g.chance(0.8)})
        g.pair.each(Cluster.await_reassignments)
        self.refresh()
        if g.chance(0.7):
            self.elect()

    @action(0.5)
    def elect(self):
        g = self.g
        displaced = [it for it in g.all_partitions() if it.leader != it.replicas[0]]
        topics = g.usually(by_topic(displaced or g.partitions(), "Partitions"), None, [])
        g.call("ElectLeaders", {"ElectionType": g.pick(0, 0, 0, 0, 1), "TopicPartitions": topics})
        self.refresh()

    @action(0.5)
    def list_reassignments(self):
        g = self.g
        g.call("ListPartitionReassignments", {"Topics": g.pick(None, by_topic(g.partitions(), "PartitionIndexes"))})

    @action(3)
    def metadata(self):
        g = self.g
        version = g.version("Metadata")
        # Before version 4, a request creates the topics that it names.
        names = [g.topic_name() if version >= 4 else g.pick(*g.topics) for _ in range(g.pick(0, 1, 1, 2))]
        topics = [{"Name": name} for name in names + g.some(self.placed + ["__consumer_offsets"], 1)]
        if version >= 10 and g.chance(0.3):
            topics = [{"Name": g.pick(None, ""), "TopicId": it.topic_id} for it in g.partitions(most=1)]
        body = {
            "Topics": g.pick(topics, topics, topics, [], None if version else []),
            "AllowAutoTopicCreation": False,
            "IncludeClusterAuthorizedOperations": g.chance(0.3),
            "IncludeTopicAuthorizedOperations": g.chance(0.3),
        }
        g.call("Metadata", body, version=version)

    @action(1.5)
    def describe_partitions(self):
        g = self.g
        names = [g.topic_name() for _ in range(g.pick(1, 2, 3))] + g.some(self.placed, 1)
        cursor = {"TopicName": g.usually(g.pick(*names), g.name("other")), "PartitionIndex": g.pick(0, 0, 1, 2, 9, -1)}
        body = {
            "Topics": [{"Name": name} for name in names],
            "ResponsePartitionLimit": g.pick(2000, 2000, 1, 2, 3, 0),
            "Cursor": g.pick(None, cursor),
        }
        g.call("DescribeTopicPartitions", body)

    @action(0.5)
    def describe_cluster(self):
        g = self.g
        flags = {"IncludeClusterAuthorizedOperations": g.chance(0.5), "IncludeFencedBrokers": g.chance(0.5)}
        g.call("DescribeCluster", flags | {"EndpointType": g.pick(1, 1, 1, 1, 0, 2)}, g.pick(*BROKERS))
