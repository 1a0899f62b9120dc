"""Scripts about streams groups. No group has a choice between two assignments, because the assignors differ."""

from .cluster import NEVER_MS, TOPIC_RESOURCE, Cluster, await_true
from .examples import consumer_join
from .groups import CLASSIC, Member
from .script import OFFSETS, script
from .share_steps import ShareGroup

JOIN, LEAVE, LEAVE_STATIC = 0, -1, -2
STALE_TOPOLOGY, MISSING_SOURCES, WRONG_PARTITIONS, MISSING_INTERNAL, SHUTDOWN, DELAYED, MISSING_TAGS = range(7)
NO_TASKS = {"ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": []}
#: Values on both sides of each bound.
CONFIGS = {
    "streams.heartbeat.interval.ms": [4999, 5000, 15000, 15001],
    "streams.session.timeout.ms": [44999, 45000, 1_800_001],
    "streams.num.standby.replicas": [-1, 2, 3],
    "streams.num.warmup.replicas": [20, 21],
    "streams.assignment.interval.ms": [0, 15000, 15001],
    "streams.task.offset.interval.ms": [14999, 15000],
    "streams.rack.aware.assignment.tags": ["zone,zone"],
    "streams.initial.rebalance.delay.ms": [-1, NEVER_MS],
}


class StreamsGroup:
    """The script's group. Its first subtopology reads the script's topic, and has the given further fields."""

    def __init__(self, s, *further_subtopologies, **fields):
        self.s = s
        first = {"SubtopologyId": "0", "SourceTopics": [s.topic]} | fields
        self.topology = {"Epoch": 1, "Subtopologies": [first, *further_subtopologies]}
        #: The epoch and the tasks that each member has last received.
        self.members = {}

    def heartbeat(self, member, **fields):
        """Returns the member's next heartbeat, which is a join unless it has had a response."""
        join = {"MemberEpoch": JOIN, "RebalanceTimeoutMs": NEVER_MS, "ProcessId": member, "Topology": self.topology}
        body = {"GroupId": self.s.group, "MemberId": member} | NO_TASKS | self.members.get(member, join)
        return "StreamsGroupHeartbeat", body | fields

    def beat(self, member, *statuses, version=None, **fields):
        response = self.s.succeed(*self.heartbeat(member, **fields), version=version)
        assert {it["StatusCode"] for it in response["Status"]} == set(statuses), response
        received = {name: response[name] for name in ("MemberEpoch", *NO_TASKS) if response[name] is not None}
        self.members.setdefault(member, {}).update(received)

    def leave(self, member, **fields):
        self.beat(member, MemberEpoch=LEAVE, **fields)
        del self.members[member]

    def commit(self, member, epoch, index=0):
        body = {"GroupId": self.s.group, "MemberId": member, "GenerationIdOrMemberEpoch": epoch}
        return "OffsetCommit", body | {"Topics": self.s.topics("Partitions", index, CommittedOffset=2)}


def describe(s):
    options = {"IncludeAuthorizedOperations": True, "IncludeTopologyDescription": True}
    return "StreamsGroupDescribe", {"GroupIds": [s.group]} | options


def configs(s, values):
    return ShareGroup(s).configs(values)


def compare_created_topics(s, *names):
    wanted = {"Topics": [{"Name": name} for name in names], "AllowAutoTopicCreation": False}

    def await_topics(cluster):
        def exist():
            return all(it["ErrorCode"] == 0 for it in cluster.call(1, "Metadata", 12, **wanted)["Topics"])

        await_true(f"{cluster.name} has created {names}", exist)

    s.pair.each(await_topics)
    s.pair.each(Cluster.await_metadata)
    s.succeed("Metadata", wanted)
    resource = {"ResourceType": TOPIC_RESOURCE, "ConfigurationKeys": ["cleanup.policy"]}
    s.succeed("DescribeConfigs", {"Resources": [resource | {"ResourceName": name} for name in names]})


@script
def streams_group_is_configured(s):
    for name, values in CONFIGS.items():
        for value in values:
            s.pair.call(*configs(s, {name: value}))
    s.succeed(*configs(s, {"streams.rack.aware.assignment.tags": "zone"}))
    group = StreamsGroup(s)
    group.beat("m1", DELAYED, MISSING_TAGS)
    group.beat("m1", DELAYED, version=0)
    group.beat("m1", DELAYED, ClientTags=[{"Key": "zone", "Value": "a"}])
    s.succeed(*describe(s))


