"""The fixtures `gregor` and `gregor_cluster`. pytest loads this module when the package is installed."""

import contextlib
import sys
from collections.abc import Generator, Iterator

import pytest

from ._cluster import Cluster, start
from ._process import GregorError

_CLUSTER = pytest.StashKey[Cluster]()
_HAS_PASSED = pytest.StashKey[bool]()


@pytest.fixture(scope="session")
def gregor_cluster() -> Iterator[Cluster]:
    """The three nodes that all tests of this process share. Override this fixture for another cluster."""
    try:
        cluster = start()
    except GregorError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
    with cluster:
        yield cluster


@pytest.fixture
def gregor(gregor_cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """The cluster, for one test. Afterwards it is healed, and a request fault that never fired fails the test."""

    def notify(notice: str) -> None:
        # Captured output would appear only after the wait.
        capture = request.config.pluginmanager.getplugin("capturemanager")
        with capture.global_and_fixture_disabled() if capture else contextlib.nullcontext():
            print(notice, file=sys.stderr, flush=True)

    with gregor_cluster._begin_test(notify):
        request.node.stash[_CLUSTER] = gregor_cluster
        yield gregor_cluster
        del request.node.stash[_CLUSTER]
        # Other fixtures may have injected faults during their teardown, or before their setup failed.
        unfired = gregor_cluster._end_faults()
    if unfired and request.node.stash.get(_HAS_PASSED, False):
        pytest.fail(unfired, pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, None, None]:
    """Ends the faults as a part of the test, so that the other fixtures close their clients on a healthy cluster."""
    __tracebackhide__ = True
    try:
        yield
    finally:
        cluster = item.stash.get(_CLUSTER, None)
        unfired = cluster._end_faults() if cluster else ""
        # If the test failed by itself, this may be the reason.
        item.add_report_section("call", "faults", unfired)
    if unfired:
        pytest.fail(unfired, pytrace=False)
    item.stash[_HAS_PASSED] = True


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Names the directory with the logs in the report of a failure."""
    report = yield
    if report.failed and (cluster := item.stash.get(_CLUSTER, None)):
        report.sections.append(("gregor", cluster._logs_note()))
    return report
