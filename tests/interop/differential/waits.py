"""Scripts in which a request waits while the cluster changes under it.

Every timeout is endless unless the script is about it, so only the change can end the wait.
"""

from .script import script

#: The timeout of a request that Kafka does not wake.
UNNOTICED_MS = 12_000


@script
def fetch_until_min_bytes_arrive(s):
    request = s.wait(*s.fetch(MinBytes=150))
    s.succeed(*s.produce())
    s.assert_waits(request)
    s.succeed(*s.produce(count=5))
    s.expect(request, "NONE")


@script
def fetch_while_topic_is_deleted(s):
    requests = s.fetches()
    s.delete_topic()
    for request in requests:
        s.expect(request, "UNKNOWN_TOPIC_OR_PARTITION")


@script
def fetch_while_leader_moves(s):
    without_epoch, with_epoch = s.wait(*s.fetch(), version=10), s.wait(*s.fetch(leader_epoch=0))
    s.move_leader()
    s.expect(without_epoch, "NOT_LEADER_OR_FOLLOWER")
    s.expect(with_epoch, "FENCED_LEADER_EPOCH")


@script
def fetch_while_replica_is_removed(s):
    requests = s.fetches()
    s.reassign([2])
    for request in requests:
        s.expect(request, "NOT_LEADER_OR_FOLLOWER")


@script
def fetch_while_its_offset_is_deleted(s):
    request = s.wait(*s.fetch(offset=0, MinBytes=1000))
    s.succeed(*s.delete_records())
    s.succeed(*s.produce(count=100))
    s.expect(request, "OFFSET_OUT_OF_RANGE")


@script
def fetch_of_committed_records_until_transaction_aborts(s):
    producer = s.transactional_producer()
    request = s.wait(*s.fetch(IsolationLevel=1))
    s.succeed(*s.produce_in_transaction(producer))
    s.assert_waits(request)
    s.end_transaction(producer, commit=False)
    assert s.expect(request, "NONE")["Responses"][0]["Partitions"][0]["AbortedTransactions"]


@script
def produce_until_follower_returns(s):
    s.pause_follower()
    s.fail("REQUEST_TIMED_OUT", *s.produce(timeout_ms=50))
    request = s.wait(*s.produce())
    s.resume_follower()
    s.expect(request, "NONE")


@script
def produce_while_leader_moves(s):
    s.pause_follower()
    request = s.wait(*s.produce())
    s.move_leader()
    s.expect(request, "NOT_LEADER_OR_FOLLOWER")


@script
def produce_while_topic_is_deleted(s):
    s.pause_follower()
    request = s.wait(*s.produce())
    s.delete_topic()
    s.expect(request, "UNKNOWN_TOPIC_OR_PARTITION")


@script
def produce_and_fetch_while_follower_is_removed(s):
    s.pause_follower()
    requests = s.wait(*s.produce()), s.wait(*s.fetch())
    s.reassign([1])
    for request in requests:
        s.expect(request, "NONE")


@script
def delete_records_until_follower_returns(s):
    s.pause_follower()
    s.fail("REQUEST_TIMED_OUT", *s.delete_records(timeout_ms=50))
    request = s.wait(*s.delete_records())
    s.resume_follower()
    s.expect(request, "NONE")


@script
def delete_records_while_leader_moves(s):
    s.pause_follower()
    request = s.wait(*s.delete_records(UNNOTICED_MS))
    s.move_leader()
    s.expect(request, "REQUEST_TIMED_OUT")


@script
def delete_records_while_topic_is_deleted(s):
    s.pause_follower()
    request = s.wait(*s.delete_records(UNNOTICED_MS))
    s.delete_topic()
    s.expect(request, "REQUEST_TIMED_OUT")


@script
def commit_while_coordinator_moves(s):
    s.pause_follower()
    request = s.wait(*s.commit())
    s.move_coordinator()
    s.expect(request, "NOT_COORDINATOR")


@script
def join_while_other_member_leaves(s):
    leader, _, request = s.waiting_join()
    s.fail("REBALANCE_IN_PROGRESS", "Heartbeat", s.identity(leader))
    s.leave(leader)
    s.expect(request, "NONE")


@script
def join_while_member_is_removed_and_group_is_deleted(s):
    leader, second, request = s.waiting_join()
    delete = "DeleteGroups", {"GroupsNames": [s.group]}
    s.fail("NON_EMPTY_GROUP", *delete)
    s.assert_waits(request)
    s.leave(second)
    s.expect(request, "UNKNOWN_MEMBER_ID")
    s.leave(leader)
    s.succeed(*delete)
    s.fail("UNKNOWN_MEMBER_ID", *s.join(second))


@script
def join_while_static_member_is_replaced(s):
    leader, second, request = s.waiting_join(instance="instance")
    replacement = s.wait(*s.join(second), client=second.client)
    s.expect(request, "FENCED_INSTANCE_ID")
    s.leave(leader)
    s.expect(replacement, "NONE")


@script
def join_while_coordinator_moves(s):
    _, _, request = s.waiting_join()
    s.move_coordinator()
    s.expect(request, "NOT_COORDINATOR")


@script
def sync_while_leader_leaves(s):
    leader, _, request = s.waiting_sync()
    s.leave(leader)
    s.expect(request, "REBALANCE_IN_PROGRESS")


@script
def sync_while_coordinator_moves(s):
    _, _, request = s.waiting_sync()
    s.move_coordinator()
    s.expect(request, "NOT_COORDINATOR")
