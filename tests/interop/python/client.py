"""Runs a Python client against a cluster, and prints one `ok` or `FAIL` line per check.

The Java, Go and Node.js programs use the same commands and output format.

    client.py CLIENT codecs
        Prints the compression codecs that the client supports.
    client.py CLIENT write BOOTSTRAP TOPIC CODEC COUNT
        Produces the records of records.py.
    client.py CLIENT read BOOTSTRAP COUNT TOPIC..
        Consumes each topic without a group, and verifies every record.
    client.py CLIENT admin BOOTSTRAP
        Checks the client's admin API.
    client.py CLIENT member BOOTSTRAP TOPIC GROUP PROTOCOL
        Consumes in a group until SIGTERM. Prints `PARTITION OFFSET VALUE` for each record, and commits the records
        that it has printed. See groupcheck.py.
    client.py CLIENT transact BOOTSTRAP ID TIMEOUT_MS [INPUT]
        Initializes a producer with the transactional id ID, and then a read_committed consumer of the topic INPUT in
        the group ID. Prints `ok`, and then answers each line of standard input with `ok [RESULT..]` or `error REASON`:
            begin
            send TOPIC PARTITION:VALUE..    waits until the records are acknowledged
            poll COUNT                      returns at most COUNT records as PARTITION:OFFSET:VALUE
            offsets PARTITION:OFFSET..      adds the group's offsets of INPUT to the transaction
            commit
            abort                           also moves the consumer back to the committed offsets
        See transactions.py.
    client.py confluent resume BOOTSTRAP TOPIC FILE
        Produces, waits until FILE exists, and produces again. See ../first_contact.sh.
"""

import importlib
import signal
import sys
import threading

import records


def attempt(name, action):
    try:
        action()
    except Exception as error:  # Any error fails only this check; the remaining checks still run.
        print(f"FAIL  {name}: {type(error).__name__}: {error}".replace("\n", " ")[:1200], flush=True)
    else:
        print(f"ok    {name}", flush=True)


def transact(session):
    print("ok", flush=True)
    for line in sys.stdin:
        command, *words = line.split()
        arguments = [[int(part) if part.isdigit() else part for part in word.split(":")] if ":" in word else word for word in words]
        try:
            records_read = getattr(session, command)(*arguments) or []
        except Exception as error:  # The caller decides how to recover.
            print(f"error {type(error).__name__}: {error}".replace("\n", " "), flush=True)
        else:
            print("ok", *(f"{partition}:{offset}:{value.decode()}" for partition, offset, value in records_read), flush=True)


def main():
    client, command, *rest = sys.argv[1:]
    module = importlib.import_module("with_" + client.replace("-", "_"))
    if command == "codecs":
        print(*module.CODECS)
    elif command == "write":
        boot, topic, codec, count = rest
        attempt(f"{client} writes {count} records with {codec}", lambda: module.write(boot, topic, codec, int(count)))
    elif command == "read":
        boot, count, *topics = rest
        for topic in topics:
            attempt(f"{client} reads {topic}", lambda: records.check(topic, int(count), module.read(boot, topic, int(count))))
    elif command == "member":
        leave = threading.Event()
        signal.signal(signal.SIGTERM, lambda *_: leave.set())
        module.member(*rest, leave, lambda partition, offset, value: print(partition, offset, value.decode()))
    elif command == "transact":
        transact(module.Session(*rest))
    elif command == "resume":
        module.resume(*rest)
    elif command == "admin":
        for name, action in module.admin_checks(rest[0], f"admin-{client}"):
            attempt(f"{client}: {name}", action)
    else:
        sys.exit(__doc__)


if __name__ == "__main__":
    main()
