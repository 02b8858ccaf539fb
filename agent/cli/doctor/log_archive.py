"""Checks that the log archive works.

It relies on what the running agents report, and makes no test of its own. A chunk can be written only as a new object,
so a trial write would leave an object in the archive. A cluster works without the archive, so no finding is a failure.
"""

from collections.abc import Iterator
from datetime import timedelta

from agent.cli.shared.finding import Finding, ok, warning
from agent.cli.shared.known import known
from agent.host.etcd_binary import EtcdBinary
from agent.model.bucket.log_archive import ShippingState, can_be_archived
from agent.model.known import Unknown
from agent.settings.schema import Settings
from agent.summary.problems.backups import way_to_allow
from agent.summary.values import LogArchive, Summary

CHECK = "log-archive"
IMPACT = "if all disks are lost, so are the writes since the newest snapshot"


def examine(settings: Settings, summary: Summary | None) -> Iterator[Finding]:
    archive = None if summary is None else summary.backups.log_archive
    return check(settings.snapshots.archive_interval, known(EtcdBinary(settings.etcd.binary).version), archive)


def check(interval: timedelta, etcd_version: str | Unknown, archive: LogArchive | None) -> Iterator[Finding]:
    """Yield at most one finding. `archive` is the archive's state in the agent's summary, or None without one.

    There is no finding if nothing shows whether shipping works, as while the agents wait for a first snapshot. Without
    a summary, the finding `permissions-untried` says that the archive's IAM statements were not tested.
    """
    state = None if archive is None else archive.state
    if not interval:
        yield ok(CHECK, "off: snapshots.archive_interval is 0")
    elif state is ShippingState.UNSUPPORTED or (isinstance(etcd_version, str) and not can_be_archived(etcd_version)):
        found = "off: the raft log of etcd 3.4 has passwords in plain text"
        yield warning(CHECK, found, IMPACT, "upgrade every member to etcd 3.5 or later (docs/tasks/upgrade.md)")
    elif archive is not None and archive.missing_statements:
        fix = f"{way_to_allow(archive)}. The role needs, with no restart: {','.join(archive.missing_statements)}"
        yield warning(CHECK, "off: the instance role may not write it", IMPACT, fix)
    elif archive is not None and state is ShippingState.DENIED:
        yield warning(CHECK, f"{state}: {archive.why}", IMPACT, way_to_allow(archive))
    elif archive is not None and (state is ShippingState.FAILING or archive.behind_since):
        fix = "follow `etcd-asg-agent runbook EtcdLogArchiveBehind`"
        yield warning(CHECK, f"{state}: {archive.why or 'it is behind the cluster'}", IMPACT, fix)
    elif archive is not None and state is ShippingState.SHIPPING:
        yield ok(CHECK, f"on: its newest chunk is number {archive.chunk}")
