"""The libraries in testkit/ work as packages: each example runs outside the repository, with only the built package."""

import os
import re
import shutil
import signal
import subprocess
import sys
import textwrap
from dataclasses import dataclass
from pathlib import Path

import psutil
import pytest

from processes import run

pytestmark = pytest.mark.testkit
ROOT = Path(__file__).resolve().parents[2]
TESTKIT = ROOT / "testkit"
GUIDE = ROOT / "docs/testing-services.md"


@dataclass
class Bug:
    """An edit of an example's service, after which one of its tests must fail with the message of an assertion."""

    test: str
    file: str
    correct: str
    faulty: str
    message: str


class Example:
    """A copy of testkit/LANGUAGE/example. A subclass says how to install the package and to run the tests."""

    language: str
    #: The programs that must be on the PATH.
    tools: list[str] = []
    #: Whether the package contains gregor. If not, the example gets it in $GREGOR.
    contains_program = False
    bugs: list[Bug]

    def __init__(self, gregor, work, package=None):
        for tool in self.tools:
            if not shutil.which(tool):
                pytest.fail(f"{tool} is not on the PATH: install it, or deselect this test", pytrace=False)
        if not package:
            run(TESTKIT / "build", gregor, work / "packages", self.language, timeout=1800)
        #: The directory of the built package.
        self.package = package or work / "packages" / self.language
        self.directory = work / "example"
        self.work = work
        ignored = shutil.ignore_patterns("target", "node_modules", "__pycache__", ".*")
        shutil.copytree(TESTKIT / self.language / "example", self.directory, ignore=ignored)
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("GREGOR")}
        # A test that fails saves its logs there.
        self.environment["TMPDIR"] = str(work)
        if not self.contains_program:
            self.environment["GREGOR"] = str(gregor)
        self.install()

    def install(self):
        """Makes the package and the other dependencies available to the example."""
        raise NotImplementedError

    def command(self, test=None):
        """Returns the command that runs one test of the example, or all."""
        raise NotImplementedError

    def run(self, *command):
        """Runs a command in the example's directory. It must succeed."""
        return run(*command, cwd=self.directory, env=self.environment, timeout=1800)

    def fail(self, *command):
        """Runs a command in the example's directory, and returns all its output. It must fail."""
        result = subprocess.run(
            [str(word) for word in command], cwd=self.directory, env=self.environment, timeout=1800,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
        )
        assert result.returncode != 0, f"the command succeeded:\n{result.stdout}"
        return result.stdout


#: A change of an example's test, not of its service: no client sends this request.
NEVER_FIRED = '"Produce"', '"DeleteRecords"', "a fault never fired"


class PythonExample(Example):
    language = "python"
    contains_program = True
    bugs = [
        Bug("leader_dies", "shop.py", '"acks": "all", "enable.idempotence": True', '"acks": 1',
            "AssertionError: a confirmed order is lost"),
        Bug("response_is_lost", "shop.py", ', "enable.idempotence": True', "",
            "AssertionError: an order is stored twice"),
        Bug("member_is_expired", "shop.py", "self.charged.add(order)", "",
            "AssertionError: an order is charged twice"),
        Bug("transaction_fails", "shop.py",
            "self.producer.send_offsets_to_transaction(offsets, self.consumer.consumer_group_metadata(), 30)",
            "self.consumer.commit(offsets=offsets, asynchronous=False)",
            "AssertionError: an order is not shipped exactly once"),
        Bug("response_is_lost", "test_shop.py", *NEVER_FIRED),
    ]

    def install(self):
        run(sys.executable, "-m", "venv", "--without-pip", self.work / "venv")
        pip = [sys.executable, "-m", "pip", "--python", self.work / "venv/bin/python"]
        self.run(*pip, "install", "-r", "requirements.txt")
        # Where no wheel fits, pip would take the npm package for the source.
        self.run(*pip, "install", "--no-index", "--only-binary=:all:", "--find-links", self.package, "gregor-testkit")
        # An edit of the same length within the same second would not invalidate the cache.
        self.environment["PYTHONDONTWRITEBYTECODE"] = "1"

    def command(self, test=None):
        return [self.work / "venv/bin/pytest", "-k", test or ""]


