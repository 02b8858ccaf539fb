"""Names the settings that have changed, by comparing the published ones, for `history`. It shows no value.

The leader's agent publishes its settings whenever they differ from the bucket's. So the bucket has each change that has
reached a leader, also if it came with new instances.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise

from agent.cli.history.timeline import Entry
from agent.model.bucket.publication import Publication
from agent.model.change import SETTINGS
from agent.model.known import Unknown
from agent.settings.schema import DECLARED

PUBLICATIONS = 30
"""How many of the newest publications are read. Each takes one request, and they never expire."""


def entries(publications: Sequence[Publication | Unknown]) -> Iterator[Entry | Unknown]:
    """Yield an entry for each change between two publications, and each Unknown. `publications` are oldest first."""
    yield from (publication for publication in publications if isinstance(publication, Unknown))

    readable = (publication for publication in publications if isinstance(publication, Publication))
    for earlier, later in pairwise(readable):
        news = []
        if earlier.agent_version != later.agent_version:
            news.append(f"agent {later.agent_version} in place of {earlier.agent_version}")
        if keys := _changed(earlier, later):
            news.append(f"changed settings: {', '.join(keys)}")
        if news:
            yield Entry(later.written_at, SETTINGS, f"the leader, {later.instance}, now runs {', and '.join(news)}")


def _changed(earlier: Publication, later: Publication) -> list[str]:
    """Return the declared keys with another value. An instance could forge any other key."""
    # A key that only one has was added or dropped by a release. But `etcd.extra` is published only while it is empty.
    comparable = (earlier.values.keys() & later.values.keys()) | {"etcd.extra"}
    return [key for key in DECLARED if key in comparable and earlier.values.get(key) != later.values.get(key)]
