"""A denial of the backups is a problem at once. Any other failure shows in the second line until it has lasted."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.doctor import log_archive as doctor
from agent.cli.status.screen import screen
from agent.model.bucket.log_archive import Shipping
from agent.model.bucket.log_archive import ShippingState as State
from agent.model.known import Denial, Unknown, UnknownReason
from agent.summary.alarm import alarming
from agent.summary.values import ClientCertificates, Health
from agent.telemetry.json_values import plain
from agent.telemetry.page import page
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.kit.examples.log_archive import header
from tests.summary.scene import Scene

ERROR = f"s3:PutObject on s3://{'bucket' * 10}/{'prefix/' * 20}log/ was denied"
DENIED = Unknown(UnknownReason.DENIED, ERROR, denial=Denial(role_can_help=False))


def ships(scene: Scene, state: State, trouble: Unknown | None, *, has_worked: bool = True, **seen: object) -> None:
    newest = header(990 if trouble is not None else 1000)  # the members have applied 1000 entries
    has_lost_access = state is State.DENIED and has_worked
    shipping = Shipping(state, newest if has_worked else None, scene.now, trouble, has_lost_access=has_lost_access)
    for name in (A, B, C):
        scene.quiet_round(name, shipping=shipping, manifest=ex.manifest(), **seen)


def lines_of(scene: Scene) -> list[str]:
    return [line.text for line in screen({"summary": plain(scene.summary())})]


@pytest.mark.parametrize("seen", [{}, {"head": DENIED}], ids=["the log archive", "the whole bucket"])
def test_a_denial_is_one_problem_at_once_with_its_error_below_the_advice(scene: Scene, seen: dict) -> None:
    ships(scene, State.DENIED, DENIED, **seen)
    lines = lines_of(scene)
    assert lines[:8] == [
        "Degraded: S3 denies the backups since 12:01:00 UTC (0 s).",
        "Restore the access to the bucket, and terminate no member until then.",
        "Clients are served, but new writes are only on the members' disks.",
        "",
        f"    {ERROR}",
        "",
        "More: etcd-asg-agent runbook unknown-denied",
        "",
    ]
    assert "\n".join(lines).count(ERROR) == 1


def test_the_page_has_the_error_below_the_verdict(scene: Scene) -> None:
    ships(scene, State.DENIED, DENIED)
    html = page((True, ""), (True, ""), {"summary": plain(scene.summary())}, paused=True)
    assert f'<p class="detail">{ERROR}</p>' in html


def test_a_denial_stays_one_problem_and_ends_with_the_next_chunk(scene: Scene) -> None:
    for seconds in (0, 70):
        scene.passes(seconds)
        ships(scene, State.DENIED, DENIED)
        assert [problem.label for problem in scene.summary().problems] == ["backups-denied"]

    ships(scene, State.SHIPPING, None)
    assert lines_of(scene)[:2] == ["Healthy: 3 of 3 voters answer.", "Nothing to do."]


def test_the_metric_keeps_the_labels_of_the_problems_that_a_denial_stands_for(scene: Scene) -> None:
    ships(scene, State.DENIED, DENIED, snapshots=DENIED)
    assert scene.exported() == {"backups-denied", "needs-operator"}

    scene.passes(70)
    ships(scene, State.DENIED, DENIED, head=DENIED)
    assert scene.exported() == {"backups-denied", "unknown-denied", "EtcdLogArchiveBehind"}


def test_a_denied_bucket_beside_a_stopped_member_is_stated_once_and_first(scene: Scene) -> None:
    ships(scene, State.DENIED, DENIED, head=DENIED)
    scene.loses(C)
    assert [problem.label for problem in scene.summary().problems] == ["backups-denied", "EtcdMemberMissing"]
    assert "\n".join(lines_of(scene)).count(ERROR) == 1


def test_a_row_points_to_its_error_if_that_stands_above(scene: Scene) -> None:
    ships(scene, State.DENIED, DENIED)
    assert "log archive  failing: see the error above" in "\n".join(lines_of(scene))


@pytest.mark.parametrize(
    ("why", "shown"),
    [
        ("access denied: s3:ListBucket on bucket acme was denied: look for a Deny", "see the error above"),
        ("timed out: s3:ListBucket on bucket acme", "timed out: s3:ListBucket on bucket acme"),
    ],
)
def test_a_row_repeats_no_further_denial_of_the_bucket(scene: Scene, why: str, shown: str) -> None:
    ships(scene, State.DENIED, DENIED)
    summary = replace(
        scene.summary(), client_certificates=ClientCertificates(scene.now, (), why, is_denied=shown != why)
    )
    assert f"           clients  certificates unknown: {shown}" in [
        line.text for line in screen({"summary": plain(summary)})
    ]


@pytest.mark.parametrize(
    ("denial", "fix"),
    [(Denial(role_can_help=True, sid="WriteLogArchive"), "WriteLogArchive"), (Denial(role_can_help=False), ERROR)],
)
def test_a_log_archive_that_was_never_allowed_is_a_warning_with_doctors_advice(scene, denial, fix) -> None:
    ships(scene, State.DENIED, replace(DENIED, denial=denial), has_worked=False)
    summary = scene.summary()
    assert summary.verdict.startswith("Healthy, but the log archive is off")
    assert alarming(summary) == [summary.problems[0]]
    assert "snapshots.archive_interval" in summary.todo
    assert ("allow the instance role" in summary.todo) is denial.role_can_help
    assert fix in "".join(lines_of(scene))

    (finding,) = doctor.check(timedelta(seconds=1), "3.7.5", summary.backups.log_archive)
    assert summary.advice[0].what in finding.fix


def test_a_passing_error_keeps_its_grace(scene: Scene) -> None:
    ships(scene, State.FAILING, Unknown(UnknownReason.THROTTLED, "slow down"))
    summary = scene.summary()
    assert summary.todo == "Wait: a backup has failed, and the agent retries."
    assert (summary.health, alarming(summary)) == (Health.HEALTHY, [])


def test_a_new_cluster_says_that_its_first_backup_is_under_way() -> None:
    scene = Scene(first_rounds=False)
    scene.has_snapshots()
    for name in (A, B, C):
        example = ex.a_healthy_three(name)
        head = replace(example.observed.head, created_at=scene.now)
        scene.plays(example.seeing(hold=None, snapshots=(), head=head))

    summary = scene.summary()
    assert summary.todo.endswith("the first backup is under way.")
    assert summary.health is Health.HEALTHY
