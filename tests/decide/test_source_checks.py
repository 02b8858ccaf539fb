"""What `recover` says about a backup before it replaces anything."""

from __future__ import annotations

import pytest

from agent.decide.recovery.manual import RecoveryPlan, Refusal
from agent.decide.recovery.source_checks import Access, checked
from agent.model.generation import FIRST
from agent.model.known import Unknown, UnknownReason
from agent.model.snapshot import Inspection

QUOTA, KEY = 16 << 20, "arn:aws:kms:eu-west-1:123456789012:key/abc"
LOST, LIVING = RecoveryPlan(FIRST), RecoveryPlan(FIRST, grave="a quorum answers")


@pytest.mark.parametrize(
    ("found", "access", "said", "certain"),
    [
        (Inspection(18 << 20), Access(), "18.0 MiB and the quota is 16.0 MiB", True),
        (Inspection(users=("root",)), Access(), "auth.password_file", True),
        (Inspection(users=tuple("abcd\x1bfg")), Access(logs_in=True), r"'\x1b' and 2 more", False),
        (Inspection(users=Unknown(UnknownReason.OURS, "no room")), Access(), "not inspected", False),
        (Inspection(kms_key=KEY), Access(), KEY, False),
    ],
)
def test_it_warns_and_keeps_a_living_cluster_from_a_certain_failure(
    found: Inspection, access: Access, said: str, certain: bool
) -> None:
    warned = checked(LOST, found, QUOTA, access)
    assert isinstance(warned, RecoveryPlan)
    (warning,) = warned.warnings
    assert said in warning
    assert isinstance(checked(LIVING, found, QUOTA, access), Refusal) is certain


@pytest.mark.parametrize("key", [KEY, "abc"])
@pytest.mark.parametrize("found", [None, Inspection(QUOTA - 1, kms_key=KEY)])
def test_nothing_is_said_of_a_backup_that_fits(found: Inspection | None, key: str) -> None:
    assert checked(LIVING, found, QUOTA, Access(kms_key_id=key)) == LIVING
