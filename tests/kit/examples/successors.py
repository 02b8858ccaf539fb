"""A new site whose agents tell what they have, for a planned move."""

from dataclasses import replace
from typing import Any

from agent.cli.recover.plan.copies import ClientTls, Copy, OldSiteIs
from agent.cli.recover.plan.report import RecoveryReport
from agent.model.bucket.snapshot import Replayed
from agent.model.etcd.credentials import Credentials
from agent.model.etcd.installation import Installation
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, A, B, C, a_snapshot, manifest, record, snapshot_name
from tests.kit.examples.recovery import recovery_report_of

FIT = Installation("3.5.30", 2 << 30, Credentials("root"), free_bytes=20 << 30, bumps_revisions=True)
STATE = replace(manifest(snapshot_name(890, 0, 0)), replayed=Replayed(snapshot_name(), 7, NOW))


def new_site(*told: Installation | None, **copy: Any) -> RecoveryReport:
    reports = (
        replace(cluster.empty_report(name), installation=each) for name, each in zip((A, B, C), told, strict=True)
    )
    site = cluster.before_the_first_generation().seeing(exclusions=(), reports=cluster.fresh(*reports))
    listed, off = (a_snapshot(snapshot_name()),), ClientTls("off")
    old = Copy("the old bucket", "s3://old/etcd/prod", OldSiteIs.STOPPED, record(A), listed, new_tls=off, old_tls=off)
    return replace(recovery_report_of(site), copy=replace(old, **copy))
