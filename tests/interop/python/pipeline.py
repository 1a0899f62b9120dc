"""Runs consume-transform-produce loops with all clients at once while nodes are killed, and checks their transactions.

    pipeline.py BOOTSTRAP CONTROL KILLS UPGRADE NAME=COMMAND..

CONTROL accepts `kill NODE` and `restart NODE`. UPGRADE is empty, or a command that raises `transaction.version` from 1
to 2, which runs after half of the kills. NAME=COMMAND is as in transactions.py.

Each client copies the same input topic, a fifth of which is aborted, to the same output topic, and aborts every fifth
of its own transactions. The victims are in turn a transaction coordinator, a group coordinator and a partition leader.
Without UPGRADE, more kills follow, during which every client's transaction commits, times out, or is fenced.
Prints one `ok` or `FAIL` line per check.
"""

import collections
import dataclasses
import itertools
import math
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka

from client import attempt
from cluster import Cluster, Reader, wait_until
from records import PARTITIONS
from transactions import FENCED, TIMED_OUT, VERSION_2_CLIENTS, ClientError, NoAnswer, Session, expect

INPUT, OUTPUT, OUTPUT_PARTITIONS = "pipeline-input", "pipeline-output", 6
RECORDS_PER_TRANSACTION = 10
#: How long a transaction stays open after its records are acknowledged, in seconds. A reader has this long to see them
#: early, and a kill to find the transaction open.
OPEN_FOR = 0.1
#: `transaction.timeout.ms`, in seconds.
TRANSACTION_TIMEOUT = 15
#: The clients that can hang forever when a coordinator dies, because of bugs of their own (see docs/client-libraries.md).
HANGING_CLIENTS = {"confluent", "kafka-python"}


@dataclasses.dataclass
class Transaction:
    inputs: list
    outputs: list
    began_at: float = dataclasses.field(default_factory=time.monotonic)
    #: `aborted` until the client is asked to commit, `unknown` from then on, and `committed` once it reports success.
    outcome: str = "aborted"
    commit_requested_at: float = math.inf
    #: A transaction that has timed out or was fenced stays `aborted`. The client's commit must match this pattern.
    rejection: str = ""
    commit_error: ClientError | None = None

    def age(self):
        return time.monotonic() - self.began_at


class Worker:
    """Runs one client. After an error it aborts; if it cannot, a new process takes over the transactional id."""

    def __init__(self, cluster, client, command):
        self.cluster, self.client, self.command, self.name = cluster, client, command, f"pipeline-{client}"
        self.transactions, self.errors, self.commits, self.is_open = [], collections.Counter(), 0, False
        self.stopped = threading.Event()
        #: While `released` is clear, the next transaction waits before its commit, and is `held`.
        self.released, self.held = threading.Event(), None
        self.released.set()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def session(self, source=None):
        patience = 6 if self.client in HANGING_CLIENTS else 30
        return Session(self.command, self.cluster.boot, self.name, TRANSACTION_TIMEOUT * 1000, source, patience)

    def run(self):
        while not self.stopped.is_set():
            try:
                with self.session(INPUT) as session:
                    while not self.stopped.is_set():
                        if (polled := session.poll(RECORDS_PER_TRANSACTION)) and self.transact(session, polled).rejection:
                            break
            except ClientError as error:
                self.errors[f"restarted after {error}"] += 1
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
        except NoAnswer:
            raise
        except ClientError as error:
            self.errors[f"aborted after {error}"] += 1
            commits = False
        finally:
            self.is_open = False
        if commits:
            self.commit(session, transaction)
        else:
            session("abort")
        return transaction

    def commit(self, session, transaction):
        if not self.released.is_set():
            self.held = transaction
            self.released.wait()
        if not transaction.rejection:
            transaction.outcome, transaction.commit_requested_at = "unknown", time.monotonic()
        try:
            session("commit")
        except ClientError as error:
            transaction.commit_error = error
            if not transaction.rejection:
                raise
            if isinstance(error, NoAnswer):
                self.errors[f"restarted after {error}"] += 1
        else:
            transaction.outcome = "committed"
            self.commits += 1

    def fence(self):
        """Initializes a second producer with the transactional id, and returns whether that preceded the timeout."""

        def initialize():
            try:
                with self.session():
                    return self.held.age()
            except ClientError as error:
                self.errors[f"restarted the second producer after {error}"] += 1

        return wait_until(f"a second producer of {self.client} is initialized", initialize) < TRANSACTION_TIMEOUT

    def has_expected_outcome(self):
        """Returns whether the commit of the held transaction succeeded, or was rejected if it had to be."""
        is_unanswered = isinstance(self.held.commit_error, NoAnswer)
        if self.held.rejection:
            return not is_unanswered
        # kafka-python never answers if its coordinator is down at the commit.
        return self.held.outcome == "committed" or (is_unanswered and self.client == "kafka-python")

    def unexpected_errors(self):
        """A kill alone must not fence a producer, invalidate its transaction, or leave a request unanswered."""
        pattern = TIMED_OUT + "|sequence" + ("" if self.client in HANGING_CLIENTS else "|no answer")
        return [error for error in self.errors if re.search(pattern, error.lower())]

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
        error = transaction.commit_error
        if transaction.rejection and not isinstance(error, NoAnswer) and not re.search(transaction.rejection, str(error).lower()):
            yield f"not rejected: {description}, and the error of its commit is {error}"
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
        victim = [lambda: cluster.transaction(worker.name).coordinator_id, lambda: cluster.group_coordinator(worker.name),
                  lambda: cluster.leader(OUTPUT, kill % OUTPUT_PARTITIONS)][kill % 3]()
        wait_until(f"{worker.client} has an open transaction", lambda: worker.is_open)
        hits += sum(other.is_open for other in workers)
        cluster.crash(victim)
        wait_for_progress(workers)
    return hits


