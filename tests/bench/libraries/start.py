"""Starts a cluster with the test library for Python, and creates a topic."""

import gregor_testkit

with gregor_testkit.start() as cluster:
    cluster.topic("orders")
