"""What is left of etcd's v2 API in a member's files. Turning that API off deletes nothing, and 3.6 exits on it."""

from dataclasses import dataclass

from agent.model.etcd.versions import Minor

REFUSED_FROM: Minor = (3, 6)
"""The first line of etcd that has no v2 API."""

V2_DATA_FIX = "stay on etcd 3.5, and remove the v2 data there first: see docs/tasks/upgrade.md#v2-data"


@dataclass(frozen=True, slots=True)
class V2Data:
    """The v2 data that etcd would load at its next start."""

    keys: bool = False  # etcd's last `.snap` file has keys or users of the v2 API
    requests: int = 0  # the number of clients' v2 requests in the raft log after that file


@dataclass(frozen=True, slots=True)
class FilesCheck:
    """What one member's files hold that a newer etcd refuses. Agents share it, so a new field needs a default."""

    instance: str
    v2_data: V2Data = V2Data()
    v2_requests: int = 0  # unlike `v2_data.requests`, this also counts etcd's own, on which early 3.7 panics
    trouble: str = ""  # why the files could not be read; the other fields then say nothing
