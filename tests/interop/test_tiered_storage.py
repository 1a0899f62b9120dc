"""Other clients read offloaded records from MinIO (KIP-405), through kills, a new disk, an outage and a restore."""

import contextlib
import json
import os
import re
import shutil
import ssl
import subprocess
import time
import urllib.request
from pathlib import Path

import confluent_kafka as kafka
import pytest

from processes import LocalCluster, run

pytestmark = pytest.mark.tiered_storage

KAFKA_TOOL = Path(__file__).resolve().parent / "kafka/tool"
CONFIGS = ["remote.storage.enable=true", "segment.bytes=1048576", "local.retention.ms=1000"]
INTERVALS = ["remote.log.manager.task.interval.ms=500", "log.retention.check.interval.ms=1000"]
SECRET = "not-in-any-message"
TRANSACTION_RECORDS = 700


def eventually(what, condition):
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.3)


def repeated(option, values):
    return [word for value in values for word in (option, value)]


class Minio:
    """A server with one bucket."""

    def __init__(self, directory, port):
        self.directory = directory
        self.address = f"127.0.0.1:{port}"
        self.endpoint = f"http://{self.address}"
        self.certificates = directory.with_name("minio-certificates")
        self.tls = None
        (directory / "records").mkdir(parents=True)
        self.start()

    @property
    def url(self):
        return f"s3://records/prefix?endpoint={self.endpoint}"

    def start(self):
        login = {"MINIO_ROOT_USER": "gregor", "MINIO_ROOT_PASSWORD": SECRET, "MINIO_BROWSER": "off"}
        command = ["minio", "server", "--quiet", "--address", self.address, "--certs-dir", self.certificates, self.directory]
        self.process = subprocess.Popen(command, env=os.environ | login)
        eventually("MinIO", self.is_ready)

    def restart_with_tls(self):
        """Returns the PEM file of the new CA that has signed the server's certificate."""
        self.kill()
        request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
        authority = "-subj /CN=authority -keyout ca.key -out ca.crt -addext keyUsage=keyCertSign"
        server = "-subj /CN=minio -keyout private.key -out public.crt -CA ca.crt -CAkey ca.key"
        extensions = repeated("-addext", ["subjectAltName=IP:127.0.0.1", "basicConstraints=CA:FALSE"])
        run(*request.split(), *authority.split(), cwd=self.certificates)
        run(*request.split(), *server.split(), *extensions, cwd=self.certificates)

        ca_file = self.certificates / "ca.crt"
        self.endpoint = f"https://{self.address}"
        self.tls = ssl.create_default_context(cafile=ca_file)
        self.start()
        return ca_file

    def is_ready(self):
        health = f"{self.endpoint}/minio/health/cluster"
        with contextlib.suppress(OSError), urllib.request.urlopen(health, timeout=5, context=self.tls):
            return True
        return False

    def kill(self):
        self.process.kill()
        self.process.wait()

    def names(self):
        """Returns the names of the objects of all partitions. MinIO keeps each in a directory."""
        return sorted(path.parent.name for path in self.directory.glob("records/prefix/*/*.*/*/*/xl.meta"))

    def orphans(self):
        """Returns the objects whose UUID is not in their manifest. MinIO keeps so small an object in its xl.meta."""
        found = []
        for path in self.directory.glob("records/prefix/*/*.*/*/*-*/xl.meta"):
            manifest = (path.parents[1] / "manifest/xl.meta").read_bytes()
            uuid = bytes.fromhex(path.parent.name.rpartition("-")[2])
            if uuid not in manifest:
                found.append(path.parent)
        return found


