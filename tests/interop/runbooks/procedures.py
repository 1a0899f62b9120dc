"""The procedures. The first line of each docstring is its row in README.md.

A procedure is the same for gregor and for Kafka. Where its source is older than KRaft, it also formats new disks.
"""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Callable, NamedTuple

from processes import run

from .workload import GROUP, PARTITIONS

KAFKA = "https://github.com/apache/kafka/blob/trunk/docs/operations"
CLOUDERA = "https://docs.cloudera.com/documentation/enterprise/6/latest/topics"
K2 = (
    "https://github.com/rjdscott/k2-market-data-platform/blob/73f3b2f8e3ed5634d265124823a80f343f849d3c"
    "/docs/operations/runbooks/kafka-checkpoint-corruption-recovery.md"
)
REASSIGN = "kafka-reassign-partitions.sh --bootstrap-server BROKERS"
ALTER_CONFIG = "kafka-configs.sh --bootstrap-server BROKERS --alter"


class Runbook(NamedTuple):
    title: str
    source: str
    url: str
    #: A function of a `Cluster`, or a scenario for `gregor cluster run`.
    procedure: Callable | Path
    #: Arguments for the `Cluster`.
    layout: dict = {}
    #: A function that prepares the `Cluster` while its topics are empty.
    prepare: Callable | None = None


RUNBOOKS = {
    "rolling_restart": Runbook(
        "Restart each broker in turn",
        "Wikimedia",
        "https://wikitech.wikimedia.org/wiki/Kafka/Administration#Safe_Broker_Restarts",
        Path(__file__).with_name("rolling-restart.toml"),
    )
}


def runbook(source, url, prepare=None, **layout):
    def register(procedure):
        title = procedure.__doc__.splitlines()[0].removesuffix(".")
        RUNBOOKS[procedure.__name__] = Runbook(title, source, url, procedure, layout, prepare)
        return procedure

    return register


def reassign(cluster, moves, throttle, is_done):
    cluster.write_json("moves.json", {"partitions": moves})
    cluster.script(f"{REASSIGN} --reassignment-json-file moves.json --execute {throttle} 10000000")
    cluster.wait_until("the replicas have moved", is_done)
    status = cluster.script(f"{REASSIGN} --reassignment-json-file moves.json --verify")
    assert "Clearing broker-level throttles" in status


def disk_move(topic, index, replicas, node, disk):
    log_dirs = [str(disk) if replica == node.id else "any" for replica in replicas]
    return {"topic": topic, "partition": index, "replicas": replicas, "log_dirs": log_dirs}


def arrange_disks(cluster):
    """Puts the even partitions of node 3 on its first disk, so that a disk holds as much in every run."""
    node = cluster.nodes[3]
    moves, logs = [], []
    for (topic, index), state in cluster.partitions().items():
        if node.id in state.replicas:
            disk = node.disks[index % 2]
            moves.append(disk_move(topic, index, state.replicas, node, disk))
            logs.append(disk / f"{topic}-{index}")
    cluster.write_json("disks.json", {"partitions": moves})
    cluster.script(f"{REASSIGN} --reassignment-json-file disks.json --execute")
    cluster.wait_until("the logs have moved", lambda: all(log.exists() for log in logs))


def replicas_on_disk(cluster, node, disk):
    """Returns the topic and index of each replica that `kafka-log-dirs.sh` lists for a disk."""
    output = cluster.script(f"kafka-log-dirs.sh --bootstrap-server BROKERS --describe --broker-list {node.id}")
    [broker] = json.loads(output.splitlines()[-1])["brokers"]
    [directory] = [directory for directory in broker["logDirs"] if directory["logDir"] == str(disk)]
    names = [replica["partition"].rpartition("-") for replica in directory["partitions"]]
    return [(topic, int(index)) for topic, _, index in names]


def lose_disk(cluster, disk):
    """Empties a disk. The partitions that have no other replica go with it."""
    logs = {log.name for log in disk.glob("metrics-*")}
    cluster.workload.give_up(lambda record: f"{record.topic}-{record.partition}" in logs)
    shutil.rmtree(disk)
    disk.mkdir()


