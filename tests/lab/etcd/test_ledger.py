"""The account of writes on which the demo and the lab tests rely."""

import threading

import pytest

from lab.etcd.ledger import Ledger, Write, absent, longest_gap_s
from tests.kit.etcd.cluster import wait_until


class WithoutEtcd(Ledger):
    """The member at "up" acknowledges each write, and the one at "down" none."""

    def _put(self, address: str, key: str) -> tuple[int, int] | None:
        return {"up": (7, 2), "down": None}[address]


def ended_at(moment: float, key: str = "key") -> Write:
    return Write(key, "up", 0, moment, 7, 2)


def test_each_key_is_tried_once_and_only_an_answer_acknowledges_it() -> None:
    with WithoutEtcd(lambda: ("up", "down"), clients=3) as ledger:
        wait_until(lambda: len(ledger.acknowledged) > 5 and len(ledger.failed) > 5, "too few writes")
    assert {(each.address, each.revision, each.term) for each in ledger.acknowledged} == {("up", 7, 2)}
    assert {each.address for each in ledger.failed} == {"down"}
    keys = sorted(each.key for each in (*ledger.acknowledged, *ledger.failed))
    assert keys == [f"ledger/{number:08d}" for number in range(len(keys))]
    assert not [each for each in threading.enumerate() if each.name.startswith("ledger")]


def test_an_exception_in_a_client_fails_the_block() -> None:
    asked = threading.Event()

    def addresses() -> list[str]:
        asked.set()
        raise KeyError("a mistake")

    with pytest.raises(KeyError, match="a mistake"), WithoutEtcd(addresses):
        wait_until(asked.is_set, "no client runs")


def test_a_write_is_absent_unless_its_key_has_its_value() -> None:
    kept, changed, gone = (ended_at(1, key) for key in ("kept", "changed", "gone"))
    assert absent([kept, changed, gone], {"kept": "kept", "changed": "other"}) == [changed, gone]


@pytest.mark.parametrize(("since", "expected"), [(None, 5), (0, 10), (11, 4), (15.5, 2), (20, 0)])
def test_the_longest_gap_is_between_two_ends_or_after_since(since: float | None, expected: float) -> None:
    assert longest_gap_s(map(ended_at, (15, 10, 18, 16)), since) == expected