class JavaExample(Example):
    language = "java"
    tools = ["mvn"]
    contains_program = True
    bugs = [
        Bug("orderSurvivesWhenLeaderDies", "src/main/resources/application.properties", "acks=all", "acks=1",
            "[a confirmed order is lost]"),
        Bug("orderIsStoredOnceWhenResponseIsLost", "src/main/resources/application.properties", "acks=all",
            "acks=all\nspring.kafka.producer.properties.enable.idempotence=false", "[an order is stored twice]"),
        Bug("orderIsChargedOnceWhenMemberIsExpired", "src/main/java/shop/Billing.java", "charged.add(order);", "",
            "an order is charged twice\n"),
        Bug("orderIsStoredOnceWhenResponseIsLost", "src/test/java/shop/ShopTest.java", *NEVER_FIRED),
    ]

    def install(self):
        # The package must not end up in the user's repository, nor its program in the user's cache.
        self.maven = ["mvn", "--quiet", "--batch-mode", f"-Dmaven.repo.local={os.environ['GREGOR_INTEROP']}/maven"]
        self.environment["XDG_CACHE_HOME"] = str(self.work / "cache")
        self.environment["JAVA_TOOL_OPTIONS"] = "-XX:+UseSerialGC -XX:TieredStopAtLevel=1"
        [jar] = self.package.glob("*.jar")
        self.run(*self.maven, "install:install-file", f"-Dfile={jar}", f"-DpomFile={jar.with_suffix('.pom')}")

    def command(self, test=None):
        return [*self.maven, "test", *([f"-Dtest=ShopTest#{test}"] if test else [])]


class GoExample(Example):
    language = "go"
    tools = ["go"]
    bugs = [
        Bug("CommitFails", "ledger.go", "l.credited[id] = true", "", "the balance is 200, want 100"),
    ]

    def install(self):
        self.run("go", "mod", "edit", "-replace", f"gregor/gregortest={self.package}/gregortest")
        self.run("go", "mod", "download")

    def command(self, test=None):
        return ["go", "test", "-count=1", "-run", test or "", "."]


class NodeExample(Example):
    language = "node"
    tools = ["node", "npm"]
    contains_program = True
    bugs = [
        Bug("response is lost", "orders.js", "idempotent: true,", "", "the order was written 2 times"),
    ]

    def install(self):
        self.add(*self.package.glob("*.tgz"))

    def add(self, *packages):
        self.run("npm", "install", "--no-audit", "--no-fund", "--prefer-offline", "--save-dev", *packages)

    def command(self, test=None):
        return ["node", "--test", f"--test-name-pattern={test}", "orders.test.js"] if test else ["npm", "test"]


class RustExample(Example):
    language = "rust"
    tools = ["cargo"]
    bugs = [
        Bug("replicas_are_missing", "src/lib.rs", "if result.is_ok() {", "{", "the topic must have every event"),
    ]

    def install(self):
        self.run("tar", "xf", *self.package.glob("*.crate"), "-C", self.work)
        [library] = self.work.glob("gregor-testkit-*")
        manifest = self.directory / "Cargo.toml"
        manifest.write_text(manifest.read_text().replace('path = ".."', f'path = "{library}"'))
        # The dependencies are compiled once. Cargo compares times, so the copied files must be newer than its cache.
        self.environment["CARGO_TARGET_DIR"] = f"{os.environ['GREGOR_INTEROP']}/rust"
        self.environment["CARGO_PROFILE_DEV_DEBUG"] = "false"
        for file in self.directory.rglob("*.rs"):
            file.touch()

    def command(self, test=None):
        return ["cargo", "test", "--quiet", "--test", "relay", test or ""]


EXAMPLES = [PythonExample, JavaExample, GoExample, NodeExample, RustExample]


