"""Which flags each line of etcd refuses or ignores."""

from __future__ import annotations

import pytest

from agent.model.etcd_flags import unfit_flags
from agent.model.versions import LINES

CASES = [
    ({"snapshot-count": "5000"}, "takes takes takes"),
    ({"v2-deprecation": "not-yet"}, "takes refuses refuses"),
    ({"v2-deprecation": "write-only"}, "takes takes takes"),
    ({"enable-v2": "true"}, "takes ignores ignores"),
    ({"experimental-initial-corrupt-check": "true"}, "takes takes ignores"),
    ({"experimental-corrupt-check-time": "1h"}, "takes takes ignores"),
    ({"corrupt-check-time": "1h"}, "ignores takes takes"),
    ({"corrupt-check-time": "1h", "experimental-corrupt-check-time": "1h"}, "takes refuses takes"),
    ({"feature-gates": "LeaseCheckpoint=true"}, "ignores takes takes"),
    ({"feature-gates": "PriorityRequest=true"}, "ignores refuses takes"),
    (
        {"feature-gates": "LeaseCheckpoint=true", "experimental-enable-lease-checkpoint": "true"},
        "ignores refuses takes",
    ),
]
"""Flags, and what 3.5, 3.6 and 3.7 do with them. tests/contracts/test_etcd_flags.py starts real etcds with them."""


@pytest.mark.parametrize(("extra", "expected"), CASES, ids=str)
def test_what_each_line_does(extra: dict[str, str], expected: str) -> None:
    found = [unfit_flags(extra, line.minor) for line in LINES]
    assert [str(each[0]).split()[2] if each else "takes" for each in found] == expected.split()


@pytest.mark.parametrize(
    ("flag", "fix"),
    [
        ("experimental-memory-mlock", "rename it to memory-mlock,"),
        ("experimental-enable-lease-checkpoint", 'replace it by feature-gates = "LeaseCheckpoint=true"'),
        ("experimental-never-existed", "remove it"),
    ],
)
def test_the_fix_names_the_replacement(flag: str, fix: str) -> None:
    (unfit,) = unfit_flags({flag: "true"}, (3, 7))
    assert unfit.fix.startswith(fix)
