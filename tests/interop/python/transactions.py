"""Checks the transactions of each client on a healthy cluster, and prints one `ok` or `FAIL` line per check.

    transactions.py BOOTSTRAP NAME=COMMAND..

COMMAND starts the client NAME when `transact ..` is appended (see client.py). Every check has its own topics and
transactional id, and the clients run at the same time.
"""

import queue
import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from client import attempt
from cluster import TIMEOUT, Cluster, wait_until
from records import PARTITIONS

#: The clients that use transaction version 2 (KIP-890) if the cluster has finalized it.
VERSION_2_CLIENTS = {"java", "franz-go"}
#: How the clients word the errors of a commit.
FENCED = "fence[ds]|epoch"
#: After a timeout, Kafka fences the producer or answers INVALID_TXN_STATE.
TIMED_OUT = FENCED + "|invalid.?txn.?state"


class ClientError(Exception):
    pass


class NoAnswer(ClientError):
    """The client did not answer in time, and was killed."""


class Session:
    """A process that runs the command `transact` of a client."""

    def __init__(self, command, boot, name, timeout_ms=60000, source=None, patience=TIMEOUT):
        arguments = ["transact", boot, name, str(timeout_ms), *([source] if source else [])]
        self.process = subprocess.Popen(command.split() + arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        self.answers, self.patience = queue.Queue(), patience
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self):
        for line in self.process.stdout:
            if line.startswith(("ok", "error ")):
                self.answers.put(line)
        self.answers.put("error the client exited")

    def answer(self, command):
        try:
            status, *words = self.answers.get(timeout=self.patience).split()
        except queue.Empty:
            self.process.kill()
            raise NoAnswer(f"{command}: no answer in {self.patience} s") from None
        if status != "ok":
            raise ClientError(f"{command}: {' '.join(words)}")
        return words

    def __enter__(self):
        try:
            self.answer("init")
        except ClientError:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def __call__(self, command, *arguments):
        try:
            print(command, *arguments, file=self.process.stdin)
        except BrokenPipeError:
            raise ClientError(f"{command}: the client exited") from None
        return self.answer(command)

    def poll(self, count):
        return [(int(partition), int(offset), value) for partition, offset, value in (word.split(":") for word in self("poll", count))]

    def send_offsets(self, polled):
        """Sends the offsets that follow the polled records, and returns them."""
        offsets = {partition: offset + 1 for partition, offset, _ in polled}
        self("offsets", *(f"{partition}:{offset}" for partition, offset in offsets.items()))
        return offsets


def expect(got, want):
    assert got == want, f"got {got}, want {want}"


