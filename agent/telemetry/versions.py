"""The notes on etcd's version in `status`: advice, unsupported flags, and the version that a recovery needs."""

from collections.abc import Iterator

from agent.model.commands import advised
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.flags import unfit_flags
from agent.model.etcd.version_advice import advice_on
from agent.model.etcd.versions import is_newer_minor, minor_of
from agent.model.policy import Policy
from agent.model.round import Round


def version_notes(round_: Round, policy: Policy) -> list[str]:
    """Return one sentence per note, or an empty list if there is nothing to note."""
    installed = round_.observation.etcd_version
    local = round_.observation.local
    notes = list(_installed_notes(installed, policy)) if isinstance(installed, str) else []
    if isinstance(local, MemberStatus):
        return [*notes, *_running_notes(local, round_)]

    # etcd does not answer, so the installed version counts. If that is an Unknown, its text does not parse as a
    # version, and gives no note.
    return [*notes, *_snapshot_notes(str(installed), round_)]


def _installed_notes(version: str, policy: Policy) -> Iterator[str]:
    """Yield the advice against this version, and each flag in `etcd.extra` that does not fit it."""
    if advice := advice_on(version):
        yield advice.why
    if line := minor_of(version):
        yield from (f"{flag}: {flag.fix}" for flag in unfit_flags(dict(policy.etcd_extra), line))


def _running_notes(local: MemberStatus, round_: Round) -> Iterator[str]:
    """Yield notes on the running etcd. A learner lists no snapshots, so its remembered manifest may be stale."""
    if local.downgrade_to:
        yield f"a downgrade to {local.downgrade_to} is under way: {advised('upgrade', 'back')} follows or cancels it"
    if not local.is_learner:
        yield from _snapshot_notes(local.version, round_)


def _snapshot_notes(version: str, round_: Round) -> Iterator[str]:
    """Yield a note if this version of etcd could not restore the newest snapshot."""
    manifest = round_.memory.snapshots.manifest
    if manifest is not None and is_newer_minor(manifest.etcd_version, version):
        yield f"a lost quorum needs etcd {manifest.etcd_version}: the newest snapshot is in that version's format"
