"""Finds a member's instance. After a restore, etcd lists an initial member without a name until it starts."""

from __future__ import annotations

from agent.model.bucket.generation import Formed, GenerationRecord
from agent.model.etcd.cluster import Member
from agent.model.etcd.members import MemberEntry
from agent.model.ids import InstanceId


def instance_of(member: Member | MemberEntry, record: GenerationRecord | None, formed: Formed | None) -> InstanceId:
    """Return the member's name, or else the instance that the record names for its peer URL, or else "".

    A later member may reuse an initial member's address. It cannot be mistaken for one: it is not in `formed.json`, and
    no member joins before that file is written.
    """
    initial = not member.is_learner and (formed is None or member.id in formed.voters)
    if member.name or record is None or not initial:
        return InstanceId(member.name)
    return next((name for name, url in record.founders.items() if url in member.peer_urls), InstanceId(""))
