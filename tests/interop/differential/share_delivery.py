"""Scripts in which the leader of a partition lends its records to a share group."""

import itertools
import random

from .cluster import NEVER_MS, SHARE_STATE, Cluster
from .normalization import UNKNOWN_TOPIC_ID
from .script import script
from .share_steps import ACCEPT, CLOSE, GAP, OPEN, RECORD_LIMIT, REJECT, RELEASE, RENEW, Session, ShareGroup, acquired

#: The timeout of a fetch that Kafka may not wake, as after the end of a session. It looks again when that expires.
UNNOTICED_MS = 4000


@script
def share_records_are_acknowledged(s):
    group = ShareGroup(s)
    first, second = group.start()
    s.succeed(*s.produce(count=3))
    first.acquire((0, 5, 1), version=1)
    second.acquire()
    s.succeed(*first.acknowledge((1, 4, ACCEPT, RELEASE, REJECT, GAP)), version=1)
    group.expect_start(0)
    second.acquire((2, 2, 2))
    s.succeed(*first.poll((0, 0, ACCEPT), (5, 5, ACCEPT)))
    group.expect_start(2)
    second.confirm((2, 2, ACCEPT))
    group.expect_start(6)


@script
def share_acknowledgement_is_malformed(s):
    first, _ = ShareGroup(s).start()
    first.acquire((0, 2, 1))
    mistakes = (2, 1, ACCEPT), (0, 2), (0, 2, ACCEPT, ACCEPT), (0, 0, 5), (0, 0, -1), (-5, 0, ACCEPT), (0, 0, RENEW)
    for batches in *([it] for it in mistakes), [(1, 2, ACCEPT), (0, 0, ACCEPT)]:
        s.fail("INVALID_REQUEST", *first.acknowledge(*batches))
        s.fail("INVALID_REQUEST", *first.poll(*batches), version=1)
    first.confirm()
    first.confirm(Topics=[])
    first.confirm((0, 2, ACCEPT))


@script
def share_acknowledgement_names_records_that_member_does_not_hold(s):
    group = ShareGroup(s)
    first, second = group.start()
    first.acquire((0, 2, 1))
    s.succeed(*s.produce(count=3))
    second.acquire((3, 5, 1))
    first.confirm((1, 1, ACCEPT))
    for batches in [(3, 5, ACCEPT)], [(1, 1, ACCEPT)], [(2, 3, ACCEPT)], [(0, 0, ACCEPT), (4, 4, RELEASE)]:
        s.fail("INVALID_RECORD_STATE", *first.acknowledge(*batches))
    for batch in (6, 9, ACCEPT), (3, 9, ACCEPT):
        s.pair.call(*second.acknowledge(batch))
    # A refused request has changed nothing.
    first.confirm((0, 0, ACCEPT), (2, 2, ACCEPT))
    s.pair.call(*first.acknowledge((0, 2, RELEASE)))
    second.confirm((3, 5, RELEASE))
    s.fail("INVALID_RECORD_STATE", *second.poll((3, 5, ACCEPT)))
    group.expect_start(3)


@script
def share_session_is_misused(s):
    first, second = ShareGroup(s).start()
    for request in first.poll, first.acknowledge:
        for epoch in 1, CLOSE, -2:
            s.fail("SHARE_SESSION_NOT_FOUND", *request(ShareSessionEpoch=epoch))
        for mistake in {"GroupId": None}, {"MemberId": None}, {"MemberId": ""}, {"MemberId": 37 * "m"}:
            s.fail("INVALID_REQUEST", *request(ShareSessionEpoch=OPEN, **mistake))
    s.fail("INVALID_SHARE_SESSION_EPOCH", *first.acknowledge(ShareSessionEpoch=OPEN))
    s.fail("INVALID_REQUEST", *first.poll((0, 0, ACCEPT), ShareSessionEpoch=OPEN))
    first.acquire((0, 2, 1))
    for request in first.poll, first.acknowledge:
        s.fail("INVALID_SHARE_SESSION_EPOCH", *request((0, 0, ACCEPT), ShareSessionEpoch=5))
    first.confirm((0, 0, ACCEPT))
    # A member keeps its records when it replaces its session.
    first.epoch = OPEN
    first.acquire()
    second.acquire()
    first.confirm((1, 2, ACCEPT))


