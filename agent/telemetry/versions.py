"""What `status` says about etcd's version: advice, flags that do not fit, and which etcd a recovery needs."""

from __future__ import annotations

from collections.abc import Iterator

from agent.model.cluster import MemberStatus, is_newer_minor, minor_of
from agent.model.etcd_flags import unfit_flags
from agent.model.policy import Policy
from agent.model.round import Round
from agent.model.versions import advice_on


def version_notes(played: Round, policy: Policy) -> list[str]:
    """One sentence each; empty where all is well."""
    installed, local = played.observation.etcd_version, played.observation.local
    notes = list(_of_the_installed(installed, policy)) if isinstance(installed, str) else []
    if isinstance(local, MemberStatus):
        return [*notes, *_of_the_running(local, played)]
    return [*notes, *_of_the_snapshot(str(installed), played)]


def _of_the_installed(version: str, policy: Policy) -> Iterator[str]:
    if advice := advice_on(version):
        yield advice.why
    if line := minor_of(version):
        yield from (f"{each}: {each.fix}" for each in unfit_flags(dict(policy.etcd_extra), line))


def _of_the_running(local: MemberStatus, played: Round) -> Iterator[str]:
    """A learner lists no snapshots, so the manifest that it remembers may be long out of date."""
    if local.downgrade_to:
        yield f"a downgrade to {local.downgrade_to} is under way: `etcd-asg-agent upgrade back` follows or cancels it"
    if is_newer_minor(local.version, local.storage_version):
        yield f"a lost quorum needs etcd {local.version}: this member runs it, though the cluster's version is older"
    elif not local.is_learner:
        yield from _of_the_snapshot(local.version, played)


def _of_the_snapshot(version: str, played: Round) -> Iterator[str]:
    manifest = played.memory.manifest
    if manifest is not None and is_newer_minor(manifest.etcd_version, version):
        yield f"a lost quorum needs etcd {manifest.etcd_version}: the newest snapshot is by that version"
