"""Scripts about the members, the administration and the stored state of share groups."""

from .cluster import Cluster
from .configs import GROUP
from .examples import consumer_join
from .groups import CLASSIC, Member
from .normalization import UNKNOWN_TOPIC_ID
from .script import script
from .share_steps import ACCEPT, CLOSE, OPEN, Session, ShareGroup

SHARE_KEY = 2
AVAILABLE, ACKNOWLEDGED, ARCHIVED = 0, 2, 4
#: Values on both sides of each bound.
CONFIGS = {
    "share.auto.offset.reset": ["none", "by_duration", "by_duration:-PT1H", "by_duration:P1DT2H", "earliest"],
    "share.delivery.count.limit": [1, 2, 10, 11],
    "share.heartbeat.interval.ms": [4999, 5000, 15000, 15001],
    "share.isolation.level": ["other", "read_committed"],
    "share.partition.max.record.locks": [99, 100, 4000, 4001],
    "share.record.lock.duration.ms": [999, 1000, 1_800_001],
    "share.renew.acknowledge.enable": ["maybe", "false"],
    "share.session.timeout.ms": [44999, 45000, 1_800_001],
    "share.assignment.interval.ms": [-2, 0, 15000, 15001],
    "errors.deadletterqueue.topic.name": ["__internal", "", "other", "dlq.missing"],
    "errors.deadletterqueue.copy.record.enable": ["maybe", "true"],
}


@script
def share_group_is_configured(s):
    resource = {"ResourceType": GROUP, "ResourceName": s.group, "ConfigurationKeys": None}
    s.succeed("DescribeConfigs", {"Resources": [resource], "IncludeSynonyms": True})
    for name, values in CONFIGS.items():
        for value in values:
            s.pair.call(*ShareGroup(s).configs({name: value}))
    s.succeed("DescribeConfigs", {"Resources": [resource], "IncludeSynonyms": True})


@script
def share_members_join_and_leave(s):
    group = ShareGroup(s)
    epochs = {member: group.join(member) for member in ("m1", "m2", "m3")}
    s.fail("GROUP_MAX_SIZE_REACHED", *group.heartbeat("m4", OPEN, [s.topic]))
    s.succeed(*group.describe())
    s.succeed(*group.heartbeat("m1", epochs["m1"], RackId="rack"))
    # The previous epoch is that of a member that has missed a response.
    s.succeed(*group.heartbeat("m1", epochs["m1"], [s.topic]))
    s.fail("FENCED_MEMBER_EPOCH", *group.heartbeat("m1", 99))
    s.fail("FENCED_MEMBER_EPOCH", *group.heartbeat("m3", 1))
    s.succeed(*group.heartbeat("m1", OPEN, [s.topic]))
    s.succeed(*group.heartbeat("m2", epochs["m2"], [s.pair.scope + "missing"]))
    s.succeed(*group.heartbeat("m3", epochs["m3"], []))
    for member in epochs:
        s.succeed(*group.heartbeat(member, CLOSE))
        s.succeed(*group.describe())
        for filters in {}, {"TypesFilter": ["Share"], "StatesFilter": ["empty"]}, {"TypesFilter": ["consumer"]}:
            s.succeed("ListGroups", filters)


@script
def share_heartbeat_has_mistake(s):
    group = ShareGroup(s)
    for epoch in 1, CLOSE:
        s.fail("GROUP_ID_NOT_FOUND", *group.heartbeat("m1", epoch))
    for mistake in {"GroupId": ""}, {"GroupId": " "}, {"MemberId": ""}, {"MemberId": 37 * "m"}, {"RackId": ""}:
        s.fail("INVALID_REQUEST", *group.heartbeat("m1", OPEN, [s.topic], **mistake))
    for epoch, topics in (OPEN, None), (OPEN, []), (-2, None):
        s.fail("INVALID_REQUEST", *group.heartbeat("m1", epoch, topics))
    group.join("m1")
    for epoch in 1, CLOSE:
        s.fail("UNKNOWN_MEMBER_ID", *group.heartbeat("stranger", epoch))


