"""`gregor sim service` finds the mistakes that are planted in services/, and does not accuse their correct twins.

`make interop` runs each mistake under the fault that exposes it. `make interop-searches` runs the whole searches.
"""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
import tomllib
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

import psutil
import pytest

from processes import run

pytestmark = pytest.mark.services
ROOT = Path(__file__).resolve().parents[2]
SERVICES = ROOT / "tests/interop/services"
EXAMPLE = ROOT / "examples/service"

FAILED, UNUSABLE, INCONCLUSIVE = 1, 2, 7
TOPICS = ["--input-topic", "in", "--output-topic", "out"]
EXACTLY_ONCE = [*TOPICS, "--delivers", "exactly-once"]
TWO_INSTANCES = ["--instances", "2"]
JAVA = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]


def python(name, *arguments):
    return [sys.executable, str(SERVICES / f"{name}.py"), *map(str, arguments)]


PAYMENTS = shlex.join(python("payments"))
ROWS = ["--input-topic", "in", "--effects", PAYMENTS, "--delivers", "exactly-once"]
ROW_COUNT = ["--input-topic", "in", "--check", f'test "$(wc -l)" -eq "$({PAYMENTS} | wc -l)"']
SAMPLES = ["--samples", SERVICES / "orders.jsonl", "--id-field", "order", "--key-field", "customer"]
FAN_OUT = [*TOPICS, "--output-topic", "audit", "--filters", *SAMPLES]
#: The id is a number, so only a decoded output shows it.
AVRO = [*TOPICS, "--value-schema", SERVICES / "order.avsc", "--value", '{"order": {number}, "item": "lamp"}']


@dataclass
class Case:
    """A correct service, the arguments that plant a mistake in it, and what the search must say about the mistake."""

    options: list
    command: list[str]
    mistake: str
    failure: str
    #: A part of the explanation.
    cause: str
    #: The fault of the search that exposes the mistake.
    fault: str
    #: The language whose clients must be installed.
    needs: str | None = None

    def faulty_command(self):
        return [*self.command, *self.mistake.split()]


