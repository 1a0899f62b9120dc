"""The schema registry's integration tests of confluent-kafka-python, unmodified, against gregor's registry."""

import os
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from processes import run

pytestmark = pytest.mark.schema_registry

HERE = Path(__file__).resolve().parent
#: The package has no tests, so they come from its repository, or from the clone in this variable.
REPOSITORY = os.environ.get("CONFLUENT_PYTHON_REPOSITORY", "https://github.com/confluentinc/confluent-kafka-python")
VERSION = "2.16.2"
PACKAGES = [f"confluent-kafka[avro,json,protobuf]=={VERSION}", "pytest", "pytest-asyncio", "async-timeout", "trivup"]
# trivup imports pkg_resources, which later versions of setuptools lack.
PACKAGES += ["setuptools<81"]
TESTS = 102
#: The tests that must fail, with the reason.
DIFFERENCES = {
    "test_api_get_register_schema_invalid[kafka_cluster_cp_7_0_1-500-500]": "expects a bug of Confluent's 7.0.1",
}


@pytest.fixture
def suite(downloads, require, exclusive):
    """A directory with the client's `source`, and an `environment` with the same version of it."""
    require("git")
    exclusive("confluent-suite")
    directory = downloads / f"confluent-suite-{VERSION}"
    if not (directory / "source").exists():
        run("git", "clone", "--depth", 1, "--branch", f"v{VERSION}", REPOSITORY, directory / "source", timeout=600)
    if not (directory / "environment/bin/pip").exists():
        run(sys.executable, "-m", "venv", directory / "environment")
    run(directory / "environment/bin/pip", "install", "--no-compile", *PACKAGES, timeout=600)
    return directory


def test_suite_of_confluent_python_client_passes(gregor, suite, work, check):
    report = work / "report.xml"
    command = [gregor, "test", "--", suite / "environment/bin/python", "-m", "pytest", "-p", "confluent_suite", "-q"]
    command += ["--tb=short", f"--junitxml={report}", "tests/integration/schema_registry"]
    # These need rules and associations, which gregor's registry lacks.
    command += ["--ignore-glob=*/test_dlq.py", "--ignore-glob=*/test_associated_cluster_id.py"]
    environment = {**os.environ, "PYTHONPATH": str(HERE / "python"), "TMPDIR": str(work)}
    subprocess.run(command, cwd=suite / "source", env=environment, timeout=1800)
    cases = list(ElementTree.parse(report).iter("testcase"))
    for case in cases:
        with check(f"{case.get('classname')}.{case.get('name')}"):
            expected = ["failure"] if case.get("name") in DIFFERENCES else []
            assert [result.tag for result in case] == expected, [result.get("message") for result in case]
    assert len(cases) == TESTS