@script
def share_session_forgets_partition(s):
    first, _ = ShareGroup(s).start()
    first.acquire((0, 2, 1))
    s.succeed(*s.produce())
    first.acquire((3, 3, 1), Topics=[])
    first.acquire(Topics=[])
    s.succeed(*s.produce())
    first.acquire(Topics=[], ForgottenTopicsData=[{"TopicId": s.topic_id, "Partitions": [0]}])
    first.confirm((0, 3, ACCEPT))
    first.acquire(Topics=[])
    first.acquire((4, 4, 1))


@script
def share_session_ends(s):
    first, second = ShareGroup(s).start({"share.delivery.count.limit": 10})
    first.acquire((0, 2, 1))
    waiting = s.wait(*second.fetch(MaxWaitMs=UNNOTICED_MS))
    first.confirm((0, 0, ACCEPT), ShareSessionEpoch=CLOSE)
    assert acquired(s.expect(waiting, "NONE")) == [(1, 2, 2)]
    s.fail("SHARE_SESSION_NOT_FOUND", *first.poll())
    s.succeed(*second.poll((1, 1, ACCEPT), ShareSessionEpoch=CLOSE))
    third = Session(s, "third")
    third.acquire((2, 2, 3), MaxWaitMs=UNNOTICED_MS)
    s.pair.each(Cluster.disconnect, 1)
    Session(s, "fourth").acquire((2, 2, 4), MaxWaitMs=UNNOTICED_MS)
    s.fail("SHARE_SESSION_NOT_FOUND", *third.poll())


@script
def share_fetch_names_partition_that_broker_cannot_lend(s):
    def try_both(member, topic_id, index, broker=1):
        session = Session(s, member)
        topics = [{"TopicId": topic_id, "Partitions": [{"PartitionIndex": index}]}]
        s.pair.call(*session.fetch(Topics=topics, MaxWaitMs=UNNOTICED_MS), broker=broker)
        api, body = session.acknowledge((0, 0, ACCEPT))
        body["Topics"][0]["TopicId"], body["Topics"][0]["Partitions"][0]["PartitionIndex"] = topic_id, index
        s.pair.call(api, body, broker=broker)

    try_both("uninitialized", s.topic_id, 0)
    ShareGroup(s).start()
    try_both("topic", UNKNOWN_TOPIC_ID, 0)
    try_both("partition", s.topic_id, 7)
    try_both("follower", s.topic_id, 0, broker=2)


@script
def share_fetch_has_limits(s):
    first, second = ShareGroup(s).start(offset=1)
    for _ in range(6):
        s.succeed(*s.produce(count=3))
    first.acquire((1, 2, 1), MaxRecords=1)
    first.acquire((3, 8, 1), MaxRecords=4, BatchSize=2)
    first.acquire((9, 10, 1), MaxRecords=2, ShareAcquireMode=RECORD_LIMIT)
    second.acquire((11, 14, 1), MaxRecords=4, ShareAcquireMode=RECORD_LIMIT)
    second.acquire((15, 17, 1), MaxBytes=1)
    second.acquire(MaxRecords=0)
    s.pair.call(*second.poll(ShareAcquireMode=7))


@script
def share_fetch_until_min_bytes_arrive(s):
    first, _ = ShareGroup(s).start()
    first.acquire((0, 2, 1))
    waiting = s.wait(*first.fetch(MinBytes=150))
    s.succeed(*s.produce())
    s.assert_waits(waiting)
    s.succeed(*s.produce(count=5))
    assert acquired(s.expect(waiting, "NONE")) == [(3, 8, 1)]


@script
def share_fetch_until_window_has_room(s):
    first, second = ShareGroup(s).start({"share.partition.max.record.locks": 100})
    for count in 97, 3, 3:
        s.succeed(*s.produce(count=count))
    first.acquire((0, 99, 1))
    waiting = s.wait(*second.fetch())
    first.confirm((3, 99, ACCEPT))
    s.assert_waits(waiting)
    first.confirm((0, 2, ACCEPT))
    assert acquired(s.expect(waiting, "NONE")) == [(100, 105, 1)]


