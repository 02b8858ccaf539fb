"""The reason that an idle agent gives."""

from dataclasses import replace

from agent.decide.no_action import do_nothing
from agent.decide.table import build_situation
from agent.model.aws.fleet import InstanceState
from agent.model.decision.actions import NoAction
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, TIMEOUT, A, B, C, D, Example


def reason(example: Example) -> str:
    situation = build_situation(*example.after_round().values)
    assert situation is not None
    decision = do_nothing(situation)
    assert decision.action == NoAction()
    return decision.because


def down(state: InstanceState) -> Example:
    return cluster.with_member_down(cluster.a_healthy_three(), C, state).remembering(
        silent_since={MEMBERS[C]: cluster.A_MINUTE_AGO}
    )


def test_a_healthy_cluster() -> None:
    assert reason(cluster.a_healthy_three()) == "a quorum answers (2 of 3 voters needed)"
    assert (
        reason(cluster.a_healthy_three(B).seeing(answers=cluster.answers()))
        == "a quorum answers (2 of 3 voters needed)"
    )


def test_a_silent_member_is_named_with_the_reason_why_it_stays() -> None:
    assert down(InstanceState.STOPPED).after_round().decided.because == (
        "i-c (c) is silent, and stays until its instance is terminated "
        "(EC2 says stopped, so it may return with its data); 2 of 3 voters answer (2 needed)"
    )
    assert "until the leader's agent can remove it safely (EC2 says terminated)" in reason(
        down(InstanceState.TERMINATED)
    )
    unlisted = down(InstanceState.RUNNING).seeing(fleet=cluster.fleet(cluster.instance(A), cluster.instance(B)))
    assert "EC2 does not list it, which is no proof yet" in reason(unlisted)


def test_a_listing_from_before_the_silence_does_not_explain_it() -> None:
    unread = down(InstanceState.STOPPED).seeing(fleet=TIMEOUT)
    for example in (
        unread.remembering(fleet_read_at=cluster.LONG_AGO),
        unread.remembering(fleet=None, fleet_read_at=None),
    ):
        assert "until its instance is terminated; " in reason(example)


def test_a_silent_learner_is_not_counted_as_a_voter() -> None:
    four = cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C), cluster.learner(D))
    example = cluster.a_healthy_three()
    example = replace(
        example, observed=replace(example.observed, membership=four, answers=cluster.answers(A, B, C, silent=(D,)))
    )
    assert "i-d (d) is silent, and stays until this learner has made no progress" in reason(example)
    assert reason(example).endswith("; 3 of 3 voters answer (2 needed)")
