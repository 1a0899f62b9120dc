"""`gregor sim service` finds the mistakes of services that use HTTP, PostgreSQL or Redis, and passes their fixes."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

import pytest

from test_services import EXAMPLE, FAILED, HOLD, INCONCLUSIVE, TOPICS, UNUSABLE
from test_services import explanation_of, python, sim, wait_until  # noqa: F401

pytestmark = pytest.mark.services


def unused_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return str(listener.getsockname()[1])


def await_success(*command):
    wait_until(lambda: subprocess.run(command, capture_output=True).returncode == 0, lambda: f"{command} fails")


@pytest.fixture
def postgres(require, monkeypatch):
    """Starts a server, and returns the options that give each run a database of its own."""
    # Debian keeps the server's programs off the PATH.
    for directory in sorted(Path("/usr/lib/postgresql").glob("*/bin")):
        monkeypatch.setenv("PATH", str(directory), prepend=":")
    require("initdb")
    port = unused_port()
    for name, value in {"PGHOST": "127.0.0.1", "PGPORT": port, "PGUSER": "test"}.items():
        monkeypatch.setenv(name, value)

    # The server refuses to run as root.
    user = os.getuid() or "postgres"
    with tempfile.TemporaryDirectory() as data:
        shutil.chown(data, user)
        subprocess.run(["initdb", "--no-sync", "--auth=trust", "--username=test", data], user=user, cwd=data, check=True)
        with subprocess.Popen(["postgres", "-F", "-D", data, "-k", data], user=user, cwd=data) as server:
            try:
                await_success("pg_isready")
                setup = f"createdb shop_{{run}}; psql {{database}} -qf {EXAMPLE}/orders.sql"
                yield ["--database", f"postgres://127.0.0.1:{port}/shop_{{run}}", "--setup", setup]
            finally:
                server.send_signal(signal.SIGINT)


@pytest.fixture
def template(postgres):
    """Like `postgres`, but each run gets a copy of a database that has a table."""
    subprocess.run(["createdb", "box_office"], check=True)
    subprocess.run(["psql", "box_office", "-c", "CREATE TABLE tickets (id bigserial, customer text)"], check=True)
    return ["--database", f"postgres://127.0.0.1:{os.environ['PGPORT']}/box_office", "--copy-database"]


@pytest.fixture
def redis(require):
    """Like `postgres`. Other tests take numbers for their runs too, so the default of 16 databases would not do."""
    require("redis-server")
    port = unused_port()
    options = ["--bind", "127.0.0.1", "--port", port, "--save", "", "--databases", "1000"]
    with subprocess.Popen(["redis-server", *options]) as server:
        try:
            await_success("redis-cli", "-p", port, "ping")
            yield ["--database", f"redis://127.0.0.1:{port}/{{run}}", "--setup", "redis-cli -u {database} flushdb"]
        finally:
            server.terminate()


@dataclass
class Twins:
    """A service that loses records, the fault that shows it, a part of the explanation that it must get, and its fix."""

    options: list[str]
    faulty: list[str]
    fault: str
    cause: str
    fixed: list[str]
    #: The fixture of its database.
    server: str | None = None

    def all_options(self, request):
        return self.options + (request.getfixturevalue(self.server) if self.server else [])


def example(name):
    return [sys.executable, "-B", str(EXAMPLE / f"{name}.py")]


def posted(name):
    return ["--input-url", f"http://localhost:{{port}}/{name}", "--output-topic", name]


ROWS = ["--effects", "psql {database} -Atc 'SELECT id FROM orders'"]
OUTBOX = ["--input-command", "psql {database} -c \"INSERT INTO outbox (event) VALUES ('{id}')\""]
WITH_URL = ["env", "DATABASE_URL={database}"]
PENDING = ["--pending", "psql {database} -Atc 'SELECT event FROM outbox WHERE NOT done'"]
REFUSAL = "INVALID_RECORD for Produce 2"
CASES = {
    "early_response": Twins(posted("signups"), example("signup"), HOLD, "with status 201", example("signup_fixed")),
    "webhook": Twins(
        ["--input-topic", "orders", "--webhook"],
        example("notifier"),
        "status 500 for Webhook POST of input 9",
        "failed with status",
        example("notifier_fixed"),
    ),
    "dead_letter": Twins(
        ["--input-topic", "in", "--webhook", "--dead-letter-topic", "dlq"],
        python("dead_letters", "--unchecked"),
        "status 500 for Webhook POST of input 9 + refuse Produce to dlq",
        "The dead letter of gr-",
        python("dead_letters"),
    ),
    "dual_write": Twins(
        [*posted("orders"), *ROWS, "--value", '{"id": "{id}", "item": "lamp"}'],
        WITH_URL + example("orders"),
        "kill after Database COMMIT of INSERT orders of input 9",
        "COMMIT of INSERT orders took effect",
        WITH_URL + example("orders_fixed"),
        "postgres",
    ),
    "id_in_response": Twins(
        posted("out"), python("receipt_api", "--respond-first"), HOLD, "The service knows gr-", python("receipt_api")
    ),
    "id_in_statement": Twins(
        [*posted("out"), "--effects", "psql {database_name} -Atc 'SELECT id FROM tickets'"],
        python("numbering_api", "--commit-first"),
        REFUSAL,
        "The service knows gr-",
        python("numbering_api"),
        "template",
    ),
    "failed_insert": Twins(
        ["--input-topic", "in", *ROWS],
        python("postgres_sink", "--skip-errors"),
        "cut Database INSERT orders of input 9",
        "INSERT orders failed",
        python("postgres_sink"),
        "postgres",
    ),
    "outbox": Twins(
        [*OUTBOX, "--output-topic", "out"],
        python("claiming_relay", "--delete-first"),
        "kill before Produce 2",
        "DELETE outbox took effect",
        python("claiming_relay"),
        "postgres",
    ),
    "marked_outbox": Twins(
        [*OUTBOX, *PENDING, "--output-topic", "out"],
        python("marking_relay", "--flush-timeout"),
        "hold Produce 2 and kill when its row changes",
        "UPDATE outbox took effect",
        python("marking_relay"),
        "postgres",
    ),
    "seen": Twins(
        TOPICS,
        python("redis_filter", "--mark-first"),
        "kill after Database SET of input 9",
        "SET took effect",
        python("redis_filter"),
        "redis",
    ),
}


@pytest.mark.parametrize("is_searched", [False, pytest.param(True, marks=pytest.mark.full_search)], ids=["fault", "search"])
@pytest.mark.parametrize("twins", CASES.values(), ids=CASES)
def test_loss_is_found_explained_and_replayed(sim, twins, is_searched, request):
    only = [] if is_searched else ["--only", twins.fault]
    document = sim.search([*twins.all_options(request), "--settles-within", "3s", *only], twins.faulty, exits=(FAILED,))
    failure = document["failures"][0]
    assert failure["name"] == "lost" and twins.cause in explanation_of(document, failure)
    sim.assert_replays(failure["folder"])


@pytest.mark.parametrize(
    ("flag", "fault", "pending", "code", "message"),
    [
        ("--give-up", REFUSAL, [], INCONCLUSIVE, "write --pending"),
        ("--give-up", REFUSAL, PENDING, FAILED, "1 record was lost"),
        ("--never-reconnect", "cut Database UPDATE outbox 2", PENDING, INCONCLUSIVE, "still listed by --pending"),
    ],
    ids=["unknown", "given_up", "hung"],
)
def test_row_is_pending_or_lost_as_the_command_says(sim, postgres, flag, fault, pending, code, message):
    options = [*OUTBOX, *pending, *postgres, "--output-topic", "out", "--settles-within", "3s", "--only", fault]
    stdout, _ = sim.run("service", *options, "--", *python("marking_relay", flag), exits=(code,))
    assert message in " ".join(stdout.split())


@pytest.mark.full_search
@pytest.mark.parametrize("twins", CASES.values(), ids=CASES)
def test_fixed_twin_passes(sim, twins, request, record_property):
    document = sim.search(twins.all_options(request), twins.fixed)
    record_property("covered", document["covered"])


@pytest.mark.parametrize(
    ("error", "pause", "code", "message"),
    [
        ("NOT_ENOUGH_REPLICAS", "inf", FAILED, "still refused its input"),
        ("NOT_ENOUGH_REPLICAS", 25, 0, None),
        ("TOPIC_AUTHORIZATION_FAILED", "inf", 0, "gregor restarted it"),
    ],
    ids=["never", "slowly", "by_restart"],
)
def test_api_must_recover(sim, error, pause, code, message):
    (sim.directory / "api.toml").write_text(f"""
        title = "One write fails"
        duration = "30s"
        topic = [{{ name = "out" }}]
        timeline = [{{ when = "requests(Produce) >= 2", fault = "reject-request", api = "Produce", error = "{error}" }}]
        [[workload]]
        kind = "service"
        command = {json.dumps(python("fragile_api", pause))}
        input_url = "http://localhost:{{port}}"
        records = 12
        output = ["out"]
        expected = {{ out = 1 }}
    """)
    stdout, _ = sim.run("run", "api.toml", "--seeds", 1, "-o", "json", exits=(code,))
    assert message in stdout if message else not json.loads(stdout)["results"][0]["service"].get("warnings")


@pytest.mark.parametrize(
    ("flag", "code", "message"),
    [("--long-claims", INCONCLUSIVE, "may wait in the table 'outbox'"), ("--delete-first", FAILED, "DELETE outbox took effect")],
)
def test_unsent_row_is_lost_only_when_it_is_gone(sim, postgres, flag, code, message):
    _, database, _, setup = postgres
    (sim.directory / "relay.toml").write_text(f"""
        title = "The relay dies before it sends a row"
        duration = "30s"
        topic = [{{ name = "out" }}]
        timeline = [{{ when = "requests(Produce) has 5", fault = "client-kill", duration = "100ms" }}]
        expect.settles_within = "3s"
        [[workload]]
        kind = "service"
        command = {json.dumps(python("claiming_relay", flag))}
        databases = [{json.dumps(database)}]
        setup = {json.dumps(["sh", "-c", setup])}
        input_command = {json.dumps(["sh", "-c", OUTBOX[1]])}
        records = 12
        output = ["out"]
        expected = {{ out = 1 }}
    """)
    stdout, _ = sim.run("run", "relay.toml", "--seeds", 1, exits=(code,))
    assert message in " ".join(stdout.split())


def test_password_stays_out_of_the_run_directory(sim, postgres, monkeypatch):
    twins = CASES["failed_insert"]
    server = [word.replace("postgres://", "postgres://test:sesame@") for word in postgres]
    prints_url = ["sh", "-c", 'echo $GREGOR_DATABASE; exec "$@"', "sh", *twins.faulty]
    document = sim.search([*twins.options, *server, "--settles-within", "3s", "--only", twins.fault], prints_url, exits=(FAILED,))
    folder = sim.directory / document["failures"][0]["folder"]
    assert "sesame" not in json.dumps(document)
    assert [path.name for path in folder.iterdir() if b"sesame" in path.read_bytes()] == []
    sim.assert_replays(folder)

    assert "set GREGOR_DATABASE_PASSWORD" in " ".join("".join(sim.run("run", folder, exits=(UNUSABLE,))).split())
    monkeypatch.setenv("GREGOR_DATABASE_PASSWORD", "sesame")
    sim.run("run", folder, exits=(FAILED,))


def test_passwords_of_the_command_become_references_that_a_rerun_names(sim, monkeypatch):
    variables = ["env", "DB_PASSWORD=sesame-1", "CACHE=redis://app:sesame-2@localhost:{port}"]
    script = 'echo "$DB_PASSWORD $CACHE"; test "$DB_PASSWORD" = "$(echo 1-emases | rev)" && exec "$@"'
    command = [*variables, "sh", "-c", script, "sh", *python("relay", "--commit-first")]
    options = [*TOPICS, "--scram-user", "ann:sesame-3", "--setup", "PGPASSWORD=sesame-4 env"]
    only = ["--settles-within", "3s", "--only", "hold Produce 1 and kill when exposed"]
    printed = "".join(sim.run("service", *options, *only, "--", *command, exits=(FAILED,)))
    assert "sesame" not in printed
    files = [path for path in (sim.directory / "gregor-runs").rglob("*") if path.is_file()]
    assert [path.name for path in files if b"sesame" in path.read_bytes()] == []
    folder = next(path.parent for path in files if path.name == "run.json")
    assert "{env:DB_PASSWORD} redis://app:{env:CACHE_PASSWORD}@" in (folder / "service-1.log").read_text()
    sim.assert_replays(folder)

    names = ["CACHE_PASSWORD", "DB_PASSWORD", "GREGOR_PASSWORD", "GREGOR_SCRAM_ANN_PASSWORD"]
    assert f"set {', '.join(names)}" in " ".join("".join(sim.run("run", folder, exits=(UNUSABLE,))).split())
    for name in names:
        monkeypatch.setenv(name, "sesame-1")
    sim.run("run", folder, exits=(FAILED,))


def test_service_that_bypasses_the_proxy_is_refused(sim):
    _, stderr = sim.run("service", *TOPICS, "--database", "localhost:1", "--", *python("relay"), exits=(UNUSABLE,))
    assert "give it {database}" in stderr


def test_service_that_connects_to_the_template_is_refused(sim, template):
    connects = ["psql", "--port", "{database_port}", "box_office", "-c", "SELECT pg_sleep(30)"]
    _, stderr = sim.run("service", *TOPICS, *template, "--", "env", "PGSSLMODE=disable", *connects, exits=(UNUSABLE,))
    assert "not to the run's copy" in " ".join(stderr.split())