@script
def share_topic_grows_and_is_deleted(s):
    group = ShareGroup(s)
    epoch = group.join("m1")
    s.add_partition()
    epoch = s.succeed(*group.heartbeat("m1", epoch))["MemberEpoch"]
    group.await_lags(lambda found: len(found) == 2)
    epoch = s.succeed(*group.heartbeat("m1", epoch))["MemberEpoch"]
    group.expect_start(-1, 0)
    s.delete_topic()
    s.succeed(*group.heartbeat("m1", epoch))
    s.succeed(*group.describe())
    group.expect_start()


def start_by_config(s, strategy):
    """Returns a session of a new group. Offsets 0 to 2 are a minute old, and offset 3 is from the future."""
    group = ShareGroup(s)
    s.time_ms += 600_000
    s.succeed(*s.produce())
    s.succeed(*group.configs({"share.auto.offset.reset": strategy}))
    group.join("m1")
    group.expect_start(-1)
    return Session(s, "m1")


@script
def share_group_starts_at_earliest(s):
    s.succeed(*s.delete_records())
    start_by_config(s, "earliest").acquire((2, 3, 1))
    s.succeed(*ShareGroup(s).offsets())


@script
def share_group_starts_by_duration(s):
    start_by_config(s, "by_duration:PT30S").acquire((3, 3, 1))


@script
def share_group_starts_at_latest(s):
    session = start_by_config(s, "latest")
    # No response shows when the leader has chosen the offset.
    s.succeed(*session.fetch(MaxWaitMs=3000))
    s.succeed(*s.produce())
    session.acquire((4, 4, 1))


@script
def share_requests_name_no_share_group(s):
    group = ShareGroup(s)

    def send_all(*more, broker=1):
        offsets = group.offsets(), group.offsets([{"TopicName": s.topic, "Partitions": [0]}])
        for request in group.describe(), *offsets, group.delete_offsets(s.topic), *more:
            s.pair.call(*request, broker=broker)

    send_all(group.delete())
    send_all(group.reset(0), group.heartbeat("m1", OPEN, [s.topic]), broker=2)
    s.succeed(*s.commit())
    send_all(group.reset(0), group.heartbeat("m1", OPEN, [s.topic]))
    group.name = ""
    send_all(group.reset(0))


@script
def share_group_gets_requests_of_consumer_groups(s):
    ShareGroup(s).start()
    s.pair.call(*s.commit())
    s.pair.call("TxnOffsetCommit", s.transactional_producer() | s.commit()[1])
    s.pair.call("OffsetFetch", {"Groups": [{"GroupId": s.group, "Topics": None}]})
    s.pair.call("OffsetDelete", s.commit()[1])
    s.pair.call("ConsumerGroupDescribe", {"GroupIds": [s.group]})
    for version in 5, None:
        s.pair.call("DescribeGroups", {"Groups": [s.group]}, version=version)
    s.pair.call(*consumer_join(s, []))
    member = Member("classic", CLASSIC, [s.topic])
    s.pair.call(*s.join(member))
    member.id = "stranger"
    s.pair.call("Heartbeat", s.identity(member))
    s.pair.call(*s.sync(member))
    s.pair.call("LeaveGroup", {"GroupId": s.group, "Members": [s.identity(member)]})


@script
def share_offsets_are_reset_and_deleted(s):
    group = ShareGroup(s)
    first, second = group.start()
    group.join("first")
    first.acquire((0, 2, 1))
    first.confirm((0, 2, ACCEPT), ShareSessionEpoch=CLOSE)
    # Kafka's leader ignores a reset until the connections of the group have closed.
    s.pair.each(Cluster.disconnect, 1)
    for request in group.reset(1), group.delete_offsets(s.topic), group.delete():
        s.fail("NON_EMPTY_GROUP", *request)
    s.succeed(*group.heartbeat("first", CLOSE))
    s.succeed(*group.reset(1))
    for version in s.pair.versions("DescribeShareGroupOffsets"):
        s.succeed(*group.offsets(), version=version)
    group.expect_start(1)
    second.acquire((1, 2, 1))
    second.confirm((1, 2, ACCEPT), ShareSessionEpoch=CLOSE)
    s.succeed(*group.delete_offsets(s.topic))
    group.expect_start()
    s.pair.call(*group.delete_offsets(s.topic))
    s.succeed(*group.reset(2))
    s.succeed(*group.delete())
    s.fail("GROUP_ID_NOT_FOUND", *group.describe())
    s.succeed(*group.offsets([{"TopicName": s.topic, "Partitions": [0]}]))


