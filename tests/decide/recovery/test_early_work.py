"""What an agent does before the proof of loss."""

from dataclasses import replace

from agent.model.aws.archived_objects import Archived
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import LeaderView
from agent.model.decision.actions import BeginTask, Wait
from agent.model.decision.tasks import FetchBase, FetchSource, ReplayArchive, TaskRunning
from tests.kit.examples.cluster import (
    NOW,
    POSITION,
    SILENT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_lost_three,
    a_snapshot,
    data_report,
    fleet,
    for_each,
    fresh,
    instance,
    manifest,
    membership,
    snapshot_name,
    task_ended,
    voter,
)
from tests.kit.examples.log_archive import LAST, ending_with, within_the_grace
from tests.kit.examples.memories import proven_loss
from tests.kit.examples.next_generation import OF_A, PREPARE, STREAM, fetched

REPLAY, FETCH = ReplayArchive(LAST, snapshot_name()), FetchSource(manifest())
WITHOUT_LOG = within_the_grace().seeing(log_archive=None)
ARCHIVED = replace(a_snapshot(), archived=(Archived("acme", snapshot_name().data_key, "GLACIER"),))


def with_a(state: InstanceState, example: Example) -> Example:
    ended = (instance(each, InstanceState.TERMINATED) for each in (B, C))
    return example.remembering(fleet=fleet(instance(A, state), *ended, instance(D), instance(E)))


def while_e_boots(example: Example) -> Example:
    return example.seeing(reports=example.observed.reports[:1])


def while_d_boots(example: Example) -> Example:
    return example.seeing(reports=example.observed.reports[1:])


def test_the_replay_begins_during_the_grace_period() -> None:
    example = within_the_grace()
    assert (example.rule, example.action) == ("replay-early", BeginTask(REPLAY))


def test_the_others_fetch_its_base_meanwhile() -> None:
    example = within_the_grace(E)
    assert (example.rule, example.action) == ("replay-early", BeginTask(FetchBase(manifest())))


SURVIVOR = a_lost_three(A).seeing(reports=fresh(data_report(A, B, C)))
"""D and E boot."""
IDLE = manifest(raft_term=POSITION.last_term, raft_index=POSITION.last_index)
SHORTER = replace(PREPARE, rescued=replace(OF_A, position=replace(POSITION, last_index=999)))


def test_a_survivor_prepares_the_best_source_while_the_replacements_boot() -> None:
    assert (SURVIVOR.rule, SURVIVOR.action) == ("prepare-rescue", BeginTask(PREPARE))
    assert SURVIVOR.seeing(work=task_ended(SHORTER)).action == BeginTask(PREPARE)
    behind = replace(SURVIVOR.observed.local, applied_index=999, committed_index=999)
    assert SURVIVOR.seeing(local=behind).action == BeginTask(replace(PREPARE, is_applied=False))
    assert SURVIVOR.seeing(manifest=IDLE).action == BeginTask(FetchSource(IDLE))
    assert SURVIVOR.seeing(log_archive=ending_with(LAST)).action == BeginTask(REPLAY)


@for_each(
    the_grace=WITHOUT_LOG,
    a_shutdown=with_a(InstanceState.SHUTTING_DOWN, WITHOUT_LOG),
    a_boot=while_e_boots(WITHOUT_LOG),
    a_boot_of_a_lower_id=while_d_boots(within_the_grace(E).seeing(log_archive=None)),
    a_shutdown_before_its_own_replay=with_a(InstanceState.SHUTTING_DOWN, within_the_grace()),
    a_boot_before_its_own_replay=while_e_boots(within_the_grace()),
)
def test_the_snapshot_is_fetched_while_the_proof_waits_for(example: Example) -> None:
    assert (example.rule, example.action) == ("fetch-early", BeginTask(FETCH))


@for_each(
    the_rescue_is_prepared=SURVIVOR.seeing(work=task_ended(PREPARE)),
    the_preparation_has_failed=SURVIVOR.seeing(work=task_ended(PREPARE, SILENT, seconds_ago=600)),
    the_rescue_is_stored=SURVIVOR.seeing(manifest=manifest(rescued=OF_A)),
    the_rescue_has_begun=SURVIVOR.seeing(work=task_ended(STREAM, SILENT, seconds_ago=600)).remembering(
        proven_loss=proven_loss(NOW)
    ),
    a_silent_member_may_return=SURVIVOR.seeing(fleet=fleet(*map(instance, (A, B, C)))),
    another_agent_replays=within_the_grace(E).seeing(work=task_ended(FetchBase(manifest()))),
    another_agent_will_replay=with_a(InstanceState.SHUTTING_DOWN, within_the_grace(E)),
    a_booting_instance_will_replay=while_d_boots(within_the_grace(E)),
    a_leader_is_seen=within_the_grace(sight=LeaderView.LEADER),
    a_member_may_be_alive=with_a(InstanceState.RUNNING, within_the_grace()),
    a_member_has_its_data=with_a(InstanceState.RUNNING, WITHOUT_LOG).seeing(
        reports=(*WITHOUT_LOG.observed.reports, *fresh(data_report(A, B, C)))
    ),
    ec2_does_not_answer=WITHOUT_LOG.remembering(fleet=None),
    the_replay_is_under_way=within_the_grace().seeing(work=TaskRunning(REPLAY, NOW)),
    the_fetch_is_under_way=WITHOUT_LOG.seeing(work=TaskRunning(FETCH, NOW)),
    it_is_fetched=WITHOUT_LOG.seeing(disk=fetched(manifest())),
    a_task_has_failed=WITHOUT_LOG.remembering(failures=1),
    s3_has_archived_it=WITHOUT_LOG.seeing(snapshots=(ARCHIVED,)),
    the_manifest_is_of_another_snapshot=within_the_grace().seeing(manifest=manifest(snapshot_name(700))),
)
def test_no_early_work(example: Example) -> None:
    assert isinstance(example.action, Wait)
    assert example.rule not in ("replay-early", "prepare-rescue", "fetch-early", "recover")


def test_a_quorum_that_answers_counts_more_than_the_reports() -> None:
    assert within_the_grace().seeing(membership=membership(voter(A))).rule == "join"
