"""The stored measurements, and the table that README.md makes of them."""

import json
from pathlib import Path

from .measuring import Measurement
from .procedures import RUNBOOKS

HERE = Path(__file__).resolve().parent
PAGE = HERE / "README.md"
TABLE_START = "<!-- tests/interop/runbooks generates the text from here to the next comment. -->\n"
TABLE_END = "<!-- The generated text ends here. -->\n"
COLUMNS = {
    "lost": "Lost",
    "returned": "Returned",
    "outage_s": "Outage (s)",
    "written_mb": "Written (MB)",
    "steps": "Steps",
}


def load(system):
    """Returns the measurements of `gregor` or `kafka`, by procedure."""
    stored = json.loads((HERE / f"{system}.json").read_text())
    return {name: Measurement(**values) for name, values in stored.items()}


def store(system, name, measurement):
    """Replaces one measurement, also in the table."""
    measurements = {**load(system), name: measurement}
    stored = {name: measurements[name]._asdict() for name in RUNBOOKS if name in measurements}
    (HERE / f"{system}.json").write_text(json.dumps(stored, indent=2) + "\n")
    PAGE.write_text(updated_page())


def updated_page():
    before, rest = PAGE.read_text().split(TABLE_START)
    _, after = rest.split(TABLE_END)
    return f"{before}{TABLE_START}\n{table()}\n{TABLE_END}{after}"


def table():
    gregor, kafka = load("gregor"), load("kafka")
    rows = [["Procedure", "Source", *COLUMNS.values()], ["---"] * (2 + len(COLUMNS))]
    for name, runbook in RUNBOOKS.items():
        row = [runbook.title, f"[{runbook.source}]({runbook.url})"]
        for column in COLUMNS:
            values = [getattr(system.get(name), column, None) for system in (gregor, kafka)]
            row.append(" / ".join("–" if value is None else str(value) for value in values))
        rows.append(row)
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)
