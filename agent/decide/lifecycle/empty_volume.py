"""Has an instance with an empty volume replaced when a recovery waits for a volume that only a new instance can take.

An instance attaches a kept volume only when it boots. If it boots before that volume is free, it creates an empty one.
The group then has all its instances, and launches none that would take the missing volume. So the empty instance asks
to be replaced.

That must not repeat for ever, as it could if the volume was deleted. So an instance asks only if it *came too early*:
its agent saw another instance alive that has since ended. The replacement boots after that end, so it never asks for
the same reason. A volume can be attached only within its zone, so there are two cases:

- The volume is in this instance's zone. The instance that ended must then be the one that had the volume.
- The volume is in another zone. The instance that ended may then be any of that zone. But a replacement helps only if
  the group launches it elsewhere, and a group prefers its emptiest zone. So this instance's zone must have at least two
  instances more than the volume's zone.
"""

from agent.decide.lifecycle.replacement import have_instance_replaced
from agent.decide.recovery.loss.conditions import missing_volumes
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
    # This instance must have a kept volume without data, so that its replacement loses nothing.
    if s.disk.volume is None or s.holds_data or s.running:
        return None
    if not isinstance(fleet, Fleet) or isinstance(s.observed.reports, Unknown):
        return None

    # A short lack of a leader may be an election. And a group that is below its capacity launches another instance
    # anyway, which can take the volume.
    if since is None or s.observed.now - since < s.policy.leaderless_grace or not fleet.is_at_capacity:
        return None

    # An instance without a report may still be booting, and may yet attach a volume. So do not ask while this zone or
    # the volume's zone has such an instance.
    reported = {report.instance for report in fresh_reports(s.observed.reports, s.policy.report_max_age)}
    booting_zones = {instance.zone for instance in fleet.up_with_agent if instance.id not in reported}

    # Each `entry` is the last ledger entry of a volume that the recovery waits for, and names its last instance.
    for entry in missing_volumes(s.observed, s.record, s.policy):
        none_is_booting = booting_zones.isdisjoint((s.me.zone, entry.zone))
        if none_is_booting and _is_proven_gone(s, entry.instance) and _came_too_early(s, fleet, entry):
            return have_instance_replaced(s, f"the recovery needs {entry.volume}, which only a new instance can take")

    return None


def _came_too_early(s: Situation, fleet: Fleet, volume: VolumeEntry) -> bool:
    """Return whether this instance booted before the volume could be taken, so that a replacement may do better.

    The caller has proven that the volume's last instance has ended.
    """
    seen_live = s.memory.ec2.seen_live  # the instances that this agent has seen alive, even if they have ended since

    # The volume's instance was still alive after this agent had started, so it had the volume during this boot.
    if volume.zone == s.me.zone:
        return volume.instance in seen_live

    # With two instances more, this zone is still fuller than the volume's zone after this instance has gone.
    zones = [instance.zone for instance in fleet.staying_with_agent]
    if zones.count(s.me.zone) < zones.count(volume.zone) + 2:
        return False
    # An instance of that zone must have ended during this agent's life, so that the replacement does not ask again.
    return any(
        instance.zone == volume.zone and instance.id in seen_live and not instance.live for instance in fleet.instances
    )


def _is_proven_gone(s: Situation, instance: InstanceId) -> bool:
    """Return whether AWS says that the instance has ended."""
    # `answers=False`: only AWS is consulted, and no member's answer. `is_old=False`: an instance that EC2 does not know
    # is not proven gone, because EC2 may not know a new one either.
    return s.proof_that_instance_ended(instance, answers=False, is_old=False) is not None