RELAY = python("relay")
JAVA_RELAY = [*JAVA, "TransactionalRelay"]
STREAMS = [*JAVA, "StreamsRelay", "exactly_once_v2"]
KIP_1071 = [*JAVA, "-Dgroup.protocol=streams", "StreamsRelay", "exactly_once_v2"]
KIP_848 = ["-C", "group.protocol=consumer"]
NO_IDEMPOTENCE = "-P enable.idempotence=false"
COMMITS_FIRST = "before its output was stored"
HOLD = "hold Produce 1 and kill when exposed"
BEFORE_COMMIT = "kill before OffsetCommit 2"
AFTER_TRANSACTION = "kill after EndTxn 2"
REBALANCE = "restart an instance while another is busy after Fetch 2"
CASES = {
    "commit_first": Case(TOPICS, RELAY, "--commit-first", "lost", COMMITS_FIRST, HOLD),
    "handoff": Case(TOPICS, python("handoff"), "--auto-store", "lost", COMMITS_FIRST, HOLD),
    "unchecked": Case(
        TOPICS, python("unchecked"), "--ignore-reports", "lost", "went on without it", "INVALID_RECORD for Produce 2"
    ),
    "flush_timeout": Case(TOPICS, python("unchecked"), "--flush-timeout", "lost", COMMITS_FIRST, HOLD),
    "retry": Case(
        [*TOPICS, "--no-retry-duplicates"], RELAY, NO_IDEMPOTENCE, "duplicated", "not idempotent", "lose the response to Produce 2"
    ),
    "retry_order": Case(
        [*TOPICS, "--ordered"],
        [*RELAY, "-P", "batch.num.messages=1"],
        NO_IDEMPOTENCE,
        "reordered",
        "overtook",
        "NOT_LEADER_OR_FOLLOWER for Produce 1",
    ),
    "txn_offsets": Case(EXACTLY_ONCE, python("txn_offsets"), "--commit-outside", "duplicated", "transaction", AFTER_TRANSACTION),
    "database": Case(ROWS, python("database"), "--no-key", "duplicated", "the effect took place", BEFORE_COMMIT),
    "database_check": Case(ROW_COUNT, python("database"), "--no-key", "check", "delivered again", BEFORE_COMMIT),
    "java_offset": Case(EXACTLY_ONCE, JAVA_RELAY, "--last-offset", "duplicated", "offset", AFTER_TRANSACTION, "java"),
    "java_isolation": Case(
        EXACTLY_ONCE,
        JAVA_RELAY,
        "--default-isolation",
        "aborted_read",
        "read_uncommitted",
        "abort an input transaction after Fetch 2",
        "java",
    ),
    "java_streams": Case(EXACTLY_ONCE, STREAMS, "at_least_once", "duplicated", "Without transactions", "kill after Produce 2", "java"),
    "kip_1071": Case(EXACTLY_ONCE, KIP_1071, "at_least_once", "duplicated", "Without transactions", "kill after Produce 2", "java"),
    "go": Case(TOPICS, ["relay"], "--read-message", "lost", COMMITS_FIRST, HOLD, "go"),
    "node": Case(TOPICS, ["node", str(SERVICES / "relay.js")], "--no-await", "lost", COMMITS_FIRST, HOLD, "node"),
    "revocation": Case(TOPICS + TWO_INSTANCES, python("revocation"), "--cancel", "lost", "rebalance", REBALANCE),
    "revocation_848": Case(TOPICS + TWO_INSTANCES, python("revocation", "--kip-848"), "--cancel", "lost", "rebalance", REBALANCE),
    "zombie": Case(
        EXACTLY_ONCE + TWO_INSTANCES, python("zombie"), "--no-generation", "duplicated", "generation", "pause an instance before Produce 2"
    ),
    "acks_1": Case(TOPICS, RELAY, NO_IDEMPOTENCE + " -P acks=1", "lost", "written with acks=1", "leader: isolate before Produce 2"),
    "latest": Case(TOPICS, RELAY, "-C auto.offset.reset=latest", "lost", "started again at its end", "kill before the first commit"),
    "kip_848": Case(TOPICS, RELAY + KIP_848, "--commit-first", "lost", COMMITS_FIRST, HOLD),
    "fan_out": Case(FAN_OUT, python("router"), "--forget-audit", "lost", COMMITS_FIRST, "hold Produce to audit and kill when exposed"),
    "avro": Case(AVRO, python("avro_billing"), "--commit-first", "lost", COMMITS_FIRST, HOLD),
    "share": Case(TOPICS, python("share_worker"), "--accept-first", "lost", COMMITS_FIRST, HOLD),
    "only_produces": Case(["--output-topic", "out"], python("importer"), "--checkpoint-first", "lost", "as sent", "kill before Produce 2"),
}
#: The cases whose correct service and options are those of another case.
SHARED_TWINS = {"flush_timeout", "java_isolation", "acks_1", "latest"}


class Simulator:
    """Runs `gregor sim` in the directory of a test."""

    def __init__(self, gregor, directory):
        self.gregor = gregor
        self.directory = directory

    def start(self, *arguments):
        command = [str(word) for word in (self.gregor, "sim", *arguments)]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        return subprocess.Popen(command, cwd=self.directory, text=True, start_new_session=True, **pipes)

    def run(self, *arguments, exits=(0,)):
        """Returns the standard output and standard error of a command that must end with one of these codes."""
        process = self.start(*arguments)
        stdout, stderr = process.communicate(timeout=1800)
        print(stderr)
        assert process.returncode in exits, stdout[-4000:]
        return stdout, stderr

    def search(self, options, command, exits=(0,)):
        """Returns the JSON document of a search."""
        stdout, _ = self.run("service", "-o", "json", *options, "--", *command, exits=exits)
        return json.loads(stdout)

    def repeat(self, file, exits):
        """Returns how many of ten runs of a scenario fail."""
        stdout, _ = self.run("run", file, "--repeat", 10, exits=exits)
        return int(re.search(r"failed (\d+) of 10", stdout)[1])

    def assert_replays(self, folder):
        stdout, _ = self.run("replay", folder, exits=(0, FAILED))
        assert stdout.rstrip().endswith("the same as the recorded run"), stdout


@pytest.fixture
def sim(gregor, work, downloads, monkeypatch):
    """A `Simulator` whose services find their clients."""
    monkeypatch.setenv("CLASSPATH", f"{downloads}/java:{downloads}/kafka/*")
    monkeypatch.setenv("NODE_PATH", f"{downloads}/node/node_modules")
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}:{downloads}/go", prepend=":")
    return Simulator(gregor, work)


