"""After a restore, the others list the initial member B without a name until it serves. It votes before that."""

from dataclasses import replace

from agent.decide.lifecycle.termination.deadlines import FLEET_READ_TIME
from agent.model.decision.actions import LetRootBeReplaced, RemoveMember, StampIdentity, Wait
from agent.model.decision.reasons import Blocker
from agent.model.host.disk import Data, Disk, Stage
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import MEMBERS, NOW, TIMEOUT, A, B, C, Example

STARTING = ex.identity(B, Stage.STARTING)


def unnamed(example: Example) -> Example:
    members = ex.membership(ex.voter(A), replace(ex.unstarted(B), is_learner=False), ex.voter(C))
    disk = replace(example.observed.disk, identity=STARTING)
    return example.seeing(membership=members, disk=disk, local=TIMEOUT, answers=ex.answers(A, C, silent=(B,)))


def before_a_reboot(example: Example) -> Example:
    fleet = ex.fleet(ex.instance(A), ex.instance(B, lifecycle="ReplacingRootVolume:Wait"), ex.instance(C))
    example = example.seeing(lifecycle_target="Terminated", fleet=fleet)
    return example.remembering(fleet=fleet, group_terminates_since=NOW - FLEET_READ_TIME, heartbeat_at=NOW)


def test_it_reboots_only_while_every_other_voter_works() -> None:
    example = before_a_reboot(unnamed(ex.a_healthy_three(B)))
    assert example.action == LetRootBeReplaced()
    beside_a_silent_voter = example.answering(C, ex.SILENT)
    assert beside_a_silent_voter.action == Wait(Blocker.TERMINATING)
    assert beside_a_silent_voter.checks_against(LetRootBeReplaced()) == ("cannot confirm that every other voter works",)


def test_without_its_disk_it_removes_its_entry_before_a_reboot() -> None:
    wiped = unnamed(ex.a_stopped_member(B)).seeing(disk=Disk(None, Data.ABSENT), claim=ex.claim(B))
    assert before_a_reboot(wiped).action == RemoveMember(MEMBERS[B])


def test_the_safety_check_does_not_take_it_for_removed() -> None:
    assert unnamed(ex.a_stopped_member(B)).checks_against(StampIdentity(replace(STARTING, stage=Stage.FENCED)))


def test_at_another_address_it_starts_first_because_only_its_listed_address_identifies_it() -> None:
    assert unnamed(ex.a_moved_member(B)).rule == "restart-in-place"
