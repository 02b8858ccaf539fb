"""etcd's known bugs that are only warnings, and the releases that fix them.

The agent never acts on these. `versions.py` has the bugs that it does act on, and the minimum patches.

Sources: etcd's changelogs and advisories up to 3.5.33, 3.6.14 and 3.7.1, and from there the differences between the
sources of the server's releases, up to 3.5.37, 3.6.18 and 3.7.5. contributing/releasing.md says how to go on.
"""

from dataclasses import dataclass

from agent.model.etcd.versions import Minor, Number, minimum_of


@dataclass(frozen=True, slots=True)
class KnownBug:
    """A known bug of etcd, present in each listed release line until the release that fixes it."""

    fixed_in: tuple[Number, ...]
    """One release for each line that has got the fix."""
    consequence: str

    def has(self, version: Number) -> bool:
        """Return whether this version has the bug. Its first two numbers are its line."""
        return any(version[:2] == fixed[:2] and version < fixed for fixed in self.fixed_in)


KNOWN_BUGS = (
    KnownBug(((3, 4, 21), (3, 5, 5)), "a cluster of one may lose a write that it acknowledged"),
    KnownBug(((3, 4, 22), (3, 5, 6)), "a crash during a defragmentation may leave members with different data"),
    KnownBug(((3, 4, 38), (3, 5, 23), (3, 6, 5)), "a defragmentation while a member catches up may corrupt its data"),
    KnownBug(
        ((3, 4, 42), (3, 5, 28), (3, 6, 9)),
        "etcd's own authentication can be bypassed (CVE-2026-33413, CVE-2026-33343)",
    ),
    KnownBug(((3, 4, 42), (3, 5, 28), (3, 6, 9)), "a read may return stale data after the process was paused"),
    KnownBug(
        ((3, 4, 44), (3, 5, 30), (3, 6, 11)),
        "a put in a transaction can read a key or attach a lease without permission (CVE-2026-44283)",
    ),
    KnownBug(
        ((3, 5, 33), (3, 6, 14), (3, 7, 1)),
        "a user who may read one key can watch all later keys (GHSA-xg4h-6gfc-h4m8)",
    ),
    KnownBug(
        ((3, 5, 33), (3, 6, 14), (3, 7, 1)),
        "TLS handshakes have no time limit, so idle connections can pile up (GHSA-6vch-q96h-7gc3)",
    ),
    KnownBug(
        ((3, 5, 33), (3, 6, 14), (3, 7, 1)),
        "a put in a nested transaction passes the quota, and the write stop of `recover`",
    ),
    KnownBug(
        ((3, 5, 35), (3, 6, 15), (3, 7, 2)),
        "a power loss just after a member has received the leader's snapshot may lose that file",
    ),
    KnownBug(((3, 5, 36),), "a NOSPACE alarm switches off the permission checks of deletes"),
    KnownBug(
        ((3, 5, 37), (3, 6, 18), (3, 7, 5)),
        "a get of one key with an explicitly empty range end may return all later keys, even without permission",
    ),
    KnownBug(
        ((3, 5, 37), (3, 6, 18), (3, 7, 5)),
        "a power loss after a defragmentation may bring back the member's old database file",
    ),
)
"""Bugs that endanger data, its secrecy or the cluster, except those that `advice_on` reports or the agent works around.

GHSA-3wh4-j44w-pg92 is left out: it needs the flag `listen-client-http-urls`, which the settings refuse.
"""


def bugs_of(version: Number) -> list[KnownBug]:
    return [bug for bug in KNOWN_BUGS if bug.has(version)]


def fixed_release(line: Minor) -> Number:
    """Return the oldest release of this line that has none of the known bugs, and is at least its minimum patch.

    Every advice to install a release of a line names this one.
    """
    fixes = [fixed for bug in KNOWN_BUGS for fixed in bug.fixed_in if fixed[:2] == line]
    return max([minimum_of(line), *fixes])