class Orders:
    """A tiered topic with one partition. Its values are numbers, and each has a timestamp of its own."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.first_timestamp = int(time.time() * 1000) - 3_600_000
        self.written = 0
        self.committed = []
        self.command("create", "-p", 1, "-r", 3, *repeated("--config", CONFIGS))

    def command(self, name, *arguments):
        return run(self.cluster.gregor, "topic", "-b", self.cluster.bootstrap, name, "orders", *arguments)

    def describe(self):
        return json.loads(self.command("describe", "-o", "json"))[0]

    def write(self, transactions):
        """Aborts every third transaction. Most of them span two segments."""
        producer = kafka.Producer({"bootstrap.servers": self.cluster.bootstrap, "transactional.id": "w", "batch.size": 50_000})
        producer.init_transactions(60)
        for index in range(transactions):
            numbers = range(self.written, self.written + TRANSACTION_RECORDS)
            self.written = numbers.stop
            producer.begin_transaction()
            for number in numbers:
                producer.produce("orders", str(number), key=bytes(1000), timestamp=self.first_timestamp + number)
            assert producer.flush(60) == 0
            if index % 3 == 1:
                producer.abort_transaction(60)
            else:
                producer.commit_transaction(60)
                self.committed.extend(numbers)

    def await_offloaded(self):
        """Returns the log end offset, once the local log is empty."""

        def is_offloaded():
            local = self.describe().get("local_offsets")
            return local and local["start"] == local["end"]

        eventually("an empty local log", is_offloaded)
        return self.describe()["local_offsets"]["end"]

    def committed_since(self, number):
        return [value for value in self.committed if value >= number]

    def assert_librdkafka_reads(self, since=0, offset=None):
        expected = self.committed_since(since)
        settings = {"bootstrap.servers": self.cluster.bootstrap, "group.id": "unused", "auto.offset.reset": "error"}
        with contextlib.closing(kafka.Consumer(settings | {"enable.auto.commit": False, "check.crcs": True})) as consumer:
            if offset is None:
                wanted = kafka.TopicPartition("orders", 0, self.first_timestamp + since)
                offset = consumer.offsets_for_times([wanted], 60)[0].offset
            consumer.assign([kafka.TopicPartition("orders", 0, offset)])
            messages = consumer.consume(len(expected), 60)
            assert [message.error() or int(message.value()) for message in messages] == expected


def start_cluster(gregor, directory, port, minio):
    cluster = LocalCluster(gregor, directory, port)
    overrides = [f"remote.log.storage.url={minio.url}", *INTERVALS]
    cluster.control("start", "-n", 3, "--base-port", port, *repeated("--override", overrides))
    return cluster


def doctor(cluster):
    result = subprocess.run([cluster.gregor, "doctor", "-b", cluster.bootstrap], capture_output=True, text=True, timeout=60)
    return result.stdout + result.stderr


def metric(cluster, name):
    """Returns the sum over all nodes."""
    total = 0
    for config in cluster.directory.glob("node-*/server.properties"):
        address = re.search(r"gregor.http.listener=(.+)", config.read_text())[1]
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=30) as response:
            total += int(re.search(rf"^{name} (\d+)", response.read().decode(), re.MULTILINE)[1])
    return total


@pytest.fixture
def minio(require, work, port, monkeypatch):
    require("minio")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "gregor")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    server = Minio(work / "minio", port + 800)
    yield server
    server.kill()


@pytest.fixture
def cluster(gregor, work, port, minio):
    return start_cluster(gregor, work / "cluster", port, minio)


def assert_all_clients_read(orders, downloads):
    bootstrap = orders.cluster.bootstrap
    java = ["--bootstrap-server", bootstrap, "--topic", "orders"]
    for since in 0, 1_000:
        expected = [str(value) for value in orders.committed_since(since)]
        timestamp = orders.first_timestamp + since
        orders.assert_librdkafka_reads(since)
        assert run(downloads / "go/since", bootstrap, "orders", timestamp, len(expected)).split() == expected

        offset = run(KAFKA_TOOL, "GetOffsetShell", *java, "--time", timestamp).strip().split(":")[-1]
        position = ["--partition", 0, "--offset", offset, "--max-messages", len(expected)]
        values = run(KAFKA_TOOL, "consumer.ConsoleConsumer", *java, *position, "--isolation-level", "read_committed")
        assert values.split() == expected


def test_clients_read_offloaded_records_through_faults(cluster, minio, require, downloads, check):
    require("java")
    require("go")
    orders = Orders(cluster)
    orders.write(9)
    first = orders.describe()["leader"]

    with check("a new leader serves the records of a killed one"):
        cluster.control("kill", first)
        orders.write(3)
        end = orders.await_offloaded()
        assert_all_clients_read(orders, downloads)

    with check("Kafka's tool gets the offsets of both tiers"):
        options = ["--bootstrap-server", cluster.bootstrap, "--topic", "orders"]
        for name, offset in {"earliest": 0, "earliest-local": end, "latest-tiered": end - 1, "latest": end}.items():
            assert run(KAFKA_TOOL, "GetOffsetShell", *options, "--time", name).strip() == f"orders:0:{offset}"

    with check("a broker with a new disk copies only the local tier"):
        data = cluster.directory / f"node-{first}" / "data"
        shutil.rmtree(data)
        cluster.control("restart", first)
        eventually("a full ISR", lambda: len(orders.describe()["isr"]) == 3)
        assert [path.stat().st_size for path in data.glob("orders-0/*.log")] == [0]
        orders.command("elect")
        eventually("the preferred leader", lambda: orders.describe()["leader"] == first)

    with check("an outage delays neither writes nor local reads, and is reported"):
        consume = [cluster.gregor, "consume", "orders", "-b", cluster.bootstrap]
        # This waits until the new leader knows its earliest offset, and downloads no record.
        run(*consume, "--exit")
        minio.kill()
        command = ["timeout", "120", *consume, "--from-beginning", "-n", "1"]
        consumer = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        since = orders.written
        orders.write(3)
        orders.assert_librdkafka_reads(since, offset=end)
        eventually("the doctor's line", lambda: "tiered storage of orders-0" in doctor(cluster))
        assert SECRET not in doctor(cluster)
        assert any(line.startswith("gregor: waiting: cannot read orders-0 at offset 0: ") for line in consumer.stderr)
        minio.start()
        assert consumer.communicate()[0] == "0\n"
        orders.await_offloaded()
        assert_all_clients_read(orders, downloads)

    with check("the bucket has no orphan"):
        assert len(minio.names()) > 5
        eventually("a bucket without orphans", lambda: not minio.orphans())
        orders.command("delete-records", "--partition", 0, "--before-offset", -1)
        eventually("only the manifest", lambda: minio.names() == ["manifest"])
        orders.command("delete")
        eventually("an empty bucket", lambda: not minio.names())


@pytest.mark.parametrize("mode", [[], ["--transactions"]], ids=["plain", "transactions"])
@pytest.mark.parametrize("fault", ["kills", "new_disk"])
def test_verify_reads_offloaded_records_through_faults(cluster, minio, mode, fault):
    options = ["--dir", cluster.directory, "--for", "25s", "--rate", "500", "--keep", *mode]
    options += repeated("--topic-config", [*CONFIGS, "segment.ms=1000"])
    if fault == "kills":
        options += ["--fault", "kill", "--every", "6s"]
    verify = subprocess.Popen([cluster.gregor, "verify", *options])

    eventually("a copied segment", lambda: set(minio.names()) - {"manifest"})
    minio.kill()
    if fault == "new_disk":
        cluster.control("kill", 2)
        shutil.rmtree(cluster.directory / "node-2/data")
        cluster.control("restart", 2)
    time.sleep(5)
    minio.start()

    assert verify.wait(300) == 0
    assert metric(cluster, "gregor_remote_downloaded_bytes_total") > 0
    eventually("a bucket without orphans", lambda: not minio.orphans())


def test_misconfigured_store_is_reported_and_costs_no_record(cluster, minio, monkeypatch):
    orders = Orders(cluster)
    orders.write(2)
    orders.await_offloaded()
    assert metric(cluster, "gregor_remote_failed_requests_total") == 0

    def restart(url, secret):
        cluster.control("stop")
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", secret)
        cluster.control("start", "--override", f"remote.log.storage.url={url}", *repeated("--override", INTERVALS))

    mistakes = [
        (minio.url, "wrong", "check AWS_ACCESS_KEY_ID"),
        (minio.url.replace("records", "other"), SECRET, "the bucket does not exist"),
        (minio.url.replace("prefix", "other"), SECRET, "is not the cluster's object store"),
    ]
    for url, secret, message in mistakes:
        restart(url, secret)
        orders.write(1)
        eventually(message, lambda: message in doctor(cluster))
        assert metric(cluster, "gregor_remote_failing_partitions") == 1

    restart(minio.url, SECRET)
    orders.await_offloaded()
    orders.assert_librdkafka_reads()


def test_https_store_is_used_only_once_its_ca_is_trusted(gregor, minio, require, work, port, monkeypatch, check):
    require("openssl")
    ca_file = minio.restart_with_tls()
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    monkeypatch.delenv("SSL_CERT_DIR", raising=False)
    cluster = start_cluster(gregor, work / "cluster", port, minio)
    orders = Orders(cluster)
    orders.write(3)

    with check("an unknown CA is reported, and nothing is copied"):
        eventually("the doctor's line", lambda: "invalid peer certificate" in doctor(cluster))
        assert minio.names() == []
        assert "set SSL_CERT_FILE" in doctor(cluster)

    with check("the brokers and the restore command trust SSL_CERT_FILE"):
        cluster.control("stop")
        monkeypatch.setenv("SSL_CERT_FILE", str(ca_file))
        start_cluster(gregor, cluster.directory, port, minio)
        orders.await_offloaded()
        orders.assert_librdkafka_reads()
        assert "orders" in run(gregor, "topic", "-b", cluster.bootstrap, "restore", "--store", minio.url)

    with check("the certificate must have the endpoint's name"):
        store = minio.url.replace("127.0.0.1", "localhost")
        restore = [gregor, "topic", "-b", cluster.bootstrap, "restore", "--store", store]
        assert 'not valid for name "localhost"' in subprocess.run(restore, capture_output=True, text=True, timeout=60).stderr


def test_topic_is_restored_after_all_nodes_were_deleted(cluster, minio, work, port):
    orders = Orders(cluster)
    orders.write(6)
    end = orders.await_offloaded()
    cluster.control("stop")
    cluster.control("purge")

    orders.cluster = start_cluster(cluster.gregor, work / "second", port, minio)
    restore = [cluster.gregor, "topic", "-b", orders.cluster.bootstrap, "restore", "orders", "--store", minio.url]
    assert "a cluster has used it" in subprocess.run(restore, capture_output=True, text=True, timeout=60).stderr
    orders.command("restore", "--store", minio.url, "-r", 3, "--force")
    orders.write(3)
    assert orders.await_offloaded() > end
    orders.assert_librdkafka_reads()

    # No broker remembers this deletion when the store is back.
    minio.kill()
    orders.command("delete")
    orders.cluster.control("stop")
    minio.start()
    overrides = [f"remote.log.storage.url={minio.url}", "log.stray.retention.ms=1000", *INTERVALS]
    orders.cluster.control("start", *repeated("--override", overrides))
    eventually("an empty bucket", lambda: not minio.names())