@pytest.fixture
def case(request, require):
    case = CASES[request.param]
    if case.needs:
        require(case.needs)
    return case


def failures_except_stalls(document):
    """librdkafka's transactional producer can hang after a lost response, with Apache Kafka too."""
    return [failure for failure in document["failures"] if failure["name"] != "stalled"]


def problems_except_stalls(document):
    """Such a hang leaves pending input or is a stall, and need not repeat."""
    hang = r"ended with pending input|failed \(it (made no progress|did not come to rest)"
    return [problem for problem in document["problems"] if not re.search(hang, problem)]


def explanation_of(document, failure):
    [result] = [result for result in document["results"] if result["variant"] == failure["variant"]]
    return json.dumps(result["service"]["explanation"])


@pytest.mark.parametrize("case", CASES, indirect=True)
def test_mistake_shows_under_its_fault(sim, case):
    options = [*case.options, "--settles-within", "3s", "--only", case.fault]
    document = sim.search(options, case.faulty_command(), exits=(FAILED,))
    [failure] = document["failures"]
    assert failure["name"] == case.failure and case.cause in explanation_of(document, failure)
    sim.assert_replays(failure["folder"])


def test_accepted_finding_is_named_and_does_not_fail_the_search(sim):
    command = [*TOPICS, "--settles-within", "3s", "--only", HOLD, "--", *python("relay", "--commit-first")]
    stdout, _ = sim.run("service", *command, exits=(FAILED,))
    finding = re.search(r"--accept (lost=\w+)", stdout)[1]

    stdout, _ = sim.run("service", "--accept", finding, "A known risk", *command, exits=(INCONCLUSIVE,))
    text = " ".join(stdout.split())
    assert f"Accepted {finding}" in text and "A known risk" in text and "with 1 accepted finding" in text


@pytest.mark.full_search
@pytest.mark.parametrize("case", CASES, indirect=True)
def test_mistake_is_found_explained_shrunk_and_repeated(sim, case, record_property):
    document = sim.search([*case.options, "--settles-within", "3s"], case.faulty_command(), exits=(FAILED,))
    failure = failures_except_stalls(document)[0]
    number = int(re.match(r"run (\d+)", failure["variant"])[1])
    record_property("found in run", number)
    assert failure["name"] == case.failure and number <= 50
    assert case.cause in explanation_of(document, failure)
    sim.assert_replays(failure["folder"])

    sim.run("shrink", failure["folder"])
    steps = tomllib.loads((sim.directory / "shrunk.toml").read_text())["timeline"]
    record_property("steps", len(steps))
    assert len(steps) <= 2

    failed = sim.repeat("shrunk.toml", exits=(FAILED,))
    record_property("failed of 10", failed)
    assert failed >= 9


@pytest.mark.full_search
@pytest.mark.parametrize("case", [name for name in CASES if name not in SHARED_TWINS], indirect=True)
def test_correct_twin_is_not_accused(sim, case, record_property):
    may_stall = any(word.endswith(("txn_offsets.py", "zombie.py")) for word in case.command)
    document = sim.search(case.options, case.command, exits=(0, FAILED, INCONCLUSIVE) if may_stall else (0,))
    record_property("covered", document["covered"])
    assert problems_except_stalls(document) == []
    assert failures_except_stalls(document) == []
    assert sum(document["faults_injected"].values()) >= 10


@pytest.mark.full_search
@pytest.mark.parametrize("case", ["revocation", "zombie"], indirect=True)
def test_rebalance_mistake_does_not_show_with_one_instance(sim, case):
    options = case.options[: -len(TWO_INSTANCES)]
    document = sim.search(options, case.faulty_command(), exits=(0, FAILED, INCONCLUSIVE))
    assert problems_except_stalls(document) == []
    assert failures_except_stalls(document) == []
    assert "--instances 2" in document["covered"]


