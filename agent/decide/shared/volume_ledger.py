"""Finds this instance's kept volume in the ledger, and retires it when the instance ends without a member."""

from agent.decide.situation import Situation, do
from agent.model.bucket.kept_volumes import VolumeEntry, entry_of
from agent.model.decision.actions import Decision, RetireVolume
from agent.model.known import known_or


def own_ledger_entry(s: Situation) -> VolumeEntry | None:
    """Return this volume's last entry. None if it has none, or if this round has not read the ledger."""
    return entry_of(known_or(s.observed.volumes, ()), s.disk.volume)


def retire_own_volume(s: Situation) -> Decision | None:
    """Retire this terminating instance's kept volume, so that no replacement takes it. None: not now, or not needed.

    The caller must know that the volume has no member that could serve again. If the ledger cannot be read now, the
    leader's agent retires the volume later.
    """
    entry = own_ledger_entry(s)
    if entry is None or entry.retired or entry.instance != s.me.instance:
        return None

    # A retirement is final, so a remembered answer of IMDS is not enough.
    if not s.imds_reports_termination or not s.may_try(RetireVolume):
        return None

    why = f"{s.me.instance} left without a member"
    return do(
        RetireVolume(entry.retirement(why, s.observed.wall)),
        f"this instance is terminating, and {entry.volume} has no member",
    )