@script
def share_offsets_have_mistake(s):
    group, missing = ShareGroup(s), s.pair.scope + "missing"
    group.start()
    # For a partition that an existing topic lacks, Kafka retries for a long time.
    for topics in [], [{"TopicName": missing, "Partitions": [0]}], [{"TopicName": s.topic, "Partitions": []}]:
        s.pair.call(*group.offsets(topics))
    for topics in [], [{"TopicName": missing, "Partitions": [{}]}]:
        s.pair.call("AlterShareGroupOffsets", {"GroupId": s.group, "Topics": topics})
    for offset, index in (0, 7), (99, 0), (-1, 0):
        s.pair.call(*group.reset(offset, index))
        s.pair.call(*group.offsets())
    for topics in [], [missing], [missing, s.topic]:
        s.pair.call(*group.delete_offsets(*topics))


@script
def share_coordinator_is_found(s):
    key = f"{s.group}:AAAAAAAAAAAAAAAAAAALrQ:0"
    for version in 3, 5, 6:
        s.pair.call("FindCoordinator", {"KeyType": SHARE_KEY, "Key": key, "CoordinatorKeys": [key]}, version=version)
    for other in f"with:colon{key}", s.group, f"{s.group}:id:0", key + "x", key.removeprefix(s.group):
        s.pair.call("FindCoordinator", {"KeyType": SHARE_KEY, "CoordinatorKeys": [other]})


def state_request(s, verb, *ranges, **partition):
    """Returns a request to the share coordinator. A range has two offsets, a delivery state and a delivery count."""
    names = "FirstOffset", "LastOffset", "DeliveryState", "DeliveryCount"
    partition = {"StateEpoch": 3, "LeaderEpoch": 2, "StateBatches": [dict(zip(names, it)) for it in ranges]} | partition
    api = "ReadShareGroupStateSummary" if verb == "Summarize" else f"{verb}ShareGroupState"
    return api, {"GroupId": s.group, "Topics": s.topics("Partitions", **partition)}


@script
def share_state_is_written_and_fenced(s):
    def read():
        s.pair.call(*state_request(s, "Read"))
        for version in 0, 1:
            s.pair.call(*state_request(s, "Summarize"), version=version)

    read()
    s.pair.call(*state_request(s, "Write"))
    s.succeed(*state_request(s, "Delete"))
    s.succeed(*state_request(s, "Initialize", StartOffset=-1))
    read()
    s.succeed(*state_request(s, "Write", (0, 9, AVAILABLE, 1)), version=0)
    s.succeed(*state_request(s, "Write", (3, 4, ACKNOWLEDGED, 2), (12, 12, ARCHIVED, 1), DeliveryCompleteCount=3))
    read()
    s.succeed(*state_request(s, "Write", (4, 6, AVAILABLE, 2), StartOffset=4, DeliveryCompleteCount=2))
    s.fail("FENCED_LEADER_EPOCH", *state_request(s, "Read", LeaderEpoch=1))
    s.fail("FENCED_LEADER_EPOCH", *state_request(s, "Write", LeaderEpoch=1))
    s.fail("FENCED_STATE_EPOCH", *state_request(s, "Write", StateEpoch=2))
    s.fail("FENCED_STATE_EPOCH", *state_request(s, "Initialize", StateEpoch=2))
    read()
    s.succeed(*state_request(s, "Initialize", StateEpoch=4, StartOffset=1))
    s.succeed(*state_request(s, "Summarize"))
    read()
    s.succeed(*state_request(s, "Delete"))
    read()


@script
def share_state_request_has_mistake(s):
    for verb in "Initialize", "Read", "Write", "Summarize", "Delete":
        api, body = state_request(s, verb)
        s.succeed(api, body)
        s.fail("NOT_COORDINATOR", api, body, broker=2)
        for index in -1, 7:
            s.pair.call(*state_request(s, verb, index=index))
        for mistake in {"TopicId": UNKNOWN_TOPIC_ID}, {"Partitions": []}:
            s.pair.call(api, body | {"Topics": [body["Topics"][0] | mistake]})
        for mistake in {"GroupId": ""}, {"Topics": []}:
            s.pair.call(api, body | mistake)
