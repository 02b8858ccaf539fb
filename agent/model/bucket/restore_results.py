"""Keeps a snapshot's failed restore test in force until a later test disproves it.

A later test that passes is not always such a disproof. Once the cluster has overwritten a key and compacted its
history, no test can see that the snapshot has a wrong value for that key. The snapshot is still wrong. So only a
*complete* test, which has compared all keys with a member's, clears a failure.

In this file, a *record* is the stored result of one restore test, and not a generation's record.
"""

from collections.abc import Iterable
from dataclasses import replace

from agent.model.bucket.snapshot import RestoreTestRecord, RestoreTestResult

CARRIED = "an earlier test of this snapshot failed, and this one could not compare all its keys: take a new snapshot"


def with_earlier_failure(
    record: RestoreTestRecord, earlier: Iterable[RestoreTestRecord], *, is_complete: bool
) -> RestoreTestRecord:
    """Return the record to store: this one, or a failed one if an earlier failure of the snapshot still stands.

    `earlier` are the stored records of the same snapshot. `is_complete` says that this test compared all its keys.
    """
    # A complete pass clears any earlier failure. A new failure of the snapshot needs no earlier one.
    is_disproof = is_complete and record.result is RestoreTestResult.PASSED
    if is_disproof or _has_failed(record):
        return record

    # This test proves nothing about the snapshot: it was skipped or incomplete, or its instance was at fault. So the
    # last conclusive test counts: a failure of the snapshot, or a pass that compared keys.
    # Records do not store `is_complete`. But a stored pass that follows a failure was complete: otherwise this function
    # would have stored it as failed.
    conclusive = (test for test in earlier if _has_failed(test) or _has_compared_and_passed(test))

    # S3 dates objects in whole seconds. Of two tests in one second, the failed one sorts first, and so counts.
    last = min(conclusive, key=lambda test: (test.age_seconds, not _has_failed(test)), default=None)
    if last is None or not _has_failed(last):
        return record

    # Add the prefix only once, or the detail would grow with each test.
    detail = last.detail if last.is_carried else f"{CARRIED}. That test said: {last.detail}"
    return replace(record, result=RestoreTestResult.FAILED, detail=detail, instance_at_fault=False, is_carried=True)


def _has_failed(record: RestoreTestRecord) -> bool:
    """Return whether the test has found a fault of the snapshot, or of the log archive after it."""
    return record.result is RestoreTestResult.FAILED and not record.instance_at_fault


def _has_compared_and_passed(record: RestoreTestRecord) -> bool:
    """Return whether the test passed, and is known to have compared keys. An older agent's record does not say."""
    return record.result is RestoreTestResult.PASSED and bool(record.compared_keys)
