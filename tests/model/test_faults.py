"""A client's error as an unknown fact."""

import pytest

from agent.model.faults import NothingChanged, Refused, Unavailable, Unusable, try_read, unless_invalid
from agent.model.known import Unknown, UnknownReason


@pytest.mark.parametrize(
    ("error", "why"),
    [
        (Unavailable(UnknownReason.TIMEOUT, "why"), UnknownReason.TIMEOUT),
        (Refused("why"), UnknownReason.DENIED),
        (Unusable("why"), UnknownReason.MALFORMED),
    ],
)
def test_a_failed_read_is_unknown(error: Exception, why: UnknownReason) -> None:
    def read() -> None:
        raise error

    assert try_read(read) == Unknown(why, "why")


def test_each_call_error_has_its_own_reason() -> None:
    assert Unavailable(UnknownReason.TIMEOUT, "s3").unknown == Unknown(UnknownReason.TIMEOUT, "s3")
    assert Refused("403").unknown == Unknown(UnknownReason.DENIED, "403")
    assert Refused("403", UnknownReason.OURS).unknown.why is UnknownReason.OURS


def test_only_the_printed_error_says_that_nothing_was_changed() -> None:
    error = NothingChanged("no quorum answers")
    assert (str(error), error.unknown.detail) == ("nothing was changed: no quorum answers", "no quorum answers")


def test_an_invalid_document_is_unknown_and_any_other_failure_is_raised() -> None:
    def failing(why: UnknownReason) -> None:
        raise Unavailable(why, "why")

    assert unless_invalid(lambda: failing(UnknownReason.MALFORMED)) == Unknown(UnknownReason.MALFORMED, "why")
    with pytest.raises(Unavailable):
        unless_invalid(lambda: failing(UnknownReason.TIMEOUT))
