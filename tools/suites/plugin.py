"""The options of pytest with which the Makefile chooses tests. Without them, pytest runs all that it is given."""

import argparse
from collections import defaultdict
from collections.abc import Generator
from itertools import count

import pytest

from tools.suites import results, shards
from tools.suites.results import Results
from tools.suites.shards import Shard
from tools.suites.tiers import SUITES, Case, Tier, suite_of, tiers_of

TESTS_IN_A_DOT = 100
START_NOTHING = ("line", "version", "etcd_binary")
"""The fixtures of a module that cost nothing to set up again."""


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("suites")
    group.addoption("--tier", type=_tiers, metavar="change,push", help="run only the tests of these tiers")
    group.addoption("--suite", type=_suites, metavar="features", help="run only those of these suites; a skip fails")
    group.addoption("--shard", type=Shard.parse, metavar="3/16", help=shards.HELP)
    group.addoption("--results", metavar="FILE", help=results.HELP)


def _tiers(text: str) -> set[Tier]:
    try:
        return {Tier.parse(each) for each in text.split(",")}
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _suites(text: str) -> set[str]:
    if unknown := [each for each in text.split(",") if each not in SUITES]:
        raise argparse.ArgumentTypeError(f"{unknown[0]!r} is no suite; there are {', '.join(SUITES)}")
    return {*text.split(",")}


def pytest_configure(config: pytest.Config) -> None:
    if tiers := config.getoption("tier"):
        config.pluginmanager.register(Tiers(tiers))
        if config.get_verbosity() < 0:
            config.pluginmanager.register(FewDots())
    if config.getoption("suite"):
        config.pluginmanager.register(Suite(config))


def case_of(item: pytest.Function) -> Case:
    marks = {each.name for each in item.iter_markers()}
    if getattr(item.obj, "is_hypothesis_test", False):
        marks.add("hypothesis")
    try:
        asks_for = max((Tier.parse(*each.args) for each in item.iter_markers("tier")), default=None)
    except ValueError as error:
        raise pytest.UsageError(f"{item.nodeid}: {error}") from None
    return Case(item.nodeid.partition("::")[0], item.originalname, marks, item.fixturenames, asks_for)


class Tiers:
    """Selects the tests of some tiers."""

    def __init__(self, wanted: set[Tier]) -> None:
        self._wanted = wanted

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Function]) -> Generator[None]:
        """Select before other plugins shuffle or filter: the rules need each file whole, and in its order."""
        from tools.mutants.catalogue import MUTANTS

        named = {name.rpartition("::")[2] for mutant in MUTANTS for name in mutant.tried_by.split()}
        files = defaultdict(list)
        for item in items:
            files[item.path].append(item)
        items[:] = [
            item
            for file in files.values()
            for item, tier in zip(file, tiers_of([case_of(each) for each in file], named), strict=True)
            if tier in self._wanted
        ]
        yield


class FewDots:
    """Prints one dot for many tests that pass."""

    def __init__(self) -> None:
        self._passed = count()

    def pytest_report_teststatus(self, report: pytest.TestReport) -> tuple[str, str, str] | None:
        if report.when == "call" and report.passed and next(self._passed) % TESTS_IN_A_DOT:
            return "passed", "", ""
        return None


class Suite:
    """Selects the tests of the suite and shard that are due, and notes their results."""

    def __init__(self, config: pytest.Config) -> None:
        self._shard = config.getoption("shard") or Shard(1, 1)
        self._results = Results(config.getoption("results"))
        self._config = config
        self._passed: dict[str, bool] = {}

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        in_suite = [each for each in items if suite_of(case_of(each)) in self._config.getoption("suite")]
        items[:] = [each for each in in_suite if self._shard.has(_unit(each)) and self._results.is_due(each.nodeid)]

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
            self._results.note(report.nodeid, passed=self._passed[report.nodeid], why=report.longreprtext)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Accept a run without tests if it is a small shard, or if all its tests have a result."""
        is_partial = session.config.getoption("shard") or session.config.getoption("results")
        if is_partial and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK


def _unit(item: pytest.Item) -> str:
    """Return the test's name, or its file's if it shares a fixture: each further shard would start that lab again."""
    fixtures = (each for name, each in item._fixtureinfo.name2fixturedefs.items() if name not in START_NOTHING)
    shares = any(each[-1].scope == "module" and not each[-1]._autouse for each in fixtures)
    return item.nodeid.partition("::")[0] if shares else item.nodeid