def wait_for_progress(workers):
    for worker, total in [(worker, worker.commits + 5) for worker in workers]:
        worker.wait_for_commits(total)


def commit_during_kill(cluster, workers, victim):
    cluster.crash(victim, on_killed=lambda: [worker.released.set() for worker in workers])
    return workers


def time_out_during_kill(cluster, workers, victim):
    in_time = [worker for worker in workers if worker.held.age() < TRANSACTION_TIMEOUT]
    cluster.crash(victim)

    def have_timed_out():
        for worker in workers:
            if not worker.held.rejection and cluster.transaction(worker.name).state.value == "CompleteAbort":
                assert worker.held.age() >= TRANSACTION_TIMEOUT, f"the transaction of {worker.client} was aborted after {worker.held.age():.1f} s"
                worker.held.rejection = TIMED_OUT
        return all(worker.held.rejection for worker in workers)

    wait_until("every transaction times out", have_timed_out)
    return in_time


def fence_during_kill(cluster, workers, victim):
    with ThreadPoolExecutor(len(workers)) as pool:
        in_time = pool.map(Worker.fence, workers)
        cluster.crash(victim)
    for worker in workers:
        worker.held.rejection = FENCED
    return list(itertools.compress(workers, in_time))


def crash_every_role(cluster, workers, scenario):
    """Repeats a scenario until each client has been through it with the death of both its coordinators and of every leader.

    A scenario starts with an open transaction in every worker. It kills the victim, and returns the workers that count.
    """
    roles = {"transaction coordinator": lambda worker: cluster.transaction(worker.name).coordinator_id,
             "group coordinator": lambda worker: cluster.group_coordinator(worker.name)}
    roles |= {f"leader {partition}": lambda _, partition=partition: cluster.leader(OUTPUT, partition) for partition in range(OUTPUT_PARTITIONS)}
    pending = set(itertools.product(workers, roles))
    for kills in range(1, 10):
        nodes = {(worker, role): roles[role](worker) for worker, role in pending}
        victim = collections.Counter(nodes.values()).most_common(1)[0][0]
        try:
            for worker in workers:
                worker.held = None
                worker.released.clear()
            wait_until("every client has an open transaction", lambda: all(worker.held for worker in workers))
            counted = scenario(cluster, workers, victim)
        finally:
            for worker in workers:
                worker.released.set()
        wait_for_progress(workers)
        counted = [worker for worker in counted if worker.has_expected_outcome()]
        pending -= {(worker, role) for (worker, role), node in nodes.items() if node == victim and worker in counted}
        if not pending:
            return print(f"      {kills} kills")
    raise AssertionError(f"{kills} kills missed {sorted((worker.client, role) for worker, role in pending)}")


SCENARIOS = {
    commit_during_kill: "commits",
    time_out_during_kill: "exceeds its transaction timeout",
    fence_during_kill: "is fenced by a second producer",
}


def expect_versions(workers, level):
    want = {worker.client: level if worker.client in VERSION_2_CLIENTS else 1 for worker in workers}
    attempt(f"at transaction.version {level}, the clients use the versions {want}".replace("'", ""),
            lambda: expect({worker.client: worker.transaction_version() for worker in workers}, want))


def disturb(cluster, workers, kills, upgrade):
    wait_for_progress(workers)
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
    source = fill_input(cluster, 3000 * (kills + 8))
    reader = Reader(cluster, OUTPUT)
    workers = [Worker(cluster, *client.split("=", 1)) for client in clients]
    try:
        attempt(f"every client commits again after each of {kills} kills", lambda: disturb(cluster, workers, kills, upgrade))
        for scenario, text in () if upgrade else SCENARIOS.items():
            attempt(f"every client {text} while its coordinators and the leaders are killed", lambda: crash_every_role(cluster, workers, scenario))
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
        assert not worker.unexpected_errors(), worker.unexpected_errors()
        assert worker.commits >= 5 * (kills + 1), f"only {worker.commits} transactions committed"

    for worker in workers:
        outcomes = collections.Counter(transaction.outcome for transaction in worker.transactions)
        counts = ", ".join(f"{outcomes[outcome]} {outcome}" for outcome in ("committed", "aborted", "unknown"))
        attempt(f"{worker.client}: nothing is lost, torn, doubled or visible early ({counts})", lambda: check(worker))
        for error, count in worker.errors.most_common(5):
            print(f"      {count} times {error[:200]}")


if __name__ == "__main__":
    main()
