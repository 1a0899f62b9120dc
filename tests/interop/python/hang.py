"""Leaves a hanging transaction: writes a transactional batch that no coordinator knows of.

    hang.py BOOTSTRAP TOPIC PRODUCER_ID

Prints the error code of the Produce response for partition 0. The leader accepts the batch only if
`transaction.partition.verification.enable` is false.
"""

import socket
import struct
import sys

from kafka.record.default_records import DefaultRecordBatchBuilder

from cluster import Cluster

boot, topic, producer_id = sys.argv[1:]
cluster = Cluster(boot)
leader = cluster.admin.list_topics(timeout=10).brokers[cluster.leader(topic, 0)]
builder = DefaultRecordBatchBuilder(2, 0, True, int(producer_id), 0, 0, 1024)
builder.append(0, None, None, b"hanging", [])
batch = bytes(builder.build())
string = lambda text: struct.pack(">h", len(text)) + text.encode()
# Produce v3 with acks=all, for one partition of one topic.
request = (struct.pack(">hhi", 0, 3, 1) + string("hang") + string("hanging") + struct.pack(">hii", -1, 10000, 1) + string(topic)
           + struct.pack(">iii", 1, 0, len(batch)) + batch)
with socket.create_connection((leader.host, leader.port), 30) as connection:
    connection.sendall(struct.pack(">i", len(request)) + request)
    stream = connection.makefile("rb")
    response = stream.read(int.from_bytes(stream.read(4)))
print("error code", *struct.unpack_from(">h", response, 16 + len(string(topic))))
