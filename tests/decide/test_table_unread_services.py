"""An agent that EC2 has never answered, and what an agent remembers of failed reads."""

from dataclasses import replace
from datetime import timedelta

from agent.model.aws.partial_listing import Unlisted
from agent.model.bucket.generation import Cause
from agent.model.decision.actions import BeginTask, PutInPlace, StampIdentity, StartEtcd, Wait, WriteClaim
from agent.model.decision.reasons import Blocker
from agent.model.hold import Hold
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory.ec2 import Ec2Memory
from agent.model.memory.failed_reads import FailedReads, FailedReadsMemory
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, TIMEOUT, A, Example

WRONG_CLOCK = Unknown(UnknownReason.OURS, "AuthFailure (this machine's clock is 10 min ahead of AWS's: set it)")


def refused_by_ec2(example: Example) -> Example:
    return replace(example, memory=replace(example.memory, ec2=Ec2Memory())).seeing(fleet=WRONG_CLOCK).after_round()


@cluster.for_each(
    prepares=cluster.an_initial_member(),
    claims=cluster.ready_to_claim(),
    starts=cluster.with_its_claim(),
    fetches=cluster.ready_to_restore(),
    puts_in_place=cluster.with_restored_data(),
)
def test_an_initial_member_starts_without_its_tags(example: Example) -> None:
    assert isinstance(example.action, StampIdentity | WriteClaim | StartEtcd | BeginTask | PutInPlace)
    assert refused_by_ec2(example).action == example.action


def by_an_operator(example: Example) -> Example:
    head = replace(example.observed.head, cause=Cause("operator", {}))
    return example.seeing(head=head).remembering(head=head)


@cluster.for_each(
    a_joining_instance=cluster.a_new_instance(),
    a_learner=cluster.about_to_join(),
    the_record_is_an_operators=by_an_operator(cluster.ready_to_claim()),
)
def test_any_other_instance_waits_and_names_the_error(example: Example) -> None:
    waiting = refused_by_ec2(example)
    assert waiting.decided.action == Wait(Blocker.HOLD)
    assert "clock is 10 min ahead" in waiting.decided.because
    assert waiting.checks_against(example.action)


@cluster.for_each(
    held=cluster.ready_to_claim().seeing(hold=Hold("an operator", "", NOW)),
    unread=cluster.ready_to_claim().seeing(hold=TIMEOUT),
)
def test_the_hold_in_the_bucket_still_counts(example: Example) -> None:
    assert refused_by_ec2(example.remembering(hold=NOT_ASKED)).decided.action == Wait(Blocker.HOLD)


def test_a_series_of_failed_reads_ends_with_an_answer_or_a_long_gap() -> None:
    failing = FailedReadsMemory(ec2=FailedReads(NOW - timedelta(hours=1), NOW, TIMEOUT))

    def after(seconds: float, fleet: object) -> FailedReads | None:
        return failing.after(
            cluster.a_healthy_three(A).seeing(now=NOW + timedelta(seconds=seconds), fleet=fleet).observed
        ).ec2

    assert after(60, NOT_ASKED) == failing.ec2
    assert after(60, WRONG_CLOCK) == replace(failing.ec2, last_at=NOW + timedelta(seconds=60), why=WRONG_CLOCK)
    assert after(600, TIMEOUT).first_at == NOW + timedelta(seconds=600)
    assert after(60, cluster.a_healthy_three().observed.fleet) is None
    assert after(60, Unlisted(UnknownReason.FAILED, "a zone is impaired")) is None
