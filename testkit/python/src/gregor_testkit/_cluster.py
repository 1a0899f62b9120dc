"""The control API as typed functions."""

import base64
import contextlib
import dataclasses
import errno
import http.client
import json
import math
import os
import secrets
import socket
import sys
import threading
import time
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal
from urllib.parse import quote, urlencode, urlsplit

from ._process import GregorError, closed_on_fork, serve, stop

#: A node id, several ids, or a selector of scenarios, such as "leader of orders-0" or "active controller".
Selector = int | str | Sequence[int]

#: The seconds after which a test says that it waits for the cluster.
_NOTICE_DELAY = 10
#: The thread that has locked each cluster, by the port of the lock.
_holders: dict[int, int] = {}
os.register_at_fork(after_in_child=_holders.clear)


@dataclasses.dataclass(frozen=True)
class Node:
    """A node of the cluster, at the time of the call."""

    id: int
    roles: str
    state: Literal["running", "paused", "isolated", "cut-from-clients", "down"]
    rack: str | None
    address: str | None
    pid: int | None


@dataclasses.dataclass(frozen=True)
class Request:
    """A request of a client. `errors` are those of its response, and `fault` is the id of the fault that it got."""

    time_ms: int
    node: int
    api: str
    version: int
    client_id: str
    topics: dict[str, list[int]]
    groups: list[str]
    transactional_id: str | None
    errors: list[str]
    fault: int | None


class Fault:
    """A request fault that `Cluster.fault` injected."""

    def __init__(self, cluster: "Cluster", status: dict[str, Any]):
        self.id: int = status["id"]
        self.description: str = status["description"]
        self._cluster = cluster
        self._path = f"/v1/faults/{self.id}"

    def __repr__(self) -> str:
        return f"<Fault {self.id}: {self.description}>"

    def fired(self) -> int:
        """Returns how often the fault has fired."""
        return self._cluster._call("GET", self._path)["fired"]

    def wait(self, times: int = 1, *, timeout: float = 30) -> None:
        """Waits until the fault has fired `times` times, for at most `timeout` seconds."""
        self._cluster._call("GET", self._path, fired=times, timeout_ms=round(timeout * 1000))

    def remove(self) -> int:
        """Removes the fault, and returns how often it fired. It no longer fails the test if it never fired."""
        return self._cluster._call("DELETE", self._path)["fired"]


def start(
    nodes: int | None = None,
    *,
    racks: Sequence[str] = (),
    properties: Mapping[str, object] | None = None,
    tls: bool = False,
    sasl: Literal["scram", "plain"] | None = None,
    advertised_host: str | None = None,
    advertised_port: int | None = None,
) -> "Cluster":
    """Starts a cluster, by default of three nodes, which stops with `Cluster.close` or with this process.

    `advertised_host`, such as "host.docker.internal", and `advertised_port`, which is that of broker 1, give the
    brokers a second address, for containers. It is in `Cluster.environment`, as ADVERTISED_BOOTSTRAP_SERVERS. A host
    name opens it to other machines, unless GREGOR_LISTEN_ADDRESS names one interface.

    Under `gregor test -- COMMAND`, which sets GREGOR_HTTP, it returns that cluster instead. It then fails if the
    cluster contradicts an argument, and warns that `properties` have no effect.
    """
    overrides = [word for key, value in (properties or {}).items() for word in ("--override", f"{key}={_text(value)}")]
    if url := os.environ.get("GREGOR_HTTP"):
        cluster = Cluster(url)
        address = _unmet_address(cluster, advertised_host, advertised_port)
        if unmet := " ".join([*_unmet_options(cluster, nodes, racks, tls, sasl), *address]):
            raise GregorError(f"the cluster in GREGOR_HTTP contradicts the options: pass `{unmet}` to `gregor test`")
        if overrides:
            advice = f"pass `{' '.join(overrides)}` to `gregor test`"
            warnings.warn(f"properties do not change the cluster in GREGOR_HTTP: {advice}", stacklevel=2)
        return cluster
    arguments = ["-n", str(3 if nodes is None else nodes)]
    arguments += ["--racks", _text(racks)] if racks else []
    arguments += ["--tls"] if tls else []
    arguments += ["--sasl", sasl] if sasl else []
    arguments += ["--advertised-host", advertised_host] if advertised_host else []
    arguments += ["--advertised-port", str(advertised_port)] if advertised_port else []
    process, description = serve(arguments + overrides)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(stop, process)
        cluster = Cluster(description["http"])
        cluster._cleanup = cleanup.pop_all()
    return cluster


