"""Two brokers of gregor or of Apache Kafka with the same properties, and waits for what they do in the background."""

import contextlib
import itertools
import os
import signal
import socket
import subprocess
import time
from pathlib import Path

from .codec import decode_response, encode_request

BROKERS = (1, 2)
CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"
#: How long anything may take on an overloaded machine, in seconds.
PATIENCE = 90
#: A timeout that never expires during a test, in milliseconds.
NEVER_MS = 1_800_000
#: The topic whose config `await_metadata` changes.
BARRIER = "barrier"
SHARE_STATE = "__share_group_state"
TOPIC_RESOURCE = 2

PROPERTIES = {
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "offsets.topic.num.partitions": 2,
    "offsets.topic.replication.factor": 2,
    "transaction.state.log.num.partitions": 2,
    "transaction.state.log.replication.factor": 2,
    "transaction.state.log.min.isr": 1,
    # The partition of a share partition's state depends on the topic id, which the clusters do not have in common.
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.replication.factor": 2,
    "share.coordinator.state.topic.min.isr": 1,
    "group.share.max.size": 3,
    "group.streams.max.size": 3,
    "group.share.min.record.lock.duration.ms": 1000,
    # Nothing happens because time passes, or because a broker is slow or paused.
    "auto.leader.rebalance.enable": "false",
    "broker.session.timeout.ms": NEVER_MS,
    "replica.lag.time.max.ms": NEVER_MS,
    "offsets.commit.timeout.ms": NEVER_MS,
    "log.cleaner.backoff.ms": NEVER_MS,
    "transaction.max.timeout.ms": NEVER_MS,
    "group.consumer.session.timeout.ms": NEVER_MS,
    "group.consumer.max.session.timeout.ms": NEVER_MS,
    "group.share.session.timeout.ms": NEVER_MS,
    "group.share.max.session.timeout.ms": NEVER_MS,
    "group.share.record.lock.duration.ms": NEVER_MS,
    "group.share.max.record.lock.duration.ms": NEVER_MS,
    "share.coordinator.write.timeout.ms": NEVER_MS,
    "group.share.assignment.interval.ms": 0,
    "group.share.assignor.offload.enable": "false",
    "group.streams.session.timeout.ms": NEVER_MS,
    "group.streams.max.session.timeout.ms": NEVER_MS,
    "group.streams.initial.rebalance.delay.ms": 0,
    "group.streams.assignment.interval.ms": 0,
    "group.streams.assignor.offload.enable": "false",
    "group.initial.rebalance.delay.ms": 0,
    "group.consumer.assignment.interval.ms": 0,
    "group.consumer.assignor.offload.enable": "false",
    # The result of `uniform` depends on the order of hash tables.
    "group.consumer.assignors": "range,uniform",
    # Requests are handled in the order of their arrival.
    "num.network.threads": 1,
    "num.io.threads": 1,
    # A follower picks up a new partition soon.
    "replica.fetch.wait.max.ms": 100,
    "replica.fetch.backoff.ms": 20,
    "max.incremental.fetch.session.cache.slots": 100_000,
    "log.cleaner.dedupe.buffer.size": 4 << 20,
}


def await_true(what, condition):
    """Polls until `condition` returns a true value, and returns it."""
    deadline, pause = time.monotonic() + PATIENCE, 0.002
    while not (result := condition()):
        assert time.monotonic() < deadline, f"gave up waiting until {what}"
        time.sleep(pause)
        pause = min(1.5 * pause, 0.2)
    return result


