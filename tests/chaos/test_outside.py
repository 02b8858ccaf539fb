"""The outside judge on small histories: what it must accept, and which violation it must name."""

import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.kit.checkout import ROOT
from tools.chaos import outside
from tools.chaos.checker import Loss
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
from tools.chaos.history import Compacted, Event, History, Listing, Watched, Write, keep
from tools.chaos.planted import PLANTED, findings


def listed(at_s: float, revision: int, *writes: Write, lineage: int = A) -> Listing:
    return Listing("watcher", "127.0.0.1", at_s + 0.1, lineage, revision, at_s, held(writes).ledger)


def event(write: Write) -> Event:
    return Event("watcher", "127.0.0.1", write.ended_s, write.lineage, write.revision, write.key, write.value)


def compacted(revision: int, lineage: int = A) -> Compacted:
    return Compacted("watcher", "127.0.0.1", 7.0, lineage, revision)


def watched(history: History, *received: Watched) -> History:
    return replace(history, watched=received)


START = listed(0.0, 10)
UP_TO_TWO = (START, event(ONE), event(TWO))
UP_TO_THREE = (*UP_TO_TWO, event(THREE))
TOLD = compacted(BUMP + 12, B)
HEALTHY = watched(a_healthy_history(), *UP_TO_THREE)
RESTORED = watched(a_restored_history(), *UP_TO_THREE, TOLD, listed(7.5, BUMP + 12, ONE, TWO, lineage=B), event(FOUR))
NO_REPLY = instead(HEALTHY, THREE, lost_answer(THREE))
TAIL = put(5, X, 2.9, THREE.revision)
"""An uncommitted entry of a survivor, at the revision that the lost quorum gave to THREE."""
AFTER_SECOND_RECOVERY = put(6, Y, 20.0, 2 * BUMP + 21, 0xFFFF_FFFF_FFFF_FFFF)


def recovered(*kept: Write, writes: tuple[Write, ...] = (ONE, TWO, THREE, FOUR)) -> History:
    """A history without reads in which the last cluster holds `kept`."""
    last = kept[-1]
    return History(writes, (), (held(kept, last.lineage),), (listed(30.0, last.revision, *kept, lineage=last.lineage),))


ACCEPTED = {
    "healthy": HEALTHY,
    "restored": RESTORED,
    "no reply, applied": NO_REPLY,
    "no reply, never applied": replace(HEALTHY, writes=(*HEALTHY.writes, lost_answer(TAIL))),
    "no reply, applied long after the call": instead(HEALTHY, THREE, lost_answer(put(3, X, 0.1, 0))),
    "no reply, seen, then lost": instead(RESTORED, THREE, lost_answer(THREE)),
    "no reply, applied by the recovery": recovered(ONE, TWO, TAIL, FOUR, writes=(*RESTORED.writes, lost_answer(TAIL))),
    "reads during a write": with_(HEALTHY, got(THREE, 3.01, 13), got(ONE, 3.02, 12)),
    "two recoveries": recovered(ONE, TWO, AFTER_SECOND_RECOVERY, writes=(*RESTORED.writes, AFTER_SECOND_RECOVERY)),
    "a compaction without a recovery": watched(HEALTHY, START, compacted(12), listed(8.0, 13, ONE, TWO, THREE)),
    "events continue for a watcher that saw no lost write": watched(RESTORED, *UP_TO_TWO, event(FOUR)),
}

