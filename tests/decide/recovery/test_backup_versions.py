"""A backup that seems too new for every instance hides no data that they can read."""

from dataclasses import replace

import pytest

from agent.model.bucket.generation import Report
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.actions import AlertOperator, CreateGeneration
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
    Example,
    a_lost_three,
    a_snapshot,
    all_terminated,
    data_report,
    empty_report,
    fresh,
    manifest,
    peer,
    rescue_of,
    seed,
)
from tests.kit.examples.decisions import next_of, task_of
from tests.kit.examples.next_generation import fetched
from tests.kit.examples.successors import FIT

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


def recovering(of_d: Report, of_e: Report, source: Manifest) -> Example:
    """Return D's round after it has fetched the source, whose file has the data of etcd 3.5."""
    disk = replace(fetched(source), source_versions=((source.sha256, "3.5.0"),))
    return all_terminated().seeing(
        manifest=source, reports=fresh(of_d, of_e), etcd_version=of_d.etcd_version, disk=disk
    )


@pytest.mark.parametrize("source", [manifest(), LABELLED], ids=["by the manifest", "by the file"])
def test_an_etcd_that_is_two_versions_newer_than_the_source_is_no_initial_member(source: Manifest) -> None:
    too_new = empty_report(D, etcd_version="3.7.5")
    assert set(next_of(recovering(too_new, empty_report(E, etcd_version="3.6.18"), source)).founders) == {E}

    alert = recovering(too_new, empty_report(E, etcd_version="3.7.5"), source).action_as(AlertOperator)
    assert alert.reason is Reason.UPGRADE_PATH
    assert "install etcd 3.6 first" in alert.hint


@pytest.mark.parametrize(
    ("source", "in_file", "passes"),
    [
        pytest.param(manifest(), "", False, id="by the manifest"),
        pytest.param(LABELLED, "3.5.0", False, id="by the file"),
        pytest.param(LABELLED, "3.6.0", True, id="one version"),
        pytest.param(LABELLED, "3.0.0", True, id="the cluster had no version yet"),
    ],
)
def test_the_check_rejects_an_initial_member_that_skips_a_version(source: Manifest, in_file: str, passes: bool) -> None:
    example = recovering(empty_report(D, etcd_version="3.6.18"), empty_report(E, etcd_version="3.7.5"), source)
    example = example.seeing(disk=replace(fetched(source), source_versions=((source.sha256, in_file),)))
    both = replace(next_of(example), founders={name: peer(name) for name in (D, E)})
    objections = example.checks_against(CreateGeneration(both))
    assert objections == (() if passes else ("cannot confirm that initial members can read the source",))


@pytest.mark.parametrize("stops_any_start", [True, False])
def test_an_instance_with_a_known_fault_is_an_initial_member_only_if_all_have_one(stops_any_start: bool) -> None:
    mounted = replace(FIT, problem="scratch is on another mount", stops_any_start=stops_any_start)
    faulty = {name: replace(empty_report(name), installation=mounted) for name in (D, E)}
    assert set(next_of(recovering(faulty[D], empty_report(E), manifest())).founders) == {E}
    assert set(next_of(recovering(faulty[D], faulty[E], manifest())).founders) == {D, E}


def test_a_known_fault_is_risked_before_an_untested_line() -> None:
    source = manifest(etcd_version="3.7.5")
    faulty = empty_report(D, etcd_version="3.7.5", installation=replace(FIT, problem="scratch is on another mount"))
    reports = fresh(faulty, empty_report(E, etcd_version="3.8.0"))
    example = all_terminated().seeing(manifest=source, reports=reports, etcd_version="3.7.5", disk=fetched(source))
    assert set(next_of(example).founders) == {D}
