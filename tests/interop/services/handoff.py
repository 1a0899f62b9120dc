"""At least once: a worker thread writes the output, and an offset is stored after its output is acknowledged.

With --auto-store it loses records: auto-commit covers the records that still wait for the worker.
"""

import os
import queue
import sys
import threading
import time

from clients import connect, forward, subscribe

auto_store = "--auto-store" in sys.argv
consumer = subscribe({"enable.auto.commit": True, "enable.auto.offset.store": auto_store})
producer = connect()
work, finished = queue.Queue(), queue.Queue()


def worker():
    while True:
        record = work.get()
        time.sleep(0.005)
        forward(producer, record)
        producer.flush()
        if not auto_store:
            finished.put(record)


threading.excepthook = lambda _: os._exit(1)
threading.Thread(target=worker, daemon=True).start()
while True:
    record = consumer.poll(0.2)
    if record is not None and not record.error():
        work.put(record)
    while not finished.empty():
        consumer.store_offsets(finished.get())
