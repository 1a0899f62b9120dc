"""Runs consume-transform-produce loops with all clients at once while nodes are killed, and checks their transactions.

    pipeline.py BOOTSTRAP CONTROL KILLS UPGRADE NAME=COMMAND..

CONTROL accepts `kill NODE` and `restart NODE`. UPGRADE is empty, or a command that raises `transaction.version` from 1
to 2, which runs after half of the kills. NAME=COMMAND is as in transactions.py.

Each client copies the same input topic, a fifth of which is aborted, to the same output topic, and aborts every fifth
of its own transactions. The victims are in turn a transaction coordinator, a group coordinator and a partition leader.
Prints one `ok` or `FAIL` line per check.
"""

import collections
import dataclasses
import itertools
import math
import subprocess
import sys
import threading
import time

import confluent_kafka

from client import attempt
from cluster import Cluster, Reader, wait_until
from records import PARTITIONS
from transactions import VERSION_2_CLIENTS, ClientError, Session, expect

INPUT, OUTPUT, OUTPUT_PARTITIONS = "pipeline-input", "pipeline-output", 6
RECORDS_PER_TRANSACTION = 10
#: How long a transaction stays open after its records are acknowledged, in seconds. A reader has this long to see them
#: early, and a kill to find the transaction open.
OPEN_FOR = 0.1


@dataclasses.dataclass
class Transaction:
    inputs: list
    outputs: list
    #: `aborted` until the client is asked to commit, `unknown` from then on, and `committed` once it reports success.
    outcome: str = "aborted"
    commit_requested_at: float = math.inf


class Worker:
    """Runs one client. After an error it aborts; if it cannot, a new process takes over the transactional id."""

    def __init__(self, cluster, client, command):
        self.cluster, self.client, self.command, self.name = cluster, client, command, f"pipeline-{client}"
        self.transactions, self.errors, self.commits, self.is_open = [], collections.Counter(), 0, False
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        while not self.stopped.is_set():
            try:
                with Session(self.command, self.cluster.boot, self.name, 30000, INPUT, patience=15) as session:
                    while not self.stopped.is_set():
                        if polled := session.poll(RECORDS_PER_TRANSACTION):
                            self.transact(session, polled)
            except ClientError as error:
                self.errors[f"restarted after {error}"[:200]] += 1
                self.is_open = False
                time.sleep(0.5)

    def transact(self, session, polled):
        number = len(self.transactions)
        transaction = Transaction(polled, [f"{self.client}/{number}/{index}" for index in range(len(polled))])
        self.transactions.append(transaction)
        session("begin")
        try:
            session("send", OUTPUT, *(f"{(number + index) % OUTPUT_PARTITIONS}:{value}" for index, value in enumerate(transaction.outputs)))
            self.is_open = True
            session.send_offsets(polled)
            time.sleep(OPEN_FOR)
            commits = number % 5 != 4
        except ClientError as error:
            self.errors[f"aborted after {error}"[:200]] += 1
            commits = False
        self.is_open = False
        if commits:
            transaction.outcome, transaction.commit_requested_at = "unknown", time.monotonic()
            session("commit")
            transaction.outcome = "committed"
            self.commits += 1
        else:
            session("abort")

    def wait_for_commits(self, total):
        wait_until(f"{self.client} has committed {total} transactions", lambda: self.commits >= total)

    def transaction_version(self):
        """Only version 2 bumps the producer epoch at the end of every transaction."""
        while True:
            self.wait_for_commits(self.commits + 1)
            errors, before = self.errors.total(), self.cluster.transaction(self.name).producer_epoch
            self.wait_for_commits(self.commits + 3)
            bumps = self.cluster.transaction(self.name).producer_epoch - before
            if self.errors.total() == errors:
                return 2 if bumps else 1


def anomalies(transactions, source, offsets, output, seen_at):
    """Yields what contradicts exactly-once processing by one client.

    `source` and `output` are the committed records of the input topic, and the client's of the output topic. `offsets`
    are its group's. `seen_at` has the time at which a reader saw each value during the run.
    """
    copies = collections.Counter(value for _, _, value in output)
    written = {value for transaction in transactions for value in transaction.outputs}
    yield from (f"doubled: {value} is visible {count} times" for value, count in copies.items() if count > 1)
    yield from (f"never written: {value}" for value in copies.keys() - written)
    processed = collections.Counter()
    for number, transaction in enumerate(transactions):
        visible = sum(value in copies for value in transaction.outputs)
        description = f"{transaction.outcome} transaction {number} has {visible} of {len(transaction.outputs)} records visible"
        if transaction.outcome == "aborted" and visible:
            yield f"aborted read: {description}"
        elif 0 < visible < len(transaction.outputs):
            yield f"torn: {description}"
        elif transaction.outcome == "committed" and not visible:
            yield f"lost: {description}"
        if any(seen_at.get(value, math.inf) < transaction.commit_requested_at for value in transaction.outputs):
            yield f"visible early: {description}"
        yield from (f"aborted read: transaction {number} consumed {record}" for record in set(transaction.inputs) - source)
        if visible:
            processed.update(transaction.inputs)
    for record in sorted(source):
        if processed[record] != (record[1] < offsets.get(record[0], 0)):
            yield f"input {record} was processed {processed[record]} times, and the group's offsets are {offsets}"
    position = lambda value: [int(part) for part in value.split("/")[1:]]
    for (partition, _, earlier), (next_partition, _, later) in itertools.pairwise(output):
        if partition == next_partition and position(earlier) > position(later):
            yield f"reordered: {earlier} precedes {later}"


