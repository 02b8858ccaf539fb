"""A rejected decision becomes a wait, and harmless actions are never rejected."""

from agent.model.bucket.generation import (
    FIRST_GENERATION,
    Report,
    ReportedData,
)
from agent.model.bucket.snapshot import Rescued
from agent.model.decision import actions
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import FetchSource, RescueLog, RestoreTest, TakeSnapshot
from agent.safety.checks import failed_checks, rejected
from tests.kit.examples.cluster import (
    MEMBERS,
    POSITION,
    TIMEOUT,
    A,
    C,
    a_healthy_three,
    a_stopped_member,
    manifest,
    peer,
    snapshot_name,
)
from tests.kit.examples.safety import is_rejected


def test_a_rejection_is_a_wait_that_names_the_rule_and_the_check() -> None:
    example = a_healthy_three()
    decision = actions.Decision(actions.RemoveMember(MEMBERS[C]), "it looked odd", "remove-departed")
    checked = rejected(decision, failed_checks(decision, example.observed, example.memory))
    assert checked.action == actions.Wait(Blocker.SAFETY_CHECK)
    assert checked.rule == "remove-departed"
    assert "it looked odd" in checked.because
    assert "dead" in checked.because


def test_waiting_and_reporting_are_never_rejected() -> None:
    report = actions.FileReport(FIRST_GENERATION, Report(A, peer(A), "boot-1", ReportedData.NONE))
    assert not any(
        is_rejected(action, a_healthy_three()) for action in (actions.NoAction(), actions.Wait(Blocker.SYNC), report)
    )


class TestTasks:
    def test_a_log_is_copied_only_while_etcd_is_stopped(self) -> None:
        rescue = actions.BeginTask(RescueLog(FIRST_GENERATION, Rescued(A, MEMBERS[A], POSITION)))
        assert not is_rejected(rescue, a_stopped_member())
        assert is_rejected(rescue, a_healthy_three())
        assert is_rejected(rescue, a_stopped_member().seeing(process=TIMEOUT))

    def test_read_only_tasks_are_allowed(self) -> None:
        for task in (TakeSnapshot(FIRST_GENERATION), FetchSource(manifest()), RestoreTest(snapshot_name())):
            assert not is_rejected(actions.BeginTask(task), a_healthy_three())
