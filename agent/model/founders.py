"""Which instance a member runs on. After a restore, etcd lists an initial member without a name until it starts."""

from __future__ import annotations

from agent.model.cluster import Member
from agent.model.generation import Formed, GenerationRecord
from agent.model.ids import InstanceId
from agent.model.members import MemberEntry


def instance_of(member: Member | MemberEntry, record: GenerationRecord | None, formed: Formed | None) -> InstanceId:
    """The member's name, or the instance that the record names for its peer URL; "" if neither tells.

    A later member may reuse the address of an initial one. It is not in `formed.json`, and none joins before that.
    """
    initial = not member.is_learner and (formed is None or member.id in formed.voters)
    if member.name or record is None or not initial:
        return InstanceId(member.name)
    return next((name for name, url in record.founders.items() if url in member.peer_urls), InstanceId(""))
