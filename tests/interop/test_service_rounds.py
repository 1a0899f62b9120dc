"""One process of a service meets many faults, and a failure is repeated alone."""

import json
import re
import tomllib

import pytest

from test_services import FAILED, TOPICS, UNUSABLE, python, sim  # noqa: F401

pytestmark = pytest.mark.services
QUICK = [*TOPICS, "--settles-within", "3s"]


def scenario_of(sim, failure):
    return tomllib.loads((sim.directory / failure["folder"] / "scenario.toml").read_text())


def test_runs_of_slow_service_overlap_and_its_failure_is_repeated_alone(sim):
    command = python("tiring", "--start-seconds", 8, "--careless-after", 0)
    stdout, _ = sim.run("service", "-o", "json", "--jobs", 3, *QUICK, "--", *command, exits=(FAILED,))
    [failure] = json.loads(stdout)["failures"]
    # Three times without faults, once for each job, and once with the fault that has failed.
    assert len((sim.directory / "starts").read_text().split()) >= 7
    assert len(scenario_of(sim, failure)["timeline"]) == 1
    assert len([path for path in (sim.directory / "gregor-runs").iterdir() if path.is_dir()]) == 1
    sim.assert_replays(failure["folder"])


def test_first_run_shows_its_progress_and_its_log(sim):
    command = ["sh", "-c", 'echo hello; exec "$@"', "sh", *python("relay", "--commit-first")]
    stdout, stderr = sim.run("service", *TOPICS, "--", *command, exits=(FAILED,))
    assert "connected to Kafka, joined 'service', 24 of 24 inputs, 24 outputs" in stderr
    assert "hello" in (sim.directory / re.search(r"What it prints is in\s+(\S+)", stdout)[1]).read_text()


def test_loss_that_needs_earlier_input_is_reported_with_its_rounds(sim):
    command = python("tiring", "--start-seconds", 8, "--careless-after", 25)
    [failure] = sim.search(QUICK, command, exits=(FAILED,))["failures"]
    assert failure["name"] == "lost" and "earlier round" in failure["variant"]
    assert scenario_of(sim, failure)["workload"][-1]["rounds"] > 1
    sim.assert_replays(failure["folder"])


@pytest.mark.full_search
def test_service_that_filters_later_input_is_not_accused(sim):
    # No run with a single round has that many records, even with each delivered twice.
    document = sim.search(QUICK, python("tiring", "--quota", 60))
    assert "further input in the same process" in document["covered"]


def test_service_that_always_drops_input_is_refused_unless_it_is_said_to_filter(sim):
    command = python("tiring", "--quota", 6)
    _, stderr = sim.run("service", *QUICK, "--", *command, exits=(UNUSABLE,))
    assert "no output for 18 of 24 inputs. If it drops them on purpose, write --filters" in " ".join(stderr.split())
