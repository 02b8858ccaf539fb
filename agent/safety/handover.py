"""Safety checks for a cluster that has members without an agent, while `adopt` or `release` hands it over.

During a handover, the fleet's members and unmanaged members form one cluster. The agents know nothing of the unmanaged
members' machines and disks, so several checks of other files ask here which members those are.

Two objects in the bucket tell that. The *record* is the newest generation's record. An *entry* is one step of the
handover, with its phase and the unmanaged members, and the last entry is the present state. `adopt` writes the record
first, then a snapshot of the adopted cluster, and then the first entry.

If this round has not read the record or the entry, the last read counts. An entry that was never read counts as none.
That is safe for the actions that a hold suspends: the entry is read together with the hold, and `check_hold` rejects
those actions until the hold is known.
"""

from collections.abc import Collection, Iterable

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.handover import Handover, Phase
from agent.model.etcd.cluster import Member
from agent.model.etcd.members import MemberEntry
from agent.model.hold import Hold
from agent.model.ids import MemberId
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.truth import failing

MOST_VOTERS = 7
"""The most voters of both sides together. With more, slower writes outweigh the gain in fault tolerance."""


def _record(observed: Observation, memory: Memory) -> GenerationRecord | None:
    return known_or(observed.head, memory.bucket.head)


def _handover(observed: Observation, memory: Memory) -> Handover | None:
    """Return the handover's last entry. None if there is none, or a later generation has replaced its cluster."""
    last = known_or(observed.handover, memory.bucket.handover)
    record = _record(observed, memory)
    return last if last is not None and (record is None or record.generation <= last.generation) else None


def _awaits_first_entry(observed: Observation, memory: Memory) -> bool:
    """Return whether `adopt` has written its record, and has yet to store the snapshot and then the first entry."""
    record = _record(observed, memory)
    return record is not None and record.cause.kind == "adopted" and _handover(observed, memory) is None


def tag_holds(hold: Hold | None, observed: Observation, memory: Memory) -> bool:
    """Return whether a hold that is set as a tag is in force. `hold` is None if there is no such tag.

    A tag with the value `adopt` keeps a new group from forming a cluster of its own beside the one that it is to adopt.
    It lapses with the first record, which `adopt` writes. A tag with any other value is always in force.
    """
    return hold is not None and (hold.why.strip().lower() != "adopt" or _record(observed, memory) is None)


def has_an_agent(member: Member | MemberEntry, observed: Observation, memory: Memory) -> bool:
    """Return whether the member is the fleet's: the bucket does not name it as unmanaged, and its name fits."""
    # The last entry names the unmanaged members. Before the first entry, the record of an adoption does.
    handover = _handover(observed, memory)
    record = _record(observed, memory)
    adopted = record.adopted_members if record else ()
    unmanaged = handover.members if handover else adopted

    # A member that `release` is about to add has no ID in the entry yet, so its peer URL identifies it. The name counts
    # too, because another tool may remove an unmanaged member and add it again, with a new ID.
    urls_without_id = {url for other in unmanaged if other.id is None for url in other.peer_urls}
    is_unmanaged = (
        member.id in {other.id for other in unmanaged}
        or not urls_without_id.isdisjoint(member.peer_urls)
        or member.name in {other.name for other in unmanaged if other.name}
    )

    # An agent's member is named after its instance, and has no name before its first start.
    has_an_agents_name = member.name == "" or member.name.startswith("i-")
    return not is_unmanaged and has_an_agents_name


def has_open_handover(observed: Observation, memory: Memory) -> bool:
    """Return whether the cluster may have members without an agent: an adoption or a release has begun.

    Only the phase `TAKEN_OVER` closes a handover, because every member has an agent then. `HANDED_OVER` counts as open:
    the release is complete, but the cluster goes on with unmanaged members.
    """
    handover = _handover(observed, memory)
    return _awaits_first_entry(observed, memory) or (handover is not None and handover.phase is not Phase.TAKEN_OVER)


def is_being_handed_over(observed: Observation, memory: Memory) -> bool:
    """Return whether the fleet is giving the cluster to the unmanaged members, or has done so."""
    handover = _handover(observed, memory)
    return handover is not None and handover.phase in (Phase.HANDING_OVER, Phase.HANDED_OVER)


def check_agents_may_join(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Let no member join before a snapshot of an adopted cluster exists, or while the fleet's members are leaving.

    The first entry shows that the snapshot exists, because `adopt` writes that entry after it.
    """
    return failing(
        the_adoption_has_stored_its_snapshot=not _awaits_first_entry(observed, memory),
        the_cluster_is_not_being_handed_over=not is_being_handed_over(observed, memory),
    )


def check_promotion_in_handover(member: MemberId, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that agents may join, that the learner has an agent, and that the voters stay within `MOST_VOTERS`.

    Every promotion must pass this, also outside a handover.
    """
    # The target number of voters counts only the fleet's own. Unmanaged voters come on top of those, so the total
    # needs its own limit. If every voter has an agent, the target is limit enough.
    all_have_agents = seen.voters(
        observed, lambda voters: all(has_an_agent(voter, observed, memory) for voter in voters)
    )
    return check_agents_may_join(observed, memory) + failing(
        the_learner_has_an_agent=seen.member(member, observed, lambda entry: has_an_agent(entry, observed, memory)),
        there_is_room_for_a_voter=seen.voters(observed, lambda voters: len(voters) < MOST_VOTERS) | all_have_agents,
    )


def no_unmanaged_member_may_serve(excluded: Collection[str], observed: Observation, memory: Memory) -> bool:
    """Return whether no handover is open, or the operator has excluded its members. The proof of loss requires that.

    Unmanaged members file no reports, so only an operator can say that they do not serve. `excluded` has the word
    "unmanaged" after `recover --exclude unmanaged`, which stands for all those members.
    """
    # A read that failed in this round may hide a new handover. If no read was due, the last answer counts.
    if isinstance(observed.handover, Unknown) and observed.handover != NOT_ASKED:
        return False
    return not has_open_handover(observed, memory) or "unmanaged" in excluded


def absent_unmanaged_members(
    members: Iterable[MemberEntry], excluded: Collection[str], observed: Observation, memory: Memory
) -> set[MemberId]:
    """Return the members without an agent that a quorum has removed, or that an operator has excluded.

    An old member list may still name them, but the proof of loss need not account for their data.
    """
    handover = _handover(observed, memory)
    absent = set(() if handover is None else handover.removed)
    if "unmanaged" in excluded:
        absent |= {member.id for member in members if not has_an_agent(member, observed, memory)}
    return absent
