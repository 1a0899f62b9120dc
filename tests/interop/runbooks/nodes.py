"""The processes, properties files and disks of a cluster, handled only with Kafka's scripts and with signals."""

import os
import signal
import subprocess
import time
from pathlib import Path

import psutil

from processes import run

CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"
KAFKA_TOOL = Path(__file__).resolve().parents[1] / "kafka/tool"
#: The class behind each of Kafka's scripts, as `kafka/tool` names it.
KAFKA_CLASSES = {
    "kafka-cluster.sh": "ClusterTool",
    "kafka-configs.sh": "ConfigCommand",
    "kafka-consumer-groups.sh": "consumer.group.ConsumerGroupCommand",
    "kafka-leader-election.sh": "LeaderElectionCommand",
    "kafka-log-dirs.sh": "LogDirsCommand",
    "kafka-metadata-quorum.sh": "MetadataQuorumCommand",
    "kafka-reassign-partitions.sh": "reassign.ReassignPartitionsCommand",
    "kafka-server-start.sh": "kafka.Kafka",
    "kafka-storage.sh": "kafka.tools.StorageTool",
    "kafka-topics.sh": "TopicCommand",
}
#: These keep a run small and short. Everything about failover, flushes and recovery has its default.
SCALED_DOWN = {
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 1,
    "log.cleaner.dedupe.buffer.size": 16 << 20,
    "log.cleaner.backoff.ms": 1000,
    "log.initial.task.delay.ms": 1000,
    "log.retention.check.interval.ms": 1000,
    "log.segment.delete.delay.ms": 1000,
}


class Gregor:
    """gregor, under the names of Kafka's scripts."""

    name = "gregor"
    properties = {"gregor.http.listener": ""}
    cluster_run_options = []

    def __init__(self, program, work):
        self.program = program
        self.scripts = work / "bin"
        run(program, "install-tools", self.scripts)

    def command(self, script):
        return [self.scripts / script]


class Kafka:
    """Apache Kafka, from its jars."""

    name = "kafka"
    properties = {}

    def __init__(self, jars):
        self.cluster_run_options = ["--kafka-home", jars]

    def command(self, script):
        return [KAFKA_TOOL, KAFKA_CLASSES[script]]


class Node:
    """One host, with three disks: two for `log.dirs`, and one for the metadata log."""

    def __init__(self, system, directory, port, properties):
        self.system = system
        self.directory = directory
        self.address = f"127.0.0.1:{port}"
        self.controller_address = f"127.0.0.1:{port + 1}"
        self.disks = [directory / "disk1", directory / "disk2"]
        self.metadata_disk = directory / "metadata"
        self.file = directory / "server.properties"
        self.process = None
        self.bytes_written_earlier = 0

        listeners = f"PLAINTEXT://{self.address}"
        if "controller" in properties["process.roles"]:
            listeners += f",CONTROLLER://{self.controller_address}"
        self.properties = {
            "listeners": listeners,
            "controller.listener.names": "CONTROLLER",
            "log.dirs": ",".join(map(str, self.disks)),
            "metadata.log.dir": self.metadata_disk,
            **SCALED_DOWN,
            **system.properties,
        }
        directory.mkdir()
        self.configure(properties)

    @property
    def id(self):
        return self.properties["node.id"]

    def configure(self, changes):
        self.properties.update(changes)
        self.file.write_text("".join(f"{key}={value}\n" for key, value in self.properties.items()))

    def files(self, pattern):
        """Returns the paths that match a pattern in any of the log directories."""
        return sorted(path for disk in self.disks for path in disk.glob(pattern))

    def format(self, *options):
        run(*self.system.command("kafka-storage.sh"), "format", f"-t={CLUSTER_ID}", f"-c={self.file}", *options)

    def start(self):
        command = [*self.system.command("kafka-server-start.sh"), self.file]
        with self.directory.with_suffix(".log").open("a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        deadline = time.monotonic() + 120
        while psutil.Process(self.process.pid).status() != psutil.STATUS_ZOMBIE:
            assert time.monotonic() < deadline, f"node {self.id} does not stop"
            time.sleep(0.05)
        _, self.process.returncode, usage = os.wait4(self.process.pid, 0)
        self.bytes_written_earlier += usage.ru_oublock * 512
        self.process = None

    def kill(self):
        self.stop(signal.SIGKILL)

    def bytes_written(self):
        """Returns what all processes of this node have written to files, as Linux counts it."""
        if not self.process:
            return self.bytes_written_earlier
        return self.bytes_written_earlier + psutil.Process(self.process.pid).io_counters().write_bytes