@pytest.mark.full_search
def test_wait_for_request_timeout_after_power_loss_is_no_stall(sim):
    """The consumer's only request to the leader is a long poll, which librdkafka gives up after 60 s."""
    (sim.directory / "power.toml").write_text(f"""
        title = "The leader of the input loses power"
        duration = "10s"
        topic = [{{ name = "in", partitions = 1 }}, {{ name = "out", partitions = 1 }}]
        workload = [
          {{ kind = "produce", topic = "in", rate_per_s = 1, records = 6 }},
          {{ kind = "service", topic = "in", output = ["out"], command = {json.dumps(RELAY)} }},
        ]
        timeline = [{{ at = "2300ms", fault = "power-loss", node = "leader of in-0", duration = "1s" }}]
    """)
    # In some seeds the leader is also the group coordinator, and the next heartbeat reveals the loss.
    stdout, _ = sim.run("run", "power.toml", "--seeds", 3, "-o", "json")
    assert json.loads(stdout)["virtual_minutes"] > 1, "in no seed did the consumer wait for its timeout"


@pytest.mark.parametrize(
    ("reaction", "has_dead_letters", "fate"),
    [
        ("RETRY", False, "processed"),
        ("ACCEPT", False, "lost"),
        ("REJECT", False, "rejected"),
        ("RELEASE", False, "exhausted"),
        ("REJECT", True, "dead_lettered"),
        ("RELEASE", True, "dead_lettered"),
    ],
)
def test_share_consumer_decides_the_fate_of_a_failed_write(sim, reaction, has_dead_letters, fate):
    (sim.directory / "share.toml").write_text(f"""
        title = "The output lacks its ACL"
        duration = "30s"
        topic = [{{ name = "in", partitions = 1 }}, {{ name = "out", partitions = 1 }}, {{ name = "dlq.in" }}]
        expect.settles_within = "2s"
        [[workload]]
        kind = "produce"
        topic = "in"
        records = 4
        lockstep = true
        [[workload]]
        kind = "service"
        topic = "in"
        command = {json.dumps(python("share_worker", "--on-error", reaction))}
        output = ["out", "dlq.in"]
        dead_letter = ["dlq.in"]
        expected = {{ out = 1, "dlq.in" = 0 }}
        {'group_properties."errors.deadletterqueue.topic.name" = "dlq.in"' if has_dead_letters else ""}
        [[timeline]]
        when = "requests(Produce) >= 1"
        fault = "reject-request"
        api = "Produce"
        error = "TOPIC_AUTHORIZATION_FAILED"
        duration = "8s"
    """)
    passes = fate in ("processed", "dead_lettered")
    stdout, _ = sim.run("run", "share.toml", "--seeds", 1, "-o", "json", exits=(0 if passes else FAILED,))
    assert json.loads(stdout)["results"][0]["accounting"]["reads"]["counts"] == {fate: 4}


@pytest.mark.parametrize(
    ("name", "failures"), [("shipping", {"lost"}), pytest.param("shipping_fixed", set(), marks=pytest.mark.full_search)]
)
def test_share_example_passes_only_with_its_fix(sim, name, failures):
    options = ["--input-topic", "orders", "--output-topic", "shipments"]
    document = sim.search(options, [sys.executable, EXAMPLE / f"{name}.py"], exits=(FAILED if failures else 0,))
    assert {failure["name"] for failure in document["failures"]} == failures


def test_fifty_recorded_rounds_replay_without_the_service(sim):
    copy = shutil.copytree(SERVICES, sim.directory / "services")
    sim.search([*TOPICS, "--keep-runs"], [sys.executable, copy / "relay.py"])
    shutil.rmtree(copy)
    folders = [path for path in (sim.directory / "gregor-runs").iterdir() if path.is_dir()]
    rounds = [re.search(r"rounds = (\d+)", (folder / "scenario.toml").read_text()) for folder in folders]
    assert any(rounds) and sum(int(match[1]) if match else 1 for match in rounds) >= 50
    for folder in folders:
        sim.assert_replays(folder)


def test_junit_file_and_report_explain_the_failure(sim):
    document = sim.search([*TOPICS, "--junit", "junit.xml"], python("relay", "--commit-first"), exits=(FAILED,))
    cases = ElementTree.parse(sim.directory / "junit.xml").findall(".//testcase")
    assert len(cases) == document["runs"]
    failures = [failure for case in cases for failure in case.findall("failure")]
    assert len(failures) == document["failed"]
    report = (sim.directory / document["failures"][0]["folder"] / "report.html").read_text()
    for text in failures[0].text, report:
        assert re.search(r"gr-\d{6}", text) and "FAULT" in text and "Likely cause" in text


