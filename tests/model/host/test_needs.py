"""What a restore test must find before it makes a copy. The tests of `doctor` and status cover `needs_of`."""

import pytest

from agent.model.host.needs import Room, lack_for_restore_test

GIB = 1 << 30
ENOUGH = 5 * GIB // 2


@pytest.mark.parametrize(
    ("room", "beside_member", "lack"),
    [
        (Room(ENOUGH, ENOUGH, GIB), True, None),
        (Room(None, None), True, None),
        (Room(ENOUGH - 1, ENOUGH), True, "of free disk space"),
        (Room(ENOUGH, ENOUGH - 1), True, "a restore test needs about"),
        (Room(ENOUGH, ENOUGH - 1), False, None),
        (Room(ENOUGH, ENOUGH, GIB - 1), True, " available"),
    ],
)
def test_a_database_of_one_gib(room: Room, beside_member: bool, lack: str | None) -> None:
    found = lack_for_restore_test(room, GIB, beside_member=beside_member)
    assert found is None if lack is None else lack in found.describe("i-0a")
