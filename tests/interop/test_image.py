"""Runs the services of Compose files in the container image, without a container engine.

The last stage of the Dockerfile is carried out in a directory. BusyBox and bash of this host stand in for Alpine. A
container is a copy of that directory, with its own namespaces for mounts, processes, the network and the host name.
"""

import itertools
import re
import secrets
import shlex
import shutil
import signal
import subprocess
import time
from pathlib import Path

import psutil
import pytest
import yaml

from image import Image
from processes import run

pytestmark = pytest.mark.image

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
SERVICES = yaml.safe_load((HERE / "image.yml").read_text())["services"]
SERVICES["single"] = yaml.safe_load((ROOT / "packaging/compose/single.yml").read_text())["services"]["broker"]
TESTCONTAINERS_READY = "Transitioning from RECOVERY to RUNNING"
#: Mounts the volumes, given as pairs of arguments up to `--`, and runs the remaining arguments.
START = """
    ip link set lo up; hostname "$1"; root=$2; shift 2
    mount --bind "$root" "$root"; mount -t proc proc "$root/proc"; mount --rbind /dev "$root/dev"
    while [ "$1" != -- ]; do mount --bind "$1" "$root$2"; shift 2; done; shift
    exec "$@"
"""


def wait_until(condition, describe):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, describe()
        time.sleep(0.2)


class Container:
    """A running service. Its named volumes are in `work`, and all else is in `directory`."""

    def __init__(self, image, service, work, directory):
        self.root, self.log = directory / "root", directory / "log"
        directory.mkdir()
        # Links suffice, because the user of a container can change no file of the image.
        run("cp", "-a", "--link", image.root, self.root)
        host = service.get("hostname", "kafka")
        (self.root / "etc/hosts").write_text(f"127.0.0.1 localhost\n::1 localhost\n127.0.0.2 {host}\n")
        volumes = {path: directory / "volumes" / secrets.token_hex(32) for path in image.volumes}
        (directory / "volumes").mkdir()
        volumes |= {path: work / name for name, path in (entry.split(":") for entry in service.get("volumes", []))}
        for path, volume in volumes.items():
            # As in Docker, a new volume is a copy of the image's directory, or else belongs to root.
            (self.root / path[1:]).mkdir(parents=True, exist_ok=True)
            if not volume.exists():
                run("cp", "-a", self.root / path[1:], volume)
        variables = {**image.environment, **service.get("environment", {}), "INTEROP_WORK": work}
        self.enter = ["chroot", f"--userspec={image.user}", self.root, "/bin/env", "-i"]
        self.enter += [f"{name}={value}" for name, value in variables.items()]
        mounts = [word for path, volume in sorted(volumes.items()) for word in (volume, path)]
        command = ["unshare", "--mount", "--net", "--uts", "--pid", "--kill-child", "sh", "-ec", START, "sh", host]
        command += [self.root, *mounts, "--", *self.enter, *service.get("command", image.command)]
        with self.log.open("w") as log:
            self.process = subprocess.Popen([str(word) for word in command], stdout=log, stderr=log)

    def first_process(self):
        return psutil.Process(self.process.pid).children()[0]

    def execute(self, *command, **options):
        """Runs a command as `docker exec` does."""
        assert self.process.poll() is None, self.log.read_text()
        words = ["nsenter", "--target", self.first_process().pid, "--mount", "--net", "--uts", "--pid", *self.enter]
        words = [str(word) for word in [*words, *command]]
        return subprocess.run(words, capture_output=True, text=True, timeout=60, **options)

    def shell(self, script, **options):
        """Returns the output of a script that must succeed."""
        result = self.execute("bash", "-ec", script, **options)
        assert result.returncode == 0, f"{script}\n{result.stdout}{result.stderr}{self.log.read_text()}"
        return result.stdout

    def wait_for_log(self, text):
        def has_logged():
            has_exited = self.process.poll() is not None
            assert text in self.log.read_text() or not has_exited, self.log.read_text()
            return text in self.log.read_text()

        wait_until(has_logged, self.log.read_text)

    def stop(self):
        self.first_process().send_signal(signal.SIGTERM)
        assert self.process.wait(60) == 0, self.log.read_text()


