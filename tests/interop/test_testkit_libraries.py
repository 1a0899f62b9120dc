"""The built Go, Node.js and Rust libraries keep their promises. The tests that they run are in testkit/LANGUAGE."""

import re
import shutil
import socket
import subprocess
from pathlib import Path

import gregor_testkit
import psutil
import pytest
from confluent_kafka import Producer

from test_testkit import GoExample, NodeExample, RustExample

pytestmark = pytest.mark.testkit
HERE = Path(__file__).resolve().parent
NODE_TOOLS = ["jest@30.5.2", "vitest@5.1.2", "typescript@7.1.2", "@types/node@26.6.13"]


def install(kind, gregor, work):
    """Returns a copy of an example, with the tests of its library added."""
    example = kind(gregor, work)
    shutil.copytree(HERE / "testkit" / kind.language, example.directory, dirs_exist_ok=True, copy_function=shutil.copy)
    example.environment |= {"TMPDIR": str(work), "http_proxy": "http://localhost:1", "no_proxy": ""}
    return example


def assert_fails_and_names_logs(output, message):
    assert re.search(message, output), output
    directory = re.search(r"the cluster's logs are in ([\w/.-]+)", output)
    assert directory and any(Path(directory[1]).iterdir()), output


def assert_kill_leaves_nothing(example, command):
    options = {"cwd": example.directory, "env": example.environment, "text": True}
    with subprocess.Popen(command, stdout=subprocess.PIPE, **options) as runner:
        holding = next(filter(None, (re.search(r"holding (\d+) (\S+)", line) for line in runner.stdout)))
        test, directory = psutil.Process(int(holding[1])), Path(holding[2])
        descendants = test.children(recursive=True)
        assert len(descendants) >= 4 and directory.exists()
        test.kill()
        runner.communicate(timeout=60)

    def running():
        # An orphan stays a zombie if the container's first process does not reap it.
        return [child for child in descendants if child.is_running() and child.status() != psutil.STATUS_ZOMBIE]

    for _ in range(60):
        if not psutil.wait_procs(running(), timeout=1)[1]:
            break
    assert running() == []
    assert not directory.exists()


def check_used_cluster(example, gregor, check, failing):
    """Attaches the library to a cluster in which another process has left requests, a fault and a dead node."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GREGOR", str(gregor))
        patch.delenv("GREGOR_HTTP", raising=False)
        cluster = gregor_testkit.start(1, racks=["a"], sasl="scram")
    with cluster, socket.socket(type=socket.SOCK_DGRAM) as lock:
        attached = ["env", *(f"{name}={value}" for name, value in cluster.environment.items())]
        with check("options that the cluster contradicts fail the test"):
            output = example.fail(*attached, *failing("demanding"))
            address = "--advertised-host gateway --advertised-port 9"
            assert f"pass `-n 2 --racks b --tls --sasl plain {address}` to `gregor test`" in output, output

        producer = Producer(cluster.client_config())
        producer.produce(cluster.topic("orders"), "first")
        assert producer.flush(30) == 0 and cluster.requests("Produce")
        del producer
        cluster.fault("DeleteRecords", action="close")
        cluster.kill(cluster.add_broker(rack="b"))
        lock.bind(("127.0.0.1", int(cluster.url.split(":")[-1]) + 1))
        output = ""
        with subprocess.Popen(
            ["timeout", "300", *attached, *failing("innocent")], cwd=example.directory, env=example.environment,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        ) as runner:
            for line in runner.stdout:
                output += line
                if "waiting for another test to release the cluster" in line:
                    lock.close()
        with check("a long wait for the cluster is explained"):
            assert lock.fileno() == -1, output
        with check("properties that have no effect cause a warning"):
            assert re.search("pass `--override[ =]num.partitions=7` to `gregor test`", output), output
        with check("a test sees no earlier requests"):
            assert "requests: 0" in output, output
        with check("a fault that predates a test is reported as such"):
            assert runner.returncode != 0
            assert re.search("a fault that predates this test never fired: .*DeleteRecords", output), output
        with check("a node that the test did not kill is started again"):
            assert [node.state for node in cluster.nodes()] == ["running", "running"]


def check_library(example, gregor, check, api, failing):
    """`api` is the command that calls every function, and `failing(name)` the command of a test that must fail."""
    with check("every function works"):
        example.run(*api)
    with check("a fault that never fired fails its test"):
        assert_fails_and_names_logs(example.fail(*failing("unfired")), "a fault never fired: .*Produce")
    with check("an error of the control API fails the test"):
        assert_fails_and_names_logs(example.fail(*failing("refused")), r"NO_SUCH_ERROR.*\(POST /v1/faults: 400\)")
    with check("a cluster that does not start says why"):
        output = example.fail(*failing("misconfigured"))
        assert re.search(r"did not start a cluster \(.*\): (.|\n)*num.partitions", output), output
    with check("a missing program is named"):
        output = example.fail("env", "GREGOR=/missing/gregor", *failing("unfired"))
        assert "cannot run /missing/gregor: set GREGOR" in output, output
    with check("under `gregor test` it starts no cluster"):
        example.run(gregor, "test", "-n", 3, "--", "env", "GREGOR=/missing/gregor", *example.command())
    with check("kill -9 of the test process leaves nothing"):
        assert_kill_leaves_nothing(example, failing("killed"))
    check_used_cluster(example, gregor, check, failing)


def test_go_library(gregor, work, downloads, check):
    example = install(GoExample, gregor, work)
    go_test = ["go", "test", "-count=1", "-v"]
    check_library(example, gregor, check, [*go_test, "./api"], lambda name: [*go_test, "-run", name, "./failing"])


def test_rust_library(gregor, work, exclusive, check):
    exclusive("rust")
    example = install(RustExample, gregor, work)
    cargo_test = ["cargo", "test", "--quiet", "--test"]
    check_library(
        example, gregor, check, [*cargo_test, "api"], lambda name: [*cargo_test, "failing", name, "--", "--nocapture"]
    )


def test_node_library(gregor, work, downloads, check):
    example = install(NodeExample, gregor, work)
    check_library(
        example, gregor, check, ["node", "api.test.js"],
        lambda name: ["node", f"--test-name-pattern={name}", "failing.test.js"],
    )

    example.add(*NODE_TOOLS)
    example.environment["NO_COLOR"] = "1"
    with check("Jest's test files share the cluster of their process"):
        shutil.copy(example.directory / "jest.test.cjs", example.directory / "second-jest.test.cjs")
        output = example.fail("npx", "jest", "--runInBand", "--testTimeout=60000", "--transform={}", "jest.test.cjs")
        assert "2 failed, 2 passed, 4 total" in output, output
        assert_fails_and_names_logs(output, "a fault never fired")
        first, second = re.findall("^cluster (.*)", output, re.MULTILINE)
        assert first == second
    with check("Vitest"):
        output = example.fail("npx", "vitest", "run", "--testTimeout=60000", "vitest.test.ts")
        assert "1 failed | 1 passed (2)" in output, output
        assert_fails_and_names_logs(output, "a fault never fired")
    with check("the TypeScript declarations"):
        options = ["--noEmit", "--strict", "--module", "nodenext", "--types", "node"]
        example.run("npx", "tsc", *options, "--allowJs", "--checkJs", "orders.test.js", "--noImplicitAny", "false")
        example.run("npx", "tsc", *options, "--skipLibCheck", "vitest.test.ts")
    with check("the package provides the command"):
        assert example.run("npx", "gregor", "--version").startswith("gregor")
