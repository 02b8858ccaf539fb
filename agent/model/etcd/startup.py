"""How far an etcd has got with its start. Its metrics port tells that while its client port is still silent."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Startup:
    """The metrics that show a starting etcd's progress.

    etcd proposes a raft entry with its own name and client URLs, and serves clients only once it has applied that
    *publication*.
    """

    applied_index: int  # 0: neither an entry nor a snapshot since the process began
    pending_proposals: int  # its own, which it has not applied. Before it serves, that is only the publication
    snapshots_received: int  # from the leader, since the process began
    snapshots_under_way: int  # being received or installed
