"""A search with default options finds the losses of services/README.md, and names their causes."""

import json
import sys

import pytest

from processes import run
from test_services import FAILED, SERVICES, TOPICS, failures_except_stalls, sim  # noqa: F401

pytestmark = pytest.mark.services
LIBRARIES = SERVICES / "libraries"


@pytest.fixture
def install(downloads, monkeypatch):
    """Installs versions of Python packages beside those that the other tests use, and puts them first."""

    def install(*requirements):
        target = downloads / "libraries" / requirements[0]
        if not (target / "installed").exists():
            run(sys.executable, "-m", "pip", "install", "--quiet", "--upgrade", "--target", target, *requirements)
            (target / "installed").touch()
        monkeypatch.setenv("PYTHONPATH", str(target))

    return install


def assert_loses(sim, command, cause, options=()):
    document = sim.search([*TOPICS, *options], command, exits=(FAILED,))
    # Runs overlap, so two can fail before the search stops.
    failures = failures_except_stalls(document)
    assert failures
    for failure in failures:
        [result] = [result for result in document["results"] if result["variant"] == failure["variant"]]
        assert failure["name"] == "lost" and cause in json.dumps(result["service"]["explanation"])


def test_faust_commits_a_record_whose_write_has_failed(sim, install):
    install("faust-streaming==0.15.3", "aiokafka==0.14.0")
    command = [sys.executable, LIBRARIES / "faust_agent.py", "worker", "--without-web"]
    assert_loses(sim, command, "and the service went on without it")


def test_kafka_python_skips_to_the_end_after_a_slow_offset_fetch(sim, install):
    install("kafka-python==2.2.7")
    command = [sys.executable, LIBRARIES / "kafka_python.py"]
    assert_loses(sim, command, "but the service asked for the end of the partition", ["--committed-offsets"])


def test_kafkajs_reuses_a_sequence_number(sim, require):
    require("node")
    assert_loses(sim, ["node", LIBRARIES / "kafkajs_batches.js"], "the sequence number that it had used")


@pytest.mark.parametrize("options", [[], ["--only", "hold Produce 1 and kill when exposed"]], ids=["search", "kill"])
def test_kafka_go_writes_without_acknowledgements_by_default(sim, require, options):
    require("go")
    assert_loses(sim, ["relay", "--default-acks"], "writes with acks=0", options)
