"""The steps of a script: a fixed series of requests, whose responses are compared like those of a sequence.

`Script.wait` fails if either broker answers at once, and `Script.expect` if Kafka's outcome is not the one that the
script is about.
"""

import contextlib
import select
import time

from .batches import TRANSACTIONAL, Batch
from .classic_members import assignment, join_request
from .cluster import NEVER_MS, TOPIC_RESOURCE, Cluster
from .coverage import outcomes
from .generator import GROUP, TRANSACTION
from .groups import CLASSIC, Member
from .pair import Diverged

#: The scripts by name.
SCRIPTS = {}
OFFSETS = "__consumer_offsets"
#: An endless timeout by which `differences.toml` tells a produce of a script from one of a sequence.
WAITING_MS = NEVER_MS - 1


def script(function):
    SCRIPTS[function.__name__] = function
    return function


def run_script(pair, name):
    """Runs a script, and undoes what it has done to broker 2 and to the coordinators."""
    with contextlib.ExitStack() as cleanup, contextlib.suppress(Diverged):
        SCRIPTS[name](Script(pair, cleanup))


class Script:
    """A partition with three records, which broker 1 leads and broker 2 follows, and a group of broker 1."""

    def __init__(self, pair, cleanup):
        self.pair, self.cleanup = pair, cleanup
        self.time_ms = 1000 * int(time.time() - 60)
        self.topic = pair.scope + "topic"
        self.topic_id = self.create_topic(self.topic)
        self.succeed(*self.produce(count=3))
        self.group = self.key_of_broker_1(GROUP)

    def create_topic(self, name, configs=()):
        """Creates a topic with one partition, and returns its id."""
        topic = {"Name": name, "NumPartitions": -1, "ReplicationFactor": -1, "Configs": list(configs)}
        topic["Assignments"] = [{"PartitionIndex": 0, "BrokerIds": [1, 2]}]
        return self.succeed("CreateTopics", {"Topics": [topic]})["Topics"][0]["TopicId"]

    def key_of_broker_1(self, key_type):
        keys = [f"{self.pair.scope}key{n}" for n in range(2)]
        found = self.succeed("FindCoordinator", {"KeyType": key_type, "CoordinatorKeys": keys})["Coordinators"]
        return next(it["Key"] for it in found if it["NodeId"] == 1)

    def succeed(self, api, body, **options):
        response = self.pair.call(api, body, **options)
        assert outcomes(response) == ["NONE"], response
        return response

    def wait(self, api, body, **options):
        request = self.pair.start(api, body, **options)
        self.assert_waits(request)
        return request

    def assert_waits(self, request):
        for cluster, connection in zip(self.pair.clusters, request.connections):
            assert not select.select([connection.socket], [], [], 0)[0], f"{cluster.name} has answered {request}"

    def fail(self, outcome, api, body, **options):
        self.expect(self.pair.start(api, body, **options), outcome)

    def expect(self, request, outcome):
        response = self.pair.finish(request)
        assert outcomes(response) == [outcome], response
        return response

    def topics(self, array, index=0, **partition):
        partition |= dict.fromkeys(["Index", "Partition", "PartitionIndex"], index)
        names = dict.fromkeys(["Name", "Topic", "TopicName"], self.topic)
        return [names | {"TopicId": self.topic_id, array: [partition]}]

    def batch(self, count=1, key=b"key", **header):
        return Batch(count * [(self.time_ms, key, b"value")], header=header)

    def produce(self, timeout_ms=WAITING_MS, transactional_id=None, **contents):
        body = {"TransactionalId": transactional_id, "Acks": -1, "TimeoutMs": timeout_ms}
        return "Produce", body | {"TopicData": self.topics("PartitionData", Records=self.batch(**contents))}

    def transactional_producer(self):
        """Returns the fields that identify a new transactional producer."""
        id = {"TransactionalId": self.key_of_broker_1(TRANSACTION), "TransactionTimeoutMs": NEVER_MS}
        response = self.succeed("InitProducerId", id)
        return id | {"ProducerId": response["ProducerId"], "ProducerEpoch": response["ProducerEpoch"]}

    def produce_in_transaction(self, producer, sequence=0, **contents):
        header = {name: producer[name] for name in ("ProducerId", "ProducerEpoch")}
        header |= {"BaseSequence": sequence, "Attributes": TRANSACTIONAL} | contents
        return self.produce(transactional_id=producer["TransactionalId"], **header)

    def end_transaction(self, producer, commit, version=None):
        self.succeed("EndTxn", producer | {"Committed": commit}, version=version)
        self.pair.each(Cluster.await_markers, 1, producer["TransactionalId"])

    def fetch(self, offset=3, leader_epoch=-1, **fields):
        topics = self.topics(
            "Partitions", FetchOffset=offset, CurrentLeaderEpoch=leader_epoch, PartitionMaxBytes=100_000
        )
        return "Fetch", {"MaxWaitMs": NEVER_MS, "MinBytes": 1, "Topics": topics} | fields

    def fetches(self):
        """Parks a fetch by name and one by id, each with and without a leader epoch and a session."""
        requests = self.fetch(), self.fetch(leader_epoch=0, SessionEpoch=0)
        return [self.wait(*request, version=version) for version in (12, None) for request in requests]

    def delete_records(self, timeout_ms=NEVER_MS, offset=2):
        return "DeleteRecords", {"Topics": self.topics("Partitions", Offset=offset), "TimeoutMs": timeout_ms}

    def commit(self):
        return "OffsetCommit", {"GroupId": self.group, "Topics": self.topics("Partitions", CommittedOffset=2)}

    def configure(self, name, value):
        resource = {"ResourceType": TOPIC_RESOURCE, "ResourceName": self.topic}
        self.succeed("AlterConfigs", {"Resources": [resource | {"Configs": [{"Name": name, "Value": value}]}]})

    def add_partition(self):
        topic = {"Name": self.topic, "Count": 2, "Assignments": [{"BrokerIds": [1, 2]}]}
        self.succeed("CreatePartitions", {"Topics": [topic], "TimeoutMs": NEVER_MS})

    def delete_topic(self):
        self.succeed("DeleteTopics", {"Topics": [{"Name": self.topic}], "TimeoutMs": NEVER_MS})

    def reassign(self, replicas, topic=None):
        partitions = [{"PartitionIndex": 0, "Replicas": replicas}]
        self.succeed(
            "AlterPartitionReassignments", {"Topics": [{"Name": topic or self.topic, "Partitions": partitions}]}
        )

    def move_leader(self, replicas=(2, 1), topic=None):
        self.reassign(list(replicas), topic)
        self.succeed("ElectLeaders", {"TopicPartitions": [{"Topic": topic or self.topic, "Partitions": [0]}]})

    def move_coordinator(self, topic=OFFSETS):
        def move_back():
            self.resume_follower()
            self.move_leader((1, 2), topic)
            self.pair.each(Cluster.await_coordinators)

        self.move_leader(topic=topic)
        self.cleanup.callback(move_back)

    def pause_follower(self):
        self.cleanup.callback(self.resume_follower)
        self.pair.each(Cluster.pause)

    def resume_follower(self):
        self.pair.each(Cluster.resume)

    def join(self, member):
        return "JoinGroup", join_request(self.group, member)

    def identity(self, member):
        return {
            "GroupId": self.group,
            "MemberId": member.id,
            "GroupInstanceId": member.instance,
            "GenerationId": member.epoch,
        }

    def sync(self, member, *assigned):
        assignments = [{"MemberId": it.id, "Assignment": assignment(self.topic, 0)} for it in assigned]
        protocol = {"ProtocolType": "consumer", "ProtocolName": "range"}
        return "SyncGroup", self.identity(member) | protocol | {"Assignments": assignments}

    def leave(self, member):
        self.succeed("LeaveGroup", {"GroupId": self.group, "Members": [self.identity(member)]})

    def joined(self, member, request):
        response = self.expect(request, "NONE")
        member.id, member.epoch = response["MemberId"], response["GenerationId"]

    def waiting_join(self, instance=None):
        """Returns the leader of a stable group, a second member, and its JoinGroup, which waits for the leader."""
        leader, second = Member("leader", CLASSIC, [self.topic]), Member("second", CLASSIC, [self.topic], instance)
        self.joined(leader, self.pair.start(*self.join(leader), version=3, client=leader.client))
        self.succeed(*self.sync(leader, leader))
        if not instance:
            second.id = self.pair.call(*self.join(second), client=second.client)["MemberId"]
        return leader, second, self.wait(*self.join(second), client=second.client)

    def waiting_sync(self):
        """Returns the leader of a group, a second member, and the SyncGroup in which that waits for its assignment."""
        leader, second, request = self.waiting_join()
        self.joined(leader, self.pair.start(*self.join(leader), client=leader.client))
        self.joined(second, request)
        return leader, second, self.wait(*self.sync(second))