@pytest.fixture(scope="module")
def image(gregor, require, tmp_path_factory):
    for tool in "busybox", "ip", "nsenter", "unshare":
        require(tool)
    root = tmp_path_factory.mktemp("image") / "root"
    yield Image(gregor, root)
    shutil.rmtree(root)


@pytest.fixture
def start(image, work):
    """`start(service)` starts a new container, which shares only the named volumes with the earlier ones."""
    numbers = itertools.count()
    return lambda service: Container(image, service, work, work / f"container-{next(numbers)}")


def wait_until_healthy(container, image):
    container.wait_for_log("Kafka Server started")
    wait_until(lambda: container.execute(*image.health_check).returncode == 0, container.log.read_text)


@pytest.mark.parametrize("name", [name for name, service in SERVICES.items() if "volumes" in service])
def test_image_keeps_records_when_container_is_replaced(image, start, name):
    service = SERVICES[name]
    server = f"--bootstrap-server {service.get('x-bootstrap', 'localhost:9092')}"
    first = start(service)
    wait_until_healthy(first, image)
    first.shell(f"/opt/kafka/bin/kafka-topics.sh {server} --create --topic orders")
    first.shell(f"kafka-console-producer {server} --topic orders", input="one\ntwo\n")
    first.stop()
    assert not re.search("not on a volume|unknown configuration key", first.log.read_text())
    second = start(service)
    wait_until_healthy(second, image)
    consume = f"kafka-console-consumer.sh {server} --topic orders --group readers --from-beginning --max-messages 2"
    assert second.shell(consume) == "one\ntwo\n"


def test_image_is_healthy_as_controller_only_with_majority(image, start):
    wait_until_healthy(start(SERVICES["controller"]), image)
    voters = {"KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka:9093,2@kafka:9094,3@kafka:9095"}
    alone = start({"environment": SERVICES["controller"]["environment"] | voters})
    alone.wait_for_log("Kafka Server started")
    assert "503" in alone.execute(*image.health_check).stderr


def test_image_passes_usual_health_checks_with_mapped_port(image, start):
    container = start(SERVICES["mapped-port"])
    wait_until_healthy(container, image)
    container.shell(": </dev/tcp/localhost/9092")
    assert "localhost:32768 (id: 1" in container.shell("kafka-broker-api-versions --bootstrap-server localhost:9092")
    assert "\tProduce(0): 0 to " in container.shell("kafka-broker-api-versions.sh --bootstrap-server kafka:9093")
    assert container.shell("kafka-cluster cluster-id -b kafka:9093") == "Cluster ID: 5L6g3nShT-eMCtK--X86sw\n"
    assert container.execute("kafka-broker-api-versions", "--bootstrap-server", "localhost:1").returncode == 1


def test_image_starts_as_testcontainers_starts_it(start):
    """`KafkaContainer` copies a script into the container once it knows the mapped port."""
    script = "/tmp/testcontainers_start.sh"
    environment = dict(SERVICES["mapped-port"]["environment"])
    advertised = environment.pop("KAFKA_ADVERTISED_LISTENERS")
    command = ["sh", "-c", f"echo waiting; while [ ! -f {script} ]; do sleep 0.1; done; {script}"]
    container = start({"environment": environment, "command": command})
    container.wait_for_log("waiting")
    text = f"#!/bin/bash\nexport KAFKA_ADVERTISED_LISTENERS={advertised}\n/etc/kafka/docker/run \n"
    container.shell(f"cat >/tmp/new; chmod 777 /tmp/new; mv /tmp/new {script}", input=text)
    container.wait_for_log(TESTCONTAINERS_READY)
    container.shell("kafka-server-stop.sh --node-id 1")
    assert container.process.wait(60) == 0


