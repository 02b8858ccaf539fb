"""The checks of a backup before `recover` replaces anything."""

from __future__ import annotations

import pytest

from agent.decide.recovery.manual import RecoveryPlan, Refusal
from agent.decide.recovery.source_checks import Access, check_backup
from agent.model.generation import FIRST_GENERATION
from agent.model.known import Unknown, UnknownReason
from agent.model.snapshot import BackupInspection

QUOTA, KEY = 16 << 20, "arn:aws:kms:eu-west-1:123456789012:key/abc"
LOST, LIVING = RecoveryPlan(FIRST_GENERATION), RecoveryPlan(FIRST_GENERATION, risk="a quorum answers")


@pytest.mark.parametrize(
    ("found", "access", "said", "certain"),
    [
        (BackupInspection(18 << 20), Access(), "18.0 MiB and the quota is 16.0 MiB", True),
        (BackupInspection(users=("root",)), Access(), "auth.password_file", True),
        (BackupInspection(users=tuple("abcd\x1bfg")), Access(logs_in=True), r"'\x1b' and 2 more", False),
        (BackupInspection(users=Unknown(UnknownReason.OURS, "no room")), Access(), "not inspected", False),
        (BackupInspection(kms_key=KEY), Access(), KEY, False),
    ],
)
def test_a_problem_gives_a_warning_and_a_certain_failure_never_replaces_a_serving_cluster(
    found: BackupInspection, access: Access, said: str, certain: bool
) -> None:
    warned = check_backup(LOST, found, QUOTA, access)
    assert isinstance(warned, RecoveryPlan)
    (warning,) = warned.warnings
    assert said in warning
    assert isinstance(check_backup(LIVING, found, QUOTA, access), Refusal) is certain


@pytest.mark.parametrize("key", [KEY, "abc"])
@pytest.mark.parametrize("found", [None, BackupInspection(QUOTA - 1, kms_key=KEY)])
def test_a_suitable_backup_gives_no_warning(found: BackupInspection | None, key: str) -> None:
    assert check_backup(LIVING, found, QUOTA, Access(kms_key_id=key)) == LIVING
