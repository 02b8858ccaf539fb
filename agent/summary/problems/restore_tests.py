"""Finds a restore test that has failed or is overdue."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta

from agent.model.bucket.snapshot import RestoreTestResult
from agent.model.decision.advice import Step, repair, run
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Health, Problem, Summary

OLD_AFTER = timedelta(days=2)
"""A test is overdue after this, or after twice its interval if that is longer. As in the alert EtcdDrillOld."""
FIRST_WITHIN = timedelta(hours=1)
"""The time that a new generation has for the first test, as in that alert."""


def failed(summary: Summary) -> Iterator[Problem]:
    """Yield the problem of a restore test that has failed."""
    test = summary.backups.restore_test
    if test is None or test.result != RestoreTestResult.FAILED:
        return

    # The advice verifies all snapshots: retention may have deleted the tested one, and others may be damaged too.
    # A new test comes last: it tests a newer snapshot, and would end the problem while the damaged one is unmarked.
    what = "the last restore test failed" if test.snapshot is None else f"{test.snapshot} failed its restore test"
    mark = run("etcd-asg-agent snapshot verify --all --mark", effect="it marks damaged snapshots as bad")
    yield Kind.RESTORE_TEST_FAILED.problem(what).advising(mark, steps.take_snapshot(summary), _test_now(summary))


def overdue(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield the problem of a restore test that was skipped, or has not run for long.

    It does not degrade the cluster: the backups may well work, and a script may wait for `status --check` to pass.
    """
    test = summary.backups.restore_test
    snapshots = summary.backups.snapshots
    head = evidence.facts.generation
    if test is None or test.result == RestoreTestResult.FAILED or not evidence.policy.drill_interval:
        return

    # A lost quorum and a missing snapshot explain the lack of a test. They are problems of their own.
    has_quorum = summary.no_quorum_since is None and summary.health is not Health.NO_QUORUM
    lacks_snapshot = snapshots is not None and snapshots.newest is None
    if not has_quorum or lacks_snapshot:
        return

    began_at = None if head is None else head.created_at
    kind = Kind.RESTORE_TEST_OVERDUE
    test_now = _test_now(summary)
    if test.result == RestoreTestResult.SKIPPED:
        skipped = kind.problem("the last restore test was skipped", degrades=False)
        yield skipped.advising(test_now, repair("provide the disk space, memory or etcd version that it names"))
    elif test.at is not None and summary.at - test.at > max(OLD_AFTER, 2 * evidence.policy.drill_interval):
        yield kind.problem("no restore test has run", since=test.at, degrades=False).advising(test_now)
    elif test.at is None and began_at is not None and test.read_at - began_at > FIRST_WITHIN:
        yield kind.problem("no restore test has run yet", degrades=False).advising(test_now)


def _test_now(summary: Summary) -> Step:
    """Return the step that runs a test on a working voter. If none is known, the step says why it needs an instance."""
    voter = steps.a_working_voter(summary)
    effect = "it tests the newest snapshot" if voter else "only a test on an instance is recorded"
    return run("etcd-asg-agent snapshot drill", *voter, effect=effect)
