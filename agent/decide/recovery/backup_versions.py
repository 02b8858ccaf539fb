"""Finds out which etcd version can read a backup, and whether the instances of a recovery have it.

etcd cannot read the data of a newer minor version. A backup has two statements of the version that it needs:

- The snapshot file has the format of the cluster's version, which is the oldest among the members. An agent learns
  that version only by fetching the file.
- The manifest names a version too, but an agent that cannot tell the cluster's version writes that of its own etcd. In
  a cluster that is half upgraded from 3.5 to 3.6, such a manifest says 3.6 although 3.5 can read the file.

So the manifest's version is always enough, and the file may show that an older one is enough too.
"""

from collections.abc import Mapping, Sequence

from agent.decide.situation import Situation
from agent.model.aws.fleet import Instance
from agent.model.bucket.generation import Report, fresh_reports
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.versions import is_newer_minor, is_step_to_untested, minor_of, version_needed
from agent.model.known import Unknown


def version_of(stated: str, in_file: str | None) -> str:
    """Return the version of a source's data, from its manifest's (`stated`) and, if that was read, its file's."""
    # The manifest of a file that was imported as a stream names no version.
    return (in_file or "") if minor_of(stated) is None else version_needed(stated, in_file)


def version_in_file(s: Situation, manifest: Manifest) -> str:
    """Return the version needed to read the snapshot. The file says that if it was fetched, and else the manifest."""
    # `source_versions` maps the digest of each snapshot that this agent has fetched to the cluster's version in it.
    return version_of(manifest.etcd_version, dict(s.disk.source_versions).get(manifest.sha256))


def reporting(s: Situation) -> Sequence[Report]:
    """Return the fresh reports, which name the etcd version of each instance. The reports must have been read."""
    assert not isinstance(s.observed.reports, Unknown)
    return fresh_reports(s.observed.reports, s.policy.report_max_age)


def no_instance_reads(fresh: Sequence[Report], version: str) -> bool:
    """Return whether every reporting instance has an etcd of an older minor version than `version`.

    An unknown version on either side counts as readable. Without any report, the result is True.
    """
    return all(is_newer_minor(version, report.etcd_version) for report in fresh)


def version_to_recover(s: Situation, manifest: Manifest) -> str | None:
    """Return the version that the initial members need for this snapshot. None means: fetch it, and ask again."""
    # If some instance can read the manifest's version, require that version, although the file may need less. Every
    # agent then gets the same answer, whether or not it has fetched the file.
    if not no_instance_reads(reporting(s), manifest.etcd_version):
        return manifest.etcd_version

    # No instance can read that version, but the manifest may overstate it, which only the fetched file shows. `seeds`
    # has the digests of the snapshots that this agent has fetched and verified.
    return version_in_file(s, manifest) if manifest.sha256 in s.disk.seeds else None


def without_untested_upgrade(candidates: Mapping[Instance, Report], version: str) -> dict[Instance, Report]:
    """Return the candidates for initial members that would not take a source of this version to an untested line.

    If all of them would, return all. A half upgraded cluster has backups of the older line, and may have no other
    instances left. An untested recovery is then better than none, and it leaves the source unchanged.
    """
    staying = {
        instance: report
        for instance, report in candidates.items()
        if not is_step_to_untested(report.etcd_version, in_use=(version,))
    }
    return staying or dict(candidates)


def stands_in_for(fresh: Sequence[Report], manifest: Manifest, survivor: Report) -> bool:
    """Return whether this member's raft log can replace a snapshot that no instance's etcd can read.

    `survivor` has the best usable log, so its position is known. The log must end with the same entry as the snapshot.
    A shorter log would lose writes, so the agents then ask the operator for a newer etcd instead.
    """
    assert survivor.position is not None
    # A running member's snapshot may have more entries than its manifest says, so no log is known to equal it.
    is_equal = not manifest.is_of_a_running_member and manifest.end == survivor.position.end
    return is_equal and no_instance_reads(fresh, manifest.etcd_version)
