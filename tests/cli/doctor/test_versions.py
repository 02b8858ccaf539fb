"""The doctor's checks of etcd's version, its flags and the restore tool."""

from dataclasses import replace

import pytest

from agent.cli.doctor import versions
from agent.cli.doctor.versions import Installed
from agent.cli.shared.finding import Finding, Level
from agent.model.etcd.flags import Effect, FlagVerdict
from agent.model.known import Unknown, UnknownReason

GOOD = Installed("3.7.5", "/usr/local/bin/etcdutl", "3.7.5", bumps=True, wants_bump=True)


def found(installed: Installed, check: str) -> Finding:
    return next(each for each in versions.check(installed) if each.check == check)


def test_the_advised_release_passes() -> None:
    assert [each.level for each in versions.check(GOOD)] == [Level.OK, Level.OK]


@pytest.mark.parametrize(
    ("version", "level", "said"),
    [
        ("3.5.1", Level.FAILURE, "loses committed writes"),
        ("3.5.16", Level.WARNING, "may forget that a learner was promoted"),
        ("3.5.25", Level.WARNING, "promoted"),
        ("3.5.27", Level.WARNING, "can be bypassed"),
        ("3.4.23", Level.WARNING, "gets no fixes any more"),
        ("3.6.2", Level.FAILURE, "can panic at every start"),
        ("3.6.8", Level.WARNING, "can be bypassed"),
        ("3.6.10", Level.WARNING, "at least 3.6.18"),
        ("4.0.0", Level.WARNING, "never tested"),
        ("nightly", Level.UNKNOWN, "cannot be checked"),
        ("3.5.29", Level.WARNING, "CVE-2026-44283"),
        ("3.5.32", Level.WARNING, "GHSA-xg4h-6gfc-h4m8"),
        ("3.7.0", Level.WARNING, "GHSA-6vch-q96h-7gc3"),
        ("3.6.13", Level.WARNING, "the write stop of `recover`"),
        ("3.6.14", Level.WARNING, "the leader's snapshot"),
        ("3.5.35", Level.WARNING, "NOSPACE"),
        ("3.6.17", Level.WARNING, "empty range end"),
        ("3.7.4", Level.WARNING, "after a defragmentation"),
        ("3.5.37", Level.WARNING, "applied by the others"),
        ("3.6.18", Level.WARNING, "applied by the others"),
        ("3.7.5", Level.OK, ""),
    ],
)
def test_known_bugs_of_a_version(version: str, level: Level, said: str) -> None:
    seen = found(replace(GOOD, etcd=version), "etcd-version")
    assert seen.level is level
    assert said in seen.consequence


def test_no_etcd_fails_and_one_that_does_not_answer_is_unknown() -> None:
    absent = replace(GOOD, etcd=Unknown(UnknownReason.OURS, "there is no etcd"))
    silent = replace(GOOD, etcd=Unknown(UnknownReason.TIMEOUT, "it did not end in time"))
    assert found(absent, "etcd-version").level is Level.FAILURE
    assert found(silent, "etcd-version").level is Level.UNKNOWN


def test_the_restore_tool() -> None:
    no_tool = Unknown(UnknownReason.OURS, "there is none")
    silent = Unknown(UnknownReason.TIMEOUT, "it did not end")
    assert found(replace(GOOD, tool=no_tool), "restore-tool").level is Level.FAILURE
    assert found(replace(GOOD, tool_version=silent), "restore-tool").level is Level.UNKNOWN
    assert found(replace(GOOD, tool_version="3.4.23"), "restore-tool").level is Level.FAILURE
    assert found(replace(GOOD, bumps=False), "restore-tool").level is Level.WARNING
    assert found(replace(GOOD, bumps=silent), "restore-tool").level is Level.UNKNOWN
    assert found(replace(GOOD, bumps=False, wants_bump=False), "restore-tool").level is Level.OK


@pytest.mark.parametrize(
    ("version", "line"), [("3.4.23", "3.5"), ("3.5.27", "3.5"), ("3.6.2", "3.6"), ("3.6.8", "3.6")]
)
def test_the_advice_stays_within_the_line(version: str, line: str) -> None:
    assert f"install the newest etcd {line}," in found(replace(GOOD, etcd=version), "etcd-version").fix


@pytest.mark.parametrize(
    ("version", "fixed"), [("3.4.23", "3.5.37"), ("3.6.2", "3.6.18"), ("3.6.17", "3.6.18"), ("3.7.2", "3.7.5")]
)
def test_the_advice_has_the_options_that_install_a_release_without_known_bugs(version: str, fixed: str) -> None:
    fix = found(replace(GOOD, etcd=version), "etcd-version").fix
    line = fixed.rpartition(".")[0]
    assert f"at least {fixed}" in fix
    assert f"`install-etcd --version {line} --from DIR`" in fix
    assert f"`make packages ETCD_LINE={line}`" in fix
    assert f"--var etcd='--etcd {line}'" in fix
    assert "install" not in found(replace(GOOD, etcd=fixed), "etcd-version").fix


@pytest.mark.parametrize(("version", "is_advised"), [("3.5.37", True), ("3.6.17", True), ("3.7.4", False)])
def test_a_line_that_can_split_the_cluster_gets_the_advice_to_upgrade(version: str, is_advised: bool) -> None:
    assert ("upgrade to etcd 3.7" in found(replace(GOOD, etcd=version), "etcd-version").fix) == is_advised


def test_a_refused_flag_fails_and_an_ignored_one_warns() -> None:
    extra = {"experimental-memory-mlock": "true"}
    verdicts = tuple(FlagVerdict("experimental-memory-mlock", each, "etcd's message") for each in Effect)
    findings = list(versions.check_flags("3.7.5", extra, verdicts))
    assert [each.level for each in findings] == [Level.FAILURE, Level.WARNING, Level.WARNING]
    assert "rename it to memory-mlock" in findings[1].fix
    missing = Unknown(UnknownReason.OURS, "there is no etcd")
    assert [each.level for each in versions.check_flags(missing, extra, missing)] == [Level.UNKNOWN]


def test_a_flag_that_voids_a_guarantee_warns_although_etcd_accepts_it() -> None:
    (finding,) = versions.check_flags("3.5.37", {"enable-v2": "true", "snapshot-count": "5"}, ())
    assert finding.level is Level.WARNING
    assert "no backup has the v2 keys" in finding.consequence
