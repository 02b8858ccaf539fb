"""A finding while the members change. A and B have shown that C differs."""

from agent.model.ids import InstanceId
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import MEMBERS, B, C, D, E, Example
from tests.kit.examples.differences import at_revision, compared, differing

FOUND = differing(ex.a_healthy_three(C), C)


def with_voters(example: Example, *, sound: list[InstanceId], wrong: list[InstanceId]) -> Example:
    example = example.seeing(membership=ex.membership(*map(ex.voter, sound + wrong)), answers=ex.answers(*sound))
    for name in wrong:
        example = at_revision(example, name, 895)
    return compared(example)


def named(example: Example) -> set[InstanceId]:
    return {name for name, member in MEMBERS.items() if member in example.memory.cluster.differing}


def test_a_copy_of_the_wrong_data_ends_no_finding_and_blames_no_sound_member() -> None:
    outvoted = with_voters(FOUND, sound=[B], wrong=[C, D])
    assert named(outvoted) == {C, D}
    assert named(with_voters(outvoted, sound=[B], wrong=[D, E])) == {D, E}


def test_a_sound_successor_keeps_the_finding_when_its_first_witnesses_are_gone() -> None:
    joined = with_voters(FOUND, sound=[B, D], wrong=[C])
    assert named(with_voters(joined, sound=[D], wrong=[C])) == {C}


def test_it_ends_when_no_other_data_is_left() -> None:
    assert not named(with_voters(FOUND, sound=[], wrong=[C]))