@pytest.mark.parametrize("kind", EXAMPLES, ids=lambda kind: kind.language)
def test_example_passes_and_detects_each_bug(kind, gregor, work, exclusive, check):
    # Maven's repository and Cargo's target directory are shared, and are not safe for two builds at once.
    if kind in (JavaExample, RustExample):
        exclusive(kind.language)
    example = kind(gregor, work)
    with check("the correct service passes"):
        example.run(*example.command())
    for bug in example.bugs:
        with check(f"{bug.test} fails with: {bug.message.strip()}"):
            file = example.directory / bug.file
            source = file.read_text()
            assert source.count(bug.correct) == 1
            file.write_text(source.replace(bug.correct, bug.faulty))
            try:
                output = example.fail(*example.command(bug.test))
            finally:
                file.write_text(source)
            assert bug.message in output, output


def test_java_library_passes_its_own_tests(gregor, work, exclusive):
    exclusive("java")
    shutil.copytree(TESTKIT / "java", work / "java", ignore=shutil.ignore_patterns("example", "target"))
    run("mvn", "--quiet", "--batch-mode", "test", cwd=work / "java", env=library_environment(gregor), timeout=1800)


def library_environment(gregor, **variables):
    """Returns an environment with the Python library's source, and with a proxy that the libraries must ignore."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("GREGOR")}
    library = {"GREGOR": str(gregor), "PYTHONPATH": str(TESTKIT / "python/src")}
    return inherited | library | {"http_proxy": "http://localhost:1", "no_proxy": ""} | variables


@pytest.fixture
def start_pytest(gregor, work):
    """`start_pytest(source)` runs tests with the plugin, in a process whose stdin and stdout are pipes."""

    def start(source, *options, wrapper=(), **variables):
        file = work / f"test_{len(list(work.glob('test_*')))}.py"
        file.write_text(textwrap.dedent(source))
        return subprocess.Popen(
            [*wrapper, sys.executable, "-m", "pytest", "-p", "gregor_testkit.pytest_plugin", "-qs", *options, file],
            cwd=work, env=library_environment(gregor, TMPDIR=str(work), **variables), text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )

    return start


def read_until(process, prefix):
    """Returns the rest of the next line of a process that starts with `prefix`."""
    lines = []
    for line in process.stdout:
        if line.startswith(prefix):
            return line.removeprefix(prefix).strip()
        lines.append(line)
    pytest.fail(f"the process ended without printing {prefix}\n{''.join(lines)}")


def finish(process, summary):
    """Closes the stdin of pytest, checks its last line, and returns its output."""
    output, _ = process.communicate(timeout=300)
    assert re.search(rf"^{summary} in ", output, re.MULTILINE), output
    return output


def test_runs_side_by_side_do_not_disturb_each_other(start_pytest):
    broken = start_pytest("""
        import sys

        def test(gregor):
            fault = gregor.fault("Produce", error="INVALID_RECORD", times=-1)
            gregor.kill("1,2")
            print("broken", flush=True)
            sys.stdin.read()
            assert [node.state for node in gregor.nodes()] == ["down", "down", "running"]
            assert gregor.requests("Produce") == [] and fault.remove() == 0
    """)
    healthy = start_pytest("""
        import sys
        from confluent_kafka import Producer

        def test(gregor):
            sys.stdin.read()
            errors = []
            producer = Producer(gregor.client_config())
            producer.produce(gregor.topic("orders"), "first", on_delivery=lambda error, _: errors.append(error))
            producer.flush(30)
            assert errors == [None]
            assert {node.state for node in gregor.nodes()} == {"running"}
            gregor.reset()
    """)
    read_until(broken, "broken")
    finish(healthy, "1 passed")
    finish(broken, "1 passed")


def test_killed_test_process_leaves_no_node_and_no_data(start_pytest):
    process = start_pytest("""
        import os, sys

        def test(gregor):
            gregor.pause(1)
            gregor.restart(2)
            if (child := os.fork()) == 0:
                sys.stdin.read()
                os._exit(0)
            print("child", child, flush=True)
            print("directory", gregor.directory, flush=True)
            sys.stdin.read()
    """)
    forked = psutil.Process(int(read_until(process, "child")))
    directory = Path(read_until(process, "directory"))
    descendants = [child for child in psutil.Process(process.pid).children(recursive=True) if child != forked]
    assert len(descendants) >= 4 and directory.exists()
    process.kill()
    process.wait()

    def running():
        # An orphan stays a zombie if the container's first process does not reap it.
        living = [other for other in psutil.process_iter(["status"]) if other.info["status"] != psutil.STATUS_ZOMBIE]
        return [child for child in descendants if child in living]

    for _ in range(60):
        if not psutil.wait_procs(descendants, timeout=1)[1] or not running():
            break
    assert running() == []
    assert not directory.exists()
    assert forked.status() != psutil.STATUS_ZOMBIE
    process.stdin.close()


def test_failed_test_names_logs_and_leaves_healthy_cluster(start_pytest):
    process = start_pytest("""
        def test_fails(gregor):
            gregor.kill(1)
            gregor.fault("Produce", action="drop")
            assert False

        def test_resets_fault_that_never_fired(gregor):
            gregor.fault("Fetch", action="close")
            gregor.reset()

        def test_finds_healthy_cluster(gregor):
            assert {node.state for node in gregor.nodes()} == {"running"}
    """)
    output = finish(process, "2 failed, 1 passed")
    assert re.search("a fault never fired: .*Fetch", output)
    directories = re.findall("^gregor's logs are in (.*)", output, re.MULTILINE)
    assert len(directories) == 2 and all(any(Path(directory).iterdir()) for directory in directories)


def test_nothing_carries_over_to_next_test(start_pytest):
    process = start_pytest("""
        import multiprocessing, signal
        import gregor_testkit, pytest
        from confluent_kafka import Producer

        @pytest.fixture(scope="session")
        def gregor_cluster():
            with gregor_testkit.start(nodes=1) as cluster:
                cluster.fault("DeleteRecords", action="close")
                yield cluster

        def test_innocent(gregor):
            pass

        def test_leaves_requests_a_child_and_a_dead_node(gregor):
            producer = Producer(gregor.client_config() | {"transactional.id": "import"})
            producer.init_transactions(30)
            assert gregor.requests(transactional_id="import")[0].transactional_id == "import"
            assert gregor.requests(transactional_id="other") == []
            del producer
            multiprocessing.get_context("fork").Process(target=signal.pause, daemon=True).start()
            gregor_testkit.Cluster(gregor.url).kill(1)

        def test_next(gregor):
            assert gregor.requests("InitProducerId") == [] and gregor.nodes()[0].state == "running"
            with pytest.raises(gregor_testkit.GregorError, match="already holds the cluster"), gregor.test():
                pass
    """)
    output = finish(process, "1 failed, 2 passed")
    assert re.search("a fault that predates this test never fired: .*DeleteRecords", output)


def test_wait_for_cluster_is_explained_despite_capture(start_pytest):
    process = start_pytest("""
        import signal, socket
        import gregor_testkit, pytest

        @pytest.fixture(scope="session")
        def gregor_cluster():
            gregor_testkit._cluster._NOTICE_DELAY = 0
            with gregor_testkit.start(nodes=1) as cluster, socket.socket(type=socket.SOCK_DGRAM) as lock:
                lock.bind(("127.0.0.1", int(cluster.url.split(":")[-1]) + 1))
                signal.signal(signal.SIGUSR1, lambda *_: lock.close())
                signal.alarm(120)
                yield cluster

        def test(gregor):
            pass
    """, "--capture=fd")
    read_until(process, "gregor: waiting for another test to release the cluster")
    process.send_signal(signal.SIGUSR1)
    finish(process, "1 passed")


def test_options_are_checked_under_gregor_test(start_pytest, gregor):
    source = """
        import gregor_testkit, pytest

        def test(gregor):
            gregor.add_broker(rack="b")
            with pytest.warns(match="pass `--override num.partitions=7` to `gregor test`"):
                gregor_testkit.start(1, racks=["a"], sasl="scram", properties={"num.partitions": 7})
            with pytest.raises(gregor_testkit.GregorError, match="pass `-n 2 --racks b --tls --sasl plain` to"):
                gregor_testkit.start(2, racks=["b"], tls=True, sasl="plain")
            with pytest.raises(gregor_testkit.GregorError, match="`--advertised-host gateway --advertised-port 9`"):
                gregor_testkit.start(advertised_host="gateway", advertised_port=9)
    """
    wrapper = [gregor, "test", "-n", "1", "--racks", "a", "--sasl", "scram", "--"]
    finish(start_pytest(source, wrapper=wrapper), "1 passed")


def test_cluster_that_stays_silent_times_out(start_pytest, work):
    program = work / "silent"
    program.write_text("#!/bin/sh\nexec cat\n")
    program.chmod(0o755)
    source = """
        import gregor_testkit
        gregor_testkit._process.PROCESS_TIMEOUT = 0.1

        def test(gregor):
            pass
    """
    assert "was not ready after 0.1 s" in finish(start_pytest(source, GREGOR=str(program)), "1 error")


def test_processes_under_gregor_test_share_its_secure_cluster_in_turn(start_pytest, gregor):
    source = """
        import pytest
        from confluent_kafka import Producer

        @pytest.mark.parametrize("number", range(8))
        def test(gregor, number):
            assert len(gregor.nodes()) == 1
            fault = gregor.fault("Produce", action="delay", ms=200, times=-1)
            producer = Producer(gregor.client_config())
            producer.produce(gregor.topic("orders"), "first")
            assert producer.flush(30) == 0 and fault.fired() == 1
    """
    wrapper = [gregor, "test", "-n", "1", "--tls", "--sasl", "scram", "--"]
    finish(start_pytest(source, "-n", "2", wrapper=wrapper), "8 passed")


@pytest.mark.parametrize("program, message", [
    ("", "gregor was not found: set GREGOR to its path"),
    ("/missing/gregor", "GREGOR is /missing/gregor, which is not an executable file"),
])
def test_missing_program_is_named(start_pytest, program, message):
    process = start_pytest("def test(gregor): pass", GREGOR=program, PATH="")
    assert message in finish(process, "1 error")


def snippets(document, *languages):
    """Returns the code blocks of a Markdown file that are in one of these languages."""
    blocks = re.findall(r"^```(\w*)\n(.*?)^```$", document.read_text(), re.MULTILINE | re.DOTALL)
    return [text for language, text in blocks if language in languages]


@pytest.mark.parametrize(
    "document", [GUIDE, TESTKIT / "python/README.md", TESTKIT / "java/README.md"], ids=["guide", "python", "java"]
)
def test_snippets_are_parts_of_examples(document):
    files = [file for pattern in ["*.py", "*.java", "pom.xml"] for file in TESTKIT.glob(f"*/example/**/{pattern}")]
    sources = [file.read_text() for file in files]
    found = snippets(document, "python", "java", "xml")
    # Only the new side of a change is in an example.
    found += [re.sub(r"^(-.*\n|[+ ])", "", diff, flags=re.MULTILINE) for diff in snippets(document, "diff")]
    assert found
    for snippet in found:
        indented = [textwrap.indent(snippet, " " * depth) for depth in (0, 4, 8)]
        assert any(text in source for text in indented for source in sources), snippet


def test_guide_commands_print_what_guide_shows(gregor, work):
    """The `sh` blocks run in the Python example, and the `console` blocks in one shell under `gregor test`."""
    example = PythonExample(gregor, work)
    example.environment["PATH"] = f"{work}/venv/bin:{os.environ['PATH']}"
    for script in snippets(GUIDE, "sh"):
        # The example has no container.
        if "docker compose" not in script:
            example.run("bash", "-ec", script)
    lines = "".join(snippets(GUIDE, "console")).splitlines()
    script = "\n".join(line.removeprefix("$ ") for line in lines if line.startswith("$ "))
    printed = example.run("gregor", "test", "-n", 3, "--", "bash", "-eo", "pipefail", "-c", script)
    assert printed.splitlines() == [line for line in lines if not line.startswith("$ ")]
