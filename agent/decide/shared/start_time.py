"""How long a sound etcd may take from its start to its first answer."""

from datetime import timedelta

from agent.decide.situation import Situation
from agent.model.etcd.cluster import MemberStatus
from agent.model.memory.local_etcd import STABLE_AFTER

FOR_EACH_GB = timedelta(minutes=1)
"""The time allowed for each GB of the database. A cold start takes 11 to 14 s for each GB on an idle host, and longer
on a volume that was just attached."""


def longest_start(s: Situation) -> timedelta:
    """Return the time after which a member's silence is no longer explained by the size of its database.

    A silent member does not give its size, so the largest known one stands in. A small database gets `STABLE_AFTER`.
    """
    answered = [status.db_size_bytes for status in s.observed.answers.of.values() if isinstance(status, MemberStatus)]
    size_bytes = max([s.memory.etcd.db_size_bytes, *answered])
    return max(STABLE_AFTER, FOR_EACH_GB * (size_bytes / 1e9))
