"""Safety checks for changes of etcd's version."""

from __future__ import annotations

from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.etcd.versions import number_of
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.shared.instances import is_reclaimed, is_terminating


def check_end_downgrade(o: Observation) -> tuple[str, ...]:
    """Require an unstarted member. Without one of unknown version, etcd raises the cluster version again at once."""
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    return failing(this_member_is_unstarted=any(o.me.peer_url in each.peer_urls and not each.name for each in members))


def all_voters_are_newer(o: Observation) -> bool:
    """Return whether every voter stores its data in the format of a newer minor version than the installed one."""
    local = number_of(o.etcd_version) if isinstance(o.etcd_version, str) else None
    voters = (
        [each.id for each in o.membership.members if not each.is_learner]
        if isinstance(o.membership, Membership)
        else []
    )
    statuses = [o.answers.of.get(each) for each in voters]
    found = [
        number_of(each.storage_version or each.version) if isinstance(each, MemberStatus) else None for each in statuses
    ]
    return local is not None and bool(found) and all(each is not None and each[:2] > local[:2] for each in found)


def is_etcd_too_old(o: Observation) -> bool:
    """Return whether the data is from a newer minor version. etcd would write to it and then exit at once.

    A terminating instance may try anyway, because its data is about to be lost.
    """
    if not isinstance(o.etcd_version, str) or not isinstance(o.data_version, str):
        return False
    installed, on_disk = number_of(o.etcd_version), number_of(o.data_version)
    terminating = is_terminating(o) or is_reclaimed(o)
    return not terminating and installed is not None and on_disk is not None and on_disk[:2] > installed[:2]
