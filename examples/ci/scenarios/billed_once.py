"""Reads a run's history, and fails unless the group billing has processed each acknowledged order exactly once."""

import json
import sys
from collections import Counter


def main() -> None:
    history = [json.loads(line) for line in sys.stdin]
    billed: Counter[str] = Counter(e["id"] for e in history if e["type"] == "process" and e["group"] == "billing")
    orders: list[str] = [e["id"] for e in history if e["type"] == "send" and e["result"] == "acknowledged"]
    for order in orders:
        if billed[order] != 1:
            sys.exit(f"an order was not billed exactly once: {order} was billed {billed[order]} times")


if __name__ == "__main__":
    main()
