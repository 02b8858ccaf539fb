"""Which calls an injected fault meets. No lab runs."""

import pytest

from lab.aws.calls import Call
from lab.aws.faults import Fault, FaultInjector

LISTING = Call("ec2", "DescribeInstances", "i-1", "i-2")


@pytest.mark.parametrize(
    ("fault", "meets"),
    [
        (Fault(), True),
        (Fault(service="ec2", operation="Describe*", match="i-1", caller="i-2"), True),
        (Fault(service="s3"), False),
        (Fault(operation="Terminate*"), False),
        (Fault(match="i-3"), False),
        (Fault(caller="i-1"), False),
    ],
)
def test_a_fault_matches_the_calls_that_it_selects(fault: Fault, meets: bool) -> None:
    assert fault.matches(LISTING) is meets


def test_a_counted_fault_ends_and_the_first_that_matches_wins() -> None:
    faults = FaultInjector()
    first = faults.add(Fault(status=500, times=2))
    second = faults.add(Fault(status=503))
    met = [meeting.id for meeting in (faults.match_call(LISTING) for _ in range(3)) if meeting]
    assert met == [first, first, second]
    assert faults.clear() == 1
    assert faults.match_call(LISTING) is None


def test_a_fault_with_a_share_meets_that_share_of_the_calls() -> None:
    faults = FaultInjector()
    faults.add(Fault(status=503, share=0.5))
    assert 450 < sum(faults.match_call(LISTING) is not None for _ in range(1000)) < 550


def test_clearing_a_counted_fault_releases_a_hanging_call() -> None:
    faults = FaultInjector()
    faults.add(Fault(service="s3", hang=True, times=1))
    meeting = faults.match_call(Call("s3", "PutObject", "/bucket/key", "i-1"))
    assert meeting is not None
    faults.clear()
    assert meeting.cleared.is_set()


def test_only_a_listing_can_be_empty_or_old() -> None:
    write = Call("s3", "PutObject", "/b/k", "i-1")
    assert not Fault(empty=True).matches(write)
    assert not Fault(stale=True).matches(write)
