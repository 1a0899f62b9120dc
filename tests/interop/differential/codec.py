"""Encodes requests and decodes responses as dictionaries, by Kafka's message definitions.

The codecs of the Python clients lack KIP-848, and tolerate bytes after the end of a response.
"""

import functools
import io
import json
import re
import struct
from dataclasses import dataclass
from pathlib import Path
from uuid import UUID

DEFINITIONS = Path(__file__).resolve().parents[3] / "base/protocol/messages"
NUMBERS = {"bool": ">?", "int8": ">b", "int16": ">h", "uint16": ">H", "int32": ">i", "int64": ">q", "float64": ">d"}
NO_UUID = UUID(int=0)
#: The error codes that kafka-python lacks, or knows by an earlier name.
ERROR_NAMES = {
    -1: "UNKNOWN_SERVER_ERROR",
    0: "NONE",
    6: "NOT_LEADER_OR_FOLLOWER",
    10: "MESSAGE_TOO_LARGE",
    17: "INVALID_TOPIC_EXCEPTION",
    39: "INVALID_REPLICA_ASSIGNMENT",
    128: "INVALID_REGULAR_EXPRESSION",
    129: "REBOOTSTRAP_REQUIRED",
    130: "STREAMS_INVALID_TOPOLOGY",
    136: "CONTROLLER_ID_NOT_REGISTERED",
}


def error_name(code):
    """Returns the name of an error code, or its number as text."""
    # `tools/gregor/tests/data/create` uses the rest of this module without any installed package.
    import kafka.errors

    error = kafka.errors.for_code(code)
    return ERROR_NAMES.get(code, str(code) if error.message == "UNKNOWN" else error.message)


def version_range(text):
    """Parses `none`, `3`, `3-5` or `3+`."""
    if text == "none":
        return range(0)
    first, _, last = text.replace("+", "-32767").partition("-")
    return range(int(first), int(last or first) + 1)


@functools.cache
def definition(message):
    """Returns the definition of a message such as `FetchRequest`."""
    return json.loads(re.sub(r"^\s*//.*$", "", (DEFINITIONS / f"{message}.json").read_text(), flags=re.MULTILINE))


@dataclass
class Field:
    """A field in one version of a message. `type` is a primitive's name or a struct's fields, without the array."""

    name: str
    type: "str | list[Field]"
    is_array: bool = False
    tag: int | None = None
    default: object = None


def default_of(spec, type, is_array):
    text = str(spec.get("default", ""))
    if text == "null":
        return None
    if is_array:
        return []
    if isinstance(type, list):
        return {field.name: field.default for field in type}
    if type == "bool":
        return text.lower() == "true"
    if type in NUMBERS:
        return int(text or "0", 0)
    return {"string": text, "uuid": NO_UUID, "bytes": b"", "records": None}[type]


@functools.cache
def schema(message, version):
    """Returns a message as a `Field`, and whether the version is flexible (KIP-482)."""
    root = definition(message)
    common = {spec["name"]: spec["fields"] for spec in root.get("commonStructs", [])}

    def field(spec):
        name, is_array = spec["type"].removeprefix("[]"), spec["type"].startswith("[]")
        type = fields(members) if (members := spec.get("fields") or common.get(name)) else name
        tag = int(spec["tag"]) if "tag" in spec else None
        return Field(spec["name"], type, is_array, tag, default_of(spec, type, is_array))

    def fields(specs):
        return [field(spec) for spec in specs if version in version_range(spec["versions"])]

    return Field(message, fields(root["fields"])), version in version_range(root["flexibleVersions"])


def restrict(field, value):
    """Returns a value without the fields that its version lacks, so that one request serves for every version."""
    if value is None or not isinstance(field.type, list):
        return value
    members = {member.name: member for member in field.type}

    def restrict_struct(struct):
        return {name: restrict(members[name], it) for name, it in struct.items() if name in members}

    return [restrict_struct(it) for it in value] if field.is_array else restrict_struct(value)


