"""The programs, space and settings with which an instance would restore a backup.

Its agent puts them into its view and its report, so that `recover` and `status` can tell whether a restore would work.

The rules read it too: whether an initial member can start on a source, whether a member that differs could join again,
and whether a disk is too low to wait for the maintenance window.
Agents of other versions read it, so a new field needs a default.
"""

from dataclasses import dataclass

from agent.model.etcd.credentials import Credentials


@dataclass(frozen=True, slots=True)
class Installation:
    """One instance's programs, disk and settings."""

    etcd_version: str  # installed, which may not be the one that runs; "": unknown
    quota_bytes: int
    users: Credentials  # as at `/auth`
    kms_key_id: str = ""  # storage.kms_key_id
    free_bytes: int | None = None  # below etcd.data_root; None: unknown
    bumps_revisions: bool | None = None  # whether its restore tool has `--bump-revision`; None: unknown
    problem: str = ""  # why it can start from no backup at all, with the remedy; "": no cause is known
    disk_bytes: int | None = None  # the size of etcd.data_root's filesystem; None: unknown
    scratch_bytes: int = 0  # the temporary files of running tasks there; that space becomes free again
    memory_bytes: int | None = None  # None: unknown
    stops_any_start: bool = False  # `problem` also stops a rejoin and an empty start, which restore nothing
    history_seconds: int | None = None  # etcd.auto_compaction_retention, where 0 keeps all; None: unknown
