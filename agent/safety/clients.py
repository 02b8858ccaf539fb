"""Safety checks for what leads clients to members: DNS records and target groups."""

from __future__ import annotations

from agent.model.addresses import url_host
from agent.model.aws.dns import RecordSet, RecordType
from agent.model.decision.actions import DeregisterTarget, RegisterTarget
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing

ADDRESS_RECORD_TYPES = (RecordType.A, RecordType.AAAA)


def check_publish_records(records: frozenset[RecordSet], o: Observation) -> tuple[str, ...]:
    """Require that no DNS record is empty, and that every address belongs to a voter that a quorum lists."""
    voters = (
        [each for each in o.membership.members if not each.is_learner] if isinstance(o.membership, Membership) else []
    )
    urls = " ".join(url for each in voters for url in each.client_urls)
    addresses = {value for each in records if each.type in ADDRESS_RECORD_TYPES for value in each.values}
    return failing(
        every_record_has_a_value=bool(records) and all(each.values for each in records),
        every_address_belongs_to_a_voter=all(f"//{url_host(each)}:" in urls for each in addresses),
    )


def check_target_change(action: RegisterTarget | DeregisterTarget, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Register only a voter that is not terminating. Deregister only if another target is healthy."""
    if not isinstance(o.membership, Membership):
        return ("changing a target group needs a member list from a quorum",)
    me = o.me.instance
    local_id = o.local.member_id if isinstance(o.local, MemberStatus) else None
    voters = [each for each in o.membership.members if not each.is_learner]
    terminating = memory.lifecycle.terminating_since is not None
    if isinstance(action, RegisterTarget):
        votes = isinstance(o.local, MemberStatus) and not o.local.is_learner
        return failing(
            the_local_member_is_a_voter=votes and local_id in {each.id for each in voters},
            this_instance_is_not_terminating=not terminating,
        )
    others = {
        target for each in memory.routing.targets or () if each.arn == action.group for target in each.healthy
    } - {me}
    return failing(
        this_instance_is_terminating_or_not_a_voter=terminating
        or not any(each.name == me or each.id == local_id for each in voters),
        another_target_is_healthy=bool(others),
    )
