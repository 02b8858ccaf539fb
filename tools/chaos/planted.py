"""Violations to plant in a correct history, each under the name that the outside judge must report."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

from tools.chaos import outside
from tools.chaos.checker import Loss
from tools.chaos.history import Event, History, Watched, keep


def findings(history: History, folder: Path, allowed: Loss = Loss.NOTHING, snapshot_revision: int = 0) -> set[str]:
    """The names of the violations that the outside judge reports."""
    keep(history, folder / "ledger.jsonl")
    return {each.partition(":")[0] for each in outside.violations(folder / "ledger.jsonl", allowed, snapshot_revision)}


def stale_read(history: History) -> History:
    """The last read returns what a member would that lacks the last write acknowledged before the read."""
    read = max((each for each in history.reads if each.value), key=lambda each: each.began_s)
    before = [each for each in history.acknowledged if each.register == read.register and each.ended_s < read.began_s]
    old = sorted(before, key=lambda each: each.revision)[-2]
    stale = replace(read, value=old.value, written_at=old.revision, revision=old.revision)
    return replace(history, reads=tuple(stale if each is read else each for each in history.reads))


def _in_one_watcher(change: Callable[[Watched, Watched], tuple[Watched, ...]], history: History) -> History:
    """Replace the last two events of the first watcher."""
    client = history.watched[0].client
    *earlier, first, second = (each for each in history.watched if each.client == client)
    assert isinstance(first, Event)
    assert isinstance(second, Event)
    others = (each for each in history.watched if each.client != client)
    return replace(history, watched=(*earlier, *change(first, second), *others))


PLANTED: dict[str, Callable[[History], History]] = {
    "not linearizable": stale_read,
    "missed event": partial(_in_one_watcher, lambda _, second: (second,)),
    "repeated event": partial(_in_one_watcher, lambda first, second: (first, first, second)),
    "reordered event": partial(_in_one_watcher, lambda first, second: (second, first)),
    "silent watcher": partial(_in_one_watcher, lambda first, _: (first,)),
}
