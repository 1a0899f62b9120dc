"""Carries out a procedure, and measures what it costs."""

import contextlib
import json
import os
import shutil
from typing import NamedTuple

from processes import run

from .nodes import Gregor


class Measurement(NamedTuple):
    """README.md defines the values. `gregor cluster run` measures only the first two."""

    lost: int
    outage_s: float
    returned: int | None = None
    written_mb: int | None = None
    steps: int | None = None


def measure_scenario(scenario, system, gregor, work, port):
    command = [gregor, "cluster", "run", scenario, "-o", "json", "--base-port", port, *system.cluster_run_options]
    output = run(*command, timeout=600, env={**os.environ, "TMPDIR": str(work)})
    [result] = json.loads(output)["results"]
    outcomes = result["outcomes"]
    return Measurement(lost=outcomes["lost"], outage_s=round(outcomes["write_outage_ms"] / 1000, 1))


def measure_procedure(runbook, cluster):
    workload = cluster.workload
    workload.create_topics()
    cluster.wait_until_in_sync()
    if runbook.prepare:
        runbook.prepare(cluster)
        cluster.steps.clear()
    workload.fill()
    cluster.wait_until("the group has committed", workload.commit_offsets)
    cluster.wait_until("retention and compaction have run", lambda: all(map(has_cleaned_up, cluster.running())))

    with workload.live_writes():
        if isinstance(cluster.system, Gregor):
            # What a start after a crash writes again would otherwise depend on the moment. Kafka writes none of it.
            cluster.wait_until("closed segments count as synced", lambda: all(map(has_checkpointed, cluster.running())))
        # Linux counts a write when it makes a page dirty, so it would not count the rewriting of an unsynced one.
        sync_segments(cluster)
        written_before = cluster.bytes_written()

        runbook.procedure(cluster)
        if isinstance(cluster.system, Gregor):
            cluster.wait_until("no log is damaged", lambda: attend_to_damage(cluster))
        cluster.wait_until_in_sync()
        cluster.elect_preferred_leaders()
    cluster.wait_until("the group has its offsets", workload.has_committed_offsets)
    lost, returned = workload.audit()
    delete_quarantined_data(cluster)

    print("first lost:", sorted(lost)[:3], "first returned:", sorted(returned)[:3])
    return Measurement(
        lost=len(lost),
        outage_s=round(workload.longest_wait_s, 1),
        returned=len(returned),
        written_mb=round((cluster.bytes_written() - written_before) / 1e6),
        steps=len(cluster.steps),
    )


def has_cleaned_up(node):
    if node.files(f"orders-*/{0:020}.log") or node.files(f"metrics-*/{0:020}.log"):
        return False
    checkpoints = "".join(file.read_text() for file in node.files("cleaner-offset-checkpoint"))
    return checkpoints.count("profiles") == len(node.files("profiles-*"))


def has_checkpointed(node):
    recovery_points = {}
    for file in node.files("recovery-point-offset-checkpoint"):
        for line in file.read_text().splitlines()[2:]:
            topic, index, offset = line.split()
            recovery_points[f"{topic}-{index}"] = int(offset)
    segments = node.files("*-[0-9]/*.log")
    return all(int(segment.stem) <= recovery_points.get(segment.parent.name, 0) for segment in segments)


def sync_segments(cluster):
    for node in cluster.running():
        for segment in node.files("*/*.log"):
            # The log cleaner may be replacing it.
            with contextlib.suppress(FileNotFoundError), segment.open() as file:
                os.fsync(file)


def attend_to_damage(cluster):
    """Does what docs/failures.md asks of an operator. Returns whether no log is damaged."""
    repair = [cluster.system.program, "topic", "-b", cluster.bootstrap, "repair", "--all"]
    damaged = json.loads(run(*repair, "-o", "json"))
    if any(replica["status"] == "NoIntactCopy" for replica in damaged):
        with cluster.step("accept the loss of the records that no replica has"):
            print(run(*repair, "--accept-data-loss"))
    return not damaged


def delete_quarantined_data(cluster):
    strays = [stray for node in cluster.running() for stray in node.files("*-stray")]
    if strays:
        with cluster.step(f"inspect and delete {[stray.name for stray in strays]}"):
            for stray in strays:
                shutil.rmtree(stray)
