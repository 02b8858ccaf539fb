"""Whether a live cluster can move to another site without losing a write. Pure."""

from agent.cli.recover.plan.report import RecoveryReport, living_cluster, why_none_lives
from agent.model.hold import Hold
from agent.model.ids import GenerationNumber


def why_not_movable(old: RecoveryReport, generation: GenerationNumber, hold: Hold | None) -> str | None:
    """Return why the old site's writes cannot all be stopped and archived, or None.

    `old` is the old site's report, `generation` the one that is to move, and `hold` the hold in the old site's bucket.
    """
    members = living_cluster(old)
    if old.head is None or old.head.generation != generation or old.invalid:
        return "a later record was written there: see `history`"
    if hold is not None and hold.stops_generation is not None:  # another `recover` stops it, or was killed
        return f"it is {hold}"
    if members is None:
        return why_none_lives(old, "no quorum of it answers on this machine, which needs a route to its members")
    if old.has_unmanaged_members:
        return "it is in a handover: finish that first"
    if any(status.is_corrupt for status in old.answers.values()):
        return "it has a CORRUPT alarm, so its last state may be wrong"
    # The stop's alarm refuses only puts. Deletes end when the followers stop, and a single voter has no follower.
    if len(members.voters) == 1:
        return "a single voter takes deletes until it is fenced: scale its group to three first"
    if old.last_chunk is None or not old.policy.archive_interval:
        return "its log archive is off or unreadable: see `status`"

    return None
