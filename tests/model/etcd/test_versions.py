"""etcd's version numbers, and the versions that the agent advises against."""

import pytest

from agent.model.etcd import versions
from agent.model.etcd.version_advice import ADVICE, advice_on
from agent.model.etcd.versions import fatal_bug, is_newer_minor, minor_of, number_of


@pytest.mark.parametrize(
    ("version", "number"),
    [
        ("3.5.30", (3, 5, 30)),
        ("3.6.0-rc.1", (3, 6, 0)),
        ("3.5.16+git", (3, 5, 16)),
        ("3.5", None),
        ("", None),
        ("3.x.1", None),
    ],
)
def test_a_version_is_three_numbers(version: str, number: tuple[int, int, int] | None) -> None:
    assert number_of(version) == number


@pytest.mark.parametrize(
    ("version", "minor"), [("3.5.30", (3, 5)), ("3.6.0-rc.1", (3, 6)), ("3.6-dev", (3, 6)), ("main", None), ("3", None)]
)
def test_a_version_has_a_minor(version: str, minor: tuple[int, int] | None) -> None:
    assert minor_of(version) == minor


def test_only_a_known_higher_minor_is_newer() -> None:
    assert is_newer_minor("3.6.1", than="3.5.30")
    assert not any(is_newer_minor(each, than="3.5.1") for each in ("3.5.30", "3.4.44", "main"))


@pytest.mark.parametrize(
    ("version", "kind"),
    [
        ("3.4.23", "end-of-life"),
        ("3.5.0", "never-use"),
        ("3.5.2", "never-use"),
        ("3.5.3", "lost-promotions"),
        ("3.5.25", "lost-promotions"),
        ("3.5.26", "below-minimum"),
        ("3.5.32", None),
        ("3.6.0", "never-use"),
        ("3.6.3", "never-use"),
        ("3.6.4", "below-minimum"),
        ("3.6.10", "below-minimum"),
        ("3.6.11", None),
        ("3.7.0", None),
        ("3.7.99", None),
        ("3.8.0", "untested"),
        ("unknown", "unknown"),
    ],
)
def test_what_is_advised_against(version: str, kind: str | None) -> None:
    advice = advice_on(version)
    assert (None if advice is None else advice.kind) == kind
    assert kind is None or kind in ADVICE


def test_promotions_are_lost_in_the_3_5_line_only() -> None:
    assert list(filter(versions.may_have_lost_promotions, ("3.4.23", "3.5.25", "3.5.26", "3.6.0", ""))) == ["3.5.25"]


def test_revisions_can_be_bumped_from_3_5_10_and_by_an_unknown_version() -> None:
    candidates = ("3.4.23", "3.5.9", "3.5.10", "3.6.0", "")
    assert list(filter(versions.can_bump_revisions, candidates)) == ["3.5.10", "3.6.0", ""]


def test_the_versions_never_to_use() -> None:
    candidates = [f"3.{minor}.{patch}" for minor in (5, 6, 7) for patch in range(6)]
    assert list(filter(fatal_bug, candidates)) == ["3.5.0", "3.5.1", "3.5.2", "3.6.0", "3.6.1", "3.6.2", "3.6.3"]


@pytest.mark.parametrize(("version", "skips"), [("3.5.37", True), ("3.6.18", True), ("3.7.0", False)])
def test_only_lines_before_3_7_skip_the_reads_of_a_transaction(version: str, skips: bool) -> None:
    assert versions.skips_reads(version) is skips