@runbook("Kafka", f"{KAFKA}/basic-kafka-operations.md#decommissioning-brokers", controllers=1)
def decommission_broker(cluster):
    """Add a broker, and decommission another."""
    old, new = cluster.nodes[3], cluster.add_host()
    with cluster.step("format the new broker"):
        new.format()
    cluster.start(new)
    cluster.script(f"{ALTER_CONFIG} --add-config cordoned.log.dirs=* --entity-type brokers --entity-name {old.id}")
    moves = []
    for (topic, index), state in cluster.partitions().items():
        if old.id in state.replicas:
            replicas = [new.id if replica == old.id else replica for replica in state.replicas]
            moves.append({"topic": topic, "partition": index, "replicas": replicas})
    reassign(cluster, moves, "--throttle", lambda: not old.files("*-[0-9]"))
    cluster.stop(old)
    cluster.script(f"kafka-cluster.sh unregister --bootstrap-server BROKERS --id {old.id}")


@runbook("Kafka", f"{KAFKA}/basic-kafka-operations.md#decommissioning-log-directories", prepare=arrange_disks)
def decommission_disk(cluster):
    """Decommission a log directory."""
    node = cluster.nodes[3]
    old, kept = node.disks
    entity = f"--entity-type brokers --entity-name {node.id}"
    cluster.script(f"{ALTER_CONFIG} --add-config cordoned.log.dirs={old} {entity}")
    partitions = cluster.partitions()
    moves = []
    for topic, index in replicas_on_disk(cluster, node, old):
        moves.append(disk_move(topic, index, partitions[topic, index].replicas, node, kept))
    reassign(cluster, moves, "--replica-alter-log-dirs-throttle", lambda: not any(old.glob("*-[0-9]")))
    cluster.stop(node)
    controller = f"--bootstrap-controller {cluster.nodes[1].controller_address}"
    cluster.script(f"kafka-configs.sh {controller} --alter --delete-config cordoned.log.dirs {entity}")
    with cluster.step("remove the directory from log.dirs"):
        node.configure({"log.dirs": kept})
    cluster.start(node)


@runbook("Kafka", f"{KAFKA}/hardware-and-os.md#replace-kraft-controller-disk")
def replace_controller_disk(cluster):
    """Replace a controller's failed disk."""
    node = cluster.nodes[3]
    node.kill()
    with cluster.step("replace the disk"):
        lose_disk(cluster, node.metadata_disk)
    cluster.wait_until("the node is fenced", lambda: cluster.partitions()["orders", 2].leader != node.id)
    cluster.script("kafka-metadata-quorum.sh --bootstrap-server BROKERS describe --replication")
    with cluster.step("format the disk"):
        node.format("--ignore-formatted")
    cluster.start(node)


@runbook(
    "Strimzi",
    "https://github.com/strimzi/strimzi-kafka-operator/blob/main/docker-images/kafka-based/kafka/scripts/kafka_run.sh",
)
def move_metadata_log(cluster):
    """Move every node's metadata log to another volume.

    Strimzi's start script does not copy the log, but deletes it. The old volume stays in `log.dirs`.
    """
    for node in cluster.nodes.values():
        cluster.stop(node)
        with cluster.step("change metadata.log.dir, format, and delete the old log"):
            volumes = ",".join(map(str, [node.metadata_disk, *node.disks]))
            node.configure({"metadata.log.dir": node.disks[0], "log.dirs": volumes})
            node.format("-r=4.3-IV0", "-g")
            shutil.rmtree(node.metadata_disk / "__cluster_metadata-0")
        cluster.start(node)


