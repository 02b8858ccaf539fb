"""The operator's steps for a proof of loss that no report can complete."""

from dataclasses import replace

import pytest

from agent.decide.recovery.loss import judge_loss
from agent.decide.recovery.operator_steps import way_out
from agent.model.bucket.generation import LeaderView, Report, ReportedData
from agent.model.etcd.members import MemberEntry
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C, D

ENDED = ex.instance(C, ex.InstanceState.TERMINATED)
NEVER_STARTED = MemberEntry(ex.voter(D).id, "", (ex.peer(D),), is_learner=True)
WITH_A_LEARNER = replace(ex.data_report(A, B, C), members=(ex.entry(A), ex.entry(B), ex.entry(C), NEVER_STARTED))


def steps(*reports: Report, loses: bool = True) -> list[tuple[str, str, bool]]:
    listing = ex.fleet(*(ex.instance(each.instance) for each in reports), *([ENDED] if len(reports) < 3 else []))
    observed, memory, policy = ex.a_lost_three(A).seeing(fleet=listing, reports=ex.fresh(*reports)).values
    found = way_out(judge_loss(observed, memory, policy), observed, policy)
    assert all(each.may_lose_writes is loses for each in found if each.command)
    return [(each.do, " ".join(each.command[1:] or each.instances), bool(each.only_if)) for each in found]


def test_a_member_that_never_started_is_excluded_by_its_id() -> None:
    assert steps(WITH_A_LEARNER, ex.empty_report(B)) == [("run", f"recover --exclude {NEVER_STARTED.id}", False)]


def test_damaged_data_that_cannot_be_repaired_is_excluded_with_its_volume() -> None:
    damaged = ex.data_report(B, A, C, data=ReportedData.DAMAGED, volume="vol-b")
    assert steps(ex.data_report(A, B, C), damaged) == [
        ("repair", B, False),
        ("run", "recover --exclude i-b --exclude vol-b", True),
    ]


def test_voters_that_elect_no_leader_are_checked_before_the_shortest_log_is_excluded() -> None:
    longest = ex.data_report(A, B, C)
    shorter = ex.data_report(B, A, C, position=replace(longest.position, last_index=longest.position.last_index - 1))
    assert steps(longest, shorter) == [("repair", "i-a i-b", False), ("run", "recover --exclude i-b", True)]


def test_a_parked_member_is_neither_checked_nor_excluded_for_a_missing_leader() -> None:
    """Its etcd may not run, and it has no vote that an exclusion could take away."""
    longest = ex.data_report(A, B, C)
    parked = ex.data_report(C, A, B, parked=True, running=False, position=replace(longest.position, last_index=1))
    found = steps(longest, ex.data_report(B, A, C), parked)
    assert found == [("repair", "i-a i-b", False), ("run", "recover --exclude i-a", True)]


@pytest.mark.parametrize("position", [None, replace(ex.data_report(B).position, pending_changes=True)])
@pytest.mark.parametrize("other", [ex.data_report(A, B, C), ex.empty_report(A)])
def test_a_log_that_is_not_known_is_repaired_and_not_taken_for_the_shortest(position: object, other: Report) -> None:
    found = steps(other, ex.data_report(B, A, C, position=position))
    assert found == [("repair", B, False), ("run", "recover --exclude i-b", True)]


@pytest.mark.parametrize(
    ("reports", "first_steps"),
    [
        pytest.param((ex.data_report(A, B, C), ex.empty_report(B)), [], id="only the wait"),
        pytest.param((ex.data_report(A, B, C), ex.data_report(B, A, C)), [("repair", (A, B))], id="electable"),
        pytest.param((WITH_A_LEARNER, ex.empty_report(B)), [("run", ())], id="no instance"),
    ],
)
def test_the_wait_for_a_forgotten_instance_hides_no_step(reports: tuple[Report, ...], first_steps: list) -> None:
    listing = replace(ex.fleet(ex.instance(A), ex.instance(B)), unheard_of=frozenset({C}))
    example = (
        ex.a_lost_three(A)
        .seeing(fleet=listing, reports=ex.fresh(*reports))
        .remembering(ended_since={C: ex.A_MINUTE_AGO})
    )
    proof = judge_loss(*example.values)
    assert [*proof.timers] == [C]

    found = way_out(proof, example.observed, example.policy)
    assert [(step.do, step.instances) for step in found[:1]] == first_steps