@script
def streams_members_join_and_leave(s):
    group = StreamsGroup(s)
    group.beat("m1", RackId="rack")
    group.beat("m2", version=0)
    group.beat("m3", STALE_TOPOLOGY, Topology=group.topology | {"Epoch": 0})
    s.fail("GROUP_MAX_SIZE_REACHED", *group.heartbeat("m4"))
    s.fail("NON_EMPTY_GROUP", "DeleteGroups", {"GroupsNames": [s.group]})
    for version in s.pair.versions("StreamsGroupDescribe"):
        s.succeed(*describe(s), version=version)

    # The member misses the first response.
    s.succeed(*group.heartbeat("m1"))
    group.beat("m1", TaskOffsets=[{"SubtopologyId": "0", "Partition": 0, "Offset": 7}])
    for epoch in 1, 99:
        s.fail("FENCED_MEMBER_EPOCH", *group.heartbeat("m1", MemberEpoch=epoch))
    group.leave("m3", ShutdownApplication=True)
    for member in "m1", "m2":
        group.beat(member, SHUTDOWN)
        s.succeed(*describe(s))
        group.leave(member)
        for filters in {}, {"TypesFilter": ["Streams"], "StatesFilter": ["empty"]}, {"TypesFilter": ["consumer"]}:
            s.succeed("ListGroups", filters)
    s.succeed("DeleteGroups", {"GroupsNames": [s.group]})
    s.fail("GROUP_ID_NOT_FOUND", *describe(s))


@script
def streams_static_member_is_replaced(s):
    group = StreamsGroup(s)
    static = {"InstanceId": "pod", "ProcessId": "process"}
    group.beat("m1", **static)
    s.fail("UNRELEASED_INSTANCE_ID", *group.heartbeat("m2", **static))
    s.succeed(*group.heartbeat("m1", MemberEpoch=LEAVE_STATIC, **static))
    s.succeed(*describe(s))
    group.beat("m2", **static)
    s.fail("FENCED_INSTANCE_ID", *group.heartbeat("m1", **static))
    s.fail("UNKNOWN_MEMBER_ID", *group.heartbeat("m2", InstanceId="other"))
    s.succeed(*describe(s))


@script
def streams_heartbeat_has_mistake(s):
    group = StreamsGroup(s)
    s.fail("NOT_COORDINATOR", *group.heartbeat("m1"), broker=2)
    s.fail("NOT_COORDINATOR", *describe(s), broker=2)
    s.fail("GROUP_ID_NOT_FOUND", *group.heartbeat("m1", MemberEpoch=1, Topology=None))
    for name in "GroupId", "MemberId", "InstanceId", "RackId":
        s.fail("INVALID_REQUEST", *group.heartbeat("m1", **{name: ""}))
    for mistake in {"Topology": None}, {"ActiveTasks": None}, {"RebalanceTimeoutMs": -1}, {"MemberEpoch": 1}:
        s.fail("INVALID_REQUEST", *group.heartbeat("m1", **mistake))

    group.beat("m1")
    for mistake in {"MemberEpoch": -3}, {"MemberEpoch": LEAVE_STATIC}, {"StandbyTasks": None}:
        s.fail("INVALID_REQUEST", *group.heartbeat("m1", **mistake))
    for task in {"SubtopologyId": "0", "Partitions": [1]}, {"SubtopologyId": "9", "Partitions": [0]}:
        s.fail("INVALID_REQUEST", *group.heartbeat("m1", ActiveTasks=[task]))
    offset = {"SubtopologyId": "0", "Partition": 0, "Offset": 7}
    s.fail("INVALID_REQUEST", *group.heartbeat("m1", TaskOffsets=[offset, offset]))
    for epoch in 1, LEAVE:
        s.fail("UNKNOWN_MEMBER_ID", *group.heartbeat("stranger", MemberEpoch=epoch, Topology=None))
    s.fail("UNSUPPORTED_VERSION", "StreamsGroupTopologyDescriptionUpdate", {"GroupId": s.group, "MemberId": "m1"})


@script
def streams_topology_has_mistake(s):
    internal = {"Name": s.pair.scope + "internal"}
    for mistake in (
        {"SourceTopics": [OFFSETS]},
        {"SourceTopics": ["no name"]},
        {"StateChangelogTopics": [internal | {"Partitions": 1}]},
        {"RepartitionSourceTopics": [internal]},
    ):
        s.fail("STREAMS_INVALID_TOPOLOGY", *StreamsGroup(s, **mistake).heartbeat("m1"))
    s.fail("INVALID_REQUEST", *StreamsGroup(s, SourceTopicRegex=[".*"]).heartbeat("m1"))
    StreamsGroup(s).beat("m1")
    s.fail("INVALID_REQUEST", *StreamsGroup(s, SubtopologyId="changed").heartbeat("m2"))


