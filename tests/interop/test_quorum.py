"""A dynamic quorum (KIP-853, KIP-919) is formatted, changed and repaired with Kafka's own tools and with gregor's."""

import json
import shutil
import signal
import subprocess
import time
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from processes import run

pytestmark = pytest.mark.quorum
TOOL = Path(__file__).resolve().parent / "kafka/tool"
CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"
#: The keys that `config/controller.properties` and `config/broker.properties` of Kafka 4 have in common.
SHIPPED = {
    "controller.listener.names": "CONTROLLER",
    "num.network.threads": 3,
    "num.io.threads": 8,
    "socket.send.buffer.bytes": 102400,
    "socket.receive.buffer.bytes": 102400,
    "socket.request.max.bytes": 104857600,
    "num.partitions": 1,
    "num.recovery.threads.per.data.dir": 1,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
    "log.retention.hours": 168,
    "log.segment.bytes": 1073741824,
    "log.retention.check.interval.ms": 300000,
}
BROKERS = [11, 12, 13]


def eventually(what, condition, timeout=60):
    deadline = time.monotonic() + timeout
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.2)
    return result


class Deployment:
    """Controllers with ids below 10 and brokers, each with a properties file of its own."""

    def __init__(self, gregor, work, port):
        self.gregor, self.work, self.port, self.processes = gregor, work, port, {}

    def address(self, node):
        return f"localhost:{self.port + node}"

    def addresses(self, nodes):
        return ",".join(map(self.address, nodes))

    def file(self, node):
        return self.work / f"{node}.properties"

    def configure(self, node, bootstrap=(1, 2, 3), voters=(), port=None, **extra):
        port = port or self.port + node
        if node in BROKERS:
            own = {
                "process.roles": "broker",
                "listeners": f"PLAINTEXT://localhost:{port}",
                "advertised.listeners": f"PLAINTEXT://localhost:{port}",
                "inter.broker.listener.name": "PLAINTEXT",
                "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
            }
        else:
            own = {
                "process.roles": "controller",
                "listeners": f"CONTROLLER://:{port}",
                "advertised.listeners": f"CONTROLLER://localhost:{port}",
            }
        if voters:
            own["controller.quorum.voters"] = ",".join(f"{voter}@{self.address(voter)}" for voter in voters)
        else:
            own["controller.quorum.bootstrap.servers"] = self.addresses(bootstrap)
        keys = {"node.id": node, "log.dirs": self.work / str(node), **SHIPPED, **own, **extra}
        self.file(node).write_text("".join(f"{key}={value}\n" for key, value in keys.items()))

    def format(self, node, *options):
        shutil.rmtree(self.work / str(node), ignore_errors=True)
        run(self.gregor, "storage", "format", "-t", CLUSTER_ID, "-c", self.file(node), *options)

    def start(self, *nodes):
        for node in nodes:
            with (self.work / f"{node}.log").open("a") as log:
                command = [self.gregor, "server", "--config", self.file(node), "--override", "gregor.http.listener="]
                self.processes[node] = subprocess.Popen(command, stdout=log, stderr=log)

    def launch(self, node, *options, **keys):
        self.configure(node, **keys)
        self.format(node, *options)
        self.start(node)

    def stop(self, *nodes, how=signal.SIGKILL):
        for node in nodes:
            self.processes[node].send_signal(how)
            self.processes.pop(node).wait(60)

    def found(self):
        """Starts controllers 1 to 3 with `--initial-controllers`, and returns that option."""
        uuid = lambda: run(self.gregor, "storage", "random-uuid").strip()
        initial = ",".join(f"{node}@{self.address(node)}:{uuid()}" for node in (1, 2, 3))
        for node in 1, 2, 3:
            self.launch(node, "--initial-controllers", initial)
        return "--initial-controllers", initial

    def quorum(self, *arguments, at=None):
        """Runs `gregor quorum` against the controllers, and returns the result."""
        at = at or self.addresses(node for node in self.processes if node not in BROKERS)
        command = [self.gregor, "quorum", "--bootstrap-controller", at, "-o", "json", *map(str, arguments)]
        return subprocess.run(command, capture_output=True, text=True, timeout=120)

    def change(self, *arguments):
        result = self.quorum(*arguments)
        assert result.returncode == 0, result.stderr

    def members(self, **options):
        """Returns the row of each controller; none while no controller responds. A broker's row has no address."""
        result = self.quorum("describe", **options)
        rows = json.loads(result.stdout) if result.returncode == 0 else []
        return {row["node"]: row for row in rows if row["address"]}

    def voters(self, **options):
        return sorted(node for node, row in self.members(**options).items() if row["role"] != "observer")

    def leader(self):
        return next(node for node, row in self.members().items() if row["role"] == "leader")

    def await_voters(self, *nodes):
        eventually(f"the voters are {nodes}", lambda: self.voters() == list(nodes))

    def topic(self, *arguments):
        return run(self.gregor, "topic", "-b", self.address(BROKERS[0]), "--wait", "60s", *arguments)

    def await_log(self, node, text):
        eventually(f"node {node} logs '{text}'", lambda: text in (self.work / f"{node}.log").read_text())


