"""The commands of the guide for Spring Boot find the mistake of examples/spring, and pass its fix."""

import os
import shlex
import shutil
import textwrap

import pytest

from processes import run
from test_service_calls import postgres  # noqa: F401
from test_services import FAILED, ROOT, explanation_of, sim  # noqa: F401
from test_testkit import snippets

pytestmark = pytest.mark.services
EXAMPLE = ROOT / "examples/spring"
GUIDE = ROOT / "docs/service-jvm.md"
FAULT = "INVALID_RECORD for Produce 2"
PREPARE, SEARCH, FIX, ARCHIVE = snippets(GUIDE, "sh")


@pytest.fixture
def shell(work, postgres, require, exclusive, downloads, monkeypatch):
    """Builds a copy of the example. `shell(script)` then runs commands of the guide in it."""
    require("mvn")
    # Maven's repository is not safe for two builds at once.
    exclusive("spring")
    monkeypatch.setenv("MAVEN_OPTS", f"-Dmaven.repo.local={downloads}/spring")
    monkeypatch.setenv("SPRING_DATASOURCE_USERNAME", os.environ["PGUSER"])
    monkeypatch.setenv("SPRING_DATASOURCE_URL", f"jdbc:postgresql://127.0.0.1:{os.environ['PGPORT']}/shop")
    shutil.copytree(EXAMPLE, work, dirs_exist_ok=True, ignore=shutil.ignore_patterns("target", "gregor-runs"))

    def shell(script):
        run("bash", "-ec", script, cwd=work, timeout=1800)

    shell(PREPARE)
    return shell


def search(sim, command, exits):
    """Runs a command of the guide with the test's PostgreSQL server, and returns the JSON document."""
    command = command.replace("\\\n", "").replace("localhost/shop", f"127.0.0.1:{os.environ['PGPORT']}/shop")
    words = shlex.split(command.removeprefix("gregor sim service"))
    separator = words.index("--")
    return sim.search(words[:separator], words[separator + 1 :], exits=exits)


def test_guide_shows_relay_of_example():
    [loop] = snippets(GUIDE, "java")
    assert textwrap.indent(loop, " " * 8) in (EXAMPLE / "src/main/java/shop/OutboxRelay.java").read_text()


@pytest.mark.parametrize("is_searched", [False, pytest.param(True, marks=pytest.mark.full_search)], ids=["fault", "search"])
def test_early_delete_is_found_explained_and_replayed(sim, shell, is_searched):
    command = SEARCH if is_searched else SEARCH.replace("--copy-database", f"--copy-database --only '{FAULT}'")
    document = search(sim, command, exits=(FAILED,))
    failure = document["failures"][0]
    assert failure["name"] == "lost" and "DELETE outbox took effect" in explanation_of(document, failure)
    sim.assert_replays(failure["folder"])


@pytest.mark.full_search
def test_fixed_service_passes_with_archived_classes(sim, shell, record_property):
    shell(FIX)
    shell(ARCHIVE)
    archived = "-XX:SharedArchiveFile=target/app/classes.jsa -jar target/app/orders.jar"
    assert archived in GUIDE.read_text()

    # With -Xshare:on, an archive that the JVM cannot use is an error.
    document = search(sim, SEARCH.replace("-jar target/orders.jar", f"-Xshare:on {archived}"), exits=(0,))
    record_property("covered", document["covered"])