@script
def streams_topics_are_created_and_change(s):
    table, keyed, store = (s.pair.scope + name for name in ("table", "placed-repartition", "placed-changelog"))
    compacted = [{"Key": "cleanup.policy", "Value": "compact"}]
    writer = {"SubtopologyId": "1", "SourceTopics": [table], "RepartitionSinkTopics": [keyed]}
    group = StreamsGroup(
        s,
        writer,
        RepartitionSourceTopics=[{"Name": keyed}],
        StateChangelogTopics=[{"Name": store, "ReplicationFactor": 2, "TopicConfigs": compacted}],
        CopartitionGroups=[{"SourceTopics": [0], "RepartitionSourceTopics": [0]}],
    )
    s.add_partition()
    group.beat("m1", MISSING_SOURCES)
    s.succeed(*describe(s))

    s.create_topic(table)
    group.beat("m1", MISSING_INTERNAL)
    compare_created_topics(s, keyed, store)
    group.beat("m1")
    s.succeed(*describe(s))

    s.delete_topic()
    for _ in range(2):
        group.beat("m1", MISSING_SOURCES)
    s.succeed(*describe(s))


@script
def streams_standby_takes_over(s):
    store = s.pair.scope + "changelog"
    s.create_topic(store)
    s.succeed(*configs(s, {"streams.num.standby.replicas": 1}))
    group = StreamsGroup(s, StateChangelogTopics=[{"Name": store}])
    for member in "m1", "m2":
        group.beat(member, UserEndpoint={"Host": member, "Port": 50_000})
    group.beat("m1")
    s.succeed(*describe(s))

    group.leave("m1")
    for _ in range(2):
        group.beat("m2")


@script
def streams_input_outgrows_changelog(s):
    """The member has no endpoint, with which Kafka would return UNKNOWN_SERVER_ERROR instead of the status."""
    store = s.pair.scope + "changelog"
    s.create_topic(store)
    group = StreamsGroup(s, StateChangelogTopics=[{"Name": store}])
    group.beat("m1")
    s.add_partition()
    group.beat("m1", WRONG_PARTITIONS)


@script
def streams_member_commits_with_older_epoch(s):
    group = StreamsGroup(s)
    group.beat("m1")
    first = group.members["m1"]["MemberEpoch"]
    s.add_partition()
    group.beat("m1")
    s.succeed(*group.commit("m1", first))
    s.fail("STALE_MEMBER_EPOCH", *group.commit("m1", first, index=1))
    s.fail("STALE_MEMBER_EPOCH", *group.commit("m1", 99))
    s.fail("UNSUPPORTED_VERSION", *group.commit("m1", first), version=8)
    s.fail("UNKNOWN_MEMBER_ID", *s.commit())
    s.fail("GROUP_SUBSCRIBED_TO_TOPIC", "OffsetDelete", s.commit()[1])
    for member, epoch in (None, -1), ("m1", first), ("m1", first + 1), ("stranger", first):
        wanted = {"GroupId": s.group, "MemberId": member, "MemberEpoch": epoch, "Topics": None}
        s.pair.call("OffsetFetch", {"Groups": [wanted]})


@script
def streams_group_replaces_classic_group_and_back(s):
    group = StreamsGroup(s)
    classic = Member("classic", CLASSIC, [s.topic])
    s.succeed(*s.commit())
    s.fail("GROUP_ID_NOT_FOUND", *describe(s))
    group.beat("m1")
    s.fail("INCONSISTENT_GROUP_PROTOCOL", *s.join(classic))
    s.fail("GROUP_ID_NOT_FOUND", *consumer_join(s, []))
    s.fail("GROUP_ID_NOT_FOUND", "ConsumerGroupDescribe", {"GroupIds": [s.group]})

    group.leave("m1")
    s.joined(classic, s.pair.start(*s.join(classic), version=3, client=classic.client))
    s.fail("GROUP_ID_NOT_FOUND", *group.heartbeat("m1"))
    s.succeed("OffsetFetch", {"Groups": [{"GroupId": s.group, "Topics": None}]})