class Connection:
    """A connection to one broker."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=PATIENCE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.correlation_id = 0

    def send(self, api, version, body, client_id="differential"):
        self.correlation_id += 1
        frame = encode_request(api, version, self.correlation_id, client_id, body)
        self.socket.sendall(len(frame).to_bytes(4, "big") + frame)

    def receive(self, api, version):
        """Returns the response to the last request. Raises `ConnectionError` or `TimeoutError` if none comes."""
        if not (length := self.input.read(4)):
            raise ConnectionResetError
        correlation_id, body = decode_response(api, version, self.input.read(int.from_bytes(length, "big")))
        assert correlation_id == self.correlation_id, f"{api}: a response to another request"
        return body

    def call(self, api, version, **body):
        self.send(api, version, body)
        return self.receive(api, version)

    def close(self):
        self.input.close()
        self.socket.close()


class Cluster:
    """Brokers 1 and 2, on three ports from `port`. Node 1 is also the controller, so only node 2 can be paused."""

    def __init__(self, name, directory, port):
        self.name, self.directory = name, directory
        self.ports = {1: port, 2: port + 1}
        self.controller_port = port + 2
        self.pids = {}
        self.running = list(BROKERS)
        self.idle_connections = {broker: [] for broker in BROKERS}
        self.barriers = itertools.count(time.time_ns())

    def start(self, format_command, server_command):
        """Starts the nodes. Each command gets the path of a properties file as its last argument."""
        self.directory.mkdir()
        for node in BROKERS:
            listener = f"PLAINTEXT://127.0.0.1:{self.ports[node]}"
            controller = f"127.0.0.1:{self.controller_port}"
            properties = PROPERTIES | {
                "node.id": node,
                "process.roles": "broker,controller" if node == 1 else "broker",
                "listeners": f"{listener},CONTROLLER://{controller}" if node == 1 else listener,
                "advertised.listeners": listener,
                "controller.quorum.voters": f"1@{controller}",
                "log.dirs": self.directory / f"data-{node}",
            }
            path = self.directory / f"{node}.properties"
            path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
            with (self.directory / f"{node}.log").open("w") as log:
                output = {"stdout": log, "stderr": log}
                subprocess.run([*format_command, "-t", CLUSTER_ID, "-c", path], check=True, **output)
                self.pids[node] = subprocess.Popen([*server_command, path], **output).pid

    def prepare(self):
        """Waits for the brokers, and creates the internal topics so that every key has the same coordinator in both."""

        def is_up(broker):
            with contextlib.suppress(OSError):
                return len(self.call(broker, "Metadata", 12, Topics=[])["Brokers"]) == len(BROKERS)

        for broker in BROKERS:
            await_true(f"{self.name} {broker} serves; see {self.directory}", lambda: is_up(broker))
        topic = {
            "NumPartitions": -1,
            "ReplicationFactor": -1,
            "Assignments": [{"PartitionIndex": 0, "BrokerIds": [1, 2]}, {"PartitionIndex": 1, "BrokerIds": [2, 1]}],
            "Configs": [{"Name": "cleanup.policy", "Value": "compact"}],
        }
        topics = [topic | {"Name": name} for name in (BARRIER, "__consumer_offsets", "__transaction_state")]
        topics.append(topic | {"Name": SHARE_STATE, "Assignments": topic["Assignments"][:1], "Configs": []})
        created = self.call(1, "CreateTopics", 7, Topics=topics)
        assert not any(it["ErrorCode"] for it in created["Topics"]), created
        self.await_metadata()
        self.await_coordinators()
        for broker in BROKERS:
            await_true(
                f"{self.name} {broker} has producer ids",
                lambda: not self.call(broker, "InitProducerId", 2, TransactionalId=None)["ErrorCode"],
            )

    def connect(self, broker):
        """Returns a connection that the broker has accepted, and that no other request uses."""
        if self.idle_connections[broker]:
            return self.idle_connections[broker].pop()
        connection = Connection(self.ports[broker])
        connection.call("ApiVersions", 0)
        return connection

    def release(self, broker, connection):
        self.idle_connections[broker].append(connection)

    def disconnect(self, broker):
        """Closes the connections on which no request waits, and with them their share sessions."""
        while self.idle_connections[broker]:
            self.idle_connections[broker].pop().close()

    def call(self, broker, api, version, **body):
        """Sends a request to this cluster alone."""
        connection = self.connect(broker)
        response = connection.call(api, version, **body)
        self.release(broker, connection)
        return response

    def await_threads(self, broker, state):
        """Waits until each thread of a broker has been in a state, such as `S` for asleep, at least once."""

        def is_in_state(thread):
            try:
                return (thread / "stat").read_text().rpartition(")")[2].split()[0] == state
            except (FileNotFoundError, ProcessLookupError):
                return True

        threads = set(Path(f"/proc/{self.pids[broker]}/task").iterdir())

        def is_done():
            threads.difference_update(list(filter(is_in_state, threads)))
            return not threads

        await_true(f"the threads of {self.name} {broker} are in the state {state}", is_done)

    def pause(self):
        """Stops broker 2. It stays registered and in the ISR, so that whatever needs its replicas waits."""
        os.kill(self.pids[2], signal.SIGSTOP)
        self.await_threads(2, "T")
        self.running = [1]

    def resume(self):
        os.kill(self.pids[2], signal.SIGCONT)
        self.running = list(BROKERS)
        self.await_metadata()

    def await_handled(self, broker):
        """Waits until a broker has answered or parked what was sent to it. No API tells whether a request waits.

        The broker has read it by the end of the first round trip. Kafka's one handler thread then takes it before the
        second. gregor has several threads, of which one that is still working on it is not asleep.
        """
        for _ in range(2):
            self.call(broker, "ApiVersions", 0)
            if self.name == "gregor":
                self.await_threads(broker, "S")

    def await_metadata(self):
        """Waits until every running broker has acted on all metadata changes so far.

        A broker shows a change before its replicas and coordinators act on it, but finishes one batch of changes before
        it shows the next. The first barrier may be in the batch of the change; the second cannot.
        """
        resource = {"ResourceType": TOPIC_RESOURCE, "ResourceName": BARRIER}

        def shown(broker):
            wanted = resource | {"ConfigurationKeys": ["retention.bytes"]}
            [result] = self.call(broker, "DescribeConfigs", 1, Resources=[wanted])["Results"]
            return [config["Value"] for config in result["Configs"]]

        for _ in range(2):
            value = str(next(self.barriers))
            change = resource | {"Configs": [{"Name": "retention.bytes", "Value": value}]}
            self.call(1, "IncrementalAlterConfigs", 0, Resources=[change])
            for broker in self.running:
                await_true(f"{self.name} {broker} has the metadata", lambda: shown(broker) == [value])

    def await_coordinators(self):
        """Waits until the coordinators have loaded their partitions."""
        for broker, api in itertools.product(self.running, ["ListGroups", "ListTransactions"]):
            await_true(f"{self.name} {broker} answers {api}", lambda: not self.call(broker, api, 0)["ErrorCode"])

    def await_reassignments(self):
        """Waits until no reassignment is in progress."""
        await_true(
            f"{self.name} has moved the replicas", lambda: not self.call(1, "ListPartitionReassignments", 0)["Topics"]
        )
        self.await_metadata()

    def await_markers(self, coordinator, transactional_id):
        """Waits until a transaction that has been decided is complete."""

        def is_complete():
            response = self.call(coordinator, "DescribeTransactions", 0, TransactionalIds=[transactional_id])
            return not response["TransactionStates"][0]["TransactionState"].startswith("Prepare")

        await_true(f"{self.name} has written the markers of {transactional_id}", is_complete)

    def await_replication(self, topic, index, on_followers=False):
        """Waits until the leader's high watermark is at its log end, and optionally until the followers serve it.

        A follower of gregor sends consumers to a new leader until that has answered its first fetch.
        """
        [described] = self.call(1, "Metadata", 9, Topics=[{"Name": topic}], AllowAutoTopicCreation=False)["Topics"]
        [partition] = (it for it in described["Partitions"] if it["PartitionIndex"] == index)
        leader = partition["LeaderId"]
        wanted = {"Topic": topic, "Partitions": [{"Partition": index, "LeaderEpoch": partition["LeaderEpoch"]}]}
        end = self.call(leader, "OffsetForLeaderEpoch", 3, Topics=[wanted])["Topics"][0]["Partitions"][0]["EndOffset"]

        def offsets(broker):
            wanted = {"Topic": topic, "Partitions": [{"Partition": index, "FetchOffset": end}]}
            [fetched] = self.call(broker, "Fetch", 11, Topics=[wanted])["Responses"][0]["Partitions"]
            return fetched["HighWatermark"], fetched["LogStartOffset"], fetched["PreferredReadReplica"]

        await_true(f"{self.name} has committed {topic}-{index} up to {end}", lambda: offsets(leader)[0] == end)
        for broker in partition["ReplicaNodes"] if on_followers else []:
            await_true(f"{self.name} {broker} follows {topic}-{index}", lambda: offsets(broker) == offsets(leader))


def start_clusters(gregor, kafka_libraries, directory, port):
    """Returns a cluster of Apache Kafka and one of gregor, both ready."""
    java = ["java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{kafka_libraries}/*"]
    clusters = Cluster("Kafka", directory / "kafka", port), Cluster("gregor", directory / "gregor", port + 10)
    clusters[0].start([*java, "kafka.tools.StorageTool", "format"], [*java, "-Dlog4j2.level=WARN", "kafka.Kafka"])
    clusters[1].start([gregor, "storage", "format"], [gregor, "server", "--config"])
    for cluster in clusters:
        cluster.prepare()
    return clusters
