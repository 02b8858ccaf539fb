"""Finds members' instances. After a restore, etcd lists an initial member without a name until it starts."""

from collections.abc import Sequence

from agent.model.bucket.generation import FiledReport, Formed, GenerationRecord
from agent.model.bucket.handover import Handover, is_or_was_unmanaged
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.cluster import Member
from agent.model.etcd.members import MemberEntry
from agent.model.ids import InstanceId
from agent.model.known import Unknown


def instance_of(member: Member | MemberEntry, record: GenerationRecord | None, formed: Formed | None) -> InstanceId:
    """Return the member's name, or else the instance that the record names for its peer URL, or else "".

    A later member may reuse an initial member's address. It cannot be mistaken for that initial member: its ID is not
    in `formed.json`, and no member joins before that file is written.
    """
    may_be_initial = not member.is_learner and (formed is None or member.id in formed.voters)
    if member.name or record is None or not may_be_initial:
        return InstanceId(member.name)
    return next((name for name, url in record.founders.items() if url in member.peer_urls), InstanceId(""))


def named_instances(
    record: GenerationRecord | None,
    formed: Formed | None,
    reports: Sequence[FiledReport],
    *manifests: Manifest | Unknown | None,
) -> frozenset[InstanceId]:
    """Return every instance that these documents name. A proof of loss asks EC2 for each by its ID."""
    names = {InstanceId(member.name) for member in _listed_members(reports, manifests)}
    names.update(filed.report.instance for filed in reports)
    names.update(() if record is None else record.founders)
    names.update(() if formed is None else formed.voters.values())
    return frozenset(filter(None, names))


def unmanaged_instances(
    record: GenerationRecord | None,
    handover: Handover | None,
    reports: Sequence[FiledReport],
    *manifests: Manifest | Unknown | None,
) -> frozenset[InstanceId]:
    """Return those of the `named_instances` that have only had members without an agent.

    Such an instance never reports, and may run on after its member has left. So a proof of loss must not take it for
    one of the fleet's, which it would wait for. The handover and the exclusion `unmanaged` account for its member.
    """
    members = _listed_members(reports, manifests)
    unmanaged = {InstanceId(member.name) for member in members if is_or_was_unmanaged(member, record, handover)}
    # The instance may have got an agent since, and joined as a new member.
    with_an_agent = {member.name for member in members if not is_or_was_unmanaged(member, record, handover)}
    return frozenset(unmanaged - with_an_agent - {filed.report.instance for filed in reports})


def _listed_members(
    reports: Sequence[FiledReport], manifests: Sequence[Manifest | Unknown | None]
) -> list[MemberEntry]:
    members = [member for filed in reports for member in (*filed.report.members, *filed.report.restart_members)]
    return members + [member for manifest in manifests if isinstance(manifest, Manifest) for member in manifest.members]
