"""Small histories for the tests of both judges."""

from collections.abc import Iterable
from dataclasses import replace

from tools.chaos.history import Held, History, Holding, Outcome, Read, Write

A, B = 0xAAAA, 0xBBBB
"""Two lineages."""
BUMP = 1000
X, Y = "register/x", "register/y"


def put(number: int, register: str, began_s: float, revision: int, lineage: int = A) -> Write:
    """An acknowledged write that took a tenth of a second."""
    return Write(
        "w", "127.0.0.1", register, f"ledger/{number}", f"v{number}", began_s, began_s + 0.1, Outcome.OK,
        revision, lineage,
    )  # fmt: skip


def lost_answer(write: Write) -> Write:
    return replace(write, outcome=Outcome.UNKNOWN, revision=0, lineage=0)


def refused(write: Write) -> Write:
    return replace(write, outcome=Outcome.FAILED, revision=0, lineage=0)


def got(write: Write, began_s: float, revision: int, lineage: int = A) -> Read:
    """A read that shows what this write wrote."""
    return Read(
        "r", "127.0.0.1", write.register, began_s, began_s + 0.1, Outcome.OK,
        write.value, write.revision, revision, lineage,
    )  # fmt: skip


def nothing_at(register: str, began_s: float, revision: int, lineage: int = A) -> Read:
    return Read("r", "127.0.0.1", register, began_s, began_s + 0.1, Outcome.OK, "", 0, revision, lineage)


def held(writes: Iterable[Write], lineage: int = A, member: str = "i-1", hash_kv: int = 7) -> Holding:
    return Holding(member, lineage, {each.key: Held(each.value, each.revision) for each in writes}, hash_kv)


ONE, TWO, THREE = put(1, X, 1.0, 11), put(2, Y, 2.0, 12), put(3, X, 3.0, 13)
FOUR = put(4, X, 9.0, BUMP + 20, B)


def a_healthy_history() -> History:
    """Three writes, one after another, the reads between them, and three members that hold them."""
    writes = (ONE, TWO, THREE)
    reads = (nothing_at(X, 0.5, 10), got(ONE, 1.5, 11), got(ONE, 2.5, 12), got(TWO, 2.6, 12), got(THREE, 4.0, 13))
    return History(writes, reads, tuple(held(writes, member=f"i-{number}") for number in range(3)))


def a_restored_history() -> History:
    """The third write is lost with its lineage; the next lineage begins with the first two and writes on."""
    writes, kept = (ONE, TWO, THREE, FOUR), (ONE, TWO, FOUR)
    reads = (
        got(THREE, 4.0, 13),
        got(ONE, 8.0, BUMP + 15, B),
        got(TWO, 8.1, BUMP + 15, B),
        got(FOUR, 9.5, BUMP + 20, B),
    )
    return History(writes, reads, tuple(held(kept, B, f"i-{number}") for number in range(3)))


def with_(history: History, *reads: Read) -> History:
    return replace(history, reads=(*history.reads, *reads))


def instead(history: History, old: Write, new: Write) -> History:
    return replace(history, writes=tuple(new if each is old else each for each in history.writes))


def holding(history: History, *writes: Write, lineage: int = A) -> History:
    return replace(history, holdings=tuple(held(writes, lineage, each.member) for each in history.holdings))
