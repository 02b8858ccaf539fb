"""The member list that `members` shows without a quorum."""

from dataclasses import replace

import pytest

from agent.model.bucket.handover import Phase
from agent.model.known import NOT_ASKED
from agent.summary.intake.last_known_members import last_known_members
from tests.kit.examples import cluster
from tests.kit.examples.cluster import CLUSTER, TIMEOUT, A, B, C, D, Example
from tests.kit.examples.handover import OLD, handover, pending, unmanaged

LOST = cluster.a_lost_three(A)
NO_BUCKET = dict.fromkeys(("head", "formed", "reports", "manifest"), TIMEOUT)


def shown(example: Example) -> tuple[str, list[str]]:
    found = last_known_members(example.observed)
    assert found is not None
    assert found.cluster_id == CLUSTER
    return found.source, [each.name for each in found.members]


def test_each_source_stands_in_for_the_more_direct_ones() -> None:
    example = LOST.seeing(manifest=cluster.manifest(members=tuple(map(cluster.entry, (A, B, C)))))
    for source, then_without in (
        ("the etcd of i-a", "own_list"),
        ("the data of i-a", "survey"),
        ("the report of i-a, 1 s old", "reports"),
        ("the snapshot of 2026-01-01 11:56:00 UTC", "manifest"),
        ("formed.json, which has only the first voters of generation 1", "formed"),
    ):
        assert shown(example) == (source, [A, B, C])
        example = example.seeing(**{then_without: TIMEOUT})
    assert last_known_members(example.observed) is None


def test_the_local_list_needs_no_bucket() -> None:
    assert shown(LOST.seeing(**NO_BUCKET)) == ("the etcd of i-a", [A, B, C])


def test_a_longer_log_wins_over_the_local_one() -> None:
    ahead = cluster.data_report(B, C, D, position=replace(cluster.POSITION, committed_index=2000, last_index=2000))
    assert shown(LOST.seeing(reports=cluster.fresh(ahead))) == ("the report of i-b, 1 s old", [B, C, D])


def test_data_of_an_older_generation_is_not_shown() -> None:
    old = LOST.seeing(
        local=replace(cluster.status(A), cluster_id=cluster.OTHER_CLUSTER, committed_index=9999), survey=NOT_ASKED
    )
    assert shown(old)[0] == "the report of i-a, 1 s old"


def test_there_is_no_list_if_only_older_data_is_known_and_the_record_was_not_read() -> None:
    older = replace(cluster.status(A), cluster_id=cluster.OTHER_CLUSTER)
    example = LOST.seeing(local=older, survey=NOT_ASKED, head=TIMEOUT, reports=TIMEOUT, manifest=TIMEOUT)
    assert last_known_members(example.observed) is None


def test_formed_json_gives_the_addresses_of_the_record() -> None:
    found = last_known_members(cluster.all_terminated().seeing(manifest=None).observed)
    assert found is not None
    assert found.members == tuple(map(cluster.entry, (A, B, C)))


def test_an_initial_member_that_never_started_is_named_by_the_record() -> None:
    assert shown(LOST.seeing(own_list=(cluster.entry(A), replace(cluster.entry(B), name=""))))[1] == [A, B]


@pytest.mark.parametrize("manifest", [cluster.manifest(members=tuple(map(cluster.entry, (A, B, C)))), None])
@pytest.mark.parametrize(("phase", "added"), [(Phase.SHARED, ["old1"]), (Phase.TAKEN_OVER, [])])
def test_a_list_from_before_a_release_gets_the_members_that_it_has_added(manifest, phase, added) -> None:
    entry = replace(handover(phase), members=(unmanaged(OLD[0]), pending(OLD[1])))
    assert shown(cluster.all_terminated().seeing(manifest=manifest, handover=entry))[1] == [A, B, C, *added]
