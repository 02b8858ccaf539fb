"""Safety checks for a cluster that has members without an agent.

Where this round has not read the record or the handover, the last read counts. If there was none, no handover is open.
"""

from __future__ import annotations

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


def _record(observed: Observation, memory: Memory) -> GenerationRecord | None:
    return known_or(observed.head, memory.bucket.head)


def _entry(observed: Observation, memory: Memory) -> Handover | None:
    last = known_or(observed.handover, memory.bucket.handover)
    record = _record(observed, memory)
    return last if last is not None and (record is None or record.generation <= last.generation) else None


def _awaits_first_entry(observed: Observation, memory: Memory) -> bool:
    record = _record(observed, memory)
    return record is not None and record.cause.kind == "adopted" and _entry(observed, memory) is None


def tag_holds(hold: Hold | None, observed: Observation, memory: Memory) -> bool:
    """Return whether a tag's hold is in force. The value `adopt` holds only until there is a record."""
    return hold is not None and (hold.why.strip().lower() != "adopt" or _record(observed, memory) is None)


def has_an_agent(member: Member | MemberEntry, observed: Observation, memory: Memory) -> bool:
    entry = _entry(observed, memory)
    record = _record(observed, memory)
    adopted = record.adopted_members if record else ()
    others = entry.members if entry else adopted
    awaited = {url for each in others if each.id is None for url in each.peer_urls}
    is_named = member.id in {each.id for each in others} or not awaited.isdisjoint(member.peer_urls)
    return not is_named and member.name not in {each.name or None for each in others} and member.name[:2] in ("", "i-")


def has_open_handover(observed: Observation, memory: Memory) -> bool:
    """Return whether the cluster may have members without an agent: an adoption or a release has begun."""
    entry = _entry(observed, memory)
    return _awaits_first_entry(observed, memory) or (entry is not None and entry.phase is not Phase.TAKEN_OVER)


def is_being_handed_over(observed: Observation, memory: Memory) -> bool:
    entry = _entry(observed, memory)
    return entry is not None and entry.phase in (Phase.HANDING_OVER, Phase.HANDED_OVER)


def check_agents_may_join(observed: Observation, memory: Memory) -> tuple[str, ...]:
    return failing(
        the_adoption_has_stored_its_snapshot=not _awaits_first_entry(observed, memory),
        the_cluster_is_not_being_handed_over=not is_being_handed_over(observed, memory),
    )


def check_promotion_in_handover(member: MemberId, observed: Observation, memory: Memory) -> tuple[str, ...]:
    all_have_agents = seen.voters(
        observed, lambda voters: all(has_an_agent(voter, observed, memory) for voter in voters)
    )
    return check_agents_may_join(observed, memory) + failing(
        the_learner_has_an_agent=seen.member(member, observed, lambda entry: has_an_agent(entry, observed, memory)),
        there_is_room_for_a_voter=seen.voters(observed, lambda voters: len(voters) < 7) | all_have_agents,
    )


def no_unmanaged_member_may_serve(excluded: Collection[str], observed: Observation, memory: Memory) -> bool:
    if isinstance(observed.handover, Unknown) and observed.handover != NOT_ASKED:
        return False
    return not has_open_handover(observed, memory) or "unmanaged" in excluded


def absent_unmanaged_members(
    members: Iterable[MemberEntry], excluded: Collection[str], observed: Observation, memory: Memory
) -> set[MemberId]:
    """Return the members without an agent that a quorum has removed, or that an operator has excluded."""
    entry = _entry(observed, memory)
    removed = set(() if entry is None else entry.removed)
    return removed | {
        member.id for member in members if "unmanaged" in excluded and not has_an_agent(member, observed, memory)
    }
