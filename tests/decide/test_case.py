"""The former import path of `recovery_examples`, for tests/face/test_recover.py."""

from tests.decide.recovery_examples import case_of, excluded, seeing, two_of_three_unknown

__all__ = ["case_of", "excluded", "seeing", "two_of_three_unknown"]
