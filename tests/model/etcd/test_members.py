"""Entries of the member list, and whether one raft log contains what another knows to be committed."""

from dataclasses import replace

import pytest

from agent.model.etcd.members import LogEnd, LogPosition
from tests.kit.examples.cluster import A, entry, peer

# Term 5 up to index 100, which a snapshot holds; term 6 up to 110; term 8 up to 120.
LOCAL = LogPosition(8, 120, 105, ends=(LogEnd(5, 100), LogEnd(6, 110), LogEnd(8, 120)))
OTHERS = {
    "equal to its end": (LogPosition(6, 110, 110, ends=(LogEnd(5, 90), LogEnd(6, 110))), True),
    "another term": (LogPosition(7, 112, 112, ends=(LogEnd(5, 90), LogEnd(6, 110), LogEnd(7, 112))), False),
    "diverges earlier": (LogPosition(7, 112, 108, ends=(LogEnd(5, 90), LogEnd(6, 107), LogEnd(7, 112))), False),
    "uncommitted difference": (LogPosition(7, 112, 108, ends=(LogEnd(5, 90), LogEnd(6, 110), LogEnd(7, 112))), True),
    "longer": (LogPosition(8, 121, 121, ends=(LogEnd(5, 90), LogEnd(6, 110), LogEnd(8, 121))), False),
    "within the snapshot": (LogPosition(5, 95, 95, ends=(LogEnd(4, 90), LogEnd(5, 95))), True),
    "no term ends reported": (LogPosition(7, 112, 112), True),
    "commit ahead of the files": (LogPosition(7, 112, 113, ends=(LogEnd(7, 112),)), True),
}


@pytest.mark.parametrize(("other", "covered"), OTHERS.values(), ids=OTHERS)
def test_a_log_covers_another_if_it_has_its_committed_entries(other: LogPosition, covered: bool) -> None:
    assert LOCAL.covers(other) is covered


@pytest.mark.parametrize(
    ("committed", "is_behind"),
    [
        pytest.param(LogEnd(4, 90), False, id="within the snapshot"),
        pytest.param(LogEnd(6, 110), False, id="in the log"),
        pytest.param(LogEnd(8, 121), True, id="after its end"),
        pytest.param(LogEnd(6, 111), True, id="an older term where it has a branch"),
        pytest.param(LogEnd(6, 130), True, id="an older term after its branch"),
        pytest.param(LogEnd(5, 130), False, id="undone by a rollback, after which it has committed a later term"),
        pytest.param(LogEnd(5, 105), False, id="a wrong term where it knows what is committed"),
    ],
)
def test_a_log_is_behind_a_committed_entry_that_it_lacks(committed: LogEnd, is_behind: bool) -> None:
    assert LOCAL.is_behind(committed) is is_behind


def test_an_entry_is_shown_by_name_or_else_by_peer_url() -> None:
    assert str(entry(A)) == "i-a (a)"
    assert str(replace(entry(A), name="")) == f"{peer(A)} (a)"
