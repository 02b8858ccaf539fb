"""The checker, by values: histories that must be accepted, and one wrong thing in each that must be refused."""

from dataclasses import replace

import pytest

from tools.chaos.checker import Loss, Verdict, judge
from tools.chaos.examples import (
    BUMP,
    FOUR,
    ONE,
    THREE,
    TWO,
    A,
    B,
    X,
    Y,
    a_healthy_history,
    a_restored_history,
    got,
    held,
    holding,
    instead,
    lost_answer,
    nothing_at,
    put,
    refused,
    with_,
)
from tools.chaos.history import History, Write

HEALTHY, RESTORED = a_healthy_history(), a_restored_history()
NO_REPLY = instead(HEALTHY, THREE, lost_answer(THREE))

# ---- what must be accepted -------------------------------------------------------------------------------------------


def test_a_healthy_history_is_accepted() -> None:
    verdict = judge(HEALTHY, Loss.NOTHING)
    assert replace(verdict, unavailable_s=0.0) == Verdict((), 3, (), 0.0, 1)
    assert verdict.unavailable_s == pytest.approx(1.0)


LATE, CONCURRENT = put(4, Y, 0.1, 14), put(4, Y, 3.05, 12)
ACCEPTED = {
    "no reply, applied": NO_REPLY,
    "no reply, never applied": holding(replace(NO_REPLY, reads=NO_REPLY.reads[:-1]), ONE, TWO),
    "no reply, applied much later": holding(
        with_(replace(HEALTHY, writes=(*HEALTHY.writes, lost_answer(LATE))), got(LATE, 6.0, 14)), ONE, TWO, THREE, LATE
    ),
    "concurrent writes in either order": History((ONE, THREE, CONCURRENT), (), (held((ONE, THREE, CONCURRENT)),)),
    "a refused write without a trace": replace(HEALTHY, writes=(*HEALTHY.writes, refused(put(5, X, 5.0, 0)))),
}


@pytest.mark.parametrize("history", ACCEPTED.values(), ids=ACCEPTED)
def test_accepted(history: History) -> None:
    assert judge(history, Loss.NOTHING).violations == ()


def test_what_the_snapshot_did_not_hold_may_be_lost_with_every_disk() -> None:
    verdict = judge(RESTORED, Loss.SNAPSHOT, snapshot_revision=12)
    assert verdict.violations == ()
    assert verdict.lost == (THREE,)
    assert verdict.generations_seen == 2
    assert verdict.unavailable_s == pytest.approx(6.0)


def test_a_survivors_tail_may_stand_where_the_lost_quorum_had_another_write() -> None:
    """Found by the combination of seed 3: both have revision 13, and only the lost quorum's was acknowledged."""
    tail = put(5, X, 2.9, 13)
    history = RESTORED
    reads = tuple(got(tail, 8.0, BUMP + 15, B) if each.value == ONE.value else each for each in history.reads)
    history = replace(history, writes=(*history.writes, lost_answer(tail)), reads=reads)
    verdict = judge(holding(history, ONE, TWO, tail, FOUR, lineage=B), Loss.BEST_DISK)
    assert verdict.violations == ()
    assert verdict.lost == (THREE,)


# ---- what must be refused --------------------------------------------------------------------------------------------


def alone(*writes: Write) -> History:
    return History(writes, (), (held(writes),))


ALL = (ONE, TWO, THREE)
UNREAD = replace(RESTORED, reads=())
VIOLATIONS = {
    "lost": {
        "an acknowledged write is gone": holding(HEALTHY, ONE, TWO),
        "an acknowledged write has another value": holding(HEALTHY, ONE, TWO, replace(THREE, value="v0")),
        "a restore where the case allows no loss": RESTORED,
    },
    "a later one is there": {"a hole": holding(HEALTHY, ONE, THREE)},
    "match no write": {
        "another revision": holding(HEALTHY, ONE, TWO, replace(THREE, revision=14)),
        "a refused write": instead(HEALTHY, THREE, refused(THREE)),
        "no such write": holding(HEALTHY, *ALL, put(9, X, 0.0, 14)),
    },
    "stale or foreign read": {
        "an old value": with_(HEALTHY, got(ONE, 5.0, 13)),
        "empty after a write": with_(HEALTHY, nothing_at(X, 5.0, 13)),
        "no reply, seen, then not": with_(holding(NO_REPLY, ONE, TWO), got(ONE, 5.0, 13)),
    },
    "out of order": {
        "a read at an old revision": with_(HEALTHY, got(ONE, 5.0, 12)),
        "applied before the call": instead(HEALTHY, THREE, replace(lost_answer(THREE), began_s=4.5, ended_s=4.6)),
        "a write below an earlier one": alone(ONE, put(4, Y, 5.0, 10)),
    },
    "never written": {
        "no such value": with_(HEALTHY, got(replace(THREE, value="v9"), 5.0, 13)),
        "another register's value": with_(HEALTHY, replace(got(TWO, 5.0, 13), register=X)),
        "read before the call": with_(HEALTHY, got(THREE, 1.5, 13)),
    },
    "version of the future": {"a read": with_(HEALTHY, got(THREE, 4.0, 12))},
    "seen under two revisions": {"no reply": with_(NO_REPLY, got(replace(THREE, revision=14), 5.0, 14))},
    "two writes have one revision": {"concurrent": alone(ONE, put(4, Y, 1.05, 11))},
    "hold different keys": {"one lacks a key": replace(HEALTHY, holdings=(held(ALL), held(ALL[:2], member="i-2")))},
    "HashKV": {"equal keys": replace(HEALTHY, holdings=(held(ALL), held(ALL, member="i-2", hash_kv=8)))},
    "the last that served was another": {"a lineage that never served": holding(HEALTHY, *ALL, lineage=B)},
    "no member returned": {"no final keys": replace(HEALTHY, holdings=())},
}
VIOLATIONS_AFTER_A_RESTORE = {
    "had served": {
        "the old lineage writes": replace(RESTORED, writes=(*RESTORED.writes, put(5, Y, 9.5, 14, A))),
        "the old lineage reads": with_(RESTORED, got(THREE, 9.7, 13)),
    },
    "lost by the lineage that serves": {"its own write": holding(RESTORED, ONE, TWO, lineage=B)},
    "in the last snapshot": {"an inherited write": holding(UNREAD, ONE, FOUR, lineage=B)},
    "a later one is there": {
        "a hole in the inherited writes": holding(UNREAD, ONE, THREE, FOUR, lineage=B),
        "a hole, and a read": holding(with_(RESTORED, got(THREE, 8.5, BUMP + 15, B)), ONE, THREE, FOUR, lineage=B),
    },
    "stale or foreign read": {
        "a lost value, then an older one": with_(RESTORED, got(THREE, 8.5, BUMP + 15, B)),
        "an inherited value is missing": with_(RESTORED, nothing_at(Y, 8.5, BUMP + 16, B)),
    },
}


@pytest.mark.parametrize(
    ("history", "allowed", "message"),
    [
        pytest.param(history, allowed, message, id=f"{message}: {name}")
        for allowed, table in ((Loss.NOTHING, VIOLATIONS), (Loss.SNAPSHOT, VIOLATIONS_AFTER_A_RESTORE))
        for message, histories in table.items()
        for name, history in histories.items()
    ],
)
def test_refused(history: History, allowed: Loss, message: str) -> None:
    violations = judge(history, allowed, snapshot_revision=12).violations
    assert any(message in each for each in violations), violations
