"""Which quorum `recover` takes for the cluster to replace, and what its plans say of one that does not count."""

from dataclasses import replace

import pytest

from agent.cli.recover.plan import present_state
from agent.cli.recover.plan.concerns import concerns_of
from agent.cli.recover.plan.locks import KeptKeys
from agent.cli.recover.plan.moves import why_not_movable
from agent.cli.recover.plan.points import DELETES_GO_ON, why_not_archived, why_writes_go_on_unseen
from agent.cli.recover.plan.report import (
    AgentCondition,
    Elsewhere,
    RecoveryReport,
    liveness_of,
    living_cluster,
    present_generation,
)
from agent.cli.recover.plan.result import RecoveryPlan
from agent.cli.recover.plan.source import Source
from agent.cli.recover.plan.stop import with_stop
from agent.cli.recover.plan.undo import undone_revisions
from tests.cli.recover.plan.outcomes import LATEST, planned, refused, text_of
from tests.kit.examples.cluster import CLUSTER, OTHER_CLUSTER, TIMEOUT, A, B, C
from tests.kit.examples.points import POINT, as_of_before, living, of_another_cluster, seeing_too, with_archive


def stopping(facts: RecoveryReport) -> RecoveryPlan:
    facts = replace(facts, agents=dict.fromkeys((A, B, C), AgentCondition()))
    return with_stop(planned(living()), facts, why_not_archived(facts), KeptKeys(locks=True))


# ---- with `--as-of`


def test_the_quorum_that_answers_is_stopped_whatever_its_id() -> None:
    plan = stopping(as_of_before())
    assert plan.stops == as_of_before().observed.membership
    assert DELETES_GO_ON not in text_of(plan)
    assert present_state.seems_to_serve(as_of_before())


@pytest.mark.parametrize(
    ("facts", "generation"),
    [
        (as_of_before(), 2),
        (as_of_before(newest_record=9), 2),
        (as_of_before(serving_generation=None), 2),
        (replace(living(), live=as_of_before(serving_generation=None, newest_record=9).live), 1),
        (seeing_too(as_of_before(), membership=TIMEOUT), 1),
    ],
    ids=["a later one", "a forged record follows it", "its record is deleted", "that of the backups", "no quorum"],
)
def test_which_generation_is_replaced(facts: RecoveryReport, generation: int) -> None:
    assert present_generation(facts) == generation


def test_a_stop_that_may_name_the_wrong_generation_does_not_promise_to_end_deletes() -> None:
    plan = stopping(as_of_before(serving_generation=None))
    assert plan.stops is not None
    assert DELETES_GO_ON in text_of(plan)


def test_nothing_is_stopped_while_the_agents_would_follow_a_later_record() -> None:
    facts = as_of_before(newest_record=3, followed_generation=3)
    plan = with_stop(planned(living()), facts, None, KeptKeys(), no_login="no root", keeps_accounts=False)
    assert plan.stops is None
    assert "follow the untrusted record of generation 3" in text_of(plan)


def test_no_lock_is_kept_of_a_cluster_that_cannot_be_stopped() -> None:
    assert "pass --no-keep-locks" in stopping(as_of_before(newest_record=3, followed_generation=3)).why


def test_the_revisions_of_a_later_generation_do_not_count_as_those_of_the_backups() -> None:
    assert undone_revisions(as_of_before(), LATEST) == undone_revisions(
        seeing_too(living(), membership=TIMEOUT), LATEST
    )
    assert present_state.is_behind(as_of_before(), 4999)


def test_only_the_members_of_that_quorum_are_asked_for_the_present() -> None:
    facts = as_of_before()
    with_a_replaced_member = replace(facts, answers={**facts.answers, A: living().answers[A]})
    assert present_state.member_urls(with_a_replaced_member).keys() == {B, C}
    assert not present_state.member_urls(replace(seeing_too(facts, membership=TIMEOUT), answers={}))


# ---- with any other source


@pytest.mark.parametrize(
    ("facts", "mismatch"),
    [
        (of_another_cluster(), f"cluster {OTHER_CLUSTER}, which is not generation 1 (cluster {CLUSTER})"),
        (seeing_too(living(), formed=None), f"cluster {CLUSTER}, which the bucket does not confirm as generation 1"),
    ],
    ids=["another ID", "no formed.json"],
)
def test_every_text_names_a_quorum_that_does_not_count(facts: RecoveryReport, mismatch: str) -> None:
    assert living_cluster(facts) is None
    texts = (
        liveness_of(facts).why,
        "\n".join(planned(facts, Source.of_point(POINT)).warnings),
        refused(facts, None),
        dict(concerns_of(planned(facts), facts, living()))["not stopped"],
        why_writes_go_on_unseen(replace(facts, elsewhere=Elsewhere("Run it on an instance"))),
        why_not_movable(facts, 1, None),
        present_state.why_not_compared(facts, LATEST),
        present_state.why_out_of_reach(with_archive(facts, None)),
    )
    assert [text for text in texts if mismatch not in text or "no quorum answers" in text] == []


def test_a_quorum_without_any_record_is_named_too() -> None:
    assert "which has no record in the bucket" in liveness_of(replace(living(), head=None)).why
