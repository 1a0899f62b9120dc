"""The programs of docs/connect.md run as the page shows them, but with the suite's ports and versions of the clients."""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from processes import run

pytestmark = pytest.mark.clients
HERE = Path(__file__).resolve().parent
PAGE = HERE.parents[1] / "docs/connect.md"
#: The heading of each example, and the tool that it requires.
EXAMPLES = {"Python": "python3", "Java": "java", "Go": "go", "Node.js": "node", "kcat": "kcat"}
COMMIT_TIMEOUT_S = 120


def sections(page):
    """Returns the text below each heading of the second level."""
    return dict(section.split("\n", 1) for section in page.split("\n## ")[1:])


def code_blocks(section):
    return re.findall(r"^```\w+\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)


def install_client(tool, command, directory, downloads):
    """Runs the page's `command` if it names a version. Otherwise supplies the version that the suite has pinned."""
    if tool == "java":
        run("sh", "-c", command, cwd=directory, timeout=600)
    elif tool == "go":
        shutil.copy(HERE / "go/go.mod", directory)
        shutil.copy(HERE / "go/go.sum", directory)
    elif tool == "node":
        (directory / "node_modules").symlink_to(downloads / "node/node_modules")


def describe_group(cluster):
    """Returns both output streams, also while the group does not exist."""
    command = [cluster.gregor, "group", "describe", "billing", "--bootstrap", cluster.bootstrap]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60).stdout


def wait_for_commit(cluster, consumer):
    """Waits until the group has committed the offset after the first record of a partition."""
    deadline = time.monotonic() + COMMIT_TIMEOUT_S
    while not re.search(r"^billing +orders +\d +1 +1 +0 ", group := describe_group(cluster), re.MULTILINE):
        assert consumer.poll() is None, "the consumer has exited"
        assert time.monotonic() < deadline, group
        time.sleep(0.5)


def test_every_example_of_the_page_is_run():
    with_code = [heading for heading, section in sections(PAGE.read_text()).items() if code_blocks(section)]
    assert with_code == list(EXAMPLES)


@pytest.mark.parametrize("heading", EXAMPLES)
def test_consumer_prints_and_commits_the_record_of_the_producer(heading, cluster, work, downloads, require, monkeypatch):
    page = PAGE.read_text().replace("localhost:9092", cluster.addresses[0])
    *files, session = code_blocks(sections(page)[heading])
    install, produce, consume, shown_output = [line.removeprefix("$ ") for line in session.splitlines()]

    directory = work / "project"
    directory.mkdir()
    for text in files:
        # The first line is a comment with the name of the file.
        (directory / text.split()[1]).write_text(text)

    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    require(EXAMPLES[heading])
    install_client(EXAMPLES[heading], install, directory, downloads)
    cluster.create_topic("orders", partitions=3)

    run("sh", "-c", produce, cwd=directory, timeout=300)

    # A shell's background job ignores SIGINT, and so would the consumer of a pytest that runs as one.
    command = ["env", "--default-signal=INT", *shlex.split(consume)]
    consumer = subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True, start_new_session=True)
    wait_for_commit(cluster, consumer)

    # Ctrl-C signals the whole process group.
    os.killpg(consumer.pid, signal.SIGINT)
    output, _ = consumer.communicate(timeout=60)
    assert shown_output in output.splitlines()
    assert "has no active members" in describe_group(cluster)
