"""Requests that read partitions, with and without fetch sessions, and that delete records."""

from dataclasses import dataclass

from .cluster import NEVER_MS, Cluster
from .coverage import outcomes
from .generator import action, by_topic, other_broker
from .normalization import UNKNOWN_NUMBER

LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED = -1, -2, -3, -4, -5
MEGABYTE = 1 << 20


@dataclass
class Session:
    """An incremental fetch session (KIP-227)."""

    broker: int
    version: int
    id: str
    partitions: list
    epoch: int = 1


def is_cached(response):
    """gregor keeps no session with a partition that does not exist."""
    return not any(outcome.startswith("UNKNOWN_TOPIC") for outcome in outcomes(response))


class Fetches:
    """No fetch waits; `waits` has those that do."""

    def __init__(self, generator):
        self.g = generator
        self.session = None

    def offset(self, partition):
        g = self.g
        inside = g.pick(partition.start, partition.end, g.random.randint(partition.start, partition.end))
        return g.usually(inside, -5, partition.start - 1, partition.end + 50)

    def byte_limit(self, may_cut=True):
        g = self.g
        return g.pick(MEGABYTE, MEGABYTE, MEGABYTE, g.pick(0, 1, 250 if may_cut and not g.recompresses else 1))

    def fetch(self, broker, version, partitions, cached=(), **fields):
        g = self.g

        def wanted(partition):
            return {
                "Partition": partition.index,
                "CurrentLeaderEpoch": g.current_epoch(partition),
                "FetchOffset": self.offset(partition),
                "LastFetchedEpoch": g.random.randint(0, partition.epoch + 1) if g.chance(0.1) else -1,
                "PartitionMaxBytes": self.byte_limit(),
            }

        for it in [*partitions, *cached]:
            if (it := g.find(it.topic, it.index)) and broker != it.leader and broker in it.replicas:
                g.pair.each(Cluster.await_replication, it.topic, it.index, True)
        # The part of a batch that Kafka sends leaves less for the next partition.
        max_bytes = self.byte_limit(may_cut=len(partitions) + len(cached) == 1)
        body = {"MinBytes": g.pick(0, 1), "MaxBytes": max_bytes, "IsolationLevel": g.pick(0, 1)}
        response = g.call(
            "Fetch", body | fields | {"Topics": by_topic(partitions, "Partitions", wanted)}, broker, version
        )
        for topic in response.get("Responses", []):
            for it in topic["Partitions"]:
                if it["ErrorCode"] == "NONE" and (
                    partition := g.find(topic.get("Topic") or topic["TopicId"], it["PartitionIndex"])
                ):
                    partition.end = max(partition.end, it["HighWatermark"])
        return response

    @action(8)
    def fetch_without_session(self):
        g = self.g
        broker, partitions = g.leader_and_partitions()
        self.fetch(g.usually(broker, other_broker(broker)), g.version("Fetch"), partitions)

    @action(7)
    def fetch_in_session(self):
        g, session = self.g, self.session
        if not session or g.chance(0.1):
            self.open_session()
            return
        changed = g.pick([], g.partitions(session.broker, 2))
        forgotten = g.some(session.partitions, 1) if g.chance(0.15) else []
        response = self.fetch(
            session.broker,
            g.usually(session.version, g.version("Fetch", first=7)),
            changed,
            session.partitions,
            SessionId=g.usually(session.id, UNKNOWN_NUMBER),
            SessionEpoch=g.usually(session.epoch, session.epoch + 1, -1),
            ForgottenTopicsData=by_topic(forgotten, "Partitions"),
        )
        session.partitions += [it for it in changed if it not in session.partitions]
        if not is_cached(response):
            self.session = None
        elif response.get("SessionId") == session.id:
            session.epoch += 1
        elif g.chance(0.7):
            self.close()

    def open_session(self):
        g = self.g
        self.close()
        (broker, partitions), version = g.leader_and_partitions(most=4), g.version("Fetch", first=7)
        response = self.fetch(broker, version, partitions, SessionEpoch=0)
        if response["SessionId"] and is_cached(response):
            self.session = Session(broker, version, response["SessionId"], partitions)

    def close(self):
        if session := self.session:
            self.fetch(session.broker, session.version, [], SessionId=session.id, SessionEpoch=-1)
        self.session = None

    @action(5)
    def list_offsets(self):
        g = self.g
        broker, partitions = g.leader_and_partitions()

        def wanted(partition):
            time = g.base_time_ms + g.random.randrange(1100)
            timestamp = g.pick(LATEST, LATEST, EARLIEST, time, time, time, g.pick(0, MAX_TIMESTAMP, MAX_TIMESTAMP))
            epoch, timestamp = g.current_epoch(partition), g.usually(timestamp, EARLIEST_LOCAL, LATEST_TIERED, -9)
            return {"PartitionIndex": partition.index, "CurrentLeaderEpoch": epoch, "Timestamp": timestamp}

        topics = by_topic(g.usually(partitions, 2 * partitions), "Partitions", wanted)
        g.call("ListOffsets", {"ReplicaId": -1, "IsolationLevel": g.pick(0, 1), "Topics": topics}, broker)

    @action(2)
    def offset_for_leader_epoch(self):
        g = self.g
        broker, partitions = g.leader_and_partitions()

        def wanted(partition):
            epochs = {
                "CurrentLeaderEpoch": g.current_epoch(partition),
                "LeaderEpoch": g.random.randint(-1, partition.epoch + 1),
            }
            return {"Partition": partition.index} | epochs

        g.call("OffsetForLeaderEpoch", {"ReplicaId": -1, "Topics": by_topic(partitions, "Partitions", wanted)}, broker)

    @action(1.5)
    def delete_records(self):
        g = self.g
        broker, partitions = g.leader_and_partitions(most=2)

        def wanted(partition):
            # An offset within a batch of an open transaction confuses Kafka.
            offset = g.pick(partition.start, LATEST) if partition.has_transactions else self.offset(partition)
            return {"PartitionIndex": partition.index, "Offset": g.usually(offset, LATEST)}

        topics = by_topic(partitions, "Partitions", wanted)
        for topic in g.call("DeleteRecords", {"Topics": topics, "TimeoutMs": NEVER_MS}, broker)["Topics"]:
            for it in topic["Partitions"]:
                if it["ErrorCode"] == "NONE":
                    partition = g.find(topic["Name"], it["PartitionIndex"])
                    partition.start, partition.end = it["LowWatermark"], max(partition.end, it["LowWatermark"])
