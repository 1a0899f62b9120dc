"""Record batches: valid and damaged ones for Produce, and the contents of those that Fetch returns."""

import struct
from dataclasses import dataclass, field

from kafka.record.default_records import DefaultRecordBatch, DefaultRecordBatchBuilder
from kafka.record.util import calc_crc32c

#: The position and format of the fields of a batch's header.
HEADER = {
    "BaseOffset": (0, ">q"),
    "Length": (8, ">i"),
    "PartitionLeaderEpoch": (12, ">i"),
    "Magic": (16, ">b"),
    "Crc": (17, ">I"),
    "Attributes": (21, ">h"),
    "LastOffsetDelta": (23, ">i"),
    "MaxTimestamp": (35, ">q"),
    "ProducerId": (43, ">q"),
    "ProducerEpoch": (51, ">h"),
    "BaseSequence": (53, ">i"),
    "RecordCount": (57, ">i"),
}
#: The bytes before those that `Length` counts.
LOG_OVERHEAD = 12
TRANSACTIONAL, CONTROL = 0x10, 0x20


@dataclass
class Batch:
    """A batch to send. `header` replaces fields of its header, and `copies` repeats it."""

    #: The timestamp, key and value of each record.
    records: list
    compression: int = 0
    header: dict = field(default_factory=dict)
    copies: int = 1

    def encode(self, resolve):
        """Returns the bytes for one cluster; `resolve` returns that cluster's value of an alias."""
        builder = DefaultRecordBatchBuilder(2, self.compression, False, -1, -1, -1, batch_size=1 << 20)
        for offset, (timestamp, key, value) in enumerate(self.records):
            builder.append(offset, timestamp, key, value, [("header", key)] if offset == 1 else [])
        data = builder.build()

        def put(name, value):
            position, format = HEADER[name]
            struct.pack_into(format, data, position, value)

        for name, value in self.header.items():
            put(name, value | get(data, name) if name == "Attributes" else resolve(value))
        if "Crc" not in self.header:
            put("Crc", calc_crc32c(data[HEADER["Attributes"][0] :]))
        return bytes(data) * self.copies


def get(data, name):
    position, format = HEADER[name]
    return struct.unpack_from(format, data, position)[0]


def decode_batches(data):
    """Returns the whole batches of a fetch. Like a client, it ignores a last one that the size limit has cut off."""
    batches = []
    while len(data) >= LOG_OVERHEAD and len(data) >= (size := LOG_OVERHEAD + get(data, "Length")):
        batch = DefaultRecordBatch(data[:size])
        # The checksum covers the producer id, and the length depends on the compression library.
        header = {name: get(data, name) for name in HEADER if name not in ("Crc", "Length")}
        header["HasValidCrc"] = batch.validate_crc()
        records = [
            {"Offset": it.offset, "Timestamp": it.timestamp, "Key": it.key, "Value": it.value, "Headers": it.headers}
            for it in batch
        ]
        batches.append(header | {"Contents": records})
        data = data[size:]
    return batches
