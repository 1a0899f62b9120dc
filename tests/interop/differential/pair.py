"""Sends each request to both clusters, and fails at the first difference that has no reason."""

import re
from dataclasses import dataclass, field

from .cluster import Cluster, await_true
from .codec import definition, restrict, schema, version_range
from .comparison import CONNECTION, compare
from .coverage import outcomes
from .normalization import Normalizer

METADATA_CHANGES = re.compile(r"(Create|Delete)(Topics|Partitions|Acls)|.*Alter.*|ElectLeaders|UpdateFeatures")
READS = re.compile(r".*Describe.*|List.*|Metadata|Fetch|OffsetFetch|OffsetForLeaderEpoch|FindCoordinator")
GROUPS = re.compile(r".*Group.*|Share.*|Heartbeat|.*Offset(Commit|Fetch|Delete)")
#: The APIs whose later versions are only for brokers.
CLIENT_VERSIONS = {"AddPartitionsToTxn": "0-3"}
HISTORY_MAX = 40


class Mismatch(AssertionError):
    """The responses to a request differ without a known reason."""

    def __init__(self, report, request, differences):
        super().__init__(report)
        self.request, self.differences = request, differences


class Diverged(Exception):
    """A known difference has left the clusters in different states, so that further requests would prove nothing."""


@dataclass
class Request:
    """A request with aliases in place of ids."""

    number: int
    api: str
    version: int
    body: dict
    broker: int
    client: str
    connections: list = field(default_factory=list)
    outcome: str = "waits"

    def __str__(self):
        return f"{self.api} v{self.version} to broker {self.broker} {self.body}"


def common_versions(clusters):
    """Returns the versions of each API key that both clusters support."""
    ranges = [
        {it["ApiKey"]: set(range(it["MinVersion"], it["MaxVersion"] + 1)) for it in response["ApiKeys"]}
        for response in (cluster.call(1, "ApiVersions", 0) for cluster in clusters)
    ]
    return {key: versions & ranges[1].get(key, set()) for key, versions in ranges[0].items()}


class Pair:
    """Kafka and gregor, for one sequence or script. The names that it creates must start with `scope`."""

    def __init__(self, clusters, known_differences, coverage, number):
        self.clusters, self.known_differences, self.coverage = clusters, known_differences, coverage
        self.scope = f"s{number}-"
        self.normalizers = [Normalizer(cluster, self.scope) for cluster in clusters]
        self.advertised = common_versions(clusters)
        self.history = []

    def versions(self, api):
        """Returns the versions that both clusters support. Produce advertises some that are not valid."""
        request = definition(f"{api}Request")
        valid = version_range(CLIENT_VERSIONS.get(api, request["validVersions"]))
        return [it for it in valid if it in self.advertised[request["apiKey"]]]

    def each(self, method, *arguments):
        """Calls a method of `Cluster` on both."""
        for cluster in self.clusters:
            method(cluster, *arguments)

    def call(self, api, body, broker=1, version=None, client="client"):
        """Returns Kafka's normalized response, once both clusters have acted on the request."""
        response = self.finish(self.send(api, body, broker, version, client))
        if METADATA_CHANGES.fullmatch(api):
            self.each(Cluster.await_metadata)
        return response

    def start(self, api, body, broker=1, version=None, client="client"):
        """Sends a request that may wait, and returns it for `finish` when both brokers have handled it."""
        request = self.send(api, body, broker, version, client)
        self.each(Cluster.await_handled, broker)
        return request

    def finish(self, request):
        """Compares the responses to a request, and returns Kafka's."""
        kafka, gregor = (self.receive(request, side) for side in range(2))
        if "retry" in (actions := self.judge(request, kafka, gregor)):
            kafka = self.retry_on_kafka(request, kafka)
            assert "retry" not in self.judge(request, kafka, gregor), f"Kafka has not completed {request}"
        assert kafka[CONNECTION] != "silent", self.report(request, [], "Neither cluster answers")
        request.outcome = ", ".join(outcomes(kafka))
        self.coverage.count(request, kafka)
        if actions - {"continue"}:
            raise Diverged
        return kafka

    def send(self, api, body, broker, version, client):
        version = self.versions(api)[-1] if version is None else version
        body = restrict(schema(f"{api}Request", version)[0], body)
        request = Request(len(self.history) + 1, api, version, body, broker, client)
        self.history.append(request)
        request.connections = [self.transmit(request, side) for side in range(2)]
        return request

    def transmit(self, request, side):
        connection = self.clusters[side].connect(request.broker)
        connection.send(request.api, request.version, self.normalizers[side].resolve(request.body), request.client)
        return connection

    def receive(self, request, side):
        connection = request.connections[side]
        try:
            if request.body.get("Acks") == 0:
                # The broker reports an error by closing the connection.
                connection.call("ApiVersions", 0)
                response = {CONNECTION: "open"}
            else:
                body = connection.receive(request.api, request.version)
                response = {CONNECTION: "answered"} | self.normalizers[side].normalize(
                    request.number, request.api, body
                )
        except (ConnectionError, TimeoutError) as error:
            connection.close()
            return {CONNECTION: "silent" if isinstance(error, TimeoutError) else "closed"}
        self.clusters[side].release(request.broker, connection)
        return response

    def retry_on_kafka(self, request, first):
        """Repeats a request until Kafka's response changes, as a client does after a retriable error."""

        def other_response():
            request.connections[0] = self.transmit(request, 0)
            response = self.receive(request, 0)
            return response if response != first else None

        return await_true(f"Kafka has another response to {request}", other_response)

    def judge(self, request, kafka, gregor):
        """Returns the `then` of the known differences between two responses. Raises `Mismatch` for any other."""
        actions, unexplained = set(), []
        for difference in compare(kafka, gregor):
            if known := next(
                (it for it in self.known_differences if it.explains(request, (kafka, gregor), difference)), None
            ):
                known.matches += 1
                actions.add(known.then)
            else:
                unexplained.append(difference)
        if unexplained:
            raise Mismatch(self.report(request, unexplained), request, unexplained)
        return actions

    def related(self, request, differences):
        """Returns the earlier requests that may have changed the topics, groups and transactions of a request."""

        def names(text):
            return set(re.findall(rf"{self.scope}[\w.]+", text))

        def matters(earlier):
            if READS.fullmatch(earlier.api):
                return earlier.api == request.api == "Fetch" and earlier.body.get("SessionEpoch", -1) >= 0
            kinds = [bool(GROUPS.fullmatch(it.api)) for it in (earlier, request)]
            is_shared = METADATA_CHANGES.fullmatch(earlier.api) or earlier.api == "EndTxn"
            return (is_shared or kinds[0] == kinds[1]) and earlier.outcome != "NOT_COORDINATOR"

        candidates = [it for it in self.history if it is not request and matters(it)]
        wanted = names(str(request) + "".join(it.at for it in differences))
        # The end of a transaction names neither its partitions nor its groups.
        wanted |= {it.body.get("TransactionalId") for it in candidates if wanted & names(str(it))} - {None}
        return [it for it in candidates if not wanted or wanted & names(str(it))]

    def report(self, request, differences, heading="The responses differ for"):
        related = self.related(request, differences)
        return "\n".join(
            [
                f"The last of {len(related)} related requests, with Kafka's outcomes:",
                *(f"  {it.number}. {it} -> {it.outcome}" for it in related[-HISTORY_MAX:]),
                f"{heading}\n  {request.number}. {request}",
                *(f"    {it}" for it in differences),
            ]
        )
