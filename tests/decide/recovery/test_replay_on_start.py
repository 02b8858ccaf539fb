"""A generation without a snapshot: its log archive is replayed on its start, if that can be made again."""

from dataclasses import replace
from datetime import timedelta

from agent.model.bucket.catalogue import replay_base, start_of
from agent.model.bucket.generation import ADOPTED, REWRITTEN, Cause
from agent.model.bucket.snapshot import Manifest, Replayed
from agent.model.decision.actions import AlertOperator, CreateGeneration
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import FetchBase, ReplayArchive
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples.cluster import (
    NOW,
    A,
    B,
    C,
    E,
    Example,
    a_snapshot,
    all_terminated,
    for_each,
    manifest,
    record,
    seed,
    snapshot_name,
    task_ended,
)
from tests.kit.examples.decisions import assert_waits, next_of, task_of
from tests.kit.examples.log_archive import SERIES, ending_with, header, replay_of
from tests.kit.examples.next_generation import fetched

SOURCE = manifest(snapshot_name(generation=0))
EMPTY = record(A, B, C)
RESTORED = replace(EMPTY, seed=replace(seed(SOURCE), bump_revision=1000))
LISTED = (a_snapshot(SOURCE.name),)
OWN = replace(SERIES, cluster_id=EMPTY.initial_cluster_id)
FROM_EMPTY = header(series=replace(OWN, first_index=1))
FROM_SOURCE = header(RESTORED.start_index + 50, series=replace(OWN, first_index=RESTORED.start_index + 1))

FIRST = all_terminated().seeing(snapshots=(), manifest=None, log_archive=ending_with(FROM_EMPTY))
LATER = (
    all_terminated()
    .remembering(head=RESTORED)
    .seeing(
        head=RESTORED, snapshots=LISTED, manifest=SOURCE, disk=fetched(SOURCE), log_archive=ending_with(FROM_SOURCE)
    )
)


def test_the_start_is_what_the_initial_members_began_with() -> None:
    empty, restored = start_of(EMPTY, ()), start_of(RESTORED, LISTED)
    assert (empty.name.revision, empty.raft_index) == (1, 0)
    assert (restored.name.revision, restored.raft_index) == (SOURCE.name.revision + 1000, RESTORED.start_index)
    assert (restored.in_words, SOURCE.in_words) == ("the start of generation 1", str(SOURCE.name))
    assert {member.name for member in restored.members} == {A, B, C}


def test_a_start_that_cannot_be_made_again_is_no_base() -> None:
    assert start_of(replace(EMPTY, cause=Cause(ADOPTED, {})), ()) is None
    assert start_of(replace(EMPTY, cause=Cause(REWRITTEN, {})), ()) is None
    assert start_of(RESTORED, ()) is None
    assert start_of(RESTORED, [a_snapshot(SOURCE.name, bad=True)]) is None


def test_the_start_is_the_base_only_if_the_generation_is_known_to_have_no_snapshot() -> None:
    assert replay_base(EMPTY, None, ()) == start_of(EMPTY, ())
    assert replay_base(EMPTY, None, None) is None
    assert replay_base(EMPTY, None, [a_snapshot()]) is None


def test_only_a_series_from_the_very_first_entry_continues_the_start() -> None:
    start, series = start_of(RESTORED, LISTED), FROM_SOURCE.series
    assert series.continues(start)
    assert not replace(series, first_index=series.first_index + 1).continues(start)
    assert not replace(series, first_index=5).continues(start), "its members began below the record's index"
    assert not replace(series, rolled_back_at=NOW).continues(start)
    assert not replace(series, cluster_id=SERIES.cluster_id).continues(start)


def test_the_archive_is_replayed_on_the_start() -> None:
    assert task_of(FIRST) == ReplayArchive(FROM_EMPTY, start_of(EMPTY, ()).name)
    assert task_of(LATER) == ReplayArchive(FROM_SOURCE, start_of(RESTORED, LISTED).name)


def test_the_others_fetch_the_source_of_the_start_if_it_has_one() -> None:
    second = all_terminated(E).observed
    assert task_of(LATER.seeing(me=second.me, disk=second.disk)) == FetchBase(SOURCE)
    assert_waits(FIRST.seeing(me=second.me), Blocker.RESCUE, "the turn of")


def test_a_record_from_a_fast_clock_does_not_make_the_archive_look_undone() -> None:
    example = FIRST.seeing(head=replace(EMPTY, created_at=NOW + timedelta(minutes=10)))
    assert isinstance(task_of(example), ReplayArchive)


def test_no_record_passes_over_the_archive_of_a_generation_without_a_snapshot() -> None:
    from_the_source = LATER.seeing(log_archive=None).action_as(CreateGeneration)
    assert "cannot confirm that the log archive has no more than the source" in LATER.checks_against(from_the_source)


@for_each(
    of_another_cluster=FIRST.seeing(log_archive=ending_with(header(series=replace(SERIES, first_index=1)))),
    of_a_rewritten_record=FIRST.seeing(head=replace(EMPTY, cause=Cause(REWRITTEN, {}))),
)
def test_chunks_without_a_base_restore_nothing(example: Example) -> None:
    assert example.action_as(AlertOperator).reason is Reason.NOTHING_TO_RESTORE


def test_after_a_replay_that_is_proven_impossible_the_source_is_restored_and_the_record_says_why() -> None:
    ended = replace(task_ended(task_of(LATER), Unknown(UnknownReason.FAILED, "entry 7 is missing")), final=True)
    created = next_of(replace(LATER, memory=LATER.seeing(work=ended).after_round().memory))
    assert created.seed.manifest == SOURCE.name.manifest_key
    assert created.provenance.passed_over == ("the log archive: entry 7 is missing",)


def test_the_failed_replay_of_another_generation_is_not_given_as_the_reason() -> None:
    of_another = ReplayArchive(replace(FROM_SOURCE, generation=7), SOURCE.name)
    ended = replace(task_ended(of_another, Unknown(UnknownReason.FAILED, "entry 7 is missing")), final=True)
    example = LATER.seeing(log_archive=ending_with(header()))
    created = next_of(replace(example, memory=example.seeing(work=ended).after_round().memory))
    assert created.provenance.replay_stopped == "generation 1 has no valid snapshot to replay it on"


def test_a_stored_replay_says_that_its_base_names_no_object() -> None:
    facts = Replayed(start_of(EMPTY, ()).name, 40, NOW, is_on_start=True)
    stored = Manifest.from_json(replace(replay_of(FROM_EMPTY), replayed=facts).to_json())
    assert stored.replayed.base_in_words == "the start of generation 1"
