"""Finds the fields in which two normalized responses differ, and their reasons in `differences.toml`."""

import itertools
import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

from .codec import definition, schema, version_range
from .normalization import ORDERED, key_of

#: The field that tells whether a request got a response: `answered`, `open` (acks=0), `closed` or `silent`.
CONNECTION = "Connection"
ABSENT = "absent"


@dataclass(frozen=True)
class Difference:
    """One field with two values. `at` is its path with the key of each array element, as in `Topics[orders].Name`."""

    at: str
    kafka: str
    gregor: str

    @property
    def field(self):
        return re.sub(r"\[.*?\]", "", self.at)

    def __str__(self):
        return f"{self.at}: Kafka {self.kafka}, gregor {self.gregor}"


def text(value):
    """Returns a value as `differences.toml` matches it."""
    return "null" if value is None else str(value)


def compare(kafka, gregor, at=""):
    """Yields the differences of two values. If two structs have different outcomes, their other fields follow suit."""
    if kafka == gregor:
        return
    if isinstance(kafka, dict) and isinstance(gregor, dict):
        outcomes = [name for name in (CONNECTION, "ErrorCode") if kafka.get(name) != gregor.get(name)]
        for name in outcomes[:1] or kafka | gregor:
            yield from compare(kafka.get(name, ABSENT), gregor.get(name, ABSENT), f"{at}.{name}".lstrip("."))
    elif isinstance(kafka, list) and isinstance(gregor, list) and isinstance((kafka + gregor)[0], dict):
        kafka, gregor = (by_key(elements, at.rpartition(".")[2] in ORDERED) for elements in (kafka, gregor))
        for key in kafka | gregor:
            yield from compare(kafka.get(key, ABSENT), gregor.get(key, ABSENT), f"{at}[{key}]")
    else:
        yield Difference(at, text(kafka), text(gregor))


def by_key(elements, is_ordered):
    """Indexes the elements of an array by position, or by key. A key that is repeated gets a number."""
    if is_ordered:
        return dict(enumerate(elements))
    groups = itertools.groupby(elements, key_of)
    return {f"{key} #{count}" if count else key: it for key, group in groups for count, it in enumerate(group)}


@dataclass
class KnownDifference:
    """An entry of `differences.toml`, which describes the attributes."""

    api: str
    field: str
    kafka: str
    gregor: str
    reason: str
    at: str = ""
    request: str = ""
    response: str = ""
    then: str = "continue"
    matches: int = 0

    def __post_init__(self):
        defined = re.sub(r"\.Tag\d+$", "", self.field)
        assert self.field == CONNECTION or defined in response_fields(self.api), f"{self}: no such field"
        assert self.then in ("continue", "retry", "stop"), f"{self}: `then` must be continue, retry or stop"

    def explains(self, request, responses, difference):
        return (
            (request.api, difference.field) == (self.api, self.field)
            and re.fullmatch(self.kafka, difference.kafka, re.DOTALL)
            and re.fullmatch(self.gregor, difference.gregor, re.DOTALL)
            and re.search(self.at, difference.at)
            and re.search(self.request, str(request))
            and re.search(self.response, str(responses))
        )

    def __str__(self):
        return f"{self.api} {self.field} (Kafka {self.kafka}, gregor {self.gregor})"


def response_fields(api):
    """Returns the paths of the fields that an API's response has in any version."""

    def paths(fields, prefix):
        for field in fields:
            yield prefix + field.name
            if isinstance(field.type, list):
                yield from paths(field.type, f"{prefix}{field.name}.")

    versions = version_range(definition(f"{api}Response")["validVersions"])
    return {path for version in versions for path in paths(schema(f"{api}Response", version)[0].type, "")}


def load_known_differences():
    tables = tomllib.loads(Path(__file__).with_name("differences.toml").read_text())
    return [KnownDifference(api, **entry) for api, entries in tables.items() for entry in entries]
