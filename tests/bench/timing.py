"""Measures the CPU time and the memory of a command, and prints tables. The scripts `simulator` and `commands` use it."""

import argparse
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

#: The bytes in a unit of `ru_maxrss`.
RSS_UNIT = 1 if sys.platform == "darwin" else 1024


@dataclass(frozen=True)
class Cost:
    """What a command has used, together with the processes that it has waited for."""

    cpu_seconds: float
    real_seconds: float
    #: Of the largest process. A process starts as a copy of this one, so the figure is never below that of Python.
    peak_megabytes: float


class CommandFailed(Exception):
    """A command did not do what the benchmark wants to measure."""


def measure(
    command: Sequence[str | Path],
    directory: Path,
    *,
    exit_code: int = 0,
    stdin: Path = Path(os.devnull),
    environment: Mapping[str, str] | None = None,
) -> Cost:
    """Runs a command in a directory, and leaves its standard output there, in the file `stdout`."""
    with stdin.open("rb") as source, (directory / "stdout").open("w+b") as output, tempfile.TemporaryFile() as errors:
        started_at = time.monotonic()
        process = subprocess.Popen(command, cwd=directory, stdin=source, stdout=output, stderr=errors, env=environment)
        try:
            _, status, usage = os.wait4(process.pid, 0)
        except KeyboardInterrupt:
            process.terminate()
            process.wait()
            raise
        real_seconds = time.monotonic() - started_at
        process.returncode = os.waitstatus_to_exitcode(status)

        if process.returncode != exit_code:
            output.seek(0)
            errors.seek(0)
            printed = (output.read(2000) + errors.read()[-2000:]).decode(errors="replace")
            raise CommandFailed(f"{shlex.join(map(str, command))} exited with {process.returncode}, not {exit_code}\n{printed}")
    return Cost(usage.ru_utime + usage.ru_stime, real_seconds, usage.ru_maxrss * RSS_UNIT / 1e6)


def total(costs: Sequence[Cost]) -> Cost:
    """Returns the cost of commands that have run one after another."""
    return Cost(
        sum(cost.cpu_seconds for cost in costs),
        sum(cost.real_seconds for cost in costs),
        max(cost.peak_megabytes for cost in costs),
    )


def program(name: str) -> Path:
    """Parses an argument that names a program."""
    found = shutil.which(name)
    if found is None:
        raise argparse.ArgumentTypeError(f"{name} is not a program")
    return Path(found).absolute()


def count(text: str) -> int:
    """Parses an argument that is a number of things."""
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError("write a number from 1")
    return int(text)


def print_row(cells: Iterable[str]) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def print_headings(labels: Sequence[str], figures: Sequence[str]) -> None:
    print_row([*labels, *figures])
    print_row(["---"] * len(labels) + ["--:"] * len(figures))
