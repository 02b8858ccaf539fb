"""Replaces the member list in a private copy of a database.

A replay runs a temporary etcd, and so its result lists that etcd's members. But a snapshot file has no cluster ID: only
its members show which cluster it is of. A restore replaces the list again, so no etcd ever runs with this one.
"""

import json
from collections.abc import Iterable
from pathlib import Path

from agent.etcd.files.btree import errors_as_damage
from agent.etcd.files.btree_writer import Pair, replace_buckets
from agent.model.etcd.members import MemberEntry


def replace_members(database: Path, members: Iterable[MemberEntry]) -> None:
    """Make these the database's members. Raise Damage or OSError."""
    with database.open("r+b") as file, errors_as_damage():
        replace_buckets(file, {b"members": sorted(map(_stored, members))})


def _stored(member: MemberEntry) -> Pair:
    """Return the member's ID in hex, and etcd's membership.Member as JSON."""
    document = {"id": member.id, "peerURLs": member.peer_urls, "isLearner": member.is_learner, "name": member.name}
    return b"%x" % member.id, json.dumps(document).encode()
