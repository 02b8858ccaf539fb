"""Gives a member other data than its cluster, as etcd's issue 13766 did: it counts entries as applied that it lacks."""

import re
from pathlib import Path

from agent.etcd.files import bolt
from agent.model.faults import try_read
from tests.kit.etcd.cluster import wait_until

CONSISTENT_INDEX = re.compile(rb"(?s)consistent_index.{8}")


def database_at(data: Path, revision: int) -> bytes:
    """Return the database of a running member, once the file has this revision."""
    database = data / "member" / "snap" / "db"

    def read() -> bytes | None:
        with bolt.unchanged(database):
            return database.read_bytes() if bolt.read(database).revision >= revision else None

    return wait_until(lambda: isinstance(found := try_read(read), bytes) and found, f"no revision {revision} on disk")


def skip_writes_since(older: bytes, data: Path) -> None:
    """Put an older database into a stopped member, with the raft index of its present one."""
    database = data / "member" / "snap" / "db"
    applied = b"consistent_index" + bolt.read(database).consistent_index.to_bytes(8)
    database.write_bytes(CONSISTENT_INDEX.sub(lambda _: applied, older))