class Fixture:
    """A topic, and a transactional id and a group of the same name."""

    def __init__(self, cluster, client, command, name):
        self.cluster, self.client, self.command, self.name = cluster, client, command, name
        cluster.create_topic(name, PARTITIONS)

    def session(self, **options):
        return Session(self.command, self.cluster.boot, self.name, **options)

    def write(self, session, value, end=None):
        """Begins a transaction that writes the value to each partition."""
        session("begin")
        session("send", self.name, *(f"{partition}:{value}" for partition in range(PARTITIONS)))
        if end:
            session(end)

    def expect_values(self, read, *values):
        expect([(partition, value) for partition, _, value in read], [(partition, value) for partition in range(PARTITIONS) for value in values])

    def expect_rejected_commit(self, session, reasons):
        try:
            session("commit")
        except ClientError as error:
            assert re.search(reasons, str(error).lower()), error
        else:
            raise AssertionError("the commit succeeded")

    def commits(self):
        with self.session() as session:
            self.write(session, "a")
            self.expect_values(self.cluster.read_now(self.name, "read_uncommitted"), "a")
            expect(self.cluster.read_now(self.name), [])
            expect(self.cluster.last_stable_offsets(self.name), dict.fromkeys(range(PARTITIONS), 0))
            session("commit")
            self.expect_values(self.cluster.read(self.name), "a")
            expect(self.cluster.end_offsets(self.name), dict.fromkeys(range(PARTITIONS), 2))

    def aborts(self):
        with self.session() as session:
            for value, end in ("a", "abort"), ("b", "commit"), ("c", "abort"), ("d", "abort"), ("e", "commit"):
                self.write(session, value, end)
            self.expect_values(self.cluster.read(self.name), "b", "e")
            self.expect_values(self.cluster.read(self.name, "read_uncommitted"), *"abcde")
            # Only version 2 bumps the producer epoch at the end of every transaction.
            expect(self.cluster.transaction(self.name).producer_epoch, 5 if self.client in VERSION_2_CLIENTS else 0)

    def ends_empty_transactions(self):
        with self.session() as session:
            for end in "commit", "abort":
                session("begin")
                session(end)
                self.write(session, end, "commit")
            self.expect_values(self.cluster.read(self.name), "commit", "abort")

    def times_out(self):
        with self.session(timeout_ms=5000) as session:
            self.write(session, "a")
            expect(self.cluster.read(self.name), [])
            wait_until("the abort is complete", lambda: self.cluster.transaction(self.name).state.value == "CompleteAbort")
            self.expect_rejected_commit(session, TIMED_OUT)
        with self.session() as session:
            self.write(session, "b", "commit")
        self.expect_values(self.cluster.read(self.name), "b")

    def is_fenced(self):
        with self.session() as first:
            self.write(first, "a", "commit")
            self.write(first, "b")
            with self.session() as second:
                self.write(second, "c")
                self.expect_rejected_commit(first, FENCED)
                self.expect_values(self.cluster.read_now(self.name), "a")
                second("commit")
        self.expect_values(self.cluster.read(self.name), "a", "c")

    def sends_offsets(self):
        with self.session() as session:
            for value, end in ("a", "abort"), ("b", "commit"):
                self.write(session, value, end)
        source = self.cluster.read(self.name)
        self.cluster.create_topic(output := f"{self.name}-output", 1)
        with self.session(source=self.name) as session:
            for end in "abort", "commit":
                polled = []
                session("begin")
                wait_until("the input is consumed", lambda: polled.extend(session.poll(PARTITIONS)) or len(polled) >= PARTITIONS)
                expect(sorted(polled), source)
                session("send", output, f"0:{end}")
                offsets = session.send_offsets(polled)
                expect(self.cluster.committed_offsets(self.name, self.name, stable=False), {})
                session(end)
                expect(self.cluster.committed_offsets(self.name, self.name), offsets if end == "commit" else {})
        expect([value for _, _, value in self.cluster.read(output)], ["commit"])


CHECKS = {
    Fixture.commits: "a transaction is invisible while it is open, and visible after its commit",
    Fixture.aborts: "aborted transactions stay invisible, with the producer epochs of transaction version {version}",
    Fixture.ends_empty_transactions: "empty transactions commit and abort",
    Fixture.times_out: "the coordinator aborts a transaction after its timeout, and rejects its commit",
    Fixture.is_fenced: "a second producer aborts the open transaction and fences the first",
    Fixture.sends_offsets: "a group's offsets are committed and aborted with the transaction",
}


def main():
    boot, *clients = sys.argv[1:]
    cluster = Cluster(boot)

    def run(client, command, check):
        check(Fixture(cluster, client, command, f"{client}-{check.__name__}".replace("_", "-")))

    clients = dict(client.split("=", 1) for client in clients)
    with ThreadPoolExecutor(len(clients)) as pool:
        results = {(client, check): pool.submit(run, client, command, check) for check in CHECKS for client, command in clients.items()}
        for client in clients:
            for check, text in CHECKS.items():
                attempt(f"{client}: {text.format(version=2 if client in VERSION_2_CLIENTS else 1)}", results[client, check].result)


if __name__ == "__main__":
    main()