@script
def share_fetch_while_topic_is_deleted(s):
    first, _ = ShareGroup(s).start()
    first.acquire((0, 2, 1))
    waiting = s.wait(*first.fetch(MaxWaitMs=UNNOTICED_MS))
    s.delete_topic()
    s.pair.finish(waiting)
    s.pair.call(*first.acknowledge((0, 2, ACCEPT)))


@script
def share_fetch_while_leader_moves(s):
    group = ShareGroup(s)
    first, second = group.start()
    first.acquire((0, 2, 1))
    first.confirm((1, 2, ACCEPT, RELEASE))
    first.acquire((2, 2, 2))
    waiting = s.wait(*first.fetch(MaxWaitMs=UNNOTICED_MS))
    s.move_leader()
    s.pair.finish(waiting)
    s.pair.call(*first.acknowledge((0, 0, ACCEPT)))
    # Acquisitions are not stored, so the counts are repeated.
    second.acquire((0, 0, 1), (2, 2, 2), broker=2)
    group.expect_start(0)


@script
def share_acknowledgement_until_state_is_committed(s):
    first, second = ShareGroup(s).start()
    first.acquire((0, 2, 1))
    s.pause_follower()
    waiting = s.wait(*first.acknowledge((0, 2, RELEASE)))
    second.acquire()
    s.resume_follower()
    s.expect(waiting, "NONE")
    second.acquire((0, 2, 2))


@script
def share_coordinator_moves(s):
    group = ShareGroup(s)
    first, _ = group.start()
    first.acquire((0, 2, 1))
    first.confirm((1, 1, ACCEPT))
    s.move_coordinator(SHARE_STATE)
    first.confirm((2, 2, ACCEPT))
    group.expect_start(0)


@script
def share_lock_is_renewed(s):
    group = ShareGroup(s)
    first, second = group.start()
    first.acquire((0, 2, 1))
    second.acquire()
    first.confirm((0, 2, RENEW, ACCEPT, RENEW), IsRenewAck=True)
    s.succeed(*s.produce())
    renewal = {"IsRenewAck": True, "MaxWaitMs": 0, "MinBytes": 0, "MaxBytes": 0, "MaxRecords": 0}
    assert not acquired(s.succeed(*first.fetch((0, 0, RENEW), **renewal)))
    s.fail("INVALID_REQUEST", *first.poll((0, 0, RENEW), IsRenewAck=True, ShareSessionEpoch=first.epoch))
    s.fail("INVALID_RECORD_STATE", *first.acknowledge((1, 1, RENEW), IsRenewAck=True))
    s.fail("INVALID_RECORD_STATE", *second.acknowledge((0, 0, RENEW), IsRenewAck=True))
    s.succeed(*group.configs({"share.renew.acknowledge.enable": "false"}))
    s.fail("INVALID_RECORD_STATE", *first.acknowledge((0, 0, RENEW), IsRenewAck=True))


@script
def share_lock_expires(s):
    group = ShareGroup(s)
    first, second = group.start({"share.record.lock.duration.ms": 1000, "share.delivery.count.limit": 2}, offset=2)
    first.acquire((2, 2, 1))
    second.acquire((2, 2, 2), MaxWaitMs=UNNOTICED_MS)
    group.await_lags(lambda found: found == [0])
    first.acquire()
    s.pair.call(*second.acknowledge((2, 2, ACCEPT)))


@script
def share_records_reach_delivery_limit(s):
    group = ShareGroup(s)
    first, _ = group.start(offset=3)
    s.succeed(*s.produce(count=8))
    deliveries = 0
    while deliveries < 5 * 8:
        ranges = acquired(s.succeed(*first.fetch()))
        first.confirm(*((start, last, RELEASE) for start, last, _ in ranges))
        deliveries += sum(last - start + 1 for start, last, _ in ranges)
    first.acquire()
    group.expect_start(11)


@script
def share_records_are_deleted(s):
    first, _ = ShareGroup(s).start()
    first.acquire((0, 2, 1))
    s.succeed(*s.produce(count=3))
    s.succeed(*s.delete_records(offset=4))
    first.confirm((0, 2, ACCEPT, RELEASE, REJECT))
    s.succeed(*Session(s, "after-deletion").fetch())


