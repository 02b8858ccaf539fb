"""Restarts etcd although the bucket lacks its generation, so that an emptied bucket does not end the quorum.

If the disk names a generation that the bucket has no record of, the rule `alert_on_bucket_behind_disk` decides every
round. The ordinary restart further down the rule table is then never reached. So this rule comes just before that
alert. Whenever it returns None for such a disk, etcd is not started, and the alert follows.

Without the record, the bucket cannot say whether the generation was replaced. `why_not_to_start` therefore looks for a
successor in the members' answers, the agents' reports and the snapshots.
"""

from dataclasses import replace

from agent.decide.alerts.contradictions import alert_on_corrupting_version, alert_on_corruption
from agent.decide.membership.restart import back_off, restart_in_place, wait_for_generation_read
from agent.decide.recovery.write_stop import stay_stopped
from agent.decide.shared.missing_generation import lacks_own_generation, why_not_to_start
from agent.decide.situation import Situation
from agent.decide.upgrade.installed_version import check_restart_version
from agent.decide.upkeep.certificates import await_certificates
from agent.model.decision.actions import Decision
from agent.model.etcd.cluster import Membership
from agent.model.host.disk import Stage

OBSTACLES = (
    alert_on_corruption,
    alert_on_corrupting_version,
    stay_stopped,
    wait_for_generation_read,
    back_off,
    check_restart_version,
    await_certificates,
)
"""The rules that keep any etcd from restarting. They come after `restart_without_record` in the table, so that rule has
to ask them itself. Any decision of theirs forbids the start, but is not itself carried out. A new rule of that kind
belongs here too."""


def restart_without_record(s: Situation) -> Decision | None:
    """Restart this instance's own member when the bucket lacks its generation, and nothing shows another cluster."""
    identity = s.identity
    # `is_foreign`: the bucket belongs to a cluster in another account or region.
    if identity is None or not lacks_own_generation(s.observed, s.memory) or s.observed.is_foreign:
        return None

    # Only this instance's own, unfenced member restarts. It must have a cluster ID, because without a record only that
    # ID tells its cluster from any other.
    if identity.instance != s.me.instance or identity.stage is Stage.FENCED or identity.cluster_id is None:
        return None
    if isinstance(s.observed.membership, Membership) and s.own_entry(s.observed.membership) is None:
        return None  # a quorum answers, and its member list lacks this member

    # The ordinary rule builds the start. It returns None if etcd runs, or the disk has no data of its own.
    restart = restart_in_place(s)
    if restart is None or why_not_to_start(s, identity) or any(rule(s) for rule in OBSTACLES):
        return None

    because = f"the bucket lacks generation {identity.generation}, and no other cluster was found"
    return replace(restart, because=because)
