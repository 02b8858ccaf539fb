"""The options of pytest with which the Makefile runs the long tests, the delivery tests and the Terraform tests."""

from __future__ import annotations

from collections.abc import Generator

import pytest

from tests.kit.etcd import versions
from tests.suites import results
from tests.suites.results import Results
from tests.suites.shards import Shard


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("suites")
    group.addoption("--suite", action="store_true", help="fail the tests that would be skipped")
    group.addoption("--shard", type=Shard.parse, metavar="3/16", help="run only this part of the tests")
    group.addoption("--results", metavar="FILE", help=results.HELP)


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("suite"):
        config.pluginmanager.register(Suite(config))


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark the lab tests that run the etcd of ETCD_LINE. The others would do the same on every line."""
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    has_line = "release" in parameters or any(each in versions.LINES for each in parameters.values())
    if "etcd_binary" in item.fixturenames and not has_line and not item.get_closest_marker("names_its_etcd"):
        item.add_marker(pytest.mark.follows_line)


class Suite:
    """Selects the tests of the shard that are due, and notes their results."""

    def __init__(self, config: pytest.Config) -> None:
        self._shard = config.getoption("shard") or Shard(1, 1)
        self._results = Results(config.getoption("results"))
        self._config = config
        self._passed: dict[str, bool] = {}

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        in_shard = [each for each in items if self._shard.has(_case(_unit(each)))]
        items[:] = [each for each in in_shard if self._results.is_due(_case(each.nodeid))]

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if report.skipped:
            report.outcome, report.longrepr = "failed", f"a suite skips nothing. {report.longrepr[-1]}"
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Note a test once it has ended, or failed. One that Ctrl-C stopped has no result: xdist calls it a crash."""
        is_stopped = getattr(self._config.pluginmanager.get_plugin("dsession"), "shouldstop", False)
        if is_stopped or hasattr(self._config, "workerinput"):
            return
        if report.failed or report.when == "call":
            self._passed[report.nodeid] = report.passed and self._passed.get(report.nodeid, True)
        if report.failed or (report.when == "teardown" and self._passed.get(report.nodeid)):
            self._results.note(_case(report.nodeid), passed=self._passed[report.nodeid], why=report.longreprtext)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Accept a run without tests if it is a small shard, or if all its tests have a result."""
        is_partial = session.config.getoption("shard") or session.config.getoption("results")
        if is_partial and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK


def _case(name: str) -> str:
    line = versions.default_line()
    return name if line == versions.PRODUCTION_LINE else f"{name} with ETCD_LINE={line}"


def _unit(item: pytest.Item) -> str:
    """Return the test's name, or its file's if it shares a fixture: each further shard would start that lab again."""
    fixtures = item._fixtureinfo.name2fixturedefs.values()
    shares = any(each[-1].scope == "module" and not each[-1]._autouse for each in fixtures)
    return item.nodeid.partition("::")[0] if shares else item.nodeid
