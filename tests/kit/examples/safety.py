"""What the tests of the safety checks share."""

from dataclasses import replace

from agent.model.bucket.generation import (
    Cause,
)
from agent.model.decision.actions import (
    Action,
    CreateGeneration,
    Launch,
)
from tests.kit.examples.cluster import (
    A,
    Example,
    peer,
)

NEW = Launch(A, peer(A), "new", "token", ((A, peer(A)),))
EXISTING = replace(NEW, state="existing")


def is_rejected(action: Action, example: Example) -> bool:
    return bool(example.checks_against(action))


def naming_damage(create: CreateGeneration) -> CreateGeneration:
    return CreateGeneration(replace(create.record, cause=Cause("quorum-lost", {"passed_over": ["it is damaged"]})))
