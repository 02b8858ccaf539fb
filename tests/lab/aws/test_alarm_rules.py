"""The evaluation of an alarm gives the results of the two tables in AWS's user guide."""

import pytest

from tests.kit.alarm_rules import Rule

VALUES = {"0": 0, "X": 1, "-": None}


@pytest.mark.parametrize(
    ("needed", "points", "if_breaching", "if_not_breaching"),
    [
        (3, "0-X-X", False, False),
        (3, "0----", False, False),
        (3, "-----", True, False),
        (3, "0XX-X", True, True),
        (3, "--X--", True, False),
        (2, "0-X-X", True, True),
        (2, "00X0X", True, True),
        (2, "0-X--", True, False),
        (2, "----0", True, False),
        (2, "---X-", True, False),
    ],
)
def test_missing_data_counts_as_aws_documents_it(needed, points, if_breaching, if_not_breaching):
    minutes = [VALUES[point] for point in points]
    assert Rule(0, needed, 3, missing_breaches=True).stands_after(minutes) is if_breaching
    assert Rule(0, needed, 3, missing_breaches=False).stands_after(minutes) is if_not_breaching
