"""Since when a generation's snapshots are of its present history."""

from agent.model.bucket.generation import FIRST_GENERATION
from agent.model.bucket.rollback import present_since
from tests.kit.examples.cluster import NOW, a_snapshot, snapshot_name


def test_the_later_of_the_archives_sign_and_the_generations_marks_counts() -> None:
    undone = a_snapshot(snapshot_name(minutes_ago=9), bad=True, undone=True)
    others = [a_snapshot(), a_snapshot(snapshot_name(generation=2), bad=True, undone=True)]
    assert present_since(others, FIRST_GENERATION, None) is None
    assert present_since([undone, *others], FIRST_GENERATION, None) == undone.name.taken_at
    assert present_since([undone], FIRST_GENERATION, NOW) == NOW
