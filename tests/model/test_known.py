"""An unknown fact is neither true nor false, and says why it is unknown."""

import pytest

from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from tests.kit.examples.cluster import THROTTLED


def test_unknown_is_neither_true_nor_false() -> None:
    with pytest.raises(TypeError, match="isinstance"):
        assert not Unknown(UnknownReason.TIMEOUT)


def test_unknown_says_why() -> None:
    assert str(THROTTLED) == "unknown (throttled: slow down)"
    assert str(NOT_ASKED) == "unknown (not read in this round)"
