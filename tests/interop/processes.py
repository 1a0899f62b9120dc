"""Runs programs and local clusters, and kills the processes that a test leaves behind."""

import contextlib
import shlex
import subprocess

import psutil
import pytest


def run(*command, timeout=120, **options):
    """Returns the standard output of a command. Fails the test, with all output, unless the command succeeds."""
    command = [str(word) for word in command]
    result = subprocess.run(command, capture_output=True, text=True, errors="replace", timeout=timeout, **options)
    if result.returncode != 0:
        pytest.fail(f"{shlex.join(command)} exited with {result.returncode}\n{result.stdout}{result.stderr}")
    return result.stdout


def kill_processes_of(work):
    """Kills the processes whose environment names the directory of a test, and waits until they are gone.

    Nodes and group members start sessions of their own and outlive their parents, so neither the process group nor the
    process tree contains them.
    """

    def is_ours(process):
        return any(value.startswith(str(work)) for value in (process.info["environ"] or {}).values())

    while found := [process for process in psutil.process_iter(["environ"]) if is_ours(process)]:
        for process in found:
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
        psutil.wait_procs(found, timeout=2)


class LocalCluster:
    """The three nodes that `gregor cluster` manages in a directory."""

    def __init__(self, gregor, directory, port):
        self.gregor = gregor
        self.directory = directory
        self.addresses = [f"localhost:{port + 1000 * index}" for index in range(3)]
        self.bootstrap = ",".join(self.addresses)

    def control(self, *arguments):
        """Runs a subcommand of `gregor cluster`, such as `control("kill", 2)`, and returns its output."""
        return run(self.gregor, "cluster", "--dir", self.directory, *arguments)

    def create_topic(self, name, partitions):
        """Creates a topic with a replica on every node."""
        run(self.gregor, "topic", "-b", self.bootstrap, "create", name, "-p", partitions, "-r", 3)
