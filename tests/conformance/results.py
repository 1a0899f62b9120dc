"""The results of earlier and current runs, and what expected.toml says that they should be."""

import json
import re
import threading
import tomllib
from dataclasses import asdict, dataclass
from fnmatch import fnmatchcase

# The kinds of entry in expected.toml, whose first lines explain them.
KINDS = ["bug", "difference", "wording", "feature", "version", "internals", "plug-in", "flaky"]


@dataclass(frozen=True)
class Result:
    test: str
    # Empty if the test passed.
    error: str
    # The number of gregor nodes that were ready during the test.
    nodes: int
    seconds: float
    # Whether the test had a new JVM, while no other test ran.
    alone: bool
    # What `gregor --version` printed.
    build: str


class Results:
    """The latest result of each test. A file has one on each line, so that an interrupted run can be resumed."""

    def __init__(self, path):
        self.path = path
        self.latest = {}
        self.lock = threading.Lock()
        for line in path.read_text().splitlines() if path.exists() else []:
            result = Result(**json.loads(line))
            self.latest[result.test] = result

    def add(self, result):
        with self.lock, self.path.open("a") as file:
            self.latest[result.test] = result
            print(json.dumps(asdict(result)), file=file)

    def of(self, test):
        return self.latest.get(test.name)


@dataclass(frozen=True)
class Expectation:
    """An entry of expected.toml."""

    kind: str
    reason: str
    tests: list
    # A regular expression for the error of each test. Without one, the tests are left out, unless they are flaky.
    error: str | None = None

    @property
    def leaves_out(self):
        return self.error is None and self.kind != "flaky"


def load_expectations(path, tests):
    """Returns the entry of each test that has one, by name. Exits if an entry is invalid, or matches no test."""
    names = [test.name for test in tests]
    expectations = {}
    for table in tomllib.loads(path.read_text()).get("entry", []):
        entry = Expectation(**table)
        if entry.kind not in KINDS:
            raise SystemExit(f"{path}: the kind '{entry.kind}' is not one of {', '.join(KINDS)}")

        for pattern in entry.tests:
            matches = [name for name in names if fnmatchcase(name, pattern)]
            if not matches:
                raise SystemExit(f"{path}: no test matches {pattern}")
            for name in matches:
                if expectations.setdefault(name, entry) is not entry:
                    raise SystemExit(f"{path}: {name} has two entries")
    return expectations


def surprise(result, expectation):
    """Returns how the result differs from the test's entry, or None. A test without an entry must pass."""
    if "gregor panicked" in result.error:
        return f"fails: {result.error}"
    if expectation is None:
        return f"fails: {result.error}" if result.error else None
    if expectation.kind == "flaky":
        return None
    if not result.error:
        return f"passes, but is listed as '{expectation.kind}'"
    if not re.search(expectation.error, result.error):
        return f"fails, but not with '{expectation.error}': {result.error}"
    return None