REFUSED = {
    "not linearizable": {
        "old value at the current revision": with_(HEALTHY, got(ONE, 5.0, 13)),
        "current value at an old revision": with_(HEALTHY, got(TWO, 5.0, 12)),
        "empty after a write": with_(HEALTHY, nothing_at(Y, 5.0, 13)),
        "old value after an event": with_(NO_REPLY, got(ONE, 3.5, 12)),
        "lost without a recovery": holding(HEALTHY, ONE, TWO),
        "two writes at one revision": recovered(ONE, TWO, THREE, TAIL, writes=(ONE, TWO, THREE, TAIL)),
        "revisions against real time": instead(replace(HEALTHY, reads=()), TWO, put(2, Y, 0.5, 12)),
        "listing that lacks a key": watched(HEALTHY, listed(1.5, 11), listed(5.0, 13, ONE, TWO, THREE)),
        "listing at an old revision": watched(HEALTHY, listed(5.0, 12, ONE, TWO, THREE)),
        "a recovery loses a write of the snapshot": recovered(FOUR),
        "a recovery leaves a hole": recovered(ONE, THREE, FOUR),
        "a lost write is read": with_(RESTORED, got(THREE, 8.5, BUMP + 15, B)),
    },
    "never written": {
        "no such write": with_(HEALTHY, got(TAIL, 5.0, 13)),
        "a refused write": instead(HEALTHY, THREE, refused(THREE)),
        "read before the call": with_(NO_REPLY, got(THREE, 2.7, 13)),
    },
    "two clusters": {"the old cluster serves on": with_(RESTORED, got(THREE, 8.5, 13))},
    "missed event": {
        "the first": watched(HEALTHY, START, event(TWO), event(THREE)),
        "of a write without a reply": watched(instead(HEALTHY, TWO, lost_answer(TWO)), START, event(ONE), event(THREE)),
        "across a recovery": watched(RESTORED, START, event(ONE), event(FOUR)),
    },
    "repeated event": {"already listed": watched(HEALTHY, listed(2.5, 12, ONE, TWO), event(TWO), event(THREE))},
    "wrong event": {"another revision": watched(HEALTHY, *UP_TO_TWO, replace(event(THREE), revision=14))},
    "silent watcher": {
        "after a recovery": watched(RESTORED, *UP_TO_THREE),
        "after a compaction error": watched(RESTORED, *UP_TO_THREE, TOLD),
        "told only by the old cluster": watched(RESTORED, START, compacted(13)),
    },
    "unannounced recovery": {"a lost write was seen": watched(RESTORED, *UP_TO_THREE, event(FOUR))},
    "false compaction error": {
        "of a future revision": watched(HEALTHY, START, compacted(99), listed(8.0, 13, ONE, TWO, THREE)),
        "the next revision exists": watched(HEALTHY, *UP_TO_TWO, compacted(13)),
    },
    "no watcher": {"nothing received": watched(HEALTHY)},
    "no verdict": {"no final keys": replace(HEALTHY, holdings=())},
}


@pytest.mark.parametrize("name", ACCEPTED)
def test_accepted(name: str, tmp_path: Path) -> None:
    assert findings(ACCEPTED[name], tmp_path, Loss.SNAPSHOT, ONE.revision) == set()


@pytest.mark.parametrize(("violation", "name"), [(kind, name) for kind, names in REFUSED.items() for name in names])
def test_refused(violation: str, name: str, tmp_path: Path) -> None:
    assert violation in findings(REFUSED[violation][name], tmp_path, Loss.SNAPSHOT, ONE.revision)


@pytest.mark.parametrize("violation", PLANTED)
def test_a_planted_violation_is_named(violation: str, tmp_path: Path) -> None:
    assert findings(PLANTED[violation](HEALTHY), tmp_path) == {violation}


def test_a_recovery_loses_nothing_unless_the_case_allows_it(tmp_path: Path) -> None:
    assert findings(recovered(ONE, TWO, THREE, FOUR), tmp_path, Loss.NOTHING) == set()
    assert "not linearizable" in findings(recovered(ONE, TWO, FOUR), tmp_path, Loss.NOTHING)
    assert "not linearizable" in findings(ACCEPTED["no reply, seen, then lost"], tmp_path, Loss.NOTHING)


def test_many_concurrent_writes_without_a_reply_get_a_verdict(tmp_path: Path) -> None:
    applied = [put(number, X, 1 - number / 1000, number) for number in range(1, 200)]
    assert findings(recovered(*applied, writes=tuple(map(lost_answer, applied))), tmp_path) == set()


def test_a_search_that_times_out_is_no_pass(tmp_path: Path) -> None:
    """Porcupine has to try 2**64 subsets of the concurrent reads before it can reject the stale one."""
    keep(with_(HEALTHY, *[got(THREE, 5.0, 13)] * 64, got(ONE, 6.0, 13)), tmp_path / "ledger")
    (found,) = outside.violations(tmp_path / "ledger", Loss.NOTHING, timeout_s=0.05)
    assert found.startswith("no verdict: Porcupine did not finish")


@pytest.mark.parametrize("last_line", ['{"kind": "Rea', '{"kind": "Delete"}'])
def test_an_unreadable_ledger_is_no_pass(last_line: str, tmp_path: Path) -> None:
    ledger = tmp_path / "ledger"
    keep(HEALTHY, ledger)
    ledger.write_text(ledger.read_text() + last_line)
    (found,) = outside.violations(ledger, Loss.NOTHING)
    assert found.startswith("no verdict: exit code 2: line 16")


def test_missing_go_is_a_failure(tmp_path: Path) -> None:
    command = [sys.executable, "-c", "from tools.chaos import outside; outside.binary()"]
    done = subprocess.run(command, cwd=ROOT, env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "install Go" in done.stderr.splitlines()[-1]
