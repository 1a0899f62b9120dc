"""Scripts about the nodes themselves: their APIs, identities, log directories and registrations."""

from .cluster import CLUSTER_ID, NEVER_MS, await_true
from .configs import BROKER, DELETE, SET
from .script import script


@script
def client_names_cluster_and_node(s):
    """KIP-1242. The responses also show every API, version and feature that only one of the clusters has."""
    software = {"ClientSoftwareName": "differential", "ClientSoftwareVersion": "1"}
    for version in s.pair.versions("ApiVersions"):
        s.succeed("ApiVersions", software, version=version)
    s.succeed("ApiVersions", software | {"ClusterId": CLUSTER_ID, "NodeId": 1})
    s.fail("REBOOTSTRAP_REQUIRED", "ApiVersions", software | {"ClusterId": CLUSTER_ID, "NodeId": 2})
    s.fail("REBOOTSTRAP_REQUIRED", "ApiVersions", software | {"ClusterId": "other", "NodeId": 1})
    s.fail("INVALID_REQUEST", "ApiVersions", software | {"ClusterId": CLUSTER_ID})
    s.fail("INVALID_REQUEST", "ApiVersions", software | {"NodeId": 1})


@script
def log_directory_is_cordoned(s):
    """KIP-1066."""

    def describe(version=None):
        wanted = {"Topics": [{"Topic": s.topic, "Partitions": [0, 7]}]}
        return s.succeed("DescribeLogDirs", wanted, broker=2, version=version)["Results"][0]

    def change(value, operation=SET, broker="2"):
        config = {"Name": "cordoned.log.dirs", "Value": value, "ConfigOperation": operation}
        resource = {"ResourceType": BROKER, "ResourceName": broker, "Configs": [config]}
        return "IncrementalAlterConfigs", {"Resources": [resource]}

    def cordon(value):
        s.succeed(*change(value, SET if value else DELETE), broker=2)
        for cluster in s.pair.clusters:
            await_true(f"the controller of {cluster.name} knows", lambda: refuses_replica(cluster) == bool(value))

    def refuses_replica(cluster):
        return bool(cluster.call(1, "CreateTopics", 7, Topics=[placed], validateOnly=True)["Topics"][0]["ErrorCode"])

    placed = {"Name": s.pair.scope + "new", "NumPartitions": 1, "ReplicationFactor": 2}
    assigned = placed | {"NumPartitions": -1, "ReplicationFactor": -1, "Assignments": [{"BrokerIds": [2]}]}
    for version in s.pair.versions("DescribeLogDirs"):
        describe(version)
    s.fail("INVALID_REQUEST", *change("/no/such/directory"), broker=2)
    s.cleanup.callback(cordon, None)
    for value in describe()["LogDir"], "*":
        cordon(value)
        assert describe()["IsCordoned"]
    s.fail("INVALID_REPLICATION_FACTOR", "CreateTopics", {"Topics": [placed]})
    s.fail("INVALID_REPLICA_ASSIGNMENT", "CreateTopics", {"Topics": [assigned]})
    for assignments in None, [{"BrokerIds": [1, 2]}]:
        topic = {"Name": s.topic, "Count": 2, "Assignments": assignments}
        s.pair.call("CreatePartitions", {"Topics": [topic], "TimeoutMs": NEVER_MS})
    for replicas in [2, 1], [1], [1, 2]:
        s.pair.call("AlterPartitionReassignments", {"Topics": s.topics("Partitions", Replicas=replicas)})


@script
def controller_is_unregistered(s):
    """Only the refusals: the clusters have no controller to spare."""
    s.fail("INVALID_REQUEST", "UnregisterController", {"ControllerId": 1})
    for node in 2, 7, -1:
        s.fail("CONTROLLER_ID_NOT_REGISTERED", "UnregisterController", {"ControllerId": node})
