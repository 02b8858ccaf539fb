"""Chooses the snapshots in which to look for a namespace, to learn in which stretch it was probably deleted. Pure.

The result is only a hint: a name can come and go between two snapshots, or within some that were not opened.
"""

from collections.abc import Callable

MOST_SNAPSHOTS = 128
MOST_BYTES = 1 << 30
"""Beyond the few that a search needs, snapshots are opened until they reach this number, or this size in all."""


def newest_with(count: int, has: Callable[[int], bool], size_bytes: int) -> int | None:
    """Return the *age* of the newest snapshot that was seen to have the namespace, or None if none was.

    The newest of the `count` snapshots has age 1, and the oldest `count`. `has` opens one of about `size_bytes`.
    The snapshot just after the result has been seen to lack the namespace.
    """
    # Open those of the ages 1, 2, 4, 8 and so on, and the oldest. Then, as far as that is cheap, fill the spaces
    # between: with 3, 6, 12, then with 5, 7, 10, 14. That finds a namespace that lived for a shorter time.
    needed = {count, *(1 << doublings for doublings in range(count.bit_length()))}
    most = max(len(needed), min(MOST_SNAPSHOTS, MOST_BYTES // max(1, size_bytes)))
    ages = sorted(range(1, count + 1), key=lambda age: (0 if age in needed else _odd_part(age).bit_length(), age))

    found: int | None = None
    lacking: list[int] = []
    for age in ages:
        if len(lacking) >= most:
            break
        if found is None or age < found:
            if has(age):
                found = age
            else:
                lacking.append(age)
    if found is None:
        return None

    # Bisect between that snapshot and the next newer one that lacks the namespace.
    newer = max((age for age in lacking if age < found), default=0)
    while found - newer > 1:
        middle = (found + newer) // 2
        if has(middle):
            found = middle
        else:
            newer = middle
    return found


def _odd_part(number: int) -> int:
    return number // (number & -number)
