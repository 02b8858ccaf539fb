"""Whether a cluster that answers is the newest generation."""

from dataclasses import replace

from agent.model.bucket.generation import ADOPTED, Cause
from agent.model.bucket.newest_generation import NewestGeneration
from tests.kit.examples.cluster import CLUSTER, OTHER_CLUSTER, A, B, C, formed, record

SECOND = record(A, B, C, generation=2)


def test_a_formed_generation_is_only_the_cluster_that_formed_it() -> None:
    newest = NewestGeneration(SECOND, formed(A, B, C))
    assert newest.has_formed_as(CLUSTER)
    assert not newest.why_not(CLUSTER)
    for other in (OTHER_CLUSTER, SECOND.initial_cluster_id):
        assert not newest.has_formed_as(other)
        assert newest.why_not(other)


def test_until_it_has_formed_its_record_tells_it_from_the_same_instances_earlier_cluster() -> None:
    newest = NewestGeneration(SECOND, formed=None)
    assert not newest.why_not(SECOND.initial_cluster_id)
    assert not newest.has_formed_as(SECOND.initial_cluster_id)
    assert newest.why_not(record(A, B, C).initial_cluster_id)


def test_an_adopted_cluster_keeps_its_id() -> None:
    adoption = replace(record(A), founders={}, cause=Cause(ADOPTED, {"cluster_id": str(CLUSTER), "members": []}))
    newest = NewestGeneration(adoption, formed=None)
    assert not newest.why_not(CLUSTER)
    assert newest.why_not(OTHER_CLUSTER)
