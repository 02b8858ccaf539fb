"""Names the settings that have changed, by comparing the published ones, for `history`. It shows no value.

The leader's agent publishes its settings whenever they differ from the bucket's. So the bucket has each change that has
reached a leader, also if it came with new instances.

A reboot or an election can publish settings that are much older. Those must not look like the cause of what happened.
"""

from collections.abc import Iterator, Sequence
from datetime import timedelta
from itertools import pairwise

from agent.cli.history.timeline import Entry
from agent.model.bucket.publication import Publication
from agent.model.change import SETTINGS
from agent.model.known import Unknown
from agent.model.units import timestamp
from agent.settings.schema import DECLARED

PUBLICATIONS = 30
"""How many of the newest publications are read. Each takes one request, and they never expire."""

RECENT = timedelta(minutes=1)
"""The line says when the settings were written to the instance, if that was longer than this before."""


def entries(publications: Sequence[Publication | Unknown]) -> Iterator[Entry | Unknown]:
    """Yield an entry for each change between two publications, and each Unknown. `publications` are oldest first."""
    yield from (publication for publication in publications if isinstance(publication, Unknown))

    told: list[Publication] = []  # the first publication, and each that has a line
    for later in (publication for publication in publications if isinstance(publication, Publication)):
        if not told:
            told.append(later)
        elif not _is_left_behind(later, told) and (news := _news(later, told)):
            told.append(later)
            yield Entry(later.written_at, SETTINGS, f"the leader, {later.instance}, now runs {news}")


def _is_left_behind(publication: Publication, told: Sequence[Publication]) -> bool:
    """Return whether its instance merely still has settings that were replaced on another one."""
    edited_at = publication.edited_at
    return edited_at is not None and any(
        earlier.values == publication.values and edited_at < (successor.edited_at or successor.written_at)
        for earlier, successor in pairwise(told)
    )


def _news(later: Publication, told: Sequence[Publication]) -> str:
    """Return in words how it differs from the last of `told`, or ""."""
    earlier = told[-1]
    news = []
    if earlier.agent_version != later.agent_version:
        news.append(f"agent {later.agent_version} in place of {earlier.agent_version}")
    if keys := _changed(earlier, later):
        edited_at = later.edited_at or later.written_at
        since = f" (in its files since {timestamp(edited_at)})" if later.written_at - edited_at > RECENT else ""
        what = "earlier settings again" if any(one.values == later.values for one in told) else "changed settings"
        news.append(f"{what}: {', '.join(keys)}{since}")
    return ", and ".join(news)


def _changed(earlier: Publication, later: Publication) -> list[str]:
    """Return the declared keys with another value. An instance could forge any other key."""
    # A key that only one has was added or dropped by a release. But `etcd.extra` is published only while it is empty.
    comparable = (earlier.values.keys() & later.values.keys()) | {"etcd.extra"}
    return [key for key in DECLARED if key in comparable and earlier.values.get(key) != later.values.get(key)]
