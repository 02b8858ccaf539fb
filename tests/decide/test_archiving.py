"""The newest snapshot is in an archive of S3: recovery names it and waits, and takes an older one only on an order."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide import Reads, facts_to_read
from agent.decide.recovery import archiving
from agent.decide.recovery.manual import FromSnapshot, FromSurvivor, RecoveryPlan, Source, plan_recovery
from agent.decide.recovery.report import RecoveryReport
from agent.model.actions import AlertOperator, BeginTask, NoAction, Wait
from agent.model.archived import Archived
from agent.model.disk import Data, Disk
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown, UnknownReason
from agent.model.reasons import Blocker, Reason
from agent.model.snapshot import ListedSnapshot
from agent.model.work import FetchSource, RestoreTest, TakeSnapshot, TaskEnded, TaskRunning
from tests.decide.examples import (
    LONG_AGO,
    NOW,
    POSITION,
    TIMEOUT,
    A,
    B,
    Example,
    a_founder_that_restores,
    a_founder_with_its_claim,
    a_healthy_three,
    a_lost_three,
    a_snapshot,
    manifest,
    record,
    snapshot_name,
    with_nobody_left,
)
from tests.decide.test_case import case_of
from tests.memories import memory_with

NEWEST, OLDER = snapshot_name(), snapshot_name(700, minutes_ago=64)
REFUSED = Unknown(UnknownReason.OURS, "s3:GetObject on s3://acme/x.json: InvalidObjectState")


def archived(*suffixes: str, restoring: bool = False, tier: str = "GLACIER") -> ListedSnapshot:
    """The newest snapshot, with these objects of it in the archive."""
    objects = tuple(Archived("acme", f"etcd/prod/{NEWEST}{each}", tier, restoring) for each in suffixes)
    return a_snapshot(archived=objects)


def lost(newest: ListedSnapshot, **seen: Any) -> Example:
    """Nobody has data any more, and there is an older snapshot that can be read."""
    listed = (a_snapshot(OLDER), newest)
    return with_nobody_left().seeing(snapshots=listed, **seen).remembering(snapshots=listed)


# ---- the agent ------------------------------------------------------------------------------------------------------


def test_the_operator_is_told_which_command_restores_it_and_no_older_one_is_taken() -> None:
    example = lost(archived(".db.zst"))
    action = example.action
    assert isinstance(action, AlertOperator)
    assert action.reason is Reason.ARCHIVED_SNAPSHOT
    assert f"aws s3api restore-object --bucket acme --key etcd/prod/{NEWEST}.db.zst " in action.hint
    assert "GLACIER" in example.decided.because
    assert str(NEWEST) in example.decided.because


def test_both_objects_are_named_where_the_manifest_was_moved_too() -> None:
    action = lost(archived(".db.zst", ".json"), manifest=REFUSED).action
    assert isinstance(action, AlertOperator)
    assert f"{NEWEST}.db.zst" in action.hint
    assert f"{NEWEST}.json" in action.hint


def test_while_s3_restores_it_the_agent_waits() -> None:
    decided = lost(archived(".db.zst", restoring=True)).decided
    assert decided.action == Wait(Blocker.RESTORE)
    assert "continues automatically" in decided.because


def test_once_it_is_restored_it_is_fetched() -> None:
    assert lost(a_snapshot()).action == BeginTask(FetchSource(manifest()))


def test_a_restored_copy_that_expired_after_the_download_stops_nothing() -> None:
    here = Disk(None, Data.ABSENT, seeds=frozenset({manifest().sha256}))
    decided = lost(archived(".db.zst"), disk=here).decided
    assert "is fetched and verified" in decided.because


def test_a_download_that_is_under_way_goes_on() -> None:
    working = TaskRunning(FetchSource(manifest()), NOW, 5_000_000)
    assert "fetching" in lost(archived(".db.zst"), work=working).decided.because


def test_a_refused_read_marks_nothing_as_bad() -> None:
    """`final` is false for it: S3 says nothing about what the object holds."""
    failed = TaskEnded(FetchSource(manifest()), LONG_AGO, LONG_AGO, REFUSED)
    assert isinstance(lost(archived(".db.zst"), work=failed).action, AlertOperator)


def test_a_manifest_that_cannot_be_read_for_another_reason_is_looked_for_again() -> None:
    decided = lost(archived(".db.zst"), manifest=TIMEOUT).decided
    assert decided.action == Wait(Blocker.UNKNOWN_FACT)


def test_a_survivor_needs_no_archived_data_but_the_manifest_to_compare_with() -> None:
    listed = (archived(".db.zst"),)
    assert a_lost_three(A).seeing(snapshots=listed).action == a_lost_three(A).action
    unread = a_lost_three(A).seeing(snapshots=(archived(".json"),), manifest=REFUSED)
    assert isinstance(unread.action, AlertOperator)


# ---- an initial member that comes late -------------------------------------------------------------------------------


def late(newest: ListedSnapshot, **seen: Any) -> Example:
    """The others have restored the seed, and its copy has expired since."""
    return a_founder_that_restores().seeing(**seen).remembering(snapshots=(newest,))


def test_an_initial_member_names_the_command_for_a_seed_that_was_archived_again() -> None:
    assert late(a_snapshot()).action == BeginTask(FetchSource(manifest()))
    for example in (late(archived(".db.zst")), late(archived(".db.zst", ".json"), manifest=REFUSED)):
        assert isinstance(example.action, AlertOperator)
        assert example.action.reason is Reason.ARCHIVED_SNAPSHOT
        assert f"{NEWEST}.db.zst" in example.action.hint
    assert late(archived(".db.zst", restoring=True)).action == Wait(Blocker.RESTORE)
    under_way = late(archived(".db.zst"), work=TaskRunning(FetchSource(manifest()), NOW, 5_000_000))
    assert "5 MB so far" in under_way.decided.because


def test_it_lists_the_snapshots_now_and_then_until_it_has_restored_one() -> None:
    def asks(example: Example, seconds: float) -> bool:
        memory = memory_with(example.memory, asked_at={"snapshots": NOW - timedelta(seconds=seconds)})
        return Reads.SNAPSHOTS in facts_to_read(example.o, memory, example.policy)

    restores, serves = late(a_snapshot()), a_founder_with_its_claim()
    patience = restores.policy.patient_interval.total_seconds()
    assert asks(restores, patience)
    assert not asks(restores, patience - 1)
    assert not asks(serves, patience), "there is nothing to restore"


# ---- a cluster that serves ------------------------------------------------------------------------------------------


def serving(newest: ListedSnapshot) -> Example:
    """Nothing was written since the newest snapshot."""
    made = manifest(newest.name, raft_index=1000)
    example = a_healthy_three(B).seeing(snapshots=(newest,), manifest=made, last_drill=None)
    remembered = {"snapshots": (newest,), "snapshots_read_at": NOW, "manifest": made, "restore_test_at": None}
    return example.remembering(**remembered, serving_since=LONG_AGO)


def test_an_archived_snapshot_is_followed_by_a_new_one_although_nothing_was_written() -> None:
    name = snapshot_name(minutes_ago=60)
    assert serving(a_snapshot(name)).action == BeginTask(RestoreTest(name))
    frozen = a_snapshot(name, archived=archived(".db.zst").archived)
    action = serving(frozen).action
    assert isinstance(action, BeginTask)
    assert isinstance(action.task, TakeSnapshot)


@pytest.mark.parametrize("moved", [False, True])
def test_no_drill_of_what_cannot_be_read(moved: bool) -> None:
    newest = archived(".db.zst") if moved else a_snapshot()
    assert serving(newest).action == (NoAction() if moved else BeginTask(RestoreTest(NEWEST)))


# ---- an operator's word ---------------------------------------------------------------------------------------------


def test_what_an_older_one_loses() -> None:
    said = archiving.lost_by(OLDER, NEWEST)
    assert "1:00:00" in said
    assert "100 revisions" in said
    assert "revisions" not in archiving.lost_by(OLDER, replace(NEWEST, generation=GenerationNumber(2)))
    assert "no key was written" in archiving.lost_by(replace(OLDER, revision=NEWEST.revision), NEWEST)


def test_the_newest_that_can_be_read_is_of_the_generations_own_past() -> None:
    other = a_snapshot(snapshot_name(9_000, generation=3))
    found = archiving.newest_readable(record(A), (a_snapshot(OLDER), archived(".db.zst"), other))
    assert found is not None
    assert found.name == OLDER


def drafted(case: RecoveryReport, source: Source = FromSurvivor()) -> str:  # noqa: B008 - a frozen value without fields
    found = plan_recovery(case, source, (), tool_bumps=True)
    assert isinstance(found, RecoveryPlan)
    return "\n".join(found.consequences)


def test_the_dry_run_names_the_command_and_the_newest_that_can_be_read() -> None:
    said = drafted(case_of(lost(archived(".db.zst"))))
    assert f"the agents wait: {NEWEST}" in said
    assert "aws s3api restore-object" in said
    assert f"`recover --from {OLDER}` does not wait" in said
    assert "1:00:00" in said


def test_while_it_is_being_restored_there_is_no_command() -> None:
    said = drafted(case_of(lost(archived(".db.zst", restoring=True))))
    assert "S3 is restoring it" in said
    assert "restore-object" not in said


def test_without_an_older_one_there_is_no_choice() -> None:
    example = lost(archived(".db.zst"))
    assert "--from" not in drafted(case_of(example.seeing(snapshots=(archived(".db.zst"),))))


def test_a_survivor_is_waited_for_only_where_the_snapshot_may_hold_more() -> None:
    """Its log ends behind the manifest's: all of that snapshot is needed."""
    survivor = a_lost_three(A).seeing(snapshots=(archived(".db.zst"),))
    assert f"from {A}" in drafted(case_of(survivor))
    more = replace(manifest(), raft_term=POSITION.last_term, raft_index=POSITION.last_index + 1)
    assert "the agents wait" in drafted(case_of(survivor.seeing(manifest=more)))
    assert "the agents wait" in drafted(case_of(survivor.seeing(snapshots=(archived(".json"),), manifest=REFUSED)))


def test_whoever_takes_an_older_one_is_told_what_the_archived_one_holds() -> None:
    case = case_of(lost(archived(".db.zst")))
    said = drafted(case, FromSnapshot(manifest(OLDER)))
    assert archiving.lost_by(OLDER, NEWEST) in said
    assert "aws s3api restore-object" in said
    assert "restore-object" not in drafted(case, FromSnapshot(manifest()))
