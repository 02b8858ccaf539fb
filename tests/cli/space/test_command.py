"""`space` never shows an old snapshot as the present."""

from datetime import timedelta

import pytest

from agent.cli.space.command import lines, separator_hint
from agent.cli.space.pace import Size
from agent.cli.space.present_size import Present, present_in
from agent.cli.space.report import Measured, SpaceReport
from agent.cli.space.usage import Node, Usage
from tests.kit.examples.cluster import NOW, SILENT, A, B, C
from tests.summary.scene import Scene

MIB = 1 << 20
QUOTA = 100 * MIB
EMPTY = Node(b"", is_key=False, usage=Usage())


def screen(then_bytes: int, present: Present | None, *, was_chosen: bool = False) -> str:
    then = Measured("snapshots/000001/x", 7, 0, Size(NOW, then_bytes, then_bytes))
    report = SpaceReport(then, None, QUOTA, 0, 0, 0, EMPTY, ())
    return "\n".join(lines(report, NOW + timedelta(minutes=4), present, was_chosen=was_chosen))


@pytest.mark.parametrize(
    ("then_bytes", "present", "quota"),
    [
        (MIB, Present(QUOTA, is_full=True), "quota  reached"),
        (99 * MIB, Present(99 * MIB, is_full=True), "quota  reached"),
        (MIB, Present(60 * MIB, is_full=False), "quota  not reached now"),
        (QUOTA, Present(MIB, is_full=False), "quota  not reached now"),
    ],
    ids=["flooded", "alarmed", "grown", "cleaned-up"],
)
def test_an_outdated_snapshot_is_named_with_the_remedy(then_bytes: int, present: Present, quota: str) -> None:
    shown = screen(then_bytes, present)
    assert "OUTDATED" in shown
    assert "snapshot take" in shown
    assert quota in shown


@pytest.mark.parametrize("was_chosen", [False, True])
def test_the_remedy_names_the_option_only_if_it_was_passed(was_chosen: bool) -> None:
    assert ("without --snapshot" in screen(MIB, None, was_chosen=was_chosen)) == was_chosen


def test_a_small_difference_is_no_change() -> None:
    assert "about as in the snapshot" in screen(50 * MIB, Present(52 * MIB, is_full=False))
    assert "about as in the snapshot" in screen(MIB // 50, Present(MIB // 10, is_full=False))


def test_without_an_agent_the_present_is_unknown() -> None:
    assert "now  unknown" in screen(MIB, None)
    assert "snapshot take" in screen(MIB, None)


def test_the_present_is_the_largest_database_that_answers() -> None:
    scene = Scene()
    scene.reports(C, db_size_bytes=QUOTA)
    present = present_in(scene.summary(), QUOTA)
    assert (present.size_bytes, present.is_full) == (QUOTA, True)
    scene.answers = dict.fromkeys((A, B, C), SILENT)
    assert present_in(scene.summary(), QUOTA) is None


@pytest.mark.parametrize(("then_mib", "is_outdated"), [(50, False), (65, False), (30, True), (90, True)])
def test_a_snapshot_of_any_member_describes_the_present(then_mib: int, is_outdated: bool) -> None:
    scene = Scene()
    for name, mib in ((A, 50), (B, 50), (C, 65)):
        scene.reports(name, db_size_bytes=mib * MIB)
    assert ("OUTDATED" in screen(then_mib * MIB, present_in(scene.summary(), QUOTA))) == is_outdated


def test_a_flood_of_keys_without_a_slash_names_their_separator() -> None:
    keys = tuple(Node(b"session:%d-a" % each, is_key=True, usage=Usage(stored_bytes=1)) for each in range(3))
    flood = Node(b"", False, Usage(stored_bytes=100), keys, 97, Usage(stored_bytes=97))
    assert "--separator ':'" in "".join(separator_hint(flood, b"/"))
    assert not list(separator_hint(Node(b"", False, Usage(stored_bytes=3), keys), b"/"))
