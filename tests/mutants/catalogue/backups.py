"""Disks that were put back, and recoveries that need an operator."""

from __future__ import annotations

from tests.mutants.mutant import Change, Mutant

BACKUPS = (
    Mutant(
        "a-rollback-waits-for-the-interval",
        "a disaster in the next minutes restores the undone state",
        "takes_one_at_once",
        ("tests/decide/test_rollback.py",),
        (Change("decide/upkeep/snapshots.py", "(lacks_revisions or is_ahead(manifest, o.local))", "False"),),
    ),
    Mutant(
        "one-clock-undoes-a-snapshot",
        "a slow upload or a copied bucket makes an older state win",
        "both_clocks",
        ("tests/decide/test_rollback.py",),
        (Change("model/rollback.py", "min(stored_later,", "max(stored_later,"),),
    ),
    Mutant(
        "a-rollback-revives-an-exclusion",
        "a member that serves again counts as written off",
        "earlier_exclusion",
        ("tests/decide/test_rollback.py",),
        (Change("decide/recovery/loss.py", "total_seconds() <= put_back", "total_seconds() <= inf"),),
    ),
    Mutant(
        "the-safety-check-takes-a-revived-exclusion",
        "only the rule knows that a rollback ends an exclusion",
        "earlier_exclusion",
        ("tests/decide/test_rollback.py",),
        (Change("safety/generation_checks.py", "if mark.undone and ", "if False and "),),
    ),
    Mutant(
        "a-full-disk-is-waited-for",
        "recovery stands still without an alert",
        "alerts_at_once",
        ("tests/decide/test_stuck_tasks.py",),
        (Change("decide/recovery/stuck_tasks.py", "(UnknownReason.OURS, UnknownReason.DENIED)", "()"),),
    ),
)
