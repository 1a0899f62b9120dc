"""The fixtures of the interop tests. README.md describes how to run them."""

import contextlib
import fcntl
import functools
import os
import shutil
import signal
import socket
import sys
import tempfile
from pathlib import Path

import pytest

from processes import LocalCluster, kill_processes_of, run
from scripts import run_script

HERE = Path(__file__).resolve().parent
#: The programs that setup.sh needs to install the clients of each language.
TOOLCHAINS = {"java": ["java", "javac", "mvn"], "go": ["go"], "node": ["node", "npm"]}
#: Where to get the programs that Debian does not have.
PACKAGES = {"minio": "minio-server from conda-forge", "docker-compose": "it from conda-forge"}
#: `gregor cluster` gives each of three nodes 1,000 ports. The blocks end below Linux's ephemeral ports.
PORT_BLOCKS = [range(first, first + 3000) for first in range(10000, 31000, 3000)]


def pytest_configure():
    # By default these signals end Python without the teardown that stops the nodes.
    for number in signal.SIGTERM, signal.SIGHUP:
        if signal.getsignal(number) == signal.SIG_DFL:
            signal.signal(number, signal.default_int_handler)


def pytest_xdist_auto_num_workers():
    """`-n auto`: one worker more than there are cores, because tests often wait. Each needs a block of ports."""
    return min(len(os.sched_getaffinity(0)) + 1, len(PORT_BLOCKS))


@contextlib.contextmanager
def locked(downloads, name):
    """Excludes the other workers and pytest processes from the shared downloads and builds of this name."""
    with (downloads / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@pytest.fixture(scope="session")
def gregor():
    """The path of the binary under test: $GREGOR, or target/debug/gregor."""
    name = os.environ.get("GREGOR") or HERE.parents[1] / "target/debug/gregor"
    if not (path := shutil.which(name)):
        pytest.fail(f"{name} is missing: run `make build`, or set GREGOR", pytrace=False)
    return Path(path).absolute()


@pytest.fixture(scope="session")
def downloads():
    """The directory of the installed clients: $GREGOR_INTEROP, or tests/interop/target."""
    directory = Path(os.environ.get("GREGOR_INTEROP") or HERE / "target").resolve()
    directory.mkdir(parents=True, exist_ok=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GREGOR_INTEROP", str(directory))
        yield directory


@pytest.fixture(scope="session")
def require(downloads):
    """`require("kcat")` fails the test if the program is missing. For java, go and node, it also installs the clients."""

    @functools.cache
    def require(tool):
        for program in TOOLCHAINS.get(tool, [tool]):
            if not shutil.which(program):
                package = PACKAGES.get(program, "it")
                pytest.fail(f"{program} is not on the PATH: install {package}, or deselect this test", pytrace=False)
        if tool in TOOLCHAINS:
            with locked(downloads, tool):
                run("bash", HERE / "setup.sh", tool, timeout=1800)

    return require


@pytest.fixture
def exclusive(downloads):
    """`exclusive("rust")` holds that lock until the test ends. `require` takes the locks java, go and node."""
    with contextlib.ExitStack() as locks:
        yield lambda name: locks.enter_context(locked(downloads, name))


@pytest.fixture
def port():
    """A base port in a free block. A listener on the last port of the block reserves it against other pytest processes."""
    for *usable, guard in PORT_BLOCKS:
        with contextlib.ExitStack() as reservation:
            try:
                reservation.enter_context(socket.create_server(("127.0.0.1", guard)))
                for number in usable:
                    socket.create_server(("127.0.0.1", number)).close()
            except OSError:
                continue
            # A node also listens just below its base port.
            yield usable[92]
            return
    pytest.fail(f"each of these blocks has a port in use: {PORT_BLOCKS}", pytrace=False)


@pytest.fixture
def work(request, monkeypatch, port):
    """A directory that is kept only if the test fails. Every process that the test starts is killed afterwards.

    It depends on `port` so that the ports stay reserved until the processes are gone.
    """
    directory = Path(tempfile.mkdtemp(prefix="gregor-interop-")).resolve()
    print(f"logs and data: {directory}")
    monkeypatch.setenv("INTEROP_WORK", str(directory))
    failures = request.session.testsfailed
    yield directory
    kill_processes_of(directory)
    if request.session.testsfailed == failures:
        shutil.rmtree(directory)


@pytest.fixture
def cluster(gregor, work, port):
    """A running, empty `LocalCluster`."""
    cluster = LocalCluster(gregor, work / "cluster", port)
    cluster.control("start", "-n", 3, "--base-port", port)
    return cluster


@pytest.fixture
def check(subtests, record_property):
    """`with check(name):` reports a block as a subtest, also in the JUnit file. The test continues if the block fails."""

    @contextlib.contextmanager
    def check(name):
        outcome = "failed"
        with subtests.test(name):
            yield
            outcome = "passed"
        record_property(name, outcome)

    return check


@pytest.fixture
def script(gregor, work, port, require, check, monkeypatch):
    """`script(function, *arguments, needs=tools)` runs the checks of a shell function."""
    monkeypatch.setenv("GREGOR", str(gregor))
    monkeypatch.setenv("INTEROP_PYTHON", sys.executable)
    monkeypatch.setenv("INTEROP_PORT", str(port))

    def script(*arguments, needs=()):
        for tool in needs:
            require(tool)
        run_script(arguments, work / "script.log", check)

    return script
