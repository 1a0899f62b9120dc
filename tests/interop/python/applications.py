"""Runs an exactly-once application of Apache Kafka while it and the nodes are killed, and checks its output.

    applications.py streams | streams-group | connect BOOTSTRAP CONTROL KILLS DIR JAVA..

CONTROL accepts `kill NODE` and `restart NODE`. JAVA.. is a command that runs the class that is appended to it. DIR
receives the application's files and its log. The input grows throughout the run. The application must commit new output
after every kill of a node, and is itself killed after every fourth. Prints a summary.
"""

import collections
import contextlib
import json
import random
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from pathlib import Path

import confluent_kafka

from cluster import TIMEOUT, Cluster, Reader, wait_until


class WordCount:
    """Kafka Streams with `exactly_once_v2`. See ../java/WordCount.java."""

    output, partitions = "wordcount-output", 3
    protocol = "classic"

    def __init__(self, cluster, folder):
        self.cluster, self.counts, self.random = cluster, collections.Counter(), random.Random(0)
        state = str(folder / "state")
        self.arguments = ["WordCount", cluster.boot, "wordcount-input", self.output, state, self.protocol]
        cluster.create_topic("wordcount-input", 3)
        self.producer = confluent_kafka.Producer(cluster.config | {"enable.idempotence": True})

    def feed(self):
        words = [f"word{self.random.randrange(50)}" for _ in range(5)]
        self.counts.update(words)
        self.producer.produce("wordcount-input", " ".join(words))

    def keep_running(self):
        """The application replaces its own failed threads."""

    def finish_input(self):
        assert self.producer.flush(TIMEOUT) == 0, "the input was not delivered"
        return self.counts.total()

    def check(self, output):
        updates = collections.defaultdict(list)
        for _, _, value in output:
            word, count = value.split()
            updates[word].append(int(count))
        for word in updates.keys() | self.counts.keys():
            expect_sequence(f"the counts of {word}", updates[word], list(range(1, self.counts[word] + 1)))
        return f"{self.counts.total()} occurrences of {len(self.counts)} words, each counted once"


class StreamsGroupWordCount(WordCount):
    """The same in a streams group (KIP-1071)."""

    protocol = "streams"


class FileSource:
    """A distributed Kafka Connect worker with `exactly.once.source.support=enabled`, and the file source connector."""

    output, partitions = "connect-output", 1

    def __init__(self, cluster, folder):
        self.lines, self.file = [], open(folder / "input", "w", buffering=1)
        with socket.create_server(("127.0.0.1", 0)) as unused:
            self.url = f"http://127.0.0.1:{unused.getsockname()[1]}"
        converter = "org.apache.kafka.connect.storage.StringConverter"
        properties = {
            "bootstrap.servers": cluster.boot, "group.id": "connect", "listeners": self.url, "plugin.discovery": "service_load",
            "exactly.once.source.support": "enabled", "key.converter": converter, "value.converter": converter,
            "session.timeout.ms": 6000, "heartbeat.interval.ms": 500, "scheduled.rebalance.max.delay.ms": 0,
            "offset.storage.partitions": 3,
        }
        for store in "config", "offset", "status":
            properties |= {f"{store}.storage.topic": f"connect-{store}", f"{store}.storage.replication.factor": -1}
        (folder / "worker.properties").write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
        self.arguments = ["org.apache.kafka.connect.cli.ConnectDistributed", str(folder / "worker.properties")]
        self.connector = {"connector.class": "FileStreamSource", "file": self.file.name, "topic": self.output, "exactly.once.support": "required"}

    def request(self, method, path, body=None):
        data = body and json.dumps(body).encode()
        request = urllib.request.Request(f"{self.url}/connectors{path}", data, {"Content-Type": "application/json"}, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10) as response:
            return json.load(response)

    def feed(self):
        self.lines.append(f"line-{len(self.lines)}")
        print(self.lines[-1], file=self.file)

    def keep_running(self):
        """Creates the connector, and restarts its task after a failure, which Connect leaves to the operator."""
        with contextlib.suppress(OSError):
            if not self.request("GET", ""):
                self.request("PUT", "/file/config", self.connector)
            elif any(task["state"] == "FAILED" for task in self.request("GET", "/file/status")["tasks"]):
                self.request("POST", "/file/restart?includeTasks=true&onlyFailed=true")

    def finish_input(self):
        return len(self.lines)

    def check(self, output):
        expect_sequence("the lines", [value for _, _, value in output], self.lines)
        return f"{len(self.lines)} lines, each copied once and in order"


def expect_sequence(what, got, want):
    first = next((index for index, (one, other) in enumerate(zip(got, want)) if one != other), min(len(got), len(want)))
    assert got == want, f"{what}: got {len(got)}, want {len(want)}; from index {first} got {got[first:first + 5]}, want {want[first:first + 5]}"


def repeat(action, interval, until):
    def run():
        while not until.wait(interval):
            action()

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


def main():
    kind, boot, control, kills, folder, *java = sys.argv[1:]
    cluster, kills, folder = Cluster(boot, control), int(kills), Path(folder)
    folder.mkdir()
    kinds = {"streams": WordCount, "streams-group": StreamsGroupWordCount, "connect": FileSource}
    application = kinds[kind](cluster, folder)
    cluster.create_topic(application.output, application.partitions)
    nodes = sorted(cluster.admin.list_topics(timeout=10).brokers)
    reader, fed, finished = Reader(cluster, application.output), threading.Event(), threading.Event()
    start = lambda: subprocess.Popen(java + application.arguments, stdout=open(folder / "log", "a"), stderr=subprocess.STDOUT)
    process = start()
    try:
        feeder = repeat(application.feed, 0.02, fed)
        repeat(application.keep_running, 1, finished)
        reader.wait_for_progress()
        for kill in range(1, kills + 1):
            cluster.crash(nodes[kill % len(nodes)])
            reader.wait_for_progress()
            if kill % 4 == 0:
                process.kill()
                process.wait()
                # Do not mistake the last transaction of the killed process for progress.
                time.sleep(1)
                process = start()
                reader.wait_for_progress()
        fed.set()
        feeder.join()
        expected = application.finish_input()
        wait_until(f"the output has {expected} records", lambda: len(reader.records) >= expected)
        output = cluster.read(application.output)
        summary = application.check(output)
        reader.finish(output)
    except AssertionError as error:
        sys.exit(f"{(folder / 'log').read_text()[-2000:]}\n{error}")
    finally:
        finished.set()
        process.kill()
    aborted = len(cluster.read(application.output, "read_uncommitted")) - len(output)
    print(f"{summary}; {aborted} aborted records; {kills} kills of nodes, {kills // 4} of the application")


main()
