"""The tutorial programs in python/notes run unmodified."""

import sys
from pathlib import Path

import pytest

from processes import run

NOTES = Path(__file__).parent / "python/notes"
#: Each program, and what its output must contain. Later programs depend on earlier ones.
STEPS = [
    ("create_topics", ["created orders", "created lines"]),
    ("create_topics", ["orders already exists"]),
    ("hello", ["sent"]),
    ("list_topics", ["'lines', 'orders'", "partition 2 is led by", "sees orders: True", "topic: [0, 1, 2]"]),
    ("producer", [
        "order 0 went to orders-1 at offset 0",
        "order 8 went to orders-1 at offset 4",
        "order 9 went to orders-0 at offset 2",
    ]),
    ("callbacks", ["delivered 10"]),
    ("consumer", [
        "orders-1 at 4: key=b'customer-0' value={'order': 8, 'price': 20.0}",
        "value={'order': 19}",
        "read 20 orders",
    ]),
    ("consumer", ["read 0 orders"]),
    ("latest", ["alert: now"]),
    ("pattern", ["subscribed to ['orders', 'orders-archive']", "'orders': 20", "'orders-archive': 1"]),
    ("seek", [
        "beginning: ['line 0', 'line 1', 'line 2', 'line 3', 'line 4']",
        "offset 3: ['line 3', 'line 4']",
        "after it: []",
        "ends at 5",
    ]),
    ("poll", [
        "2 from lines-0: ['line 0', 'line 1']",
        "2 from lines-0: ['line 2', 'line 3']",
        "1 from lines-0: ['line 4']",
    ]),
    ("commit", ["working on line 0", "committed 1"]),
    ("commit", ["working on line 1", "committed 2"]),
    ("commit_offsets", [
        "OffsetAndMetadata(offset=2, metadata='two are done'",
        "done 4",
        "committed 4",
        "resumes at 4",
    ]),
    ("times", ["an hour ago: 0", "in an hour: None"]),
    ("shared", ["shared: [1, 2] together [0, 1, 2]", "alone: [0, 1, 2]"]),
    ("groups", [
        "'by-hand', 'by-name'",
        "looked-at is Stable with ['reader']",
        "lines-0 is read up to 5",
        "empty: Empty",
        "deleted: True",
    ]),
]


@pytest.mark.notes
def test_notes(cluster, check):
    for step, (program, texts) in enumerate(STEPS, start=1):
        with check(f"step {step}: {program}.py"):
            output = run(sys.executable, NOTES / f"{program}.py", cluster.addresses[0], timeout=90)
            for text in texts:
                assert text in output