def test_image_names_directory_that_is_lost_or_not_writable(start):
    environment = SERVICES["volume-without-log-dirs"]["environment"]
    start({"environment": environment | {"KAFKA_LOG_DIRS": "/tmp/logs"}}).wait_for_log("/tmp/logs is not on a volume")
    denied = start({"environment": environment | {"KAFKA_LOG_DIRS": "/data"}, "volumes": ["foreign:/data"]})
    assert denied.process.wait(60) == 1
    assert re.search(r"Permission denied .*/data/meta.properties.*the user 1000", denied.log.read_text())


def test_image_refuses_volume_above_its_own(start):
    """The volume that the image declares hides this part of the user's."""
    refused = start({"volumes": ["data:/var/lib/kafka"]})
    assert refused.process.wait(60) == 1
    assert "mount yours at /var/lib/kafka/data" in refused.log.read_text()


def test_image_prefers_its_volume_to_one_for_all_of_tmp(start, work):
    start({"volumes": ["scratch:/tmp", "data:/var/lib/kafka/data"]}).wait_for_log("Kafka Server started")
    assert [path.parent for path in work.glob("[ds]*/**/meta.properties")] == [work / "data"]


def static_configs(container):
    container.wait_for_log("Kafka Server started")
    return container.shell("kafka-configs --bootstrap-server localhost:9092 --describe --all --broker 0")


def test_image_has_cluster_id_and_client_authentication_of_bitnami(start):
    environment = dict(SERVICES["bitnami"]["environment"])
    cluster_id = environment.pop("KAFKA_KRAFT_CLUSTER_ID")
    # The second container finds the id in the directory.
    for variables, mode in ({"KAFKA_CLUSTER_ID": cluster_id}, "required"), ({"KAFKA_TLS_CLIENT_AUTH": "none"}, "none"):
        container = start({"environment": environment | variables, "volumes": ["data:/bitnami"]})
        assert f" ssl.client.auth={mode} " in static_configs(container)
        assert container.shell("kafka-cluster cluster-id -b localhost:9092") == f"Cluster ID: {cluster_id}\n"
        container.stop()


def test_image_reads_file_of_bitnami_and_escapes_in_variables(start, work):
    (work / "config").mkdir()
    (work / "config/server.properties").write_text(
        "process.roles=broker,controller\nnode.id=0\ncontroller.listener.names=CONTROLLER\n"
        "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\nnum.partitions=7\n"
    )
    rules = {"KAFKA_SSL_PRINCIPAL_MAPPING_RULES": "RULE:CN=(\\\\w+)/$1/,\\\n  DEFAULT"}
    described = static_configs(start({"environment": rules, "volumes": ["config:/bitnami/kafka/config"]}))
    assert " num.partitions=7 " in described and r" ssl.principal.mapping.rules=RULE:CN=(\w+)/$1/,DEFAULT " in described


def test_tools_expand_config_providers_and_see_super_users(image, start):
    variables = {
        "USERS": "User:ANONYMOUS;User:root",
        "KAFKA_SUPER_USERS": "${env:USERS}",
        "KAFKA_AUTHORIZER_CLASS_NAME": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    }
    container = start({"environment": SERVICES["providers"]["environment"] | variables})
    wait_until_healthy(container, image)
    assert "super.users" in container.shell("gregor acl explain root read topic:orders -b kafka:9092")
    properties = (
        "config.providers=env\nsecurity.protocol=${env:PROTOCOL}\n"
        "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n"
    )
    container.shell("cat >/tmp/client.properties", input=properties)
    for tool in "gregor topic list", "kafka-topics --list", "kafka-console-producer --topic t":
        server = "-b" if tool.startswith("gregor") else "--bootstrap-server"
        command = f"PROTOCOL=PLAINTEXT {tool} {server} kafka:9092 --command-config /tmp/client.properties 2>&1"
        assert "WARNING" not in container.shell(command, input="")


