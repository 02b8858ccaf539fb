"""Each case of what hinders the boot of B."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.lifecycle.revival.hindrances import Delay, RuledOut, what_hinders
from agent.decide.table import build_situation
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import LeaderView
from agent.model.bucket.handover import Phase
from agent.model.bucket.revival import BootAnswer
from agent.model.decision.actions import FileReport, Outcome
from agent.model.hold import Hold
from agent.model.ids import InstanceId
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples import cluster, handover
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, D, E, Example
from tests.kit.examples.hung_instances import listing
from tests.kit.examples.revivals import (
    after,
    for_a_while,
    in_hooks,
    invalid,
    later,
    revival,
    two_hung,
    two_stopped,
    unanswered_start,
    with_group,
)

STOPPED, HUNG = in_hooks(two_stopped()), in_hooks(two_hung())
HOLD = Hold("alice", "a look", NOW)
OWN_REPORT = cluster.empty_report(D)
REFUSED = revival(B, answer=BootAnswer.REFUSED, age_seconds=5)


def hindrance(example: Example, name: InstanceId = B) -> Delay | RuledOut | None:
    fleet = example.memory.ec2.fleet if isinstance(example.observed.fleet, Unknown) else example.observed.fleet
    return what_hinders(build_situation(*example.values), fleet.find(name), fleet)


def failing(example: Example) -> Example:
    return for_a_while(after(example, FileReport(1, OWN_REPORT), Outcome.MAYBE))


DELAYED = {
    Delay.HOLD: STOPPED.seeing(hold=HOLD),
    Delay.ONLY_A_HOLD: STOPPED.seeing(hold=HOLD, revivals=(revival(B),)),
    Delay.SUSPENSION: with_group(STOPPED, replaces=False),
    Delay.FAILING_CALLS: failing(STOPPED),
    Delay.REFUSED_CALL: STOPPED.seeing(revivals=(REFUSED,)),
    Delay.LOST_START: STOPPED.seeing(revivals=(unanswered_start(B, 10),)),
    Delay.INVALID_CLAIM: STOPPED.seeing(revivals=(invalid(B, 5),)),
}

RULED_OUT = {
    RuledOut.SCALING_TO_ZERO: listing(STOPPED, D, lifecycle="Terminating:Wait").seeing(lifecycle_target="Terminated"),
    RuledOut.HANDOVER: STOPPED.seeing(handover=handover.handover(Phase.SHARED)),
    RuledOut.OTHER_CLUSTER: STOPPED.seeing(
        snapshots=(cluster.a_snapshot(cluster.snapshot_name(generation=2), age_seconds=900),)
    ),
    RuledOut.QUORUM_SERVES: STOPPED.seeing(
        reports=cluster.fresh(replace(cluster.data_report(A, B, C), sight=LeaderView.LEADER), OWN_REPORT)
    ),
    RuledOut.STOPPING: listing(STOPPED, B, state=InstanceState.STOPPING),
    RuledOut.AGENT_RUNS: HUNG.seeing(reports=cluster.fresh(cluster.data_report(B, A, C), OWN_REPORT)),
    RuledOut.BOOTED: STOPPED.seeing(revivals=(revival(B),)),
    RuledOut.DENIED: STOPPED.seeing(revivals=(revival(B, answer=BootAnswer.DENIED),)),
    RuledOut.REJECTED: STOPPED.seeing(revivals=(replace(REFUSED, is_lasting=True),)),
}


@pytest.mark.parametrize("delay", Delay)
def test_each_delay(delay: Delay) -> None:
    assert hindrance(DELAYED[delay]) is delay


@pytest.mark.parametrize("reason", [each for each in RuledOut if each is not RuledOut.NO_MEMBER])
def test_a_fact_that_rules_the_boot_out_outweighs_all_but_a_hold(reason: RuledOut) -> None:
    example = RULED_OUT[reason].after_round()
    assert hindrance(example) is reason
    assert hindrance(failing(example)) is reason
    assert hindrance(with_group(example, replaces=False)) is reason
    assert hindrance(example.seeing(hold=HOLD)) is Delay.ONLY_A_HOLD


def test_an_instance_has_no_member_only_if_every_list_could_be_read() -> None:
    before_the_record = STOPPED.observed.head.created_at - timedelta(hours=1)
    example = failing(listing(STOPPED, E, state=InstanceState.STOPPED, launched_at=before_the_record))
    assert hindrance(example, E) is RuledOut.NO_MEMBER
    assert hindrance(example.seeing(reports=()), E) is Delay.FAILING_CALLS
    assert hindrance(example.seeing(manifest=TIMEOUT), E) is Delay.FAILING_CALLS


def test_a_backup_from_this_outage_shows_a_quorum_only_beside_the_log_archive() -> None:
    example = failing(STOPPED.seeing(snapshots=(cluster.a_snapshot(age_seconds=5),)))
    assert hindrance(example) is RuledOut.QUORUM_SERVES
    assert hindrance(example.seeing(log_archive=TIMEOUT)) is Delay.FAILING_CALLS


def test_an_instance_may_have_stopped_since_ec2_last_answered() -> None:
    failed_once = failing(RULED_OUT[RuledOut.STOPPING].seeing(fleet=TIMEOUT))
    assert hindrance(failed_once) is RuledOut.STOPPING
    assert hindrance(later(failed_once, 20).after_round()) is Delay.FAILING_CALLS


@cluster.for_each(
    all_works=STOPPED,
    one_read_has_failed=STOPPED.seeing(reports=TIMEOUT).after_round(),
    one_write_has_failed=after(STOPPED, FileReport(1, OWN_REPORT), Outcome.MAYBE),
    the_manifest_is_invalid=STOPPED.seeing(manifest=Unknown(UnknownReason.MALFORMED)).after_round(),
    the_group_waits_for_an_adoption=with_group(STOPPED, hold=Hold("a tag", "adopt")).seeing(head=None),
)
def test_nothing_hinders_it(example: Example) -> None:
    assert hindrance(example) is None
