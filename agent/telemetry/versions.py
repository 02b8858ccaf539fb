"""The notes on etcd's version in `status`: advice, unsupported flags, and a downgrade that is under way.

What would stop a recovery is a problem of the summary too (`agent.summary.problems.etcd_version`).
"""

from collections.abc import Iterator

from agent.model.commands import advised
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.flags import unfit_flags
from agent.model.etcd.version_advice import advice_on
from agent.model.etcd.versions import minor_of
from agent.model.policy import Policy
from agent.model.round import Round


def version_notes(round_: Round, policy: Policy) -> list[str]:
    """Return one sentence per note, or an empty list if there is nothing to note."""
    installed = round_.observation.etcd_version
    local = round_.observation.local
    notes = list(_installed_notes(installed, policy)) if isinstance(installed, str) else []
    if isinstance(local, MemberStatus) and local.downgrade_to:
        back = advised("upgrade", "back")
        notes.append(f"a downgrade to {local.downgrade_to} is under way: {back} follows or cancels it")
    return notes


def _installed_notes(version: str, policy: Policy) -> Iterator[str]:
    """Yield the advice against this version, and each flag in `etcd.extra` that does not fit it."""
    if advice := advice_on(version):
        yield advice.why
    if line := minor_of(version):
        yield from (f"{flag}: {flag.fix}" for flag in unfit_flags(dict(policy.etcd_extra), line))
