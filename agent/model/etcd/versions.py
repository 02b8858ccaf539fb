"""Facts about etcd's releases: the supported lines, the versions never to use, and what their tools can do.

A version is a text as etcd prints it, and may be unparsable. The tests for a bug or an old patch are false for such a
text, because they report only what is known. `version_advice.py` warns about the text itself.

Sources: etcd's changelogs, advisories and upgrade guides. docs/tasks/upgrade.md shows `LINES` to operators.
"""

from collections.abc import Iterable
from dataclasses import dataclass

Number = tuple[int, int, int]  # a whole version, such as (3, 5, 30)
Minor = tuple[int, int]  # a release line, such as (3, 5)


@dataclass(frozen=True, slots=True)
class Line:
    """A supported release line: one minor version."""

    minimum: Number  # the oldest patch to upgrade to, and to upgrade from

    @property
    def minor(self) -> Minor:
        return self.minimum[:2]


LINES = (Line((3, 5, 32)), Line((3, 6, 11)), Line((3, 7, 0)))
"""Oldest first. The minimum patches are those of etcd's upgrade guides for 3.6 and 3.7."""

UPGRADE_THE_AGENT = "upgrade the agent first, to a release that supports this etcd"
"""What to do about an *untested* etcd: one of a line that is newer than all of `LINES`."""

ONE_LINE_AT_A_TIME = "etcd is upgraded one minor version at a time"

WHAT_IS_UNTESTED = "restarts, replacements and recoveries are untested"
"""What it means that a cluster runs such an etcd."""

CORRUPTING_VERSIONS = frozenset({"3.5.0", "3.5.1", "3.5.2"})
"""Versions that can lose committed entries in a crash (etcd's advisory of March 2022). They are never started."""

BUMPS_SINCE: Number = (3, 5, 10)
"""The first version with `snapshot restore --bump-revision`."""

PROMOTIONS_ARE_KEPT: Number = (3, 5, 26)
"""Before this patch of 3.5, the database may still list a promoted voter as a learner, and 3.6 trusts the database."""

READS_V2_REQUESTS: Number = (3, 7, 4)
"""Earlier patches of 3.7 panic on the v2 requests that every 3.5 member writes to the raft log."""

UNDETERMINED: Minor = (3, 0)
"""etcd's `version.MinClusterVersion`: the cluster's version until the leader has heard from every member."""


def number_of(version: str) -> Number | None:
    """Return (3, 5, 30) for `3.5.30`, with or without a suffix. None if the text is not a version."""
    parts = version.split("-", maxsplit=1)[0].split("+", maxsplit=1)[0].split(".")
    if len(parts) != 3 or not all(part.isdecimal() for part in parts):
        return None
    major, minor, patch = map(int, parts)
    return major, minor, patch


def minor_of(version: str) -> Minor | None:
    """Return (3, 5) for `3.5.30`, or None if the text is not a version. Unlike `number_of`, it also takes `3.5`."""
    major, _, rest = version.partition(".")
    minor = rest.split(".")[0].split("-")[0]
    return (int(major), int(minor)) if major.isdecimal() and minor.isdecimal() else None


def is_newer_minor(version: str, than: str) -> bool:
    """Return whether `version` is of a newer line than `than`. False if either text is not a version.

    It matters because etcd cannot read the data of a newer line.
    """
    one = minor_of(version)
    other = minor_of(than)
    return one is not None and other is not None and one > other


def skips_reads(version: str) -> bool:
    """Return whether this etcd checks a transaction's reads only on the member that has received it.

    If such a read fails, that member refuses the transaction, and the others apply it. No patch before 3.7 fixes that.
    """
    return not is_newer_minor(version, "3.6")


def dotted(numbers: Number | Minor) -> str:
    """Return `3.6` for (3, 6)."""
    return ".".join(map(str, numbers))


def next_minor(minor: Minor) -> Minor:
    return minor[0], minor[1] + 1


def lines_between(data: str, installed: str) -> tuple[Minor, ...]:
    """Return the lines that an upgrade of this data to the installed etcd would skip, oldest first.

    No agent starts etcd if there is one. The result is empty if either text is not a version.
    """
    old = minor_of(data)
    new = minor_of(installed)
    if old is None or new is None or new <= next_minor(old):
        return ()
    # The last line of an older major version is unknown, so only the next one is named.
    end = new[1] if new[0] == old[0] else old[1] + 2
    return tuple((old[0], minor) for minor in range(old[1] + 1, end))


def minimum_of(minor: Minor) -> Number:
    """Return the minimum patch of a release line, or its first release if it is not in `LINES`."""
    return next((line.minimum for line in LINES if line.minor == minor), (*minor, 0))


def version_needed(writer: str, cluster_version: str | None) -> str:
    """Return the etcd version that a backup needs, given the version of the member that wrote it.

    `writer` is that member's version. `cluster_version` is the one that the members had agreed on; None: unknown.

    Every member writes its data in the format of the cluster's version. So during an upgrade, a 3.6 member of a 3.5
    cluster writes a backup that the minimum patch of 3.5 can restore. If the cluster's version is unknown, or not of
    an older line, the backup needs the writer's own version.
    """
    minor = minor_of(cluster_version or "")
    if minor is None or minor == UNDETERMINED or not is_newer_minor(writer, dotted(minor)):
        return writer
    return dotted(minimum_of(minor))


def is_below_minimum(version: str) -> bool:
    """Return whether the version is an older patch than its line's `minimum`."""
    number = number_of(version)
    return number is not None and number < minimum_of(number[:2])


def is_untested(version: str) -> bool:
    """Return whether the version is of a newer line than all supported ones.

    The agent reads and writes etcd's files. A new line may change them, so that a cluster serves well, and only its
    first recovery fails.
    """
    return is_newer_minor(version, than=dotted(LINES[-1].minor))


def is_step_to_untested(version: str, in_use: Iterable[str]) -> bool:
    """Return whether this version would bring an untested line into a cluster that has only the versions `in_use`.

    `in_use` are the versions of the cluster's members or data. A text that is no version counts for nothing.
    """
    known = [other for other in in_use if minor_of(other) is not None]
    return is_untested(version) and all(is_newer_minor(version, than=other) for other in known)


def too_new_for_the_agent(version: str) -> str:
    """Return the sentence with which every message about an untested version begins."""
    return f"etcd {version} is newer than this agent supports"


def fatal_bug(version: str) -> str | None:
    """Return the bug because of which this version must not be used, as words that follow the version, or None."""
    if version in CORRUPTING_VERSIONS:
        return "loses committed writes in a crash"
    if _within(version, (3, 6, 0), (3, 6, 4)):  # etcd-io/etcd#20340
        return "can panic at every start after members were promoted or removed"
    return None


def panics_on_v2_requests(version: str) -> bool:
    return _within(version, (3, 7, 0), READS_V2_REQUESTS)


def may_have_lost_promotions(version: str) -> bool:
    """Return whether this is a 3.5 version whose database may still list a promoted voter as a learner."""
    return _within(version, (3, 5, 0), PROMOTIONS_ARE_KEPT)


def _within(version: str, first: Number, fixed: Number) -> bool:
    """Return whether the version has a bug that came with `first`, and is gone in `fixed`."""
    number = number_of(version)
    return number is not None and first <= number < fixed


def can_bump_revisions(version: str) -> bool:
    """Return whether this version's restore tool can bump revisions. An unparsable version counts as current."""
    number = number_of(version)
    return number is None or number >= BUMPS_SINCE
