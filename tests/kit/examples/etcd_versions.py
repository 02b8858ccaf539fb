"""Clusters whose members run given versions of etcd, as `upgrade` sees them."""

from dataclasses import replace
from typing import Any

from agent.cli.upgrade.plan import Running
from tests.kit.examples import cluster as examples
from tests.kit.examples.cluster import A, B, C

V5, V6, V7 = "3.5.37", "3.6.18", "3.7.5"


def on_versions(
    *versions: str | None, snapshot_by: str = "", extra: dict[str, str] | None = None, **status: Any
) -> Running:
    """Members run these versions (None: silent), and a fresh snapshot has the first member's version."""
    members = {
        str(name): None if version is None else replace(examples.status(name), version=version, **status)
        for name, version in zip((A, B, C), versions, strict=False)
    }
    manifest = examples.manifest(etcd_version=snapshot_by or versions[0])
    seen = examples.a_healthy_three().seeing(snapshots=(examples.a_snapshot(),), manifest=manifest, v2_requests=0)
    return Running(
        members, examples.record(A, B, C), seen.observed, replace(seen.policy, etcd_extra=tuple((extra or {}).items()))
    )