def _unmet_options(
    cluster: "Cluster", nodes: int | None, racks: Sequence[str], tls: bool, sasl: str | None
) -> Iterator[str]:
    """Yields the options of `gregor test` with which a cluster was not started."""
    # The variable lacks the brokers that tests have added.
    count = len((os.environ.get("GREGOR_BOOTSTRAP") or cluster.bootstrap_servers).split(","))
    brokers = [node for node in cluster.nodes() if node.address][:count]
    if nodes not in (None, count):
        yield f"-n {nodes}"
    if racks and any(broker.rack != racks[index % len(racks)] for index, broker in enumerate(brokers)):
        yield f"--racks {_text(racks)}"
    if tls and not cluster._description["security_protocol"].endswith("SSL"):
        yield "--tls"
    if sasl and not cluster.client_config().get("sasl.mechanism", "").startswith(sasl.upper()):
        yield f"--sasl {sasl}"


def _unmet_address(cluster: "Cluster", host: str | None, port: int | None) -> Iterator[str]:
    """Yields the options for a second address that a cluster does not have."""
    first = cluster.environment.get("ADVERTISED_BOOTSTRAP_SERVERS", "").split(",")[0]
    if host and not first.startswith((f"{host}:", f"[{host}]:")):
        yield f"--advertised-host {host}"
    if port and not first.endswith(f":{port}"):
        yield f"--advertised-port {port}"


