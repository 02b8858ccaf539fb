"""Recovery waits for an archived newest snapshot, and uses an older one only at the operator's request."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.cli.recover.plan.choice import plan_recovery
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.result import RecoveryPlan
from agent.cli.recover.plan.source import Source
from agent.cli.recover.plan.suggestions import lost_by
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.catalogue import newest_readable
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.decision.actions import AlertOperator, BeginTask, NoAction, Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import FetchSource, RestoreTest, TakeSnapshot, TaskEnded, TaskRunning
from agent.model.host.disk import Data, Disk
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, Example
from tests.kit.examples.log_archive import ending_with, header
from tests.kit.examples.memories import memory_with
from tests.kit.examples.recovery import recovery_report_of

NEWEST, OLDER = cluster.snapshot_name(), cluster.snapshot_name(700, minutes_ago=64)
REFUSED = Unknown(UnknownReason.OURS, "s3:GetObject on s3://acme/x.json: InvalidObjectState")


def archived(*suffixes: str, restoring: bool = False, tier: str = "GLACIER") -> ListedSnapshot:
    """Return the newest snapshot, with the objects of these suffixes archived."""
    objects = tuple(Archived("acme", f"etcd/prod/{NEWEST}{each}", tier, restoring) for each in suffixes)
    return cluster.a_snapshot(archived=objects)


def lost(newest: ListedSnapshot, **seen: Any) -> Example:
    """No instance has data, and an older snapshot is readable."""
    listed = (cluster.a_snapshot(OLDER), newest)
    return cluster.all_terminated().seeing(snapshots=listed, **seen).remembering(snapshots=listed)


# ---- the agent


def test_the_alert_names_the_restore_command_and_no_older_snapshot_is_used() -> None:
    example = lost(archived(".db.zst"))
    action = example.action_as(AlertOperator)
    assert action.reason is Reason.ARCHIVED_SNAPSHOT
    assert f"aws s3api restore-object --bucket acme --key etcd/prod/{NEWEST}.db.zst " in action.hint
    assert "GLACIER" in example.decided.because
    assert str(NEWEST) in example.decided.because


def test_the_alert_also_names_an_archived_manifest() -> None:
    action = lost(archived(".db.zst", ".json"), manifest=REFUSED).action_as(AlertOperator)
    assert f"{NEWEST}.db.zst" in action.hint
    assert f"{NEWEST}.json" in action.hint


def test_while_s3_restores_it_the_agent_waits() -> None:
    decided = lost(archived(".db.zst", restoring=True)).decided
    assert decided.action == Wait(Blocker.RESTORE)
    assert "continues automatically" in decided.because


def test_a_restored_snapshot_is_fetched() -> None:
    assert lost(cluster.a_snapshot()).action == BeginTask(FetchSource(cluster.manifest()))


def test_a_restored_copy_that_expired_after_the_download_stops_nothing() -> None:
    here = Disk(None, Data.ABSENT, seeds=frozenset({cluster.manifest().sha256}))
    decided = lost(archived(".db.zst"), disk=here).decided
    assert "is fetched and verified" in decided.because


def test_a_running_download_continues() -> None:
    working = TaskRunning(FetchSource(cluster.manifest()), NOW, 5_000_000)
    assert "fetching" in lost(archived(".db.zst"), work=working).decided.because


def test_a_refused_read_marks_nothing_as_bad() -> None:
    failed = TaskEnded(FetchSource(cluster.manifest()), cluster.LONG_AGO, cluster.LONG_AGO, REFUSED)
    assert isinstance(lost(archived(".db.zst"), work=failed).action, AlertOperator)


def test_a_manifest_that_times_out_is_read_again() -> None:
    decided = lost(archived(".db.zst"), manifest=TIMEOUT).decided
    assert decided.action == Wait(Blocker.UNKNOWN_FACT)


def test_a_surviving_member_needs_only_the_manifest() -> None:
    listed = (archived(".db.zst"),)
    assert cluster.a_lost_three(A).seeing(snapshots=listed).action == cluster.a_lost_three(A).action
    unread = cluster.a_lost_three(A).seeing(snapshots=(archived(".json"),), manifest=REFUSED)
    assert isinstance(unread.action, AlertOperator)


# ---- an initial member that starts late


def late(newest: ListedSnapshot, **seen: Any) -> Example:
    """The other initial members have restored the source snapshot, and its restored copy has expired since."""
    return cluster.ready_to_restore().seeing(**seen).remembering(snapshots=(newest,))


def test_an_initial_member_alerts_if_the_source_snapshot_is_archived_again() -> None:
    assert late(cluster.a_snapshot()).action == BeginTask(FetchSource(cluster.manifest()))
    for example in (late(archived(".db.zst")), late(archived(".db.zst", ".json"), source_manifest=REFUSED)):
        assert example.action_as(AlertOperator).reason is Reason.ARCHIVED_SNAPSHOT
        assert f"{NEWEST}.db.zst" in example.action_as(AlertOperator).hint
    assert late(archived(".db.zst", restoring=True)).action == Wait(Blocker.RESTORE)
    under_way = late(archived(".db.zst"), work=TaskRunning(FetchSource(cluster.manifest()), NOW, 5_000_000))
    assert "4.8 MiB so far" in under_way.decided.because


def test_an_initial_member_polls_the_snapshots_until_it_has_restored_one() -> None:
    def asks(example: Example, seconds: float) -> bool:
        memory = memory_with(example.memory, asked_at={"snapshots": NOW - timedelta(seconds=seconds)})
        return Reads.SNAPSHOTS in facts_to_read(example.observed, memory, example.policy)

    restores, serves = late(cluster.a_snapshot()), cluster.with_its_claim()
    interval = restores.policy.patient_interval.total_seconds()
    assert asks(restores, interval)
    assert not asks(restores, interval - 1)
    assert not asks(serves, interval), "there is nothing to restore"


# ---- a cluster that serves


def serving(newest: ListedSnapshot) -> Example:
    """Nothing was written since the newest snapshot."""
    made = cluster.manifest(newest.name, raft_index=1000)
    example = cluster.a_healthy_three(B).seeing(snapshots=(newest,), manifest=made, last_drill=None)
    remembered = {"snapshots": (newest,), "snapshots_read_at": NOW, "manifest": made, "restore_test_at": None}
    return example.remembering(**remembered, serving_since=cluster.LONG_AGO)


def test_an_archived_snapshot_is_followed_by_a_new_one_although_nothing_was_written() -> None:
    name = cluster.snapshot_name(900, minutes_ago=60)
    assert serving(cluster.a_snapshot(name)).action == BeginTask(RestoreTest(name))
    in_archive = cluster.a_snapshot(name, archived=archived(".db.zst").archived)
    action = serving(in_archive).action_as(BeginTask)
    assert isinstance(action.task, TakeSnapshot)


@pytest.mark.parametrize("moved", [False, True])
def test_an_archived_snapshot_gets_no_restore_test(moved: bool) -> None:
    newest = archived(".db.zst") if moved else cluster.a_snapshot()
    assert serving(newest).action == (NoAction() if moved else BeginTask(RestoreTest(NEWEST)))


# ---- manual recovery


def test_the_loss_from_an_older_snapshot_is_described() -> None:
    text = lost_by(OLDER, NEWEST)
    assert "60 min" in text
    assert "100 revisions" in text
    assert "revisions" not in lost_by(OLDER, replace(NEWEST, generation=GenerationNumber(2)))
    assert "no key was written" in lost_by(replace(OLDER, revision=NEWEST.revision), NEWEST)


def test_the_newest_readable_snapshot_is_from_the_generations_history() -> None:
    other = cluster.a_snapshot(cluster.snapshot_name(9_000, generation=3))
    found = newest_readable(cluster.record(A), (cluster.a_snapshot(OLDER), archived(".db.zst"), other))
    assert found is not None
    assert found.name == OLDER


def consequences(case: RecoveryReport, source: Source | None = None) -> str:
    found = plan_recovery(case, source, (), tool_bumps=True)
    assert isinstance(found, RecoveryPlan)
    return "\n".join(found.consequences)


def test_the_dry_run_names_the_command_and_the_newest_readable_snapshot() -> None:
    text = consequences(recovery_report_of(lost(archived(".db.zst"))))
    assert f"the agents wait: {NEWEST}" in text
    assert "aws s3api restore-object" in text
    assert f"`recover --from {OLDER}` does not wait" in text
    assert "60 min" in text


def test_the_dry_run_says_that_a_replay_waits_for_its_snapshot_or_searches_the_archive() -> None:
    behind = cluster.a_lost_three(A).seeing(snapshots=(archived(".db.zst"),), log_archive=ending_with(header()))
    assert f"the agents wait: {NEWEST}" in consequences(recovery_report_of(behind))
    unread = cluster.all_terminated().seeing(log_archive=replace(ending_with(header()), header=None))
    assert "the agents search the log archive" in consequences(recovery_report_of(unread))
    in_glacier = cluster.all_terminated().seeing(log_archive=replace(ending_with(header()), has_archived=True))
    assert "its newest chunks need an S3 restore" in consequences(recovery_report_of(in_glacier))


def test_the_dry_run_names_no_command_while_s3_restores() -> None:
    text = consequences(recovery_report_of(lost(archived(".db.zst", restoring=True))))
    assert "S3 is restoring it" in text
    assert "restore-object" not in text


def test_the_dry_run_offers_no_alternative_without_an_older_snapshot() -> None:
    example = lost(archived(".db.zst"))
    assert "--from" not in consequences(recovery_report_of(example.seeing(snapshots=(archived(".db.zst"),))))


def test_recovery_from_a_surviving_member_waits_only_if_the_snapshot_may_hold_more() -> None:
    survivor = cluster.a_lost_three(A).seeing(snapshots=(archived(".db.zst"),))
    assert f"from {A}" in consequences(recovery_report_of(survivor))
    more = replace(cluster.manifest(), raft_term=cluster.POSITION.last_term, raft_index=cluster.POSITION.last_index + 1)
    assert "the agents wait" in consequences(recovery_report_of(survivor.seeing(manifest=more)))
    assert "the agents wait" in consequences(
        recovery_report_of(survivor.seeing(snapshots=(archived(".json"),), manifest=REFUSED))
    )


def test_choosing_an_older_snapshot_shows_what_the_archived_one_holds() -> None:
    case = recovery_report_of(lost(archived(".db.zst")))
    text = consequences(case, Source.of_snapshot(cluster.manifest(OLDER)))
    assert lost_by(OLDER, NEWEST) in text
    assert "aws s3api restore-object" in text
    assert "restore-object" not in consequences(case, Source.of_snapshot(cluster.manifest()))
