"""Finds a restore test that has failed or is overdue.

`summary.backups.restore_test` is the last test's result, as read from the bucket at `read_at`. It is None if it has not
been read, and nothing is stated then. Its `result` and `at` are None if the bucket has no result yet.
"""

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
"""How long after the newest record the cluster may have no test result at all, as in that alert."""


def failed(summary: Summary) -> Iterator[Problem]:
    """Yield the problem of a restore test that has failed."""
    test = summary.backups.restore_test
    if test is None or test.result != RestoreTestResult.FAILED:
        return

    if test.faulty_instance is not None:
        yield _of_instance(summary, test.faulty_instance)
        return

    # The advice has three steps: mark the damaged snapshots, take a new one, and test it. All snapshots are verified,
    # because retention may have deleted the tested one, and others may be damaged too. The test comes last, because
    # a test that passes ends this problem, even if the damaged snapshot has not been marked as bad.
    what = "the last restore test failed" if test.snapshot is None else f"{test.snapshot} failed its restore test"
    mark = run("etcd-asg-agent snapshot verify --all --mark", effect="it marks damaged snapshots as bad")
    yield Kind.RESTORE_TEST_FAILED.problem(what).advising(mark, steps.take_snapshot(summary), _test_now(summary))


def _of_instance(summary: Summary, instance: str) -> Problem:
    """Return the problem of a test that failed although nothing is known against its snapshot."""
    problem = Kind.RESTORE_TEST_FAILED.problem(f"{instance} cannot restore a snapshot, so a recovery would fail there")
    fix = repair("repair what the line `restore test` names, such as etcd or etcdutl, on the instance and in its image")

    # A test on another voter would end this problem without showing the repair. Only if the instance has been replaced
    # meanwhile does any voter do.
    if any(row.instance == instance for row in summary.members):
        return problem.advising(fix, run("etcd-asg-agent snapshot drill", instance, effect="it tests the repair"))
    return problem.advising(fix, _test_now(summary))


def overdue(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield the problem of a restore test that was skipped, or has not run for long.

    It does not degrade the cluster: the backups may well work, and a script may wait for `status --check` to pass.
    """
    test = summary.backups.restore_test
    snapshots = summary.backups.snapshots
    head = evidence.facts.generation
    # `failed` states a test that has failed. An interval of 0 switches the tests off.
    if test is None or test.result == RestoreTestResult.FAILED or not evidence.policy.drill_interval:
        return

    # A lost quorum and a missing snapshot explain the lack of a test. They are problems of their own. Snapshots that
    # have not been listed (None) explain nothing.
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
        # This counts up to `read_at`, not up to now: the first test may have run since that read.
        yield kind.problem("no restore test has run yet", degrades=False).advising(test_now)


def _test_now(summary: Summary) -> Step:
    """Return the step that runs a restore test now, on a working voter.

    If no such voter is known, the step names no instance. Its effect then warns that a test elsewhere is not recorded.
    """
    voter = steps.a_working_voter(summary)
    effect = "it tests the newest snapshot" if voter else "only a test on an instance is recorded"
    return run("etcd-asg-agent snapshot drill", *voter, effect=effect)