class Writer(io.BytesIO):
    """Writes values. A field that a struct omits gets its default."""

    def __init__(self, flexible):
        super().__init__()
        self.flexible = flexible

    def varint(self, number):
        while number > 0x7F:
            self.write(bytes([number & 0x7F | 0x80]))
            number >>= 7
        self.write(bytes([number]))

    def length(self, value, format):
        length = -1 if value is None else len(value)
        if self.flexible:
            self.varint(length + 1)
        else:
            self.write(struct.pack(format, length))

    def field(self, field, value):
        if field.is_array:
            self.length(value, ">i")
            for element in value or []:
                self.value(field.type, element)
            return
        if isinstance(field.type, list) and field.default is None:
            self.value("int8", -1 if value is None else 1)
            if value is None:
                return
        self.value(field.type, value)

    def value(self, type, value):
        if isinstance(type, list):
            for field in type:
                if field.tag is None:
                    self.field(field, value.get(field.name, field.default))
                else:
                    assert field.name not in value, f"cannot write the tagged field {field.name}"
            if self.flexible:
                self.varint(0)
        elif type in NUMBERS:
            self.write(struct.pack(NUMBERS[type], value))
        elif type == "uuid":
            self.write(value.bytes)
        else:
            data = value.encode() if isinstance(value, str) else value
            self.length(data, ">h" if type == "string" else ">i")
            self.write(data or b"")


class Reader(io.BytesIO):
    """Reads values. A tagged field that is absent gets its default."""

    def __init__(self, data, flexible):
        super().__init__(data)
        self.flexible = flexible

    def exactly(self, count):
        data = self.read(count)
        assert len(data) == count, "the response ends within a field"
        return data

    def number(self, format):
        return struct.unpack(format, self.exactly(struct.calcsize(format)))[0]

    def varint(self):
        byte = self.number("B")
        return byte if byte < 0x80 else byte & 0x7F | self.varint() << 7

    def length(self, format):
        return self.varint() - 1 if self.flexible else self.number(format)

    def field(self, field):
        if field.is_array:
            length = self.length(">i")
            return None if length < 0 else [self.value(field.type) for _ in range(length)]
        if isinstance(field.type, list) and field.default is None and self.number(">b") < 0:
            return None
        return self.value(field.type)

    def value(self, type):
        if isinstance(type, list):
            return self.struct(type)
        if type in NUMBERS:
            return self.number(NUMBERS[type])
        if type == "uuid":
            return UUID(bytes=self.exactly(16))
        length = self.length(">h" if type == "string" else ">i")
        if length < 0:
            return None
        return self.exactly(length).decode() if type == "string" else self.exactly(length)

    def struct(self, fields):
        values = {field.name: self.field(field) if field.tag is None else field.default for field in fields}
        for _ in range(self.varint() if self.flexible else 0):
            tag, data = self.varint(), self.exactly(self.varint())
            field = next((field for field in fields if field.tag == tag), None)
            values[field.name if field else f"Tag{tag}"] = Reader(data, True).field(field) if field else data
        return values


def encode_request(api, version, correlation_id, client_id, body):
    """Returns a request with its header, without the length of the frame."""
    message, flexible = schema(f"{api}Request", version)
    writer = Writer(flexible)
    writer.write(struct.pack(">hhih", definition(f"{api}Request")["apiKey"], version, correlation_id, len(client_id)))
    writer.write(client_id.encode())
    writer.value([], {})
    writer.value(message.type, body)
    return writer.getvalue()


def decode_response(api, version, frame):
    """Returns the correlation id and the body of a response."""
    message, flexible = schema(f"{api}Response", version)
    reader = Reader(frame, flexible)
    correlation_id = reader.number(">i")
    if api != "ApiVersions":
        reader.struct([])
    body = reader.struct(message.type)
    assert not reader.read(), f"{api} v{version}: bytes follow the response"
    return correlation_id, body
