"""`gregor test --advertised-host` serves a client in another network namespace, which stands for a container."""

import base64
import json
import socket
import subprocess
import sys
from pathlib import Path

import gregor_testkit
import psutil
import pytest

from processes import run

pytestmark = pytest.mark.advertised_host
#: Only the container resolves this name.
HOST = "host.container.test"
CLIENT = Path(__file__).resolve().parent / "python/in_container.py"


class Container:
    """`container(name, *arguments)` calls a function of python/in_container.py."""

    def __init__(self, process, gateway):
        self.process = process
        #: The host's address on the container's network.
        self.gateway = gateway

    def __call__(self, *call):
        print(json.dumps(call), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())


@pytest.fixture(autouse=True)
def program(gregor, work, monkeypatch):
    monkeypatch.setenv("GREGOR", str(gregor))
    for name in "GREGOR_HTTP", "GREGOR_LISTEN_ADDRESS":
        monkeypatch.delenv(name, raising=False)


@pytest.fixture
def container(work, port, require):
    for tool in "ip", "nsenter", "unshare":
        require(tool)
    # The reserved port makes both unique. The addresses are reserved for tests (RFC 2544).
    link, network = f"gregor{port}", f"198.18.{port // 1000}"
    (work / "hosts").write_text(f"{network}.1 {HOST}\n")
    script = 'mount --bind "$0" /etc/hosts; echo; exec "$@"'
    command = ["unshare", "--net", "--mount", "sh", "-ec", script, work / "hosts", sys.executable, CLIENT]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout.readline(), "namespaces need root"
        run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", process.pid)
        for side, device, number in ([], link, 1), (["nsenter", "-n", "-t", process.pid], "eth0", 2):
            run(*side, "ip", "address", "add", f"{network}.{number}/24", "dev", device)
            run(*side, "ip", "link", "set", device, "up")
        yield Container(process, f"{network}.1")
        run("ip", "link", "delete", link)
        process.kill()


def listeners():
    """Returns the addresses on which the processes of this test listen."""
    processes = psutil.Process().children(recursive=True)
    sockets = [it for process in processes for it in process.net_connections("tcp")]
    return {it.laddr for it in sockets if it.status == psutil.CONN_LISTEN}


def test_host_name_needs_address_or_login():
    with pytest.raises(gregor_testkit.GregorError, match="without a login"):
        gregor_testkit.start(1, advertised_host=HOST)


def test_container_meets_faults_and_reaches_only_brokers_and_registry(container, port, check, monkeypatch):
    monkeypatch.setenv("GREGOR_LISTEN_ADDRESS", container.gateway)
    with gregor_testkit.start(advertised_host=HOST, advertised_port=port) as cluster:
        orders = cluster.topic("orders", partitions=1)
        container("connect", {"bootstrap.servers": cluster.environment["ADVERTISED_BOOTSTRAP_SERVERS"]})
        with check("only the fixed ports are open"):
            ports = sorted(address.port for address in listeners())
            assert int(cluster.url.split(":")[-1]) in ports
            assert container("open_ports", HOST, ports) == [port - 1, port, port + 1, port + 2]
        with check("the container and the host share the schema registry"):
            credentials, address = cluster.environment["ADVERTISED_SCHEMA_REGISTRY_URL"].removeprefix("http://").split("@")
            assert address == f"{HOST}:{port - 1}"
            login = {"Authorization": f"Basic {base64.b64encode(credentials.encode()).decode()}"}
            assert [container("register", f"http://{address}", "orders-value", it) for it in ({}, login)] == [401, 200]
            subjects = run("curl", "-sS", "--noproxy", "*", f"{cluster.environment['SCHEMA_REGISTRY_URL']}/subjects")
            assert json.loads(subjects) == ["orders-value"]
        with check("a web page cannot use the schema registry"):
            assert container("register", f"http://{address}", "other", {"Host": "example.com"}) == 401
            assert container("register", f"http://{address}", "other", login | {"Origin": "http://example.com"}) == 403
        with check("request faults"):
            cluster.fault("Produce", topic=orders, error="INVALID_RECORD")
            assert container("produce", orders, "rejected") == "INVALID_RECORD"
            lost = cluster.fault("Produce", topic=orders, action="close", when="after")
            assert container("produce", orders, "first") == "stored" and lost.fired() == 1
        with check("the port of a killed leader closes, and the container finds the next leader"):
            [leader] = cluster.kill(f"leader of {orders}-0")
            assert container("open_ports", HOST, [port + leader - 1]) == []
            assert container("produce", orders, "second") == "stored"
            cluster.heal()
            assert container("open_ports", HOST, [port + leader - 1]) == [port + leader - 1]
        with check("client-cut"):
            cluster.client_cut("all")
            assert container("produce", orders, "third", 1) == "waiting"
            cluster.heal()
        with check("a group reads each record once"):
            assert container("consume", orders, 3) == ["first", "second", "third"]
        with check("an added broker has the next port"):
            cluster.add_broker()
            assert container("brokers") == [f"{HOST}:{port + index}" for index in range(4)]
            assert container("open_ports", HOST, [port + 3]) == [port + 3]


def test_container_verifies_certificate_and_logs_in_on_one_interface(container, monkeypatch):
    monkeypatch.setenv("GREGOR_LISTEN_ADDRESS", container.gateway)
    with gregor_testkit.start(1, tls=True, sasl="scram", advertised_host=HOST) as cluster:
        assert {address.ip for address in listeners()} == {"127.0.0.1", container.gateway}
        bootstrap = cluster.environment["ADVERTISED_BOOTSTRAP_SERVERS"]
        container("connect", cluster.client_config() | {"bootstrap.servers": bootstrap})
        assert container("produce", cluster.topic("orders"), "first") == "stored"
        assert "ADVERTISED_SCHEMA_REGISTRY_URL" not in cluster.environment
        url = (cluster.directory / "advertised-schema-registry.url").read_text()
        credentials, address = url.removeprefix("http://").split("@")
        login = {"Authorization": f"Basic {base64.b64encode(credentials.encode()).decode()}"}
        assert [container("register", f"http://{address}", "orders-value", it) for it in ({}, login)] == [401, 200]


def test_fixed_port_alone_stays_on_loopback_interface(gregor, port, monkeypatch):
    monkeypatch.setenv("GREGOR_LISTEN_ADDRESS", "0.0.0.0")
    with gregor_testkit.start(1, advertised_port=port):
        assert {address.ip for address in listeners()} == {"127.0.0.1"}
        run(gregor, "topic", "-b", f"localhost:{port}", "create", "orders")


def test_listen_variable_is_empty_or_an_address(monkeypatch):
    monkeypatch.setenv("GREGOR_LISTEN_ADDRESS", "")
    gregor_testkit.start(1, advertised_host="localhost").close()
    monkeypatch.setenv("GREGOR_LISTEN_ADDRESS", "docker0")
    with pytest.raises(gregor_testkit.GregorError, match="GREGOR_LISTEN_ADDRESS.*write an IP address"):
        gregor_testkit.start(1, advertised_host=HOST)


@pytest.mark.parametrize("offset", [-1, 2], ids=["registry", "broker"])
def test_fixed_port_in_use_is_named(port, offset):
    with socket.create_server(("127.0.0.1", port + offset)):
        with pytest.raises(gregor_testkit.GregorError, match=f":{port + offset}.*another --advertised-port"):
            gregor_testkit.start(advertised_port=port)
