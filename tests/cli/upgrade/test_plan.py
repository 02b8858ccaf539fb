"""The steps to another etcd version, and the stages of a downgrade."""

from dataclasses import replace

import pytest

from agent.cli.upgrade.plan import Downgrade, Running, depends_on_files, downgrade_stage, is_one_step_back, plan
from agent.decide.upgrade.checks import Problem, unhealthy_members
from agent.model.decision.reasons import Blocker
from agent.model.etcd.v2_data import FilesCheck, V2Data
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import TIMEOUT, A, B, C, status
from tests.kit.examples.etcd_versions import V5, V6, V7, on_versions


def problems(running: Running, target: str) -> list[list[str]]:
    return [[each.fact for each in step.problems] for step in plan(running, target)]


@pytest.mark.parametrize(
    ("versions", "target", "steps"),
    [
        (["3.5.27", V5], "3.7", ["3.5.37", "3.6.18", "3.7.5"]),
        (["3.4.23"], "3.6", ["3.5.37", "3.6.18"]),
        ([V5], V7, ["3.6.18", V7]),
        ([V5, V6], "3.6", ["3.6.18"]),
        (["3.6.2"], "3.6", ["3.6.18"]),
        (["3.6.17", V6], V6, [V6]),
        ([V6], V6, []),
        ([V6], "3.6", []),
        ([V6, None], "3.6", ["3.6.18"]),
        ([V7], "3.5", ["3.6.18", "3.5.37"]),
        ([V6, V7], "3.6", ["3.6.18"]),
    ],
)
def test_the_steps(versions: list[str | None], target: str, steps: list[str]) -> None:
    assert [each.to for each in plan(on_versions(*versions), target)] == steps


def test_a_healthy_cluster_has_no_problems_in_either_direction() -> None:
    assert problems(on_versions(V5, V5), "3.7") == problems(on_versions(V7, V7), "3.5") == [[], []]
    assert [each.back for each in plan(on_versions(V7), "3.5")] == [True, True]


def test_each_problem_is_listed_at_its_step() -> None:
    extra = {"v2-deprecation": "not-yet", "experimental-memory-mlock": "true"}
    first, second, third = problems(on_versions("3.5.27", V5, None, extra=extra), "3.7")
    assert first == ["i-c does not answer"]
    assert second == [
        "the settings do not fit: etcd 3.6 refuses v2-deprecation in [etcd] extra",
        "etcd 3.6.18 needs a newer patch on i-a",
    ]
    assert "etcd 3.7 ignores experimental-memory-mlock" in third[-1]


def test_a_bad_target_an_older_snapshot_and_a_downgrade_are_problems() -> None:
    assert "must not be used" in str(problems(on_versions(V5), "3.6.2"))
    assert problems(on_versions(V6, snapshot_by=V5), "3.7") == [
        [f"the newest snapshot was taken by etcd {V5}, not 3.6"]
    ]
    assert problems(on_versions(V6, downgrade_to="3.5.0"), "3.7") == [["a downgrade to 3.5 is under way"]]
    assert problems(on_versions(V6, downgrade_to="3.6.0"), "3.5") == [["a downgrade to 3.6 is under way"]]


def test_an_unread_log_is_a_problem() -> None:
    unread = replace(on_versions(V6), observed=replace(on_versions(V6).observed, v2_requests=TIMEOUT))
    assert "raft log is unknown" in str(problems(unread, "3.7.1"))
    assert problems(unread, V7) == problems(on_versions(V6), "3.7.1") == [[]]


def test_a_flag_that_the_older_line_ignores_is_only_a_warning() -> None:
    (step,) = plan(on_versions(V6, extra={"max-learners": "2"}), "3.5")
    assert (len(step.problems), len(step.warnings)) == (0, 1)


@pytest.mark.parametrize(
    ("running", "stage"),
    [
        (on_versions(V7, V7, storage_version="3.7.0"), Downgrade.NOT_BEGUN),
        (on_versions(V7, None, storage_version="3.7.0"), Downgrade.NOT_BEGUN),
        (on_versions(V7, V7, storage_version="3.6.0"), Downgrade.NOT_BEGUN),
        (on_versions(V7, V7, storage_version="3.7.0", downgrade_to="3.6.0"), Downgrade.CONVERTING),
        (on_versions(V7, None, storage_version="3.6.0", downgrade_to="3.6.0"), Downgrade.CONVERTING),
        (on_versions(V7, V7, storage_version="3.6.0", downgrade_to="3.6.0"), Downgrade.REPLACING),
        (on_versions(V7, None, storage_version="3.6.0"), Downgrade.REPLACING),
        (on_versions(V7, V6, storage_version="3.6.0"), Downgrade.REPLACING),
        (on_versions(V6, None), Downgrade.REPLACING),
        (on_versions(V6, V6, snapshot_by=V7), Downgrade.SNAPSHOT_DUE),
        (on_versions(V6, V6, downgrade_to="3.6.0"), Downgrade.SNAPSHOT_DUE),
        (on_versions(V6, V6), Downgrade.DONE),
    ],
)
def test_the_stages_of_a_downgrade(running: Running, stage: Downgrade) -> None:
    assert is_one_step_back(running, (3, 6))
    assert downgrade_stage(running, (3, 6)) is stage


def test_no_step_begins_without_a_snapshot() -> None:
    bare = replace(on_versions(V6), observed=replace(on_versions(V6).observed, snapshots=()))
    assert problems(bare, "3.7") == problems(bare, "3.5") == [["no snapshot of this generation can be read"]]


def test_each_members_files_count_for_the_step_that_would_fail_on_them() -> None:
    files = {
        A: FilesCheck(A),
        B: FilesCheck(B, V2Data(keys=True), v2_requests=4),
        C: FilesCheck(C, trouble="its agent had no result"),
    }
    to_3_6, to_3_7 = plan(replace(on_versions(V5, V5, V5), files=files), "3.7.3")
    assert [f"{B} has v2 keys" in each.fact for each in to_3_6.problems] == [True]
    assert [f"{B}'s raft log holds 4" in each.fact for each in to_3_7.problems] == [True]
    assert [f"{C} were not checked" in each.fact for each in to_3_6.warnings] == [True]


def test_the_files_are_read_only_if_a_step_depends_on_them() -> None:
    assert depends_on_files(on_versions(V5), "3.7")
    assert depends_on_files(on_versions(V6), "3.7.3")
    assert not depends_on_files(on_versions(V6), "3.7")
    assert not depends_on_files(on_versions(V6), "3.5")


def test_a_failing_handshake_blocks_the_first_step() -> None:
    failing = (Problem(Blocker.CERTIFICATES, "members cannot reconnect", "renew"),)
    assert problems(replace(on_versions(V5, V5, V5), tls_problems=failing), "3.7") == [["members cannot reconnect"], []]


def test_a_machine_without_a_raft_log_is_no_problem() -> None:
    assert problems(
        replace(on_versions(V6), observed=replace(on_versions(V6).observed, v2_requests=NOT_ASKED)), "3.7.1"
    ) == [[]]


def test_unknown_handshakes_are_a_warning_of_the_first_step() -> None:
    first, second = plan(replace(on_versions(V5, V5, V5), tls_problems=TIMEOUT), "3.7")
    assert ["unknown whether a restarted member" in each.fact for each in first.warnings] == [True]
    assert first.problems == second.warnings == ()


def test_a_member_that_is_behind_blocks_the_change() -> None:
    hung = status(B).with_due(status(B).applied_index + 1)
    facts = [problem.fact for problem in unhealthy_members({A: status(A), B: hung})]
    assert facts == ["i-b does not apply what is committed"]
