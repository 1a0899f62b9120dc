"""Measures the latency of well-behaved producers of the topic `orders`, at 5,000 records per second."""

import threading
import time

import wire

REQUESTS_PER_SECOND, RECORDS_PER_REQUEST, PRODUCERS = 500, 10, 4


def measure(producers, seconds):
    """Returns p50, p99 and the maximum in ms, measured from the scheduled send time to avoid coordinated omission."""
    frame, start, latencies = wire.produce("orders", wire.batch([bytes(100)] * RECORDS_PER_REQUEST)), time.monotonic(), []
    count = int(seconds * REQUESTS_PER_SECOND)

    def producer(first):
        for index in range(first, count, PRODUCERS):
            due = start + index / REQUESTS_PER_SECOND
            time.sleep(max(0, due - time.monotonic()))
            # After twice the planned duration, skip the request and record its delay so far as its latency.
            if time.monotonic() < start + 2 * seconds:
                assert wire.produce_error(producers[first].call(frame)) == 0
            latencies.append((time.monotonic() - due) * 1000)

    threads = [threading.Thread(target=producer, args=[first]) for first in range(PRODUCERS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(latencies) == count, "a producer failed"
    latencies.sort()
    return latencies[count // 2], latencies[count * 99 // 100], latencies[-1]