def test_image_never_reveals_what_config_provider_has_read(image, start):
    container = start(SERVICES["providers"])
    wait_until_healthy(container, image)
    configs = "kafka-configs.sh --bootstrap-server kafka:9092 --entity-type brokers --entity-name 1"
    # A dynamic config is not expanded, although the node has this provider.
    dynamic = "max.connections.per.ip.overrides=${env:SECRET}"
    container.execute("bash", "-c", f"{configs} --alter --add-config '{dynamic}'")
    assert container.execute("bash", "-c", f"{configs} --alter --add-config 'log.retention.ms=${{env:ID}}'").returncode
    described = container.shell(f"{configs} --describe --all")
    assert "sasl.kerberos.service.name=${env:SECRET} " in described and " broker.id=1 " in described
    for key in "KAFKA_NUM_PARTITIONS", "KAFKA_LISTENERS":
        failed = start({"environment": SERVICES["providers"]["environment"] | {key: "${env:SECRET}"}})
        assert failed.process.wait(60) == 1
        assert "${env:SECRET}" in failed.log.read_text() and "hunter2" not in failed.log.read_text()
    assert "hunter2" not in described + container.log.read_text()


def zookeeper_broker(name, **variables):
    """Returns the broker of a file in `zookeeper/` as Compose reads it, with further variables."""
    service = yaml.safe_load((HERE / f"zookeeper/{name}.yml").read_text().replace("$$", "$"))["services"]["kafka"]
    environment = service["environment"]
    if isinstance(environment, list):
        environment = dict(entry.split("=", 1) for entry in environment)
    return service | {"environment": environment | variables}


def health_check(service):
    match service["healthcheck"]["test"]:
        case ["CMD", *command]:
            return command
        case ["CMD-SHELL", script] | script:
            return ["/bin/sh", "-c", script]


@pytest.mark.parametrize("name", sorted(path.stem for path in HERE.glob("zookeeper/*.yml")))
def test_zookeeper_broker_keeps_group_when_container_is_replaced(image, start, name):
    service, options = zookeeper_broker(name), "--bootstrap-server localhost:9092 --topic orders"
    for record in "one\n", "two\n":
        container = start(service)
        wait_until_healthy(container, image)
        container.shell(shlex.join(health_check(service)))
        container.shell(f"kafka-console-producer {options}", input=record)
        assert container.shell(f"kafka-console-consumer {options} --group g --from-beginning --max-messages 1") == record
        stored = container.shell(f"kafka-get-offsets {options}")
        container.stop()
    assert stored == "orders:0:2\n"
    log = container.log.read_text()
    assert "is its own controller" in log and not re.search("not on a volume|was removed", log)
    for warning in "plug-in is ignored", "unknown configuration key":
        assert (warning in log) == (name == "confluent-server"), log


def test_zookeeper_broker_enforces_acls_and_keeps_others_from_its_controller(image, start):
    service = zookeeper_broker(
        "confluent",
        KAFKA_AUTHORIZER_CLASS_NAME="kafka.security.authorizer.AclAuthorizer",
        KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND="true",
    )
    first = start(service)
    wait_until_healthy(first, image)
    address = re.search(r"127.0.0.1:\d+", first.shell("netstat -ltn"))[0]
    outsider = first.execute("kafka-metadata-quorum", "--bootstrap-controller", address, "describe", "--status")
    assert outsider.returncode == 1 and "SASL" in outsider.stderr
    first.shell("gregor topic create open; gregor topic create closed; gregor acl create bob read topic:closed")
    first.shell("kafka-acls --bootstrap-server localhost:9092 --add --allow-principal User:bob --cluster")
    first.stop()
    second = start(service)
    wait_until_healthy(second, image)
    assert second.shell("kafka-topics --bootstrap-server localhost:9092 --list") == "open\n"


