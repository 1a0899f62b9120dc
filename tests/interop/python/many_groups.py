"""Creates empty groups with raw OffsetCommit requests: `group-N` commits offset N for partition 0 of the topic.

    many_groups.py HOST:PORT TOPIC COUNT
"""

import sys
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from struct import pack, unpack_from

sys.path.append(str(Path(__file__).resolve().parents[2] / "bench"))
from wire import Connection, one_partition, request, string

CONNECTIONS = 16
PIPELINE_DEPTH = 200


def pipelined(connection, frames):
    for start in range(0, len(frames), PIPELINE_DEPTH):
        window = frames[start:start + PIPELINE_DEPTH]
        connection.send(b"".join(window))
        yield from [connection.receive() for _ in window]


def find_coordinator(number):
    return request(10, 0, string(f"group-{number}"))


def offset_commit(topic, number):
    no_member = pack(">i", -1) + string("") + pack(">q", -1)
    return request(8, 2, string(f"group-{number}") + no_member + one_partition(topic, 0) + pack(">q", number) + string(""))


def commit(bootstrap, topic, numbers):
    """Commits an offset for each group, and returns the error code of each group whose commit failed."""
    errors, by_port = {}, defaultdict(list)
    for number, response in zip(numbers, pipelined(bootstrap, [find_coordinator(number) for number in numbers])):
        if error := unpack_from(">h", response, 4)[0]:
            errors[number] = error
        else:
            by_port[unpack_from(">i", response, len(response) - 4)[0]].append(number)

    def send(port, coordinated):
        frames = [offset_commit(topic, number) for number in coordinated]
        for number, response in zip(coordinated, pipelined(Connection(port), frames)):
            if error := unpack_from(">h", response, len(response) - 2)[0]:
                errors[number] = error

    # Each commit waits for replication, so one connection to each broker would be slow.
    with ThreadPoolExecutor(len(by_port) * CONNECTIONS or 1) as pool:
        sent = [pool.submit(send, port, by_port[port][index::CONNECTIONS]) for port in by_port for index in range(CONNECTIONS)]
    for future in sent:
        future.result()
    return errors


def main(address, topic, count):
    bootstrap = Connection(int(address.split(":")[1]))
    numbers, deadline = range(int(count)), time.monotonic() + 60
    # The first request creates __consumer_offsets, and the coordinators then have to load it.
    while errors := commit(bootstrap, topic, numbers):
        if time.monotonic() > deadline:
            sys.exit(f"{len(errors)} groups did not commit, error codes {set(errors.values())}")
        numbers = list(errors)
        time.sleep(0.5)


if __name__ == "__main__":
    main(*sys.argv[1:])
