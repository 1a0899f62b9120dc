"""The steps of the scripts about share groups (KIP-932)."""

from .cluster import NEVER_MS, await_true
from .configs import GROUP
from .coverage import fields

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
BATCH_OPTIMIZED, RECORD_LIMIT = 0, 1
#: The epochs with which a member or a session starts and ends.
OPEN, CLOSE = 0, -1
#: How long a fetch waits for records that must not come, in milliseconds.
BRIEFLY_MS = 50


def acquired(response):
    """Returns the first offset, the last offset and the delivery count of each range that a fetch has acquired."""
    ranges = (it for name, value in fields(response) if name == "AcquiredRecords" for it in value)
    return [(it["FirstOffset"], it["LastOffset"], it["DeliveryCount"]) for it in ranges]


class ShareGroup:
    """The group of a script, as a share group."""

    def __init__(self, script):
        self.s, self.name = script, script.group

    def configs(self, configs):
        entries = [{"Name": name, "Value": str(value)} for name, value in configs.items()]
        resource = {"ResourceType": GROUP, "ResourceName": self.name, "Configs": entries}
        return "IncrementalAlterConfigs", {"Resources": [resource]}

    def heartbeat(self, member, epoch, topics=None, **fields):
        body = {"GroupId": self.name, "MemberId": member, "MemberEpoch": epoch, "SubscribedTopicNames": topics}
        return "ShareGroupHeartbeat", body | fields

    def join(self, member, partitions=1):
        """Returns the epoch of a new member, once it has its assignment."""
        epoch = self.s.succeed(*self.heartbeat(member, OPEN, [self.s.topic]))["MemberEpoch"]
        self.await_lags(lambda found: len(found) == partitions)
        return self.s.succeed(*self.heartbeat(member, epoch))["MemberEpoch"]

    def describe(self):
        return "ShareGroupDescribe", {"GroupIds": [self.name], "IncludeAuthorizedOperations": True}

    def offsets(self, topics=None):
        return "DescribeShareGroupOffsets", {"Groups": [{"GroupId": self.name, "Topics": topics}]}

    def reset(self, offset, index=0):
        topics = self.s.topics("Partitions", index, StartOffset=offset)
        return "AlterShareGroupOffsets", {"GroupId": self.name, "Topics": topics}

    def delete_offsets(self, *topics):
        return "DeleteShareGroupOffsets", {"GroupId": self.name, "Topics": [{"TopicName": it} for it in topics]}

    def delete(self):
        return "DeleteGroups", {"GroupsNames": [self.name]}

    def stored(self, cluster, field):
        """Returns the `StartOffset` or the `Lag` of each partition that the group has initialized in one cluster."""
        api, body = self.offsets()
        return [value for name, value in fields(cluster.call(1, api, 1, **body)) if name == field]

    def await_lags(self, condition):
        """Waits for what the coordinators and leaders store in the background."""
        for cluster in self.s.pair.clusters:
            await_true(f"{cluster.name} has the offsets of {self.name}", lambda: condition(self.stored(cluster, "Lag")))

    def expect_start(self, *offsets):
        """Compares the offsets, and checks gregor's start offsets, because Kafka's are one acknowledgement behind."""
        self.s.succeed(*self.offsets())
        found = self.stored(self.s.pair.clusters[1], "StartOffset")
        assert found == list(offsets), found

    def start(self, configs=None, offset=0):
        """Creates the group at an offset, and returns two sessions. A leader does not ask whether they are members'."""
        if configs:
            self.s.succeed(*self.configs(configs))
        self.s.succeed(*self.reset(offset))
        self.await_lags(bool)
        return Session(self.s, "first"), Session(self.s, "second")


class Session:
    """A share session. Each request takes the next epoch, unless it names one.

    An acknowledgement is a tuple of the first offset, the last offset, and one type for all or for each of them.
    """

    def __init__(self, script, member):
        self.s, self.member, self.epoch = script, member, OPEN

    def body(self, acknowledgements, fields):
        batches = [
            {"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": types}
            for first, last, *types in acknowledgements
        ]
        body = {"GroupId": self.s.group, "MemberId": self.member, "ShareSessionEpoch": self.epoch}
        self.epoch += "ShareSessionEpoch" not in fields
        return body | {"Topics": self.s.topics("Partitions", AcknowledgementBatches=batches)} | fields

    def fetch(self, *acknowledgements, **fields):
        limits = {"MaxWaitMs": NEVER_MS, "MinBytes": 1, "MaxBytes": 1 << 20, "MaxRecords": 500, "BatchSize": 500}
        return "ShareFetch", limits | self.body(acknowledgements, fields)

    def poll(self, *acknowledgements, **fields):
        return self.fetch(*acknowledgements, MaxWaitMs=BRIEFLY_MS, **fields)

    def acknowledge(self, *acknowledgements, **fields):
        return "ShareAcknowledge", self.body(acknowledgements, fields)

    def acquire(self, *expected, broker=1, version=None, **fields):
        """Fetches, and fails unless Kafka lends exactly these ranges."""
        request = self.fetch(**fields) if expected else self.poll(**fields)
        found = acquired(self.s.succeed(*request, broker=broker, version=version))
        assert found == list(expected), found

    def confirm(self, *acknowledgements, **fields):
        self.s.succeed(*self.acknowledge(*acknowledgements, **fields))