def test_zookeeper_brokers_never_pass_for_one_cluster(start):
    ids = set()
    for broker in 0, 1:
        container = start(zookeeper_broker("confluent", KAFKA_BROKER_ID=broker, CLUSTER_ID="same") | {"volumes": []})
        container.wait_for_log(f"[KafkaServer id={broker}] started")
        assert "separate clusters" in container.log.read_text()
        assert "found 1" in container.execute("cub", "kafka-ready", "-z", "zookeeper:2181", 2, 0).stderr
        assert "not supported" in container.execute("kafka-topics", "--zookeeper", "other:2181", "--list").stderr
        ids.add(container.shell("kafka-cluster cluster-id -b localhost:9092"))
    assert len(ids) == 2


def test_zookeeper_broker_keeps_data_with_settings_of_its_refusal(image, start):
    first = start(zookeeper_broker("wurstmeister"))
    wait_until_healthy(first, image)
    first.stop()
    refused = start(zookeeper_broker("wurstmeister", KAFKA_DEFAULT_REPLICATION_FACTOR=3))
    assert refused.process.wait(60) == 1
    settings = dict(pair.split("=") for pair in refused.log.read_text().split("`")[1].split())
    second = start(zookeeper_broker("wurstmeister", **settings))
    wait_until_healthy(second, image)
    assert second.shell("kafka-topics --bootstrap-server kafka:9092 --list") == "orders\nprices\n"
    assert second.shell("kafka-broker-api-versions --bootstrap-server kafka:9092").startswith("localhost:9092 ")


@pytest.mark.parametrize(
    "variable, value",
    [("KAFKA_CREATE_TOPICS", "a:1:1:tidy"), ("HOSTNAME_COMMAND", "docker info"), ("CUSTOM_INIT_SCRIPT", "false")],
)
def test_zookeeper_broker_exits_when_variable_cannot_be_carried_out(start, variable, value):
    container = start(zookeeper_broker("wurstmeister", **{variable: value}))
    assert container.process.wait(60) == 1
    log = container.log.read_text()
    assert f"gregor: {variable}" in log
    assert "Kafka Server started" not in log and "[KafkaServer id=" not in log


@pytest.mark.parametrize("name, path", [("confluent", ""), ("bitnami", "kafka/data"), ("wurstmeister", "kafka-logs-0f")])
def test_zookeeper_log_directory_is_refused_untouched(start, work, name, path):
    volume = work / "data"
    (volume / path / "orders-0").mkdir(parents=True)
    (volume / path / "orders-0/00000000000000000000.log").write_text("records")
    (volume / path / "meta.properties").write_text("version=0\nbroker.id=1\ncluster.id=abcdefghijklmnopqrstuv\n")
    run("chown", "-R", "1000", volume)

    def changes():
        return {entry: entry.stat().st_ctime_ns for entry in [volume, *volume.rglob("*")]}

    before, container = changes(), start(zookeeper_broker(name))
    assert container.process.wait(60) == 1
    assert "Apache Kafka wrote meta.properties" in container.log.read_text() and changes() == before


def test_stop_script_of_host_leaves_node_in_container_alone(image, start):
    container = start(zookeeper_broker("confluent", KAFKA_BROKER_ID=804_711))
    wait_until_healthy(container, image)
    stop = ["/bin/kafka-server-stop.sh", "--node-id", "804711"]
    # The same program and the same user, among the processes of the host.
    script = f'mount -t proc proc "$0/proc" && exec chroot --userspec={image.user} "$0" "$@"'
    outside = subprocess.run(["unshare", "--mount", "sh", "-c", script, image.root, *stop], capture_output=True)
    assert b"No kafka server" in outside.stderr
    container.execute(*stop)
    assert container.process.wait(60) == 0
