"""The test records that all clients produce and verify. Record N is identical in every language.

Record N is written to partition N mod 3, so a consumer expects record 3 * O + P at offset O of partition P. The records
cover null and empty keys and values, repeated and non-ASCII header names, empty header values, and large values.

Two cases are omitted because one client cannot produce them: a null header value (kafka-python), and a record with a
null key and a null value (aiokafka).
"""

PARTITIONS = 3


def record(number):
    """Returns the key, value, headers and timestamp (in milliseconds) of record `number`."""
    if number % 7 == 3:
        key = None
    elif number % 7 == 5:
        key = b""
    else:
        key = b"key-%d" % number
    if number % 11 == 4 and key is not None:
        value = None
    elif number % 11 == 9:
        value = b""
    else:
        length = 50000 if number % 500 == 499 else number * 37 % 701 + 1
        step = number % 17 + 1
        value = bytes((number * 131 + index * step) & 255 for index in range(length))
    headers = [("ключ" if index == 2 else "h", b"%d-%d" % (number, index)) for index in range(number % 4)]
    if number % 12 == 6:
        headers[1] = ("h", b"")
    return key, value, headers, 1700000000000 + number * 137


def check(topic, count, got):
    """Verifies that `got` yields exactly the `count` expected records, in order within each partition.

    Each item is (partition, offset, key, value, headers, timestamp).
    """
    next_offsets = [0] * PARTITIONS
    for partition, offset, key, value, headers, timestamp in got:
        want = record(offset * PARTITIONS + partition)
        read = (key, value, [tuple(header) for header in headers or []], timestamp)
        if offset != next_offsets[partition] or read != want:
            raise AssertionError(f"{topic}-{partition} at {next_offsets[partition]}: offset {offset} contains "
                                 f"{str(read)[:300]}, expected {str(want)[:300]}")
        next_offsets[partition] += 1
    if sum(next_offsets) != count:
        raise AssertionError(f"{topic}: read {next_offsets} records, {count} were written")
