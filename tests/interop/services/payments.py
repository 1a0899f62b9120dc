"""Prints one line for each row that database.py has written."""

import os
import sqlite3

database = sqlite3.connect(os.environ["GREGOR_RUN_DIR"] + "/payments.db")
for (payment,) in database.execute("select id from payments order by rowid"):
    print(payment)
