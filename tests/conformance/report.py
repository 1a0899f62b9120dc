"""Writes the results into docs/interop.md and the README."""

import re
from collections import Counter

from results import surprise
from suite import AREAS, ROOT

START = "<!-- `make conformance ARGS=--publish` generates the text from here to the next comment. -->\n"
END = "<!-- End of the results. -->\n"
INCOMPLETE = """
**The run is not complete.** A test has no result if it has not run yet, or if it has failed once and waits for its repetition.
An entry of `expected.toml` for such a test is a prediction, and `make conformance` fails until the rest are explained.
"""

PASS = "Pass"
NO_RESULT = "No result"
LEFT_OUT = "Left out"
# The column of a test that has failed as its entry says, by the entry's kind.
FAILURES = {
    "bug": "Bug",
    "difference": "Differ",
    "wording": "Differ",
    "version": "Differ",
    "feature": "Lack a feature",
    "internals": "Need internals",
    "plug-in": "Need internals",
    "flaky": "Flaky",
}
COLUMNS = [PASS, *dict.fromkeys(FAILURES.values()), LEFT_OUT, NO_RESULT]


def column_of(result, expectation):
    """A flaky test never counts as a pass. An unexpected result is none until it has been repeated alone."""
    if expectation and expectation.leaves_out:
        return LEFT_OUT
    if result is None:
        return NO_RESULT
    if problem := surprise(result, expectation):
        if not result.alone:
            return NO_RESULT
        raise SystemExit(f"nothing was published, because {result.test} {problem}")
    return FAILURES[expectation.kind] if expectation else PASS


def table(counts_by_area):
    """Returns a table in Markdown, without the columns that have no test."""
    totals = sum(counts_by_area.values(), Counter())
    columns = [column for column in COLUMNS if totals[column]]
    rows = [["Area", "Tests", *columns], ["---", *["--:"] * (len(columns) + 1)]]
    for area, counts in [*counts_by_area.items(), ("**All**", totals)]:
        rows.append([area, f"{counts.total():,}", *(f"{counts[column]:,}" for column in columns)])
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def builds(tests, columns, results):
    """Returns a sentence if the run was resumed with another build."""
    counts = Counter(results.of(test).build for test in tests if columns[test] not in (LEFT_OUT, NO_RESULT))
    if len(counts) < 2:
        return ""
    parts = ", ".join(f"{count:,} of `{code_version(build)}`" for build, count in counts.most_common())
    return f"\nThe results are from several builds, by code version: {parts}.\n"


def code_version(build):
    return re.search(r"code version (\w+)", build)[1]


def replace(path, pattern, text):
    changed, count = re.subn(pattern, lambda _match: text, path.read_text(), flags=re.DOTALL)
    if count != 1:
        raise SystemExit(f"{path} must have exactly one match of {pattern}")
    path.write_text(changed)


def publish(tests, results, expectations):
    columns = {test: column_of(results.of(test), expectations.get(test.name)) for test in tests}
    counts_by_area = {area: Counter(columns[test] for test in tests if test.area == area) for area in AREAS.values()}

    text = f"\n{table(counts_by_area)}{builds(tests, columns, results)}{INCOMPLETE if NO_RESULT in columns.values() else ''}\n"
    replace(ROOT / "docs/interop.md", f"(?<={re.escape(START)}).*(?={re.escape(END)})", text)

    passed = Counter(columns.values())[PASS]
    replace(ROOT / "README.md", r"(?<=It passes )[\d,]+(?= of \[Apache Kafka's own)", f"{passed:,}")