@runbook("Wikimedia", "https://phabricator.wikimedia.org/T373189", controllers=1)
def replace_host(cluster):
    """Give a broker's id to an empty host, with a throttle."""
    old, new = cluster.nodes[3], cluster.add_host()
    rate, replicas = "follower.replication.throttled.rate", "follower.replication.throttled.replicas"
    broker, topic = f"--entity-type brokers --entity-name {old.id}", "--entity-type topics --entity-name orders"
    cluster.script(f"{ALTER_CONFIG} {broker} --add-config {rate}=10000000")
    cluster.script(f"{ALTER_CONFIG} {topic} --add-config {replicas}=*")
    cluster.stop(old)
    for disk in old.disks:
        lose_disk(cluster, disk)
    with cluster.step("format the new host with the old id"):
        new.configure({"node.id": old.id})
        new.format()
    cluster.start(new)
    cluster.script(f"{ALTER_CONFIG} {broker} --delete-config {rate}")
    cluster.script(f"{ALTER_CONFIG} {topic} --delete-config {replicas}")
    cluster.script("kafka-leader-election.sh --bootstrap-server BROKERS --election-type preferred --all-topic-partitions")
    cluster.wait_until("the new host leads", cluster.has_preferred_leaders)


@runbook("Cloudera", f"{CLOUDERA}/kafka_admin_migration.html", controllers=1)
def rsync_broker(cluster):
    """Move a broker to another host with `rsync`."""
    old, new = cluster.nodes[3], cluster.add_host()
    with cluster.step("format the new broker"):
        new.format()
    cluster.start(new)
    cluster.stop(new)
    cluster.stop(old)
    with cluster.step("give it the old id, also in meta.properties"):
        for file in new.directory.glob("*/meta.properties"):
            file.write_text(file.read_text().replace(f"node.id={new.id}", f"node.id={old.id}"))
        new.configure({"node.id": old.id})
    with cluster.step("copy the log directories"):
        run("rsync", "-a", *old.disks, new.directory)
    cluster.start(new)


@runbook("Cloudera", f"{CLOUDERA}/kafka_admin_disk_manage.html", prepare=arrange_disks)
def replace_data_disk(cluster):
    """Replace one of a broker's two disks."""
    node = cluster.nodes[3]
    assert ("metrics", 2) in replicas_on_disk(cluster, node, node.disks[0])
    cluster.stop(node)
    with cluster.step("replace the disk"):
        lose_disk(cluster, node.disks[0])
    with cluster.step("format the disk"):
        node.format("--ignore-formatted")
    cluster.start(node)


def move_checkpoint_entry(log, source, target):
    """Moves the line of a partition from one checkpoint file to the end of another, and corrects both counts."""
    topic, _, index = log.name.rpartition("-")
    entries = {file: file.read_text().splitlines()[2:] for file in (source, target)}
    [entry] = [line for line in entries[source] if line.startswith(f"{topic} {index} ")]
    entries[source].remove(entry)
    entries[target].append(entry)
    for file, lines in entries.items():
        file.write_text("".join(f"{line}\n" for line in [0, len(lines), *lines]))


@runbook(
    "Cloudera",
    "https://community.cloudera.com/t5/Community-Articles/Support-Video-How-to-move-Kafka-Partition-log-directory/m-p/279675",
)
def move_partition_directories(cluster):
    """Move partitions to another disk with `mv`, and edit the checkpoints."""
    node = cluster.nodes[3]
    cluster.stop(node)
    for name in "orders-2", "payments-2", "profiles-2", "metrics-2":
        [log] = node.files(name)
        [target] = [disk for disk in node.disks if disk != log.parent]
        with cluster.step(f"move {name} and its checkpoint entries"):
            shutil.move(log, target)
            for checkpoint in "recovery-point-offset-checkpoint", "replication-offset-checkpoint":
                move_checkpoint_entry(log, log.parent / checkpoint, target / checkpoint)
    cluster.start(node)


