"""Only consumes, and writes one row for each record: the value is the primary key. payments.py prints the rows.

With --no-key it duplicates rows: the insert is not idempotent.
"""

import os
import sqlite3
import sys

from clients import batches, subscribe

consumer = subscribe()
database = sqlite3.connect(os.environ["GREGOR_RUN_DIR"] + "/payments.db")
constraint = "" if "--no-key" in sys.argv else "primary key on conflict ignore"
database.execute(f"create table if not exists payments (id text {constraint})")

for records in batches(consumer):
    with database:
        database.executemany("insert into payments values (?)", [(record.value().decode(),) for record in records])
    consumer.commit(asynchronous=False)
