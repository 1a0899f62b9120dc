"""Scripts for the known differences that the sequences avoid, because they would end there, or reach too rarely."""

import itertools

from .cluster import NEVER_MS, Cluster
from .codec import NO_UUID
from .groups import CLASSIC, Member
from .normalization import UNKNOWN_TOPIC_ID
from .script import script


@script
def batch_is_marked_as_log_append_time(s):
    s.succeed(*s.produce(Attributes=0x08))


@script
def batch_with_impossible_length_is_beside_valid_one(s):
    api, body = s.produce(Length=10)
    body["TopicData"][0]["PartitionData"].append({"Index": 1, "Records": s.batch()})
    s.fail("CORRUPT_MESSAGE", api, body)


@script
def batch_has_several_records_without_key(s):
    s.configure("cleanup.policy", "compact")
    s.fail("INVALID_RECORD", *s.produce(count=2, key=None))


@script
def batch_has_fewer_records_than_it_says(s):
    s.fail("INVALID_RECORD", *s.produce(RecordCount=2, LastOffsetDelta=1))


@script
def invalid_batch_has_wrong_producer_epoch(s):
    producer = s.transactional_producer() | {"ProducerEpoch": 5}
    s.fail("INVALID_PRODUCER_EPOCH", *s.produce_in_transaction(producer, LastOffsetDelta=7))


@script
def batch_is_retried_after_its_transaction(s):
    producer = s.transactional_producer()
    add = {f"V3AndBelow{name}": value for name, value in producer.items()}
    add["V3AndBelowTopics"] = [{"Name": s.topic, "Partitions": [0]}]
    s.succeed("AddPartitionsToTxn", add, version=3)
    s.succeed(*s.produce_in_transaction(producer), version=9)
    s.end_transaction(producer, commit=True, version=3)
    s.fail("INVALID_TXN_STATE", *s.produce_in_transaction(producer), version=9)
    s.succeed("AddPartitionsToTxn", add, version=3)
    s.fail("OUT_OF_ORDER_SEQUENCE_NUMBER", *s.produce_in_transaction(producer, sequence=1), version=9)


@script
def first_batch_of_partition_skips_sequence_numbers(s):
    s.add_partition()
    producer = s.succeed("InitProducerId", {"TransactionalId": None})
    api, body = s.produce(ProducerId=producer["ProducerId"], ProducerEpoch=0, BaseSequence=5)
    body["TopicData"][0]["PartitionData"][0]["Index"] = 1
    s.succeed(api, body)


@script
def fenced_producer_continues(s):
    producer = s.transactional_producer()
    s.succeed(*s.produce_in_transaction(producer))
    s.fail("CONCURRENT_TRANSACTIONS", "InitProducerId", producer | {"ProducerId": -1, "ProducerEpoch": -1})
    s.pair.each(Cluster.await_markers, 1, producer["TransactionalId"])
    s.fail("INVALID_TXN_STATE", "EndTxn", producer | {"Committed": True})
    s.succeed("EndTxn", producer | {"Committed": False})
    s.succeed("InitProducerId", producer)


@script
def producer_initializes_in_wrong_epoch(s):
    producer = s.transactional_producer()
    s.succeed(*s.produce_in_transaction(producer))
    s.fail("CONCURRENT_TRANSACTIONS", "InitProducerId", producer | {"ProducerEpoch": 5})


@script
def producer_aborts_by_initializing(s):
    producer = s.transactional_producer()
    s.succeed(*s.produce_in_transaction(producer))
    s.succeed("InitProducerId", producer)


@script
def replica_moves_after_records_of_producer_are_deleted(s):
    s.reassign([1])
    producer = s.succeed("InitProducerId", {"TransactionalId": None})
    s.succeed(*s.produce(ProducerId=producer["ProducerId"], ProducerEpoch=0, BaseSequence=0))
    s.succeed(*s.delete_records(offset=4))
    s.succeed("ListOffsets", {"ReplicaId": -1, "Topics": s.topics("Partitions", Timestamp=-3)})
    s.reassign([2])
    s.pair.each(Cluster.await_reassignments)
    s.pair.each(Cluster.await_replication, s.topic, 0)
    s.succeed("DescribeProducers", {"Topics": [{"Name": s.topic, "PartitionIndexes": [0]}]}, broker=2)


@script
def replica_is_removed_below_min_insync_replicas(s):
    s.configure("min.insync.replicas", "2")
    s.reassign([1])
    s.succeed("DescribeTopicPartitions", {"Topics": [{"Name": s.topic}]})


@script
def records_are_deleted_within_batch_of_open_transaction(s):
    s.succeed(*s.produce_in_transaction(s.transactional_producer(), count=2))
    s.succeed(*s.delete_records(offset=4))
    s.succeed(*s.fetch(offset=4))


@script
def follower_lacks_offset(s):
    s.succeed(*s.delete_records())
    s.pair.each(Cluster.await_replication, s.topic, 0, True)
    for offset in 0, 9:
        s.fail("OFFSET_OUT_OF_RANGE", *s.fetch(offset, MaxWaitMs=0), broker=2)


@script
def fetch_session_gains_unknown_topic(s):
    session = s.succeed(*s.fetch(MaxWaitMs=0, SessionEpoch=0))["SessionId"]
    topics = [{"TopicId": UNKNOWN_TOPIC_ID, "Partitions": [{}]}]
    s.fail("UNKNOWN_TOPIC_ID", *s.fetch(MaxWaitMs=0, SessionId=session, SessionEpoch=1, Topics=topics))