def read_transactions(s, isolation_level):
    ShareGroup(s).start({"share.isolation.level": isolation_level})
    for commit in False, True, None:
        producer = s.transactional_producer()
        s.succeed(*s.produce_in_transaction(producer, count=2))
        if commit is not None:
            s.end_transaction(producer, commit)
    return acquired(s.succeed(*Session(s, "among-markers").fetch()))


@script
def share_group_reads_uncommitted(s):
    assert read_transactions(s, "read_uncommitted") == [(0, 10, 1)]


@script
def share_group_reads_committed(s):
    assert read_transactions(s, "read_committed") == [(0, 2, 1), (5, 8, 1)]


def write_dead_letters(s, copies):
    """Rejects the record with a header, and lets the next one reach the delivery limit (KIP-1191)."""
    group, name = ShareGroup(s), f"dlq.{s.topic}"
    topic_id = s.create_topic(name, [{"Name": "errors.deadletterqueue.group.enable", "Value": "true"}])
    configs = {"errors.deadletterqueue.topic.name": name, "errors.deadletterqueue.copy.record.enable": copies}
    first, _ = group.start(configs | {"share.delivery.count.limit": 2})

    def read(offset):
        topics = [{"TopicId": topic_id, "Partitions": [{"FetchOffset": offset, "PartitionMaxBytes": 100_000}]}]
        s.succeed("Fetch", {"MaxWaitMs": NEVER_MS, "MinBytes": 1, "Topics": topics})

    first.acquire((0, 2, 1))
    first.confirm((0, 2, GAP, REJECT, RELEASE))
    read(0)
    first.acquire((2, 2, 2))
    first.confirm((2, 2, RELEASE))
    read(1)
    group.await_lags(lambda found: found == [0])


@script
def share_dead_letters_name_records(s):
    write_dead_letters(s, "false")


@script
def share_dead_letters_copy_records(s):
    write_dead_letters(s, "true")


@script
def share_dead_letter_topic_is_unusable(s):
    group, disabled, unprefixed = ShareGroup(s), f"dlq.{s.topic}", f"{s.topic}.dlq"
    s.create_topic(disabled)
    s.create_topic(unprefixed, [{"Name": "errors.deadletterqueue.group.enable", "Value": "true"}])
    first, _ = group.start()
    first.acquire((0, 2, 1))
    for offset, name in enumerate([disabled, unprefixed, f"{disabled}.missing"]):
        s.succeed(*group.configs({"errors.deadletterqueue.topic.name": name}))
        first.confirm((offset, offset, REJECT))
        # Kafka has dropped the letter, but in gregor it waits for as long as the group names the topic.
        s.succeed(*group.configs({"errors.deadletterqueue.topic.name": ""}))
        group.await_lags(lambda found: found == [2 - offset])
        s.pair.call("ListOffsets", {"ReplicaId": -1, "Topics": [{"Name": name, "Partitions": [{"Timestamp": -1}]}]})


@script
def share_members_act_at_random(s):
    """No record reaches half of the delivery limit, from where the size of a delivery is a heuristic."""
    group, draw = ShareGroup(s), random.Random(0)
    held = {session: {} for session in group.start({"share.delivery.count.limit": 10})}

    def fetch(session, wait_ms):
        limits = {"MaxRecords": draw.choice([1, 2, 5, 500]), "ShareAcquireMode": RECORD_LIMIT, "MaxWaitMs": wait_ms}
        for first, last, count in acquired(s.succeed(*session.fetch(**limits))):
            held[session] |= dict.fromkeys(range(first, last + 1), count)

    # The first fetch of a session waits for the share coordinator.
    for session in held:
        s.succeed(*s.produce())
        fetch(session, NEVER_MS)
    finished = set()
    for _ in range(150):
        session, counts = draw.choice(list(held.items()))
        if draw.random() < 0.4:
            s.succeed(*s.produce(count=draw.randint(1, 6)))
        fetch(session, 0)
        offsets = [it for it in sorted(counts) if draw.random() < 0.6]
        types = [draw.choice([ACCEPT, REJECT] + (counts.pop(it) < 4) * [RELEASE, RELEASE]) for it in offsets]
        session.confirm(*zip(offsets, offsets, types))
        finished.update(offset for offset, type in zip(offsets, types) if type != RELEASE)
        group.expect_start(next(it for it in itertools.count() if it not in finished))
