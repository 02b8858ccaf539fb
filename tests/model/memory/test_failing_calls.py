"""A failure counts for a boot only if it lasts."""

from datetime import timedelta

from agent.model.aws.archived_objects import Archived
from agent.model.decision.actions import ClaimRevival, Outcome, Wait
from agent.model.decision.reasons import Blocker
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import remember_hold
from agent.model.memory.attempts import Attempt
from agent.model.memory.failing_calls import FailingCalls
from tests.kit.examples.cluster import NOW, TIMEOUT, B, a_snapshot, snapshot_name
from tests.kit.examples.revivals import revival, two_stopped

EXAMPLE = two_stopped()
CLAIM = ClaimRevival(1, revival(B))


def read(failing: FailingCalls, second: int, **facts) -> FailingCalls:
    return failing.after(EXAMPLE.seeing(now=NOW + timedelta(seconds=second), **facts).observed)


def claim(failing: FailingCalls, second: int, outcome: Outcome) -> FailingCalls:
    return failing.after_attempt(Attempt(CLAIM, outcome, NOW + timedelta(seconds=second), TIMEOUT))


def test_one_failure_does_not_last_while_its_read_is_not_repeated() -> None:
    failing = read(read(FailingCalls(), 0, fleet=TIMEOUT), 60, fleet=NOT_ASKED)
    assert list(failing.calls) == ["fleet"]
    assert not failing.lasts


def test_a_round_in_which_all_works_ends_the_series() -> None:
    failing = read(read(FailingCalls(), 0, fleet=TIMEOUT), 10)
    assert not read(failing, 20, fleet=TIMEOUT).lasts


def test_reads_that_fail_by_turns_last() -> None:
    failing = read(read(FailingCalls(), 0, fleet=TIMEOUT), 10, head=TIMEOUT)
    assert read(failing, 20, reports=TIMEOUT).lasts


def test_writes_that_fail_last_although_every_read_works() -> None:
    failing = claim(read(claim(FailingCalls(), 0, Outcome.REFUSED), 10), 20, Outcome.MAYBE)
    assert failing.lasts
    assert failing.after_attempt(Attempt(Wait(Blocker.QUORUM), Outcome.DONE, NOW)) == failing
    assert claim(failing, 30, Outcome.STALE) == FailingCalls()


def test_a_write_that_is_not_repeated_links_no_rare_failures() -> None:
    failing = read(claim(FailingCalls(), 0, Outcome.MAYBE), 80, head=TIMEOUT)
    assert not read(failing, 81).lasts
    assert not read(read(failing, 81), 90, head=TIMEOUT).lasts


def test_only_the_manifest_may_be_invalid() -> None:
    invalid = Unknown(UnknownReason.MALFORMED)
    assert list(read(FailingCalls(), 0, manifest=invalid, reports=invalid).calls) == ["reports"]


def test_an_archived_manifest_is_no_failure() -> None:
    listed = (a_snapshot(archived=(Archived("acme", snapshot_name().manifest_key, "GLACIER", False),)),)
    in_archive = Unknown(UnknownReason.OURS, "InvalidObjectState")
    assert not read(FailingCalls(), 0, snapshots=listed, manifest=in_archive).calls
    assert read(FailingCalls(), 0, snapshots=listed, manifest=TIMEOUT).calls
    assert read(FailingCalls(), 0, manifest=in_archive).calls


def test_the_read_of_the_hold_before_an_action_counts() -> None:
    memory = remember_hold(EXAMPLE.memory, EXAMPLE.seeing(hold=TIMEOUT).observed)
    assert list(memory.revivals.failing.calls) == ["hold"]