@pytest.fixture
def nodes(gregor, work, port):
    return Deployment(gregor, work, port)


def test_kafkas_tool_replaces_every_controller_while_cluster_serves(nodes, require):
    require("java")
    nodes.found()
    for broker in BROKERS:
        nodes.launch(broker, "--no-initial-controllers")
    brokers = nodes.addresses(BROKERS)
    admin = AdminClient({"bootstrap.servers": brokers})
    eventually("all brokers are registered", lambda: len(admin.list_topics(timeout=60).brokers) == len(BROKERS))
    verify = [nodes.gregor, "verify", "-b", brokers, "--replicas", "3", "--rate", "200", "--for", "3m", "-o", "json"]
    load = subprocess.Popen(verify, stdout=subprocess.PIPE, text=True)
    eventually("verify has its topic", lambda: "verify" in nodes.topic("list"))
    for old, new in (1, 4), (2, 5), (3, 6):
        # The brokers forward one replacement; the others go to the controllers.
        via = ["--bootstrap-server", brokers] if old == 2 else ["--bootstrap-controller", nodes.addresses([3, 4])]
        tool = lambda *arguments: run(TOOL, "MetadataQuorumCommand", *via, *arguments)
        nodes.launch(new, "--no-initial-controllers", bootstrap=(3, 4))
        eventually(f"controller {new} observes", lambda: new in nodes.members())
        assert f"Added controller {new}" in tool("--command-config", nodes.file(new), "add-controller")
        directory = nodes.members()[old]["directory_id"]
        assert f"controller {old}" in tool("remove-controller", "-i", old, "-d", directory)
        nodes.stop(old)
        nodes.topic("create", f"after-{old}", "-r", 3)
    assert load.poll() is None, "verify ended before the last replacement"
    report = json.loads(load.communicate(timeout=240)[0])
    print(report)
    assert report["acknowledged"] > 0 and report["lost"] + report["duplicated"] + report["rejected"] == 0
    assert report["longest_gap_ms"] < 2000

    status = run(TOOL, "MetadataQuorumCommand", "--bootstrap-controller", nodes.address(5), "describe", "--status")
    voters = json.loads(status.split("CurrentVoters:")[1].splitlines()[0])
    assert [(voter["id"], voter["endpoints"]) for voter in voters] == [
        (node, [f"CONTROLLER://{nodes.address(node)}"]) for node in (4, 5, 6)
    ]
    # None of the broker's bootstrap servers exists any more.
    nodes.stop(BROKERS[0], how=signal.SIGTERM)
    nodes.start(BROKERS[0])
    assert "after-1" in nodes.topic("list")


def test_kafkas_tools_work_with_bootstrap_controller(nodes, require):
    require("java")
    nodes.launch(1, "--standalone", "--release-version", "3.9", bootstrap=[1])
    nodes.await_voters(1)
    via = ["--bootstrap-controller", nodes.address(1)]
    lines = [line.split() for line in run(TOOL, "FeatureCommand", *via, "describe").splitlines()]
    levels = {words[1]: words[7] for words in lines}
    assert (levels["kraft.version"], levels["group.version"], levels["transaction.version"]) == ("1", "1", "0")
    configs = [TOOL, "ConfigCommand", *via, "--entity-type", "brokers", "--entity-default"]
    run(*configs, "--alter", "--add-config", "log.retention.ms=123456")
    assert "log.retention.ms=123456" in run(*configs, "--describe")

    run(nodes.gregor, "install-tools", nodes.work / "bin")
    for arguments in ["describe", "--status"], ["remove-controller", "-i", 1, "-d", CLUSTER_ID, "--dry-run"]:
        ours = run(nodes.work / "bin/kafka-metadata-quorum.sh", *via, *arguments)
        assert ours == run(TOOL, "MetadataQuorumCommand", *via, *arguments)


def test_static_quorum_becomes_dynamic_and_replaces_its_leader(nodes):
    for node in 1, 2, 3, BROKERS[0]:
        nodes.launch(node, voters=(1, 2, 3))
    nodes.topic("create", "kept")
    assert "add --execute" in nodes.quorum("upgrade").stderr
    assert "the quorum is static" in nodes.quorum("remove", 1).stderr
    nodes.change("upgrade", "--execute")
    nodes.launch(4, "--no-initial-controllers")
    nodes.change("add", 4)
    old = nodes.leader()
    nodes.change("remove", old)
    nodes.stop(*list(nodes.processes))
    remaining = [node for node in (1, 2, 3, 4) if node != old]
    # One of them keeps its old configuration.
    for node in remaining[1:]:
        nodes.configure(node, bootstrap=remaining)
    nodes.start(*remaining, BROKERS[0])
    nodes.await_voters(*remaining)
    nodes.stop(remaining[1])
    nodes.topic("create", "new")
    assert "kept" in nodes.topic("list")


