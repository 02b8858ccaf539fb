"""Marks the members that run without an agent during a handover, and tells where they answer."""

from dataclasses import replace

from agent.decide.situation import current_handover
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.handover import Handover, marked, named_members
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation


def with_unmanaged_members(observed: Observation, memory: Memory) -> Observation:
    """Return the observation with the handover's members marked in its member list."""
    named = named_members(known_or(observed.head, memory.bucket.head), current_handover(observed, memory))
    if not named or isinstance(observed.membership, Unknown):
        return observed
    return replace(observed, membership=marked(observed.membership, named))


def unmanaged_urls(record: GenerationRecord | None, handover: Handover | None) -> set[ClientUrl]:
    """Return where the unmanaged members have answered. EC2 lists none of these addresses."""
    return {member.client_url for member in named_members(record, handover) if member.client_url}
