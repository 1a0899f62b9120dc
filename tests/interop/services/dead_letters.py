"""Calls a webhook for each record, and writes the record to the topic `dlq` if that fails.

With --unchecked, it commits the record even if the dead letter is refused.
"""

import os
import sys
from urllib.request import urlopen

from clients import connect, subscribe

consumer = subscribe()
producer = connect({"on_delivery": lambda error, record: None} if "--unchecked" in sys.argv else {})
while True:
    record = consumer.poll(0.1)
    if record is None or record.error():
        continue
    try:
        urlopen(os.environ["WEBHOOK_URL"], record.value(), timeout=10).close()
    except OSError:
        producer.produce("dlq", record.value())
        producer.flush()
    consumer.commit(record, asynchronous=False)
