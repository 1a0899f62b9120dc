"""A Kafka-compatible cluster for tests, with faults on demand."""

from ._cluster import Cluster, Fault, Node, Request, Selector, start
from ._process import GregorError, find_program

__all__ = ["Cluster", "Fault", "GregorError", "Node", "Request", "Selector", "find_program", "start"]
