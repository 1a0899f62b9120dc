"""At least once: sends and flushes each record, and commits every 3 seconds.

    --ignore-reports   loses the records that a broker refuses. A missing ACL does not show this, because librdkafka
                       then fails the next send, and the service exits before its commit.
    --flush-timeout    waits only 10 s for a record, and so commits records that are still in its buffer.
"""

import sys
import time

from clients import connect, forward, subscribe

consumer, producer = subscribe([]), connect([])
commit_at = None
while True:
    record = consumer.poll(0.1)
    if record and not record.error():
        if "--ignore-reports" in sys.argv:
            producer.produce("out", record.value(), record.key(), on_delivery=lambda error, record: None)
        else:
            forward(producer, record)
        producer.flush(10 if "--flush-timeout" in sys.argv else -1)
        commit_at = commit_at or time.monotonic() + 3
    if commit_at and commit_at < time.monotonic():
        consumer.commit(asynchronous=False)
        commit_at = None