def test_controller_with_new_disk_votes_only_after_it_is_added_again(nodes):
    initial = nodes.found()
    nodes.launch(BROKERS[0])
    nodes.topic("create", "kept")
    directory = lambda node: nodes.members().get(node, {}).get("directory_id")
    first = directory(1)

    nodes.stop(1)
    nodes.launch(1, "--standalone")
    nodes.await_log(1, "gregor quorum remove 1")
    assert directory(1) == first
    refused = nodes.quorum("remove", 2)
    assert refused.returncode == 1 and "would have no majority" in refused.stderr
    nodes.change("remove", 1)
    nodes.change("add", 1)
    assert nodes.voters() == [1, 2, 3] and directory(1) != first

    second = directory(2)
    nodes.stop(2)
    nodes.launch(2, "--no-initial-controllers", **{"controller.quorum.auto.join.enable": "true"})
    eventually("controller 2 has replaced itself", lambda: directory(2) not in (second, None) and 2 in nodes.voters())

    # A start script that repeats `--initial-controllers` gives an empty disk the old directory id.
    nodes.stop(3)
    nodes.launch(3, *initial)
    eventually("controller 3 has caught up", lambda: nodes.quorum("remove", 1).returncode == 0)
    nodes.stop(1)
    nodes.topic("create", "new")
    assert "kept" in nodes.topic("list")


def test_quorum_returns_after_every_controller_has_moved(nodes):
    nodes.found()
    nodes.await_voters(1, 2, 3)
    eventually("all have the log", lambda: all(row["lag"] == 0 for row in nodes.members().values()))
    nodes.stop(1, 2, 3)
    for node in 1, 2, 3:
        nodes.configure(node, bootstrap=(4, 5, 6), port=nodes.port + node + 3)
    nodes.start(1, 2, 3)
    expected = [f"CONTROLLER://{nodes.address(node)}" for node in (4, 5, 6)]
    addresses = lambda: sorted(row["address"] for row in nodes.members(at=nodes.address(4)).values())
    eventually("the log has the new addresses", lambda: addresses() == expected)


def test_standalone_controller_with_new_disk_is_ignored_as_second_quorum(nodes):
    """Its only bootstrap server is itself, as in the file that Kafka ships."""
    nodes.launch(1, "--standalone", bootstrap=[1])
    for node in 2, 3:
        nodes.launch(node, "--no-initial-controllers", **{"controller.quorum.auto.join.enable": "true"})
    nodes.await_voters(1, 2, 3)
    nodes.stop(1)
    nodes.launch(1, "--standalone", bootstrap=[1])
    nodes.await_log(1, "gregor quorum remove 1")

    nodes.stop(1, 2, 3)
    nodes.launch(1, "--standalone", bootstrap=[1])
    nodes.await_voters(1)
    nodes.start(2, 3)
    for node in 1, 2, 3:
        nodes.await_log(node, "another quorum has this cluster's id")
    nodes.stop(1)
    nodes.await_voters(1, 2, 3)


def test_second_process_of_running_voter_and_foreign_controller_are_refused(nodes):
    initial = nodes.found()
    nodes.await_voters(1, 2, 3)
    nodes.launch(7, *initial, **{"node.id": 3})
    nodes.await_log(7, "is still running")
    assert nodes.members(at=nodes.address(1))[3]["address"].endswith(nodes.address(3))

    nodes.configure(8)
    run(nodes.gregor, "storage", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", nodes.file(8), "--standalone")
    nodes.start(8)
    nodes.await_log(8, "refuses it")
    nodes.stop(1, 2, 3, 7)
    for _ in range(3):
        warnings = lambda: (nodes.work / "8.log").read_text().count("may have a quorum already")
        seen = warnings()
        eventually("controller 8 warns again, instead of founding a quorum", lambda: warnings() > seen)


def test_others_found_no_quorum_with_name_of_only_voter(nodes):
    nodes.launch(1, "--standalone", bootstrap=[1])
    nodes.await_voters(1)
    directories = [nodes.members()[1]["directory_id"], CLUSTER_ID, CLUSTER_ID]
    nodes.stop(1)
    initial = ",".join(f"{node}@{nodes.address(node)}:{directories[node - 1]}" for node in (1, 2, 3))
    for node in 2, 3:
        nodes.launch(node, "--initial-controllers", initial)
    nodes.await_log(2, "a new quorum needs all of its voters")
    nodes.start(1)
    eventually("the others observe", lambda: len(nodes.members(at=nodes.address(1))) == 3)
    assert nodes.voters(at=nodes.address(1)) == [1]


def test_voter_with_another_directory_id_names_the_right_one(nodes):
    nodes.launch(1, "--standalone", bootstrap=[1])
    nodes.await_voters(1)
    directory = nodes.members()[1]["directory_id"]
    nodes.stop(1)
    file = nodes.work / "1/meta.properties"
    text = file.read_text()
    file.write_text(text.replace(directory, CLUSTER_ID))
    nodes.start(1)
    assert nodes.processes.pop(1).wait(60) != 0
    assert f"write directory.id={directory} in meta.properties" in (nodes.work / "1.log").read_text()
    file.write_text(text)
    nodes.start(1)
    nodes.await_voters(1)
