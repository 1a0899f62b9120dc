"""Opens TLS connections one at a time, sends ApiVersions on each, and prints what that costs the broker.

    tls_connections.py PORT BROKER_PID COUNT close|hold
"""
import os
import socket
import ssl
import struct
import sys
import time

port, pid, count = map(int, sys.argv[1:4])
holds = sys.argv[4] == "hold"
API_VERSIONS = struct.pack(">ihhih", 10, 18, 0, 1, -1)


def cpu_seconds():
    with open(f"/proc/{pid}/stat") as stat:
        return sum(map(int, stat.read().split()[13:15])) / os.sysconf("SC_CLK_TCK")


def resident_mib():
    with open(f"/proc/{pid}/statm") as statm:
        return int(statm.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") >> 20


def call(connection):
    connection.sendall(API_VERSIONS)
    with connection.makefile("rb") as response:
        response.read(struct.unpack(">i", response.read(4))[0])


context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
held, memory, cpu, started = [], resident_mib(), cpu_seconds(), time.monotonic()
for _ in range(count):
    plain = socket.create_connection(("127.0.0.1", port), timeout=60)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection = context.wrap_socket(plain)
    call(connection)
    if holds:
        held.append(connection)
    else:
        connection.close()
rate, cost_ms = count / (time.monotonic() - started), (cpu_seconds() - cpu) * 1000 / count
for connection in held:
    call(connection)
print(f"{rate:6.0f} handshakes/s {cost_ms:6.2f} CPU-ms each, resident {memory} to {resident_mib()} MiB")