def fill_input(cluster, count):
    """Writes at least `count` committed records, and returns those that the clients may consume."""
    producer = confluent_kafka.Producer(cluster.config | {"transactional.id": INPUT})
    producer.init_transactions(60)
    committed = set()
    for number in range(count // 400 + 1):
        values = [f"input-{number}-{index}" for index in range(500)]
        producer.begin_transaction()
        for index, value in enumerate(values):
            producer.produce(INPUT, value, partition=index % PARTITIONS)
        producer.flush()
        if number % 5 == 1:
            producer.abort_transaction()
        else:
            producer.commit_transaction()
            committed.update(values)
    source = cluster.read(INPUT)
    assert sorted(value for _, _, value in source) == sorted(committed), f"{len(source)} of {len(committed)} input records are visible"
    return set(source)


def crash_nodes(cluster, workers, kills):
    """Kills a node per element of `kills`, and returns how many transactions were open at these moments."""
    hits = 0
    for kill in kills:
        worker = workers[(kill + kill // len(workers)) % len(workers)]
        commits = [other.commits for other in workers]
        victim = [lambda: cluster.transaction(worker.name).coordinator_id, lambda: cluster.group_coordinator(worker.name),
                  lambda: cluster.leader(OUTPUT, kill % OUTPUT_PARTITIONS)][kill % 3]()
        wait_until(f"{worker.client} has an open transaction", lambda: worker.is_open)
        hits += sum(other.is_open for other in workers)
        cluster.crash(victim)
        for other, before in zip(workers, commits):
            other.wait_for_commits(max(before + 5, other.commits + 1))
    return hits


def expect_versions(workers, level):
    want = {worker.client: level if worker.client in VERSION_2_CLIENTS else 1 for worker in workers}
    attempt(f"at transaction.version {level}, the clients use the versions {want}".replace("'", ""),
            lambda: expect({worker.client: worker.transaction_version() for worker in workers}, want))


def disturb(cluster, workers, kills, upgrade):
    for worker in workers:
        worker.wait_for_commits(5)
    hits = crash_nodes(cluster, workers, range(kills // 2))
    if upgrade:
        expect_versions(workers, 1)
        subprocess.run(upgrade.split(), check=True, stdout=sys.stderr)
    # A client learns of the new version only when it connects again, which these kills make it do.
    hits += crash_nodes(cluster, workers, range(kills // 2, kills))
    expect_versions(workers, 2)
    print(f"      {kills} kills found {hits} open transactions")
    assert hits >= kills, f"only {hits} transactions were open at a kill"


def main():
    boot, control, kills, upgrade, *clients = sys.argv[1:]
    cluster, kills = Cluster(boot, control), int(kills)
    cluster.create_topic(INPUT, PARTITIONS)
    cluster.create_topic(OUTPUT, OUTPUT_PARTITIONS)
    source = fill_input(cluster, 3000 * (kills + 4))
    reader = Reader(cluster, OUTPUT)
    workers = [Worker(cluster, *client.split("=", 1)) for client in clients]
    try:
        attempt(f"every client commits again after each of {kills} kills", lambda: disturb(cluster, workers, kills, upgrade))
    finally:
        for worker in workers:
            worker.stopped.set()
    for worker in workers:
        worker.thread.join()
    output = cluster.read(OUTPUT)
    attempt(f"a read_committed consumer saw the same {len(output)} records during the run as after it", lambda: reader.finish(output))

    def check(worker):
        own = [record for record in output if record[2].startswith(f"{worker.client}/")]
        found = list(anomalies(worker.transactions, source, cluster.committed_offsets(worker.name, INPUT), own, reader.seen_at))
        assert not found, f"{len(found)} anomalies: {'; '.join(found[:5])}"
        assert worker.commits >= 5 * (kills + 1), f"only {worker.commits} transactions committed"

    for worker in workers:
        outcomes = collections.Counter(transaction.outcome for transaction in worker.transactions)
        counts = ", ".join(f"{outcomes[outcome]} {outcome}" for outcome in ("committed", "aborted", "unknown"))
        attempt(f"{worker.client}: nothing is lost, torn, doubled or visible early ({counts})", lambda: check(worker))
        for error, count in worker.errors.most_common(5):
            print(f"      {count} times {error}")


if __name__ == "__main__":
    main()
