"""Checks that a group of three members skips no records when a member, and then the group coordinator, is killed.

    groupcheck.py BOOTSTRAP GREGOR CLUSTER PROTOCOL COUNT CLIENT..

Produces COUNT records to six partitions at 500 per second. CLIENT.. is a command that starts a member when
`member BOOTSTRAP TOPIC GROUP PROTOCOL` is appended. A member prints one line per record, and commits the records that
it has printed. Every record must be consumed at least once. After all members have left, a new member must resume from
the committed offsets. Prints a one-line summary.
"""

import os
import re
import signal
import subprocess
import sys
import threading
import time

import confluent_kafka
from confluent_kafka import admin

PARTITIONS = 6
RATE = 500
#: The timeout of every wait, in seconds. It exceeds the consumer protocol's session timeout of 45 seconds.
TIMEOUT = 90


class Member:
    def __init__(self, command, read):
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, start_new_session=True)
        self.count = 0
        self.partitions = set()
        self.thread = threading.Thread(target=self.follow, args=(read,), daemon=True)
        self.thread.start()

    def follow(self, read):
        for line in self.process.stdout:
            if match := re.fullmatch(r"(\d+) (\d+) (\d+)\n", line):
                self.count += 1
                self.partitions.add(int(match[1]))
                read.append(int(match[3]))

    def stop(self, signal_number):
        os.killpg(self.process.pid, signal_number)
        self.process.wait(TIMEOUT)
        self.thread.join(TIMEOUT)


def wait_until(what, condition):
    deadline = time.time() + TIMEOUT
    while not condition():
        if time.time() > deadline:
            sys.exit(f"timed out after {TIMEOUT} s waiting until {what}")
        time.sleep(0.1)


def coordinator(boot, group):
    client = admin.AdminClient({"bootstrap.servers": boot})
    return client.describe_consumer_groups([group])[group].result(30).coordinator.id


def main():
    boot, gregor, cluster, protocol, count, *client = sys.argv[1:]
    count, name = int(count), f"group-{os.getpid()}"
    node = lambda command, which: subprocess.run([gregor, "cluster", "--dir", cluster, command, str(which)], check=True, capture_output=True)
    subprocess.run([gregor, "topic", "-b", boot, "create", name, "-p", str(PARTITIONS), "-r", "3"], check=True, capture_output=True)
    read, written, rest = [], 0, threading.Event()
    producer = confluent_kafka.Producer({"bootstrap.servers": boot, "enable.idempotence": True, "linger.ms": 5})

    def write(upto):
        nonlocal written
        start_time, first = time.time(), written
        while written < upto:
            producer.produce(name, str(written).encode(), partition=written % PARTITIONS)
            written += 1
            producer.poll(max(0, start_time + (written - first) / RATE - time.time()))
        producer.flush(TIMEOUT)

    start = lambda: Member([*client, "member", boot, name, name, protocol], read)
    members = [start() for _ in range(3)]
    writing = threading.Thread(target=write, args=(count,), daemon=True)
    writing.start()
    wait_until("each member has consumed a record", lambda: all(member.count > 0 for member in members))
    members[0].stop(signal.SIGKILL)
    survivors = members[1:]
    wait_until("the surviving members consume all partitions",
               lambda: len(set().union(*(member.partitions for member in survivors))) == PARTITIONS)
    # The coordinator reassigns the partitions of a killed member only after its session timeout.
    backlog = written
    wait_until("the backlog is consumed", lambda: len(set(read)) >= backlog)
    coordinator_id = coordinator(boot, name)
    node("kill", coordinator_id)
    time.sleep(3)
    node("restart", coordinator_id)
    writing.join()
    wait_until("all records are consumed", lambda: len(set(read)) == count)
    for member in survivors:
        member.stop(signal.SIGTERM)
    before = len(read)
    last = start()
    write(count + 100)
    wait_until("a new member consumes the new records", lambda: set(range(count, count + 100)) <= set(read))
    time.sleep(1)
    last.stop(signal.SIGTERM)
    reread = len(read) - before - 100
    if reread > 0 and protocol == "consumer" or reread > count // 10:
        sys.exit(f"the new member reread {reread} records")
    print(f"coordinator {coordinator_id} killed; {count} written, {len(set(range(count)) - set(read))} skipped, "
          f"{before - count} read twice, {reread} reread by the new member")


main()
