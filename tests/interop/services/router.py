"""A filter with fan-out, for orders.jsonl: drops free orders, sends the others to `out`, and large ones to `audit` too.

With --forget-audit it loses audit records: it flushes only one of its two producers before it commits.
"""

import json
import sys

from clients import batches, connect, forward, subscribe

consumer, producer, auditor = subscribe(), connect(), connect()
for records in batches(consumer):
    for record in records:
        amount = json.loads(record.value())["amount"]
        if amount > 0:
            forward(producer, record)
        if amount >= 100:
            auditor.produce("audit", record.value(), record.key())
    producer.flush()
    if "--forget-audit" in sys.argv:
        auditor.poll(0)
    else:
        auditor.flush()
    consumer.commit(asynchronous=False)