def test_nothing_is_advised_while_a_blocker_may_end_by_itself() -> None:
    assert steps(ex.data_report(A, B, C), ex.data_report(B, A, C, sight=LeaderView.LEADERLESS)) == []


@pytest.mark.parametrize("answers", [True, False], ids=["with a token", "only its metrics answer"])
def test_the_disk_of_a_member_that_names_a_leader_without_a_quorum_is_checked(answers: bool) -> None:
    hung = ex.data_report(A, B, C, sight=LeaderView.LEADER, running=answers)
    onlooker = replace(ex.empty_report(B), sight=LeaderView.LEADER)
    assert steps(hung, onlooker) == [("repair", A, False)]


def test_an_etcd_that_answers_nothing_is_named() -> None:
    assert steps(ex.data_report(A, B, C), ex.data_report(B, A, C, sight=LeaderView.UNKNOWN)) == [("repair", B, False)]


def test_a_proof_from_an_earlier_round_excludes_no_instance_whose_report_is_not_read_now() -> None:
    listing = ex.fleet(ex.instance(A), ex.instance(B), ENDED)
    reports = ex.fresh(ex.data_report(A, B, C), ex.data_report(B, A, C))
    observed, memory, policy = ex.a_lost_three(A).seeing(fleet=listing, reports=reports).values
    proof = judge_loss(observed, memory, policy)
    assert [way_out(proof, replace(observed, reports=each), policy) for each in (ex.TIMEOUT, reports[:1])] == [(), ()]

    parked = ex.fresh(*(replace(each.report, parked=True) for each in reports))
    assert way_out(proof, replace(observed, reports=parked), policy) == ()


def torn(name: str, *others: str, **changes: object) -> Report:
    report = ex.data_report(name, *others, bad_database=True, running=False, **changes)
    return Report.from_json(report.to_json())


@pytest.mark.parametrize("sight", [LeaderView.LONG_LEADERLESS, LeaderView.UNKNOWN])
def test_bad_databases_are_excluded_without_loss_beside_a_log_that_is_as_long(sight: LeaderView) -> None:
    found = steps(ex.data_report(A, B, C, running=True), torn(B, A, C, sight=sight), torn(C, A, B), loses=False)
    assert found == [("run", "recover --exclude i-b --exclude i-c", False)]


@pytest.mark.parametrize(("longer_by", "answers"), [(1, True), (0, False)])
def test_a_bad_database_may_have_the_only_usable_copy_of_a_write(longer_by: int, answers: bool) -> None:
    sound = ex.data_report(A, B, C, running=answers)
    position = replace(sound.position, last_index=sound.position.last_index + longer_by)
    found = steps(sound, torn(B, A, C, position=position), torn(C, A, B))
    assert found == [("repair", "i-b i-c", False), ("run", "recover --exclude i-b --exclude i-c", True)]


def test_a_bad_database_beside_a_possible_quorum_is_not_the_cause() -> None:
    assert steps(ex.data_report(A, B, C), ex.data_report(B, A, C), torn(C, A, B))[0] == ("repair", "i-a i-b i-c", False)


def test_a_log_whose_voters_are_about_to_change_is_not_said_to_have_every_write() -> None:
    """The later voters may have had a quorum without any of these three."""
    sound = ex.data_report(A, B, C, running=True)
    sound = replace(sound, position=replace(sound.position, pending_changes=True))
    assert steps(sound, torn(B, A, C), torn(C, A, B))[-1] == ("run", "recover --exclude i-b --exclude i-c", True)