@pytest.mark.parametrize(
    ("options", "command", "reason", "output"),
    [
        pytest.param([], ["no-such-program"], "cannot run 'no-such-program'", None, id="missing"),
        pytest.param([], ["sh", "-c", "echo bad setting >&2; exit 3"], "exited with code 3", "bad setting", id="exits"),
        pytest.param([], ["true"], "exited with code 0", None, id="succeeds_at_once"),
        pytest.param([], ["sh", "-c", "echo waiting >&2; sleep 600"], "did not connect", "waiting", id="silent"),
        pytest.param([], python("router"), "without any fault", "JSONDecodeError", id="crashes_on_input"),
        pytest.param(["--check", "echo wrong sum >&2; false"], RELAY, "without any fault", "wrong sum", id="check"),
        pytest.param(["--setup", "echo no database >&2; false"], RELAY, "setup", "no database", id="setup"),
    ],
)
def test_unusable_service_gets_one_line_and_its_output(sim, options, command, reason, output):
    _, stderr = sim.run("service", *TOPICS, *options, "--", *command, exits=(UNUSABLE,))
    [message] = re.findall(r"^gregor: .*", stderr, re.MULTILINE)
    assert reason in message
    details = stderr.partition(message)[2].strip()
    assert output in details if output else details == ""


def test_search_does_not_pass_when_no_fault_has_fired(sim):
    stdout, _ = sim.run("service", *TOPICS, "--for", "100ms", "--", *RELAY, exits=(INCONCLUSIVE,))
    assert "raise --for" in stdout and stdout.splitlines()[-1].startswith("Inconclusive")


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        pytest.param(["--output-topic", "audit"], "write --dead-letter-topic audit", id="empty_output"),
        pytest.param(["--effects", "echo gr-000003"], "prints gr-000003 before the service has started", id="old_rows"),
    ],
)
def test_search_refuses_what_could_show_no_loss(sim, options, reason):
    _, stderr = sim.run("service", *TOPICS, *options, "--", *RELAY, exits=(UNUSABLE,))
    assert reason in stderr


def survivors(sim):
    """Returns the running processes that have been started in the directory of the test."""
    processes = psutil.process_iter(["cwd", "cmdline"])
    return [process.info["cmdline"] for process in processes if process.info["cwd"] == str(sim.directory)]


def wait_until(condition, what, seconds=60):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, what()
        time.sleep(0.05)


def test_no_process_outlives_a_search(sim):
    daemons = sim.directory / "daemons"
    document = sim.search(TOPICS, python("daemonize", daemons, *RELAY, "--commit-first"), exits=(FAILED,))
    assert len(daemons.read_text().split()) > document["runs"]
    assert survivors(sim) == []


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL], ids=lambda number: number.name)
@pytest.mark.parametrize("target", ["process", "group"])
def test_no_process_outlives_a_signal(sim, number, target):
    search = sim.start("service", *TOPICS, "--", *python("daemonize", "daemons", "sleep", "601"))
    wait_until(lambda: ["sleep", "601"] in survivors(sim), search.poll)
    assert ["sleep", "600"] in survivors(sim)
    (os.killpg if target == "group" else os.kill)(search.pid, number)
    assert search.wait(20) != 0
    # The run would end by itself after 30 s.
    wait_until(lambda: not survivors(sim), lambda: survivors(sim), seconds=10)


def test_example_fails_until_its_fix_is_applied(sim):
    shutil.copytree(EXAMPLE, sim.directory, dirs_exist_ok=True)
    stdout, _ = sim.run("service", "billing.toml", exits=(FAILED,))
    assert "billed" in stdout
    sim.run("shrink", re.search(r"replay: gregor sim replay (\S+)", stdout)[1])
    assert sim.repeat("shrunk.toml", exits=(FAILED,)) >= 9
    sim.run("run", "billing.toml", exits=(FAILED,))
    on_real_nodes = subprocess.run([sim.gregor, "cluster", "run", "billing.toml"], cwd=sim.directory, timeout=300)
    assert on_real_nodes.returncode == FAILED

    run("git", "apply", "fix.patch", cwd=sim.directory)
    assert sim.repeat("shrunk.toml", exits=(0,)) == 0
    sim.run("run", "billing.toml")
