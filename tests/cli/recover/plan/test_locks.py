"""Which keys are locks, and when the present can be compared with a source."""

from dataclasses import replace

import pytest

from agent.cli.recover.plan import present_state
from agent.cli.recover.plan.locks import Effect, KeptKeys, is_faithful, layout_of
from agent.cli.recover.plan.source import Source
from agent.model.bucket.generation import Cause, SourceSnapshot
from agent.model.bucket.snapshot import Imported, ImportKind
from agent.model.etcd.members import LogEnd
from agent.model.ids import GenerationNumber
from tests.kit.examples.cluster import SILENT, a_snapshot, manifest, snapshot_name
from tests.kit.examples.locks import LOST, PATRONI, SWITCHOVER, compared, key
from tests.kit.examples.points import OF_THE_POINT, POINT, living, seeing_too, with_archive


def test_every_key_of_a_patroni_cluster_is_a_lock() -> None:
    """An old `sync` lets the former primary take a leader key that is free."""
    assert SWITCHOVER.kept(KeptKeys(locks=True)) == {*PATRONI, b"/service/db/leader", b"/service/db/sync"}
    assert SWITCHOVER.kept(KeptKeys(prefixes=(b"/app/",))) == {b"/app/x"}
    assert [bool(each) for each in (KeptKeys(), KeptKeys(locks=True), KeptKeys(prefixes=(b"/",)))] == [
        False,
        True,
        True,
    ]


def test_patroni_is_found_in_either_database_and_in_any_namespace() -> None:
    citus = {b"/pg/c/1/initialize": key(b"7589012345678901234"), b"/app/initialize": key(b"1")}
    assert layout_of(PATRONI, citus).patroni == (b"/pg/c/1/", b"/service/db/")


@pytest.mark.parametrize("root", [b"/registry/", b"/clusters/a/"])
def test_of_kubernetes_only_the_leases_and_the_api_servers_are_locks(root: bytes) -> None:
    locks = {root + b"masterleases/10.0.0.1": key(lease=1), root + b"leases/kube-system/scheduler": key()}
    others = {root + b"events/default/e": key(lease=2), root + b"configmaps/leases/initialize": key(b"k8s\0")}
    assert compared(locks | others, {}).locks() == set(locks)


def test_changes_come_gravest_first_and_a_rewritten_key_is_none() -> None:
    then = {b"a": key(b"1", 1), b"b": key(lease=1), b"c": key(lease=1), b"d": key(lease=1), b"same": key(lease=1)}
    now = {b"a": key(b"2", 1), b"c": key(), b"d": key(lease=1, created=5), b"same": key(lease=1, written=8)}
    both = compared({**SWITCHOVER.then, **then}, {**SWITCHOVER.now, **now, b"new": key(lease=3)})
    assert [(each.key, each.effect) for each in both.changes(both.locks())] == [
        (b"/service/db/leader", Effect.CHANGES_HOLDER),
        (b"c", Effect.CHANGES_HOLDER),
        (b"d", Effect.CHANGES_HOLDER),
        (b"b", Effect.RETURNS),
        (b"new", Effect.VANISHES),
        (b"a", Effect.CHANGES_VALUE),
        (b"/service/db/sync", Effect.CHANGES_VALUE),
    ]


def test_a_copy_must_have_the_kept_keys_of_now_and_the_others_of_then() -> None:
    kept, right = SWITCHOVER.locks(), {**SWITCHOVER.now, b"/app/x": key(b"then")}
    wrong = (SWITCHOVER.now, SWITCHOVER.then, right | {b"more": key()}, PATRONI)
    assert [is_faithful(each, SWITCHOVER, kept) for each in (right, *wrong)] == [True, False, False, False, False]


def imported(generation: int | None, revision: int = 900) -> Source:
    origin = Imported("/old", ImportKind.DATA_DIRECTORY, LogEnd(7, 1), generation and GenerationNumber(generation))
    return Source.of_snapshot(manifest(snapshot_name(revision, generation=0), imported=origin))


def test_whose_past_a_source_is() -> None:
    sources = (Source.of_point(POINT), Source.of_snapshot(OF_THE_POINT), imported(1), imported(None))
    unread = Source.of_snapshot(manifest(snapshot_name(generation=0)))
    assert list(map(present_state.generation_of_source, (*sources, unread))) == [1, 1, 1, None, None]


def test_a_lost_clusters_locks_are_not_taken_from_before_the_source() -> None:
    assert [present_state.goes_back(LOST, imported(1), each) for each in (899, 900, 901)] == [False, False, True]
    assert not present_state.goes_back(LOST, imported(2, revision=5), 900)
    assert present_state.goes_back(LOST, imported(None), 5)
    assert present_state.goes_back(living(), imported(1), 900), "it goes on"


def test_expired_events_do_not_outdate_a_copy() -> None:
    both = compared({b"/gone": key(lease=1)}, {b"/registry/events/e": key(lease=2), b"/lock": key(lease=3)})
    assert both.held(KeptKeys(locks=True, prefixes=(b"/registry/",))) == {b"/lock"}


def test_a_script_waits_for_the_list_only_if_a_small_cluster_serves() -> None:
    large = Source.of_snapshot(manifest(size_bytes=10**9))
    cases = ((living(), Source.of_point(POINT)), (living(), large), (LOST, Source.of_point(POINT)))
    whys = [present_state.why_not_compared(facts, source) for facts, source in cases]
    assert whys == [None, "the database is large", "no quorum answers"]


@pytest.mark.parametrize(
    ("by", "kept", "is_used"), [("snapshot", 0, True), ("operator", 1, True), ("operator", 0, False)]
)
def test_a_generations_source_is_its_last_state_unless_its_locks_went_back(by: str, kept: int, is_used: bool) -> None:
    assert LOST.head is not None
    name, cause = snapshot_name(900), Cause("operator", {"kept": {"locks": True}} if kept else {})
    seed = SourceSnapshot(name.manifest_key, 900, "", by)
    head = replace(LOST.head, generation=GenerationNumber(2), seed=seed, cause=cause)
    facts = replace(with_archive(LOST, None), head=head, listed=(a_snapshot(name),))
    assert present_state.seed_as_present(facts) == (name if is_used else None)
    assert present_state.goes_back(facts, imported(1, revision=950), 900) is not is_used
    assert any("STALE" in each for each in present_state.doubts(facts, 900)) is is_used
    assert not any("STALE" in each for each in present_state.doubts(seeing_too(facts, formed=None), 900))
    merged = Source.of_snapshot(manifest(snapshot_name(generation=0), kept_from=1))
    assert present_state.generation_of_source(merged) == 1


def test_later_writes_make_newer_holders_unknown() -> None:
    assert [*present_state.doubts(LOST, 900), *present_state.doubts(living(), 900)] == []
    assert "the cluster has later writes" in next(present_state.doubts(LOST, 850))
    assert "may still take writes" in next(present_state.doubts(seeing_too(living(), membership=SILENT), 900))


def test_a_lock_changes_hands_with_its_lease_or_with_the_value_of_a_kubernetes_lease() -> None:
    lease, released, renewed = b"/registry/leases/kube-system/scheduler", b"/released", b"/renewed"
    then = {b"/lock": key(b"one", 1), lease: key(b"one"), released: key(b"one", 1), renewed: key(b"1", 3)}
    found = compared(then, {b"/lock": key(b"two", 2), lease: key(b"two"), renewed: key(b"2", 3)})
    assert [each.key for each in found.with_other_holders(KeptKeys())] == [b"/lock", lease]
    assert found.with_other_holders(KeptKeys(locks=True)) == []
