"""Has an instance with an empty volume replaced when a recovery waits for a volume that only a new instance can take.

An instance attaches a volume only when it boots. One that came too early has created its own, and would keep the group
from launching an instance that takes the missing one. It came too early if its agent saw one of these end:

- In the volume's zone: the volume's instance. No replacement sees that one live, so a volume that cannot be attached
  causes no endless series of launches.
- In a zone with at least two instances more: any instance of the volume's zone, for which the group chose this zone
  instead. The replacement goes to an emptier zone. If that zone is down, it sees no instance end there, and stays.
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
    """Ask for a new instance when this one has no data, and no other in its zone is about to take a missing volume."""
    fleet = s.observed.fleet
    since = s.memory.recovery.leaderless_since
    if s.disk.volume is None or s.holds_data or s.running:
        return None
    if not isinstance(fleet, Fleet) or isinstance(s.observed.reports, Unknown):
        return None
    if since is None or s.observed.now - since < s.policy.leaderless_grace or not fleet.is_at_capacity:
        return None

    reported = {report.instance for report in fresh_reports(s.observed.reports, s.policy.report_max_age)}
    booting = {instance.zone for instance in fleet.up_with_agent if instance.id not in reported}
    for each in missing_volumes(s.observed, s.record, s.policy):
        if (
            booting.isdisjoint((s.me.zone, each.zone))
            and _is_proven_gone(s, each.instance)
            and _came_too_early(s, fleet, each)
        ):
            return have_instance_replaced(s, f"the recovery needs {each.volume}, which only a new instance can take")

    return None


def _came_too_early(s: Situation, fleet: Fleet, volume: VolumeEntry) -> bool:
    seen_live = s.memory.ec2.seen_live
    if volume.zone == s.me.zone:
        return volume.instance in seen_live
    zones = [instance.zone for instance in fleet.staying_with_agent]
    if zones.count(s.me.zone) < zones.count(volume.zone) + 2:
        return False
    return any(
        instance.zone == volume.zone and instance.id in seen_live and not instance.live for instance in fleet.instances
    )


def _is_proven_gone(s: Situation, instance: InstanceId) -> bool:
    return s.proof_that_instance_ended(instance, answers=False, is_old=False) is not None