class Cluster:
    """A running cluster, given the URL of its control API. The methods raise `GregorError` if the API refuses."""

    def __init__(self, url: str):
        self.url = url
        self._cleanup = contextlib.ExitStack()
        self._needs_heal = False
        self._reset_faults: list[dict[str, Any]] = []
        self._earlier_faults: set[int] = set()
        self._description = self._call("GET", "/v1/cluster")
        self.bootstrap_servers: str = self._description["bootstrap_servers"]
        #: The nodes' data and logs, which are removed when the cluster stops.
        self.directory = Path(self._description["directory"])
        #: The variables for a service that runs as a child process, such as KAFKA_BOOTSTRAP_SERVERS.
        self.environment: dict[str, str] = self._description["environment"]

    def __repr__(self) -> str:
        return f"<Cluster {self.bootstrap_servers}>"

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stops the cluster and removes its data, if `start` started it."""
        self._cleanup.close()

    @property
    def schema_registry_url(self) -> str:
        """The URL of the schema registry. With TLS or SASL, it has a user and a password."""
        return Path(self._description["schema_registry_url_file"]).read_text()

    def client_config(self) -> dict[str, str]:
        """Returns the configuration of a confluent-kafka client: the addresses, and any TLS and SASL settings."""
        path = self._description["librdkafka_properties"]
        lines = Path(path).read_text().splitlines() if path else []
        pairs = (line.split("=", 1) for line in lines if "=" in line and not line.startswith("#"))
        return {**dict(pairs), "bootstrap.servers": self.bootstrap_servers}

    def topic(
        self,
        prefix: str,
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        configs: Mapping[str, object] | None = None,
    ) -> str:
        """Creates the topic `prefix-<unique>`, waits until its partitions have leaders, and returns its name."""
        name = _unique(prefix)
        body = {"name": name, "partitions": partitions, "replication_factor": replication_factor}
        texts = {key: _text(value) for key, value in (configs or {}).items()}
        self._call("POST", "/v1/topics", {**body, "configs": texts})
        return name

    def group(self, prefix: str) -> str:
        """Returns `prefix-<unique>`, for a group id or a transactional id."""
        return _unique(prefix)

    def ready(
        self,
        *,
        topics: Sequence[str] = (),
        groups: Sequence[str] = (),
        members: int | None = None,
        lag: Literal[0] | None = None,
        in_sync: bool = False,
        timeout: float = 30,
    ) -> None:
        """Waits until `topics` (by default all) have leaders and `groups` are stable, for at most `timeout` seconds.

        `members` is the least size of each group. With `lag=0`, the groups must have committed every record. With
        `in_sync`, every replica must be in its ISR.
        """
        filters = {"topics": topics or None, "groups": groups or None, "members": members, "lag": lag}
        self._call("GET", "/v1/ready", None, **filters, in_sync=in_sync, timeout_ms=round(timeout * 1000))

    def nodes(self) -> list[Node]:
        """Returns the nodes and their states."""
        return [_record(Node, node) for node in self._call("GET", "/v1/cluster")["nodes"]]

    def add_broker(self, *, rack: str | None = None) -> int:
        """Adds a broker, which stays until the cluster stops. Returns its id once it serves."""
        return self._call("POST", "/v1/nodes", {"rack": rack})["nodes"][0]

    def select(self, nodes: Selector, *, group: str | None = None, transactional_id: str | None = None) -> list[int]:
        """Returns the ids of the nodes that a selector matches now. The node faults take and return the same.

        `group` belongs to the selector "group coordinator", and `transactional_id` to "transaction coordinator".
        """
        path = f"/v1/nodes/{_segment(nodes)}"
        return self._call("GET", path, group=group, transactional_id=transactional_id)["nodes"]

    def kill(self, nodes: Selector, *, group: str | None = None, transactional_id: str | None = None) -> list[int]:
        """Kills nodes with SIGKILL. They stay down until `restart` or `heal`."""
        return self._node_fault("kill", nodes, group, transactional_id)

    def pause(self, nodes: Selector, *, group: str | None = None, transactional_id: str | None = None) -> list[int]:
        """Pauses nodes with SIGSTOP, until `heal`."""
        return self._node_fault("pause", nodes, group, transactional_id)

    def restart(self, nodes: Selector, *, group: str | None = None, transactional_id: str | None = None) -> list[int]:
        """Shuts nodes down cleanly if they are running, starts them, and waits until they serve."""
        return self._node_fault("restart", nodes, group, transactional_id)

    def rolling_restart(
        self, nodes: Selector, *, group: str | None = None, transactional_id: str | None = None
    ) -> list[int]:
        """Restarts nodes one at a time, each once all replicas are in sync."""
        return self._node_fault("rolling-restart", nodes, group, transactional_id)

    def isolate(self, nodes: Selector, *, group: str | None = None, transactional_id: str | None = None) -> list[int]:
        """Cuts nodes off from the other nodes, until `heal`. Clients still reach them."""
        return self._node_fault("isolate", nodes, group, transactional_id)

    def client_cut(
        self, nodes: Selector, *, group: str | None = None, transactional_id: str | None = None
    ) -> list[int]:
        """Cuts the clients off from nodes, until `heal`. The other nodes still reach them."""
        return self._node_fault("client-cut", nodes, group, transactional_id)

    def fault(
        self,
        api: str,
        *,
        error: str | None = None,
        action: Literal["drop", "delay", "close"] | None = None,
        ms: int | None = None,
        when: Literal["before", "after"] = "before",
        topic: str | None = None,
        partition: int | None = None,
        group: str | None = None,
        client_id: str | None = None,
        transactional_id: str | None = None,
        times: int = 1,
        skip: int = 0,
    ) -> Fault:
        """Injects an `error` or an `action` into the requests of an API, `when` they have or have not taken effect.

        `ms` is the length of a delay. The first `skip` matching requests pass, and `times=-1` has no limit.
        """
        self._needs_heal = True
        effect = {"error": error, "action": action, "ms": ms, "when": when, "times": times, "skip": skip}
        filters = {"api": api, "topic": topic, "partition": partition, "group": group}
        sender = {"client_id": client_id, "transactional_id": transactional_id}
        return Fault(self, self._call("POST", "/v1/faults", effect | filters | sender))

    def expire(self, group: str, *, member: str | None = None) -> list[str]:
        """Removes all members from a group, as a session timeout would, and returns their ids.

        `member` selects one, by its member id, `group.instance.id` or `client.id`.
        """
        return self._call("POST", f"/v1/groups/{_segment(group)}/expire", member=member)["members"]

    def abort(self, transactional_id: str) -> None:
        """Aborts the open transaction of a transactional id, and fences its producer."""
        self._call("POST", f"/v1/transactions/{_segment(transactional_id)}/abort")

    def requests(
        self,
        api: str | None = None,
        *,
        topic: str | None = None,
        group: str | None = None,
        client_id: str | None = None,
        transactional_id: str | None = None,
        last: int = 100,
    ) -> list[Request]:
        """Returns the latest requests of clients since the test began that match every filter, oldest first."""
        sender = {"client_id": client_id, "transactional_id": transactional_id}
        found = self._call("GET", "/v1/requests", None, api=api, topic=topic, group=group, **sender, last=last)
        return [_record(Request, request) for request in found["requests"]]

    def heal(self) -> None:
        """Ends every fault, and waits until every replica is back in its ISR."""
        self._call("POST", "/v1/heal")
        self._needs_heal = False

    def reset(self) -> None:
        """Heals the cluster, and removes all topics, groups, offsets, faults and recorded requests."""
        self._reset_faults += self._call("POST", "/v1/reset")["faults"]
        self._needs_heal = False

    def save_logs(self) -> Path:
        """Copies the nodes' logs and the latest requests into a new directory, which outlives the cluster."""
        return Path(self._call("POST", "/v1/logs")["directory"])

    @contextlib.contextmanager
    def test(self) -> Iterator["Cluster"]:
        """Encloses one test, without pytest. It does what the fixture `gregor` does."""
        with self._begin_test(lambda notice: print(notice, file=sys.stderr)):
            try:
                try:
                    yield self
                finally:
                    unfired = self._end_faults()
                if unfired:
                    raise AssertionError(unfired)
            except Exception:
                print(self._logs_note())
                raise

    @contextlib.contextmanager
    def _begin_test(self, notify: Callable[[str], None]) -> Iterator[None]:
        """Holds the cluster for a test, and sets apart what has happened before it."""
        with _lock((urlsplit(self.url).port or 80) + 1, notify):
            self._call("DELETE", "/v1/requests")
            faults = self._reset_faults + self._call("GET", "/v1/faults")["faults"]
            self._earlier_faults = {fault["id"] for fault in faults}
            yield

    def _end_faults(self) -> str:
        """Heals the cluster and removes the request faults. Returns a line for each that never fired."""
        try:
            if self._needs_heal or any(node.state != "running" for node in self.nodes()):
                self.heal()
        finally:
            faults, self._reset_faults = self._reset_faults + self._call("DELETE", "/v1/faults")["faults"], []
        return "\n".join(
            f"a fault {'that predates this test ' if fault['id'] in self._earlier_faults else ''}never fired: "
            + fault["description"]
            for fault in faults
            if not fault["fired"]
        )

    def _logs_note(self) -> str:
        try:
            return f"gregor's logs are in {self.save_logs()}"
        except GregorError as error:
            return f"gregor's logs were not saved: {error}"

    def _node_fault(self, fault: str, nodes: Selector, group: str | None, transactional_id: str | None) -> list[int]:
        self._needs_heal = True
        path = f"/v1/nodes/{_segment(nodes)}/{fault}"
        return self._call("POST", path, group=group, transactional_id=transactional_id)["nodes"]

    def _call(self, method: str, path: str, body: Mapping[str, Any] | None = None, /, **query: Any) -> Any:
        __tracebackhide__ = True
        texts = {key: _text(value) for key, value in query.items() if value is not None}
        parameters = urlencode(texts, quote_via=quote)
        content = body and json.dumps({key: value for key, value in body.items() if value is not None}).encode()
        headers = {"Content-Type": "application/json"} if content else {}
        login, _, address = urlsplit(self.url).netloc.rpartition("@")
        if login:
            headers["Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"
        # Unlike urllib, http.client ignores the proxy variables. The API has timeouts of its own, which are shorter.
        timeout = query.get("timeout_ms", 0) / 1000 + 300
        with contextlib.closing(http.client.HTTPConnection(address, timeout=timeout)) as connection:
            try:
                connection.request(method, f"{path}?{parameters}" if parameters else path, content or None, headers)
                response = connection.getresponse()
                result = json.load(response)
            except (OSError, ValueError, http.client.HTTPException) as error:
                message = f"{method} {path}: the control API at http://{address} did not respond: {error}"
                raise GregorError(message) from None
        if response.status != 200:
            raise GregorError(f"{method} {path}: {result.get('error')}", response.status)
        return result


@contextlib.contextmanager
def _lock(port: int, notify: Callable[[str], None]) -> Iterator[None]:
    """Waits until no other thread or process runs a test on a cluster, because faults affect all its clients.

    The lock is the UDP port after the control API's port, as in the libraries of other languages.
    """
    if _holders.get(port) == threading.get_ident():
        raise GregorError("this test already holds the cluster: use the fixture `gregor` or `Cluster.test` once")
    with socket.socket(type=socket.SOCK_DGRAM) as lock:
        closed_on_fork.add(lock)
        notice_time = time.monotonic() + _NOTICE_DELAY
        while True:
            try:
                lock.bind(("127.0.0.1", port))
                break
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
            if time.monotonic() >= notice_time:
                notify(f"gregor: waiting for another test to release the cluster (it holds UDP port {port})")
                notice_time = math.inf
            time.sleep(0.01)
        _holders[port] = threading.get_ident()
        try:
            yield
        finally:
            _holders.pop(port, None)


def _unique(prefix: str) -> str:
    return f"{prefix}-{secrets.token_hex(5)}"


def _text(value: object) -> str:
    """Formats a value as Kafka's properties and the API's parameters do: `true`, or `a,b`."""
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, Sequence) and not isinstance(value, str):
        return ",".join(map(str, value))
    return str(value)


def _segment(value: object) -> str:
    return quote(_text(value), safe="")


def _record(kind: Any, fields: Mapping[str, Any]) -> Any:
    """Makes a dataclass from a JSON object, which may have more fields or lack optional ones."""
    return kind(**{field.name: fields.get(field.name) for field in dataclasses.fields(kind)})
