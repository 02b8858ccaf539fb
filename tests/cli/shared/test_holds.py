"""Which holds are on the whole cluster."""

from dataclasses import replace

from agent.cli.shared.holds import cluster_holds
from agent.model.aws.fleet import FleetDescription, Group
from agent.model.hold import UNTIL_ADOPTED, Hold, from_tag
from tests.kit.examples.cluster import NOW, TIMEOUT, A, instance

IN_BUCKET = Hold("alice", "a repair", NOW)


def tagged(value: str) -> FleetDescription:
    """A group and its instance, both with the tag."""
    return FleetDescription((replace(instance(A), hold=from_tag(value, A)),), (Group("g", 1, from_tag(value, "g")),))


def test_the_bucket_comes_before_the_groups_and_an_instance_does_not_count() -> None:
    assert cluster_holds(tagged("a test"), IN_BUCKET, has_generation=True) == [IN_BUCKET, from_tag("a test", "g")]


def test_the_tag_for_an_adoption_lapses_with_the_first_generation() -> None:
    assert cluster_holds(tagged(UNTIL_ADOPTED), has_generation=False) == [from_tag(UNTIL_ADOPTED, "g")]
    assert cluster_holds(tagged(UNTIL_ADOPTED), has_generation=True) == []


def test_a_source_that_was_not_read_does_not_hide_the_other() -> None:
    assert cluster_holds(TIMEOUT, IN_BUCKET, has_generation=True) == [IN_BUCKET]
    assert cluster_holds(tagged("a test"), TIMEOUT, has_generation=True) == [from_tag("a test", "g")]
