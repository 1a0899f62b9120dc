"""Encodes the Kafka requests that the benchmarks send, in their oldest supported versions."""

import gzip
import socket
import time
from functools import reduce
from struct import pack, unpack_from

CRC_TABLE = [reduce(lambda crc, _: crc >> 1 ^ 0x82F63B78 * (crc & 1), range(8), byte) for byte in range(256)]
GZIP = (1, lambda data: gzip.compress(data, 1))


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC_TABLE[(crc ^ byte) & 255] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def uvarint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + uvarint(number >> 7)


def sized(data):
    return uvarint(2 * len(data)) + data


def string(text):
    return pack(">h", len(text)) + text.encode()


def batch(values, timestamp=None, codec=(0, bytes), key=b""):
    """Returns a record batch in which each key occurs twice. `codec` is (codec id, compression function)."""
    timestamp = timestamp or int(time.time() * 1000)
    records = b"".join(
        sized(b"\0\0" + uvarint(2 * index) + sized(key + b"%d" % (index // 2)) + sized(value) + b"\0")
        for index, value in enumerate(values)
    )
    body = pack(">hiqqqhii", codec[0], len(values) - 1, timestamp, timestamp, -1, -1, -1, len(values))
    body += codec[1](records)
    return pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c(body)) + body


def request(key, version, body):
    return pack(">ihhih", len(body) + 10, key, version, 0, -1) + body


def one_partition(topic, partition):
    return pack(">i", 1) + string(topic) + pack(">ii", 1, partition)


def produce(topic, records, partition=0):
    return request(0, 3, pack(">hhi", -1, -1, 30000) + one_partition(topic, partition) + pack(">i", len(records)) + records)


def produce_error(response):
    return unpack_from(">h", response, len(response) - 22)[0]


def fetch(topic, offset, min_bytes=1, max_bytes=1 << 20, wait_ms=500):
    limits = pack(">iiiib", -1, wait_ms, min_bytes, max_bytes, 0)
    return request(1, 4, limits + one_partition(topic, 0) + pack(">qi", offset, max_bytes))


def list_offsets(topic, timestamp):
    return request(2, 1, pack(">i", -1) + one_partition(topic, 0) + pack(">q", timestamp))


def all_metadata():
    return request(3, 1, pack(">i", -1))


def find_coordinators(count):
    return request(10, 4, b"\0\0" + uvarint(count + 1) + b"".join(b"\x09%08d" % group for group in range(count)) + b"\0")


class Connection:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.send, self.read = self.socket.sendall, self.socket.makefile("rb").read

    def receive(self):
        return self.read(unpack_from(">i", self.read(4))[0])

    def call(self, frame):
        self.send(frame)
        return self.receive()
