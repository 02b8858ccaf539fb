"""A disk that refuses writes: the alert, the replacement, and the way out of a terminating instance."""

from dataclasses import replace
from datetime import timedelta

from agent.model.aws.fleet import Transition
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.decision import actions
from agent.model.decision.reasons import Reason
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, StartFailure, StartFailureKind
from agent.model.memory.attempts import Attempt
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, NOW, TIMEOUT, A, B, C, D, Example
from tests.kit.examples.decisions import orders

FAILS = StartFailure(StartFailureKind.DISK, "the filesystem is read-only")
ENTRY = VolumeEntry("vol-b", 1, "zone-b", 1, B, MEMBERS[B], NOW)
RETIRE = actions.RetireVolume(ENTRY.retirement("why", NOW))
WITHOUT_B = cluster.membership(cluster.voter(A), cluster.voter(C))


def refused(example: Example, seconds_ago: float = 1) -> Example:
    """A write has failed, the disk is found failing, and the settings allow a replacement."""
    attempt = Attempt(actions.Quarantine("any"), actions.Outcome.REFUSED, NOW - timedelta(seconds=seconds_ago))
    memory = replace(example.memory, attempts=example.memory.attempts.after(attempt))
    return replace(example, memory=memory).seeing(obstacle=FAILS).with_policy(replace_unhealthy=True)


def a_member(written_on: str = B, volume: str = "vol-b") -> Example:
    """B's etcd is down, and its data is on a kept volume."""
    disk = Disk(replace(cluster.identity(B), instance=written_on, volume=volume), Data.PRESENT, volume="vol-b")
    return cluster.a_stopped_member(B).seeing(disk=disk, volumes=(ENTRY,), answers=cluster.answers(A, C, silent=(B,)))


def terminating(example: Example) -> Example:
    return example.seeing(lifecycle_target="Terminated", obstacle=FAILS).after_round()


def superseded(example: Example) -> Example:
    return example.seeing(head=cluster.record(D, generation=2)).remembering(head=cluster.record(D, generation=2))


@cluster.for_each(
    empty=refused(cluster.a_new_instance()),
    a_member=refused(a_member()),
    moved_here=refused(a_member(written_on=D)),
    removed=refused(a_member()).seeing(membership=WITHOUT_B),
    of_an_older_generation=superseded(refused(a_member())),
)
def test_an_instance_whose_disk_the_cluster_can_do_without_asks_to_be_replaced(example: Example) -> None:
    assert (example.rule, example.action) == ("unwritable-disk", actions.AskToBeReplaced())


@cluster.for_each(
    not_configured=refused(a_member()).with_policy(replace_unhealthy=False),
    on_hold=refused(a_member()).seeing(hold=Hold("an operator", "", NOW)),
    no_quorum=refused(a_member()).seeing(membership=TIMEOUT),
    the_quorum_needs_it=refused(a_member()).seeing(answers=cluster.answers(A, silent=(B, C))),
    another_cluster_answers=refused(a_member()).seeing(membership=replace(WITHOUT_B, cluster_id=cluster.OTHER_CLUSTER)),
    a_copy=refused(a_member(written_on=D, volume="vol-d")),
    moved_and_not_recorded=refused(a_member(written_on=D)).seeing(volumes=(replace(ENTRY, instance=D),)),
)
def test_any_other_instance_alerts(example: Example) -> None:
    assert example.action_as(actions.AlertOperator).reason is Reason.DISK_FAILS


def test_the_alert_fills_the_pause_after_a_request() -> None:
    example = refused(a_member())
    request = Attempt(actions.AskToBeReplaced(), actions.Outcome.DONE, NOW)
    asked = replace(example, memory=replace(example.memory, attempts=example.memory.attempts.after(request)))
    assert asked.rule == "unwritable-disk"
    assert asked.action_as(actions.AlertOperator).reason is Reason.DISK_FAILS


def test_only_an_instance_whose_disk_is_not_needed_is_to_be_terminated() -> None:
    example = refused(a_member()).with_policy(replace_unhealthy=False)
    assert orders(example) == [f"repair {B}", f"or terminate {B}"], "without a hook, its kept volume would move on"
    (end,) = (
        refused(cluster.a_new_instance()).with_policy(replace_unhealthy=False).action_as(actions.AlertOperator).advice
    )
    assert str(end).startswith(f"Terminate {D} through its Auto Scaling group")
    assert orders(example.seeing(answers=cluster.answers(A, silent=(B, C)))) == []


def test_a_full_disk_only_alerts() -> None:
    full = refused(cluster.a_new_instance()).seeing(obstacle=StartFailure(StartFailureKind.FULL, "no space"))
    assert full.action_as(actions.AlertOperator).reason is Reason.DISK_FULL


@cluster.for_each(
    the_disk_works=refused(a_member()).seeing(obstacle=None),
    a_minute_later=refused(a_member(), 60).with_policy(replace_unhealthy=False),
)
def test_the_write_is_tried_again(example: Example) -> None:
    example.action_as(actions.StartEtcd)


@cluster.for_each(its_own=terminating(a_member()), moved_here=terminating(a_member(written_on=D)))
def test_a_terminating_instance_removes_the_member_instead_of_handing_it_over(example: Example) -> None:
    assert (example.rule, example.action) == ("let-failed-disk-go", actions.RemoveMember(MEMBERS[B]))


def test_it_then_retires_the_volume_and_completes_the_hook() -> None:
    removed = terminating(a_member().seeing(membership=WITHOUT_B))
    assert removed.action_as(actions.RetireVolume).entry.volume == "vol-b"
    assert removed.seeing(volumes=(RETIRE.entry,)).action == actions.CompleteHook(Transition.TERMINATING)


@cluster.for_each(
    still_listed=terminating(a_member()),
    no_quorum=terminating(a_member()).seeing(membership=TIMEOUT),
    the_disk_works=terminating(a_member()).seeing(membership=WITHOUT_B, obstacle=None),
)
def test_the_safety_check_keeps_a_volume_whose_data_may_be_needed(example: Example) -> None:
    assert example.checks_against(RETIRE)


def taken_over() -> Example:
    """The member came from D, and has not started here, so it still has that name."""
    return a_member().seeing(
        membership=cluster.membership(cluster.voter(A), replace(cluster.voter(B), name=D), cluster.voter(C))
    )


@cluster.for_each(
    stays=taken_over().seeing(obstacle=FAILS), the_disk_works=terminating(taken_over()).seeing(obstacle=None)
)
def test_the_safety_check_keeps_a_member_that_may_start_again(example: Example) -> None:
    assert example.checks_against(actions.RemoveMember(MEMBERS[B]))
    assert not terminating(example).checks_against(actions.RemoveMember(MEMBERS[B]))
