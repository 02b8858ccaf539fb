"""A backup that seems too new for every instance hides no data that they can read."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.model.decision.actions import AlertOperator
from agent.model.decision.reasons import Reason
from agent.model.decision.tasks import FetchSource, TakeSnapshot
from agent.model.etcd.versions import version_needed
from agent.model.host.disk import Disk
from tests.kit.examples.cluster import (
    POSITION,
    A,
    B,
    C,
    D,
    E,
    a_lost_three,
    a_snapshot,
    all_terminated,
    data_report,
    empty_report,
    fresh,
    manifest,
    rescue_of,
    seed,
)
from tests.kit.examples.decisions import next_of, task_of
from tests.kit.examples.next_generation import fetched

LABELLED = manifest(etcd_version="3.6.18")
"""The instances have etcd 3.5."""


def in_the_file(version: str) -> Disk:
    return replace(fetched(LABELLED), source_versions=((LABELLED.sha256, version),))


@pytest.mark.parametrize(
    ("cluster", "needed"),
    [
        ("3.6.0", "3.6.11"),
        ("3.5.0", "3.5.32"),
        ("3.7.0", "3.7.5"),
        ("3.8.0", "3.7.5"),
        ("3.0.0", "3.7.5"),
        (None, "3.7.5"),
    ],
)
def test_a_backup_needs_the_clusters_version_if_that_is_older(cluster: str | None, needed: str) -> None:
    assert version_needed("3.7.5", cluster) == needed


def test_a_snapshot_that_names_its_writers_version_is_judged_by_its_file() -> None:
    example = all_terminated().seeing(manifest=LABELLED)
    assert task_of(example) == FetchSource(LABELLED)
    created = next_of(example.seeing(disk=in_the_file("3.5.0")))
    assert (created.seed, set(created.founders)) == (seed(LABELLED), {D, E})
    assert example.seeing(disk=in_the_file("3.6.0")).action_as(AlertOperator).reason is Reason.NEWER_SNAPSHOT


def test_the_manifest_decides_if_an_instance_has_its_version() -> None:
    """The choice then does not depend on which agent has fetched the file."""
    reports = fresh(empty_report(D, etcd_version="3.6.18"), empty_report(E))
    example = all_terminated().seeing(manifest=LABELLED, reports=reports, etcd_version="3.6.18")
    assert set(next_of(example.seeing(disk=in_the_file("3.5.0"))).founders) == {D}


def test_a_rescue_that_no_instance_reads_gives_way_to_an_equal_log_only() -> None:
    equal = replace(rescue_of(data_report(B, A, C)), etcd_version="3.6.18")
    longer = replace(POSITION, last_index=POSITION.last_index + 1, ends=())
    for newest in (
        replace(equal, etcd_version="3.5.30"),
        replace(rescue_of(data_report(B, A, C, position=longer)), etcd_version="3.6.18"),
        replace(equal, rescued=None, raft_index=POSITION.last_index),  # it may have more than it says
    ):
        assert task_of(a_lost_three(A).seeing(snapshots=(a_snapshot(newest.name),), manifest=newest)) == FetchSource(
            newest
        )
    assert isinstance(
        task_of(a_lost_three(A).seeing(snapshots=(a_snapshot(equal.name),), manifest=equal)), TakeSnapshot
    )


@pytest.mark.parametrize(
    ("snapshot", "of_d", "of_e", "founders"),
    [
        pytest.param("3.7.5", "3.8.0", "3.7.5", {E}, id="it is no upgrade"),
        pytest.param("3.7.5", "3.8.0", "3.8.0", {D, E}, id="no instance has another etcd"),
        pytest.param("3.7.5", "3.8.0", "3.6.18", {D}, id="no other etcd reads the snapshot"),
        pytest.param("3.8.0", "3.8.0", "3.8.1", {D, E}, id="the cluster ran it"),
        pytest.param("3.8.0", "3.8.0", "3.9.0", {D}, id="the cluster ran the line before"),
    ],
)
def test_a_recovery_moves_to_an_untested_line_only_if_it_must(
    snapshot: str, of_d: str, of_e: str, founders: set[str]
) -> None:
    source = manifest(etcd_version=snapshot)
    reports = fresh(empty_report(D, etcd_version=of_d), empty_report(E, etcd_version=of_e))
    example = all_terminated().seeing(manifest=source, reports=reports, etcd_version=of_d, disk=fetched(source))
    assert set(next_of(example).founders) == founders