@runbook("Alibaba Cloud", "https://www.alibabacloud.com/help/en/e-mapreduce/latest/new-06-16-83-new")
def delete_old_segments(cluster):
    """Free a disk by deleting the oldest segments with `rm`."""
    node = cluster.nodes[3]
    # A broker whose disk has filled up has not shut down cleanly.
    node.kill()
    starts = {}
    with cluster.step("delete the older half of the largest topics"):
        for log in node.files("orders-*") + node.files("metrics-*"):
            segments = sorted(log.glob("*.log"))
            starts[log.name] = int(segments[len(segments) // 2].stem)
            for file in log.glob("0*"):
                if int(file.name[:20]) < starts[log.name]:
                    file.unlink()
    cluster.workload.give_up(lambda record: record.offset < starts.get(f"{record.topic}-{record.partition}", 0))
    cluster.start(node)


@runbook("A blog", "https://cnblogs.com/felixzh/p/11174439.html")
def delete_indexes(cluster):
    """Delete all index files after a crash."""
    node = cluster.nodes[3]
    node.kill()
    with cluster.step("delete the indexes"):
        for index in node.files("*/*.index") + node.files("*/*.timeindex"):
            index.unlink()
    cluster.start(node)


@runbook("K2", f"{K2}#option-2-checkpoint-file-repair-production-environment", brokers=1, controllers=1)
def delete_checkpoints(cluster):
    """Delete the checkpoint files of a single node after a crash."""
    node = cluster.nodes[1]
    node.kill()
    with cluster.step("delete the checkpoints"):
        for name in "replication", "recovery-point", "log-start":
            for checkpoint in node.files(f"{name}-offset-checkpoint"):
                checkpoint.unlink()
    cluster.start(node)


@runbook("K2", f"{K2}#option-3-restore-from-backup-production-with-backups", brokers=1, controllers=1)
def restore_backup(cluster):
    """Back up a running single node with `tar`, and later unpack that over its files."""
    node = cluster.nodes[1]
    archive = cluster.work / "backup.tar"
    backed_up = set(cluster.workload.acknowledged)
    with cluster.step("back up the volume"):
        tar = subprocess.run(["tar", "--sparse", "--ignore-failed-read", "-cf", archive, "."], cwd=node.directory)
        assert tar.returncode in (0, 1), "1 only says that files changed meanwhile"
    # After the backup, `orders` rolls new segments, and `metrics` only grows a little.
    cluster.workload.write("orders", 150)
    cluster.workload.write("metrics", 1)
    cluster.stop(node)
    with cluster.step("unpack the backup"):
        run("tar", "-xf", archive, cwd=node.directory)
    cluster.workload.give_up(lambda record: record not in backed_up)
    cluster.start(node)


@runbook("Amazon MSK", "https://docs.aws.amazon.com/msk/latest/developerguide/bestpractices.html")
def lower_retention(cluster):
    """Free the disks by lowering a topic's retention."""
    topic = "--entity-type topics --entity-name orders"

    def has_freed_space(node):
        return len(node.files("orders-*/*.log*")) <= 5 * len(PARTITIONS)

    # The last 300 of the 1,000 large records are within the limit.
    cluster.workload.give_up(lambda record: record.topic == "orders" and record.offset < 700)
    cluster.script(f"{ALTER_CONFIG} {topic} --add-config retention.bytes=3200000")
    cluster.wait_until("the space is free", lambda: all(map(has_freed_space, cluster.running())))


@runbook("Sentry", "https://develop.sentry.dev/self-hosted/troubleshooting/kafka/", brokers=1, controllers=1)
def reset_offsets(cluster):
    """Reset a group's offsets to the latest."""
    groups = "kafka-consumer-groups.sh --bootstrap-server BROKERS"
    assert GROUP in cluster.script(f"{groups} --list")
    assert "orders" in cluster.script(f"{groups} --group {GROUP} --describe")
    reset = f"{groups} --group {GROUP} --topic orders --reset-offsets --to-latest"
    cluster.script(f"{reset} --dry-run")
    for row in cluster.script(f"{reset} --execute").split(GROUP)[1:]:
        _, index, offset = row.split()
        cluster.workload.committed_offsets[int(index)] = int(offset)
    assert min(cluster.workload.committed_offsets) >= 1000