@script
def fetch_limit_cuts_batch(s):
    s.add_partition()
    s.succeed(*s.produce(count=50))
    api, body = s.produce()
    body["TopicData"][0]["PartitionData"][0]["Index"] = 1
    s.succeed(api, body)
    api, body = s.fetch(offset=0, MaxBytes=299)
    partitions = body["Topics"][0]["Partitions"]
    partitions.append(partitions[0] | {"Partition": 1})
    s.succeed(api, body)


@script
def offsets_are_fetched_from_another_broker(s):
    wanted = {"GroupId": s.group, "Topics": [{"Name": s.topic, "PartitionIndexes": [0]}]}
    for version in 7, 9:
        s.pair.call("OffsetFetch", wanted | {"Groups": [wanted], "RequireStable": True}, broker=2, version=version)


@script
def offset_is_pending(s):
    def fetch_stable_offsets():
        wanted = {"GroupId": s.group, "Topics": None}
        for version in 7, None:
            s.pair.call("OffsetFetch", wanted | {"Groups": [wanted], "RequireStable": True}, version=version)

    def commit(index):
        return {"GroupId": s.group, "Topics": s.topics("Partitions", index)}

    s.add_partition()
    s.succeed("TxnOffsetCommit", s.transactional_producer() | commit(0))
    fetch_stable_offsets()
    for index in 1, 0:
        s.succeed("OffsetCommit", commit(index))
        fetch_stable_offsets()


@script
def only_offset_of_group_is_aborted(s):
    producer = s.transactional_producer()
    s.succeed("TxnOffsetCommit", producer | s.commit()[1])
    s.end_transaction(producer, commit=False)
    s.succeed("DescribeGroups", {"Groups": [s.group]})


def consumer_join(s, topics):
    member = {"GroupId": s.group, "MemberId": "m1", "MemberEpoch": 0, "InstanceId": "m1i", "TopicPartitions": []}
    return "ConsumerGroupHeartbeat", member | {"RebalanceTimeoutMs": NEVER_MS, "SubscribedTopicNames": topics}


@script
def first_consumer_joins(s):
    s.succeed(*consumer_join(s, [s.topic]))


@script
def static_consumer_joins_twice(s):
    s.succeed(*consumer_join(s, []))
    s.fail("UNRELEASED_INSTANCE_ID", *consumer_join(s, []))


@script
def group_becomes_classic_while_it_reconciles(s):
    api, join = consumer_join(s, [])
    s.succeed(api, join)
    s.succeed(api, join | {"MemberEpoch": 1, "SubscribedTopicNames": [s.topic]})
    member = Member("classic", CLASSIC, [s.topic], instance="first")
    s.joined(member, s.pair.start(*s.join(member), client=member.client))
    second = join | {"MemberId": "m2", "InstanceId": None}
    s.succeed(api, second)
    s.succeed(api, second | {"MemberEpoch": -1})
    s.succeed("Heartbeat", s.identity(member))
    s.succeed(api, join | {"MemberEpoch": -1})
    s.succeed("DescribeGroups", {"Groups": [s.group]})


@script
def metadata_is_requested_by_id_too_early(s):
    body = {"Topics": [{"Name": None, "TopicId": s.topic_id}], "IncludeClusterAuthorizedOperations": True}
    s.fail("INVALID_REQUEST", "Metadata", body, version=10)


@script
def names_are_repeated(s):
    id = s.transactional_producer()["TransactionalId"]
    entry = {"Entity": [{"EntityType": "user", "EntityName": id}], "Ops": [{"Key": "request_percentage", "Value": 9}]}
    s.pair.call("DescribeTransactions", {"TransactionalIds": 2 * [id]})
    s.pair.call("DescribeGroups", {"Groups": 2 * [s.group]})
    s.pair.call("ConsumerGroupDescribe", {"GroupIds": 2 * [s.group]})
    s.pair.call("OffsetFetch", {"Groups": 2 * [{"GroupId": s.group, "Topics": None}]})
    s.pair.call("AlterClientQuotas", {"Entries": 2 * [entry]})


@script
def quota_entity_repeats_type(s):
    entity = [{"EntityType": "user", "EntityName": name} for name in (s.group, None)]
    entry = {"Entity": entity, "Ops": [{"Key": "request_percentage", "Value": 9}]}
    s.succeed("AlterClientQuotas", {"Entries": [entry], "ValidateOnly": True})


@script
def unknown_broker_key_is_set(s):
    resource = {"ResourceType": 4, "ResourceName": "1", "Configs": [{"Name": "no.such.key", "Value": "1"}]}
    s.succeed("IncrementalAlterConfigs", {"Resources": [resource], "ValidateOnly": True})


@script
def offsets_outlive_their_topic_id(s):
    def commit_and_fetch(topic_id):
        topic = {"Name": s.topic, "TopicId": topic_id, "PartitionIndexes": [0]}
        for version, topics in itertools.product((9, 10), ([topic], None)):
            s.pair.call("OffsetFetch", {"Groups": [{"GroupId": s.group, "Topics": topics}]}, version=version)
        body = {"GroupId": s.group, "Topics": [topic | {"Partitions": [{"CommittedOffset": 1}]}]}
        s.pair.call("OffsetCommit", body)
        s.pair.call("TxnOffsetCommit", producer | body)

    producer = s.transactional_producer()
    s.succeed(*s.commit(), version=9)
    commit_and_fetch(s.topic_id)
    s.delete_topic()
    new_id = s.create_topic(s.topic)
    for topic_id in s.topic_id, NO_UUID, new_id, new_id:
        commit_and_fetch(topic_id)
