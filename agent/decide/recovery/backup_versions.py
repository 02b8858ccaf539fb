"""Which etcd can read a backup.

A manifest names the version, but agents up to release 0.2.0 wrote that of their own etcd, which is too high in a
half upgraded cluster. The fetched file has the cluster's version.
"""

from __future__ import annotations

from collections.abc import Sequence

from agent.decide.situation import Situation
from agent.model.bucket.generation import Report, fresh_reports
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.versions import is_newer_minor, version_needed
from agent.model.known import Unknown


def version_in_file(s: Situation, manifest: Manifest) -> str:
    """Return the version that can read the snapshot: by the fetched file, or else by its manifest."""
    return version_needed(manifest.etcd_version, dict(s.disk.source_versions).get(manifest.sha256))


def reporting(s: Situation) -> Sequence[Report]:
    """Return the reports of the instances that can take part in the recovery."""
    assert not isinstance(s.observed.reports, Unknown)
    return fresh_reports(s.observed.reports, s.policy.report_max_age)


def no_instance_reads(fresh: Sequence[Report], version: str) -> bool:
    """Return whether every reporting instance has an older etcd than this."""
    return all(is_newer_minor(version, report.etcd_version) for report in fresh)


def version_to_recover(s: Situation, manifest: Manifest) -> str | None:
    """Return the version that the initial members need for this snapshot. None: only its file can tell.

    The manifest decides if any instance has its version, because an older agent would not start against it.
    """
    if not no_instance_reads(reporting(s), manifest.etcd_version):
        return manifest.etcd_version
    return version_in_file(s, manifest) if manifest.sha256 in s.disk.seeds else None


def stands_in_for(fresh: Sequence[Report], manifest: Manifest, survivor: Report) -> bool:
    """Return whether no instance can read the snapshot, and this member's raft log has exactly the same entries.

    A running member's snapshot never qualifies: it may have more entries than its manifest says.
    """
    assert survivor.position is not None
    is_equal = not manifest.is_of_a_running_member and manifest.end == survivor.position.end
    return is_equal and no_instance_reads(fresh, manifest.etcd_version)
