"""Only produces: sends the lines of the file $GREGOR_INPUT, and resumes from a checkpoint after a crash.

With --checkpoint-first it loses lines: it writes the checkpoint before they are acknowledged.
"""

import os
import sys
from pathlib import Path

from clients import connect

BATCH = 4
producer = connect()
lines = Path(os.environ["GREGOR_INPUT"]).read_bytes().splitlines()
checkpoint = Path(os.environ["GREGOR_RUN_DIR"]) / "checkpoint"


def save(position):
    temporary = checkpoint.with_suffix(".new")
    temporary.write_text(str(position))
    temporary.replace(checkpoint)


for first in range(int(checkpoint.read_text()) if checkpoint.exists() else 0, len(lines), BATCH):
    for line in lines[first : first + BATCH]:
        producer.produce("out", line)
    if "--checkpoint-first" in sys.argv:
        save(first + BATCH)
        producer.flush()
    else:
        producer.flush()
        save(first + BATCH)
