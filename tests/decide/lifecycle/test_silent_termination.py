"""A peer completes the terminating hook of a silent member: only beside a quorum, and only if allowed."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.fleet import InstanceState
from agent.model.decision.actions import CompleteHookOf
from agent.model.hold import Hold
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import groups_are_due
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, NOW, TIMEOUT, A, B, C, D, E, Example
from tests.kit.examples.hung_instances import SINCE, listing, one_hangs_in_its_hook
from tests.kit.examples.kept_volumes import after, first_use

HUNG = one_hangs_in_its_hook()
(GROUP,) = HUNG.observed.fleet.groups
COMPLETE = CompleteHookOf(MEMBERS[C], C, GROUP.name)
HOLD = Hold("alice", "a look", NOW)
SEEN_BY_A = cluster.a_healthy_three(A).seeing(
    **{fact: getattr(HUNG.observed, fact) for fact in ("fleet", "answers", "silent_agents", "hold", "handover")}
)
SEEN_BY_A = SEEN_BY_A.with_policy(replace_unhealthy=True).remembering(
    groups_read_at=NOW, silent_since={MEMBERS[C]: SINCE}
)
JUST_SILENT = HUNG.remembering(silent_since={MEMBERS[C]: NOW - timedelta(seconds=59)})


def with_members(*members: object) -> Example:
    return HUNG.seeing(membership=cluster.membership(*members))


@cluster.for_each(
    it_hangs=HUNG,
    a_voter_acts_too=SEEN_BY_A,
    it_is_stopped=listing(JUST_SILENT, C, state=InstanceState.STOPPED),
    this_instance_still_launches=listing(HUNG, D, lifecycle="Pending:Wait"),
    a_voter_is_in_no_group=listing(HUNG, A, group=None, lifecycle=None, healthy=None),
    its_volume_is_kept=HUNG.seeing(volumes=(first_use(C),)),
    it_is_a_learner=with_members(cluster.voter(A), cluster.voter(B), cluster.learner(C)),
)
def test_the_hook_is_completed_after_a_probe(example: Example) -> None:
    assert example.action == COMPLETE
    assert example.action.relies_on_voters()


@cluster.for_each(
    there_is_no_quorum=HUNG.seeing(membership=TIMEOUT),
    a_second_voter_is_silent=HUNG.seeing(answers=cluster.answers(A, silent=(B, C))),
    a_second_voter_is_stalled=HUNG.answering(
        B, replace(cluster.status(B), applied_index=1, due_index=cluster.status(B).applied_index)
    ),
    a_second_voter_is_terminating=listing(HUNG, B, lifecycle="Terminating:Wait"),
    a_second_voter_is_unhealthy=listing(HUNG, B, healthy=False),
    a_second_voter_is_stopping=listing(HUNG, B, state=InstanceState.STOPPING),
    two_of_four_are_left=with_members(*map(cluster.voter, (A, B, C, E))),
    its_etcd_answers=HUNG.seeing(answers=cluster.answers(A, B, C)),
    its_agent_answers=HUNG.seeing(silent_agents=frozenset()),
    it_is_in_service=listing(HUNG, C, lifecycle="InService"),
    it_is_still_deregistering=listing(HUNG, C, lifecycle="Terminating"),
    it_returns_to_a_warm_pool=listing(HUNG, C, lifecycle="Warmed:Pending:Wait"),
    the_groups_were_read_earlier=HUNG.remembering(groups_read_at=SINCE),
    its_group_retains_instances=HUNG.seeing(fleet=replace(HUNG.observed.fleet, groups=(replace(GROUP, retains=True),))),
    on_hold=HUNG.seeing(hold=HOLD),
    the_hold_could_not_be_read=HUNG.seeing(hold=TIMEOUT),
    it_has_a_hold_tag=listing(HUNG, C, hold=HOLD),
    a_member_is_unmanaged=with_members(*map(cluster.voter, (A, B, C)), replace(cluster.learner(E), name="old")),
)
def test_the_rule_and_the_safety_check_each_leave_the_hook_alone(example: Example) -> None:
    assert not isinstance(example.decided.action, CompleteHookOf)
    assert example.checks_against(COMPLETE)


@pytest.mark.parametrize("fact", ["fleet", "silent_agents"])
@pytest.mark.parametrize("unknown", [TIMEOUT, NOT_ASKED])
def test_an_unknown_fact_permits_nothing(fact: str, unknown: Unknown) -> None:
    assert not isinstance(HUNG.seeing(**{fact: unknown}).decided.action, CompleteHookOf)


@cluster.for_each(
    by_default=HUNG.with_policy(replace_unhealthy=False),
    no_replacement_runs=listing(SEEN_BY_A, D, state=InstanceState.PENDING),
    it_may_only_restart=JUST_SILENT,
    this_agent_cannot_ask_it=HUNG.answering(C, Unknown(UnknownReason.OURS, "a handshake failed")),
    this_instance_is_terminating=listing(HUNG, D, lifecycle="Terminating"),
    the_quorum_is_another_clusters=HUNG.remembering(
        formed=replace(cluster.formed(A, B, C), cluster_id=cluster.OTHER_CLUSTER)
    ),
    it_was_just_completed=after(HUNG, COMPLETE),
)
def test_the_rule_does_not_apply(example: Example) -> None:
    assert not isinstance(example.decided.action, CompleteHookOf)


def test_a_voters_agent_reads_the_groups_while_a_member_stays_silent() -> None:
    assert groups_are_due(SEEN_BY_A.memory, NOW, SEEN_BY_A.policy)
    assert not groups_are_due(SEEN_BY_A.memory, NOW, SEEN_BY_A.with_policy(replace_unhealthy=False).policy)
    assert not groups_are_due(SEEN_BY_A.remembering(silent_since={MEMBERS[C]: NOW}).memory, NOW, SEEN_BY_A.policy)
