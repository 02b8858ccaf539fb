"""Has an instance with an empty volume replaced when a recovery waits for a volume that only a new instance can take.

An instance attaches a kept volume only when it boots. If it boots before that volume is free, it creates an empty one.
The group then has all its instances, and launches none that would take the missing volume. So the empty instance asks
to be replaced.

That must not repeat for ever, as it could if the volume was deleted. So an instance asks only if its agent saw another
instance alive that has since ended. The replacement boots after that end, so it never asks for the same reason.

- If the volume is in this instance's zone, the instance that ended must be the one that had the volume.
- If the volume is in another zone, it may be any instance of that zone. This instance's zone must then have at least
  two instances more than the volume's, so that the group puts the replacement into an emptier zone.
"""

from __future__ import annotations

from agent.decide.lifecycle.replacement import have_instance_replaced
from agent.decide.recovery.loss import missing_volumes
from agent.decide.situation import Situation
from agent.model.aws.fleet import Fleet
from agent.model.bucket.generation import fresh_reports
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.decision.actions import Decision
from agent.model.ids import InstanceId
from agent.model.known import Unknown


def make_way_for_volume(s: Situation) -> Decision | None:
    """Ask for a new instance when this one has no data, and no booting instance is about to take a missing volume."""
    fleet = s.observed.fleet
    since = s.memory.recovery.leaderless_since
    if s.disk.volume is None or s.holds_data or s.running:
        return None
    if not isinstance(fleet, Fleet) or isinstance(s.observed.reports, Unknown):
        return None

    # A group that is below its capacity launches another instance anyway.
    if since is None or s.observed.now - since < s.policy.leaderless_grace or not fleet.is_at_capacity:
        return None

    # An instance without a report may still be booting, and may yet attach a volume. So do not ask while this zone or
    # the volume's zone has such an instance.
    reported = {report.instance for report in fresh_reports(s.observed.reports, s.policy.report_max_age)}
    booting_zones = {instance.zone for instance in fleet.up_with_agent if instance.id not in reported}

    for entry in missing_volumes(s.observed, s.record, s.policy):
        none_is_booting = booting_zones.isdisjoint((s.me.zone, entry.zone))
        if none_is_booting and _is_proven_gone(s, entry.instance) and _came_too_early(s, fleet, entry):
            return have_instance_replaced(s, f"the recovery needs {entry.volume}, which only a new instance can take")

    return None


def _came_too_early(s: Situation, fleet: Fleet, volume: VolumeEntry) -> bool:
    """Return whether this instance booted before the volume could be taken, so that a replacement may do better.

    The module lists the two cases.
    """
    seen_live = s.memory.ec2.seen_live
    if volume.zone == s.me.zone:
        return volume.instance in seen_live

    # With two more, this zone is still fuller than the volume's after this instance has gone.
    zones = [instance.zone for instance in fleet.staying_with_agent]
    if zones.count(s.me.zone) < zones.count(volume.zone) + 2:
        return False
    return any(
        instance.zone == volume.zone and instance.id in seen_live and not instance.live for instance in fleet.instances
    )


def _is_proven_gone(s: Situation, instance: InstanceId) -> bool:
    """Return whether AWS says that the instance has ended. With `is_old` off, EC2's not knowing it is no proof."""
    return s.proof_that_instance_ended(instance, answers=False, is_old=False) is not None
