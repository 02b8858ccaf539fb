"""Every rule, safety check and command agrees on whether B may stop while C still answers, but is about to stop."""

from dataclasses import replace

import pytest

from agent.cli.restart.plan import why_not_now
from agent.model.aws.fleet import InstanceState
from agent.model.aws.spot import SpotAction
from agent.model.decision import actions
from agent.model.decision.tasks import Defragment
from agent.model.host.tls import PeerTls, Refusal
from agent.summary.wording import cells
from tests.kit.examples import cluster as ex
from tests.kit.examples import kept_volumes
from tests.kit.examples.certificates import BOTH, certified, issued, trusts
from tests.kit.examples.cluster import LONG_AGO, MEMBERS, TIMEOUT, A, B, C, Example
from tests.kit.examples.lifecycle import terminating
from tests.kit.examples.restart import asked_to_restart
from tests.summary.scene import Scene

GOES = {
    "rebooting": ex.instance(C, lifecycle="ReplacingRootVolume:Proceed"),
    "terminating": ex.instance(C, lifecycle="Terminating:Proceed"),
    "stopping": ex.instance(C, InstanceState.STOPPING),
}
AWAITS_HOOK = ex.instance(C, lifecycle="Terminating:Wait")


def listing(example: Example, instance) -> Example:
    listed = ex.fleet(*(instance if each.id == instance.id else each for each in example.observed.fleet.instances))
    return example.seeing(fleet=listed).remembering(fleet=listed)


def at_its_hook(lifecycle: str) -> Example:
    return listing(terminating(ex.a_healthy_three(B), seconds_ago=10), ex.instance(B, lifecycle=lifecycle))


RELOADING = (
    certified(ex.a_healthy_three(B), issued=issued(B, BOTH), authorities=BOTH, trusting=trusts(a=(1, 2), b=1, c=(1, 2)))
    .seeing(tls=ex.local_tls(), peers_tls={MEMBERS[each]: PeerTls(None, False) for each in (A, C)})
    .remembering(all_answer_since=LONG_AGO, must_reload=True)
)
LOCKED_OUT = RELOADING.answering(B, ex.SILENT).seeing(
    local=TIMEOUT, tls=ex.local_tls(client_refusal=Refusal("unknown authority", by_etcd=True), bundles_changed=True)
)
FRAGMENTED = ex.a_healthy_three().answering(B, replace(ex.status(B), db_size_bytes=10**9, db_size_in_use_bytes=1))
STEPS = {
    "restart": (asked_to_restart(ex.a_healthy_three(B)), actions.StopEtcd(actions.StopReason.RESTART)),
    "reload": (RELOADING, actions.ReloadEtcd()),
    "defragment": (
        FRAGMENTED.remembering(serving_since=LONG_AGO),
        actions.BeginTask(Defragment(MEMBERS[B], ex.client(B))),
    ),
    "unlock": (LOCKED_OUT, actions.ReloadEtcd()),
    "reboot": (at_its_hook("ReplacingRootVolume:Wait"), actions.LetRootBeReplaced()),
    "move": (kept_volumes.terminating(B), actions.StopEtcd(actions.StopReason.MOVE)),
    "leave": (at_its_hook("Terminating:Wait"), actions.RemoveMember(MEMBERS[B])),
}


@pytest.mark.parametrize("c", GOES)
@pytest.mark.parametrize("step", STEPS)
def test_no_rule_counts_on_a_voter_that_goes(step, c):
    example, action = STEPS[step]
    assert example.action == action
    assert listing(example, GOES[c]).decided.action != action


@pytest.mark.parametrize("c", GOES)
@pytest.mark.parametrize("step", [each for each in STEPS if each != "leave"])
def test_no_safety_check_of_a_pause_counts_on_a_voter_that_goes(step, c):
    example, action = STEPS[step]
    assert listing(example, GOES[c]).checks_against(action)


def test_a_voter_at_its_hook_delays_only_the_steps_for_which_it_never_waits():
    allowed = [name for name, (example, action) in STEPS.items() if listing(example, AWAITS_HOOK).action == action]
    assert allowed == ["unlock", "reboot", "move", "leave"]


def test_a_voter_that_cannot_wait_leaves_beside_one_that_goes():
    example, leave = STEPS["leave"]
    example = listing(example, GOES["terminating"])
    assert ex.reclaimed(example, left=30, ago=90).action == leave
    assert listing(example, ex.instance(B, lifecycle="Terminating:Proceed")).action == leave


def test_the_groups_are_read_again_for_the_steps_that_no_hook_or_request_announces():
    assert {name for name, (_, step) in STEPS.items() if step.needs_fresh_groups()} == {
        "reload",
        "defragment",
        "unlock",
    }


def test_an_old_listing_does_not_block_a_reload_while_ec2_is_down():
    example = listing(RELOADING, GOES["rebooting"]).seeing(fleet=TIMEOUT)
    assert example.action != actions.ReloadEtcd()
    assert example.remembering(fleet_read_at=LONG_AGO).action == actions.ReloadEtcd()


def test_leadership_does_not_go_to_a_voter_that_goes():
    example = listing(
        ex.reclaimed(ex.a_healthy_three(A), action=SpotAction.STOP), ex.instance(B, InstanceState.STOPPING)
    )
    assert example.action == actions.MoveLeader(MEMBERS[C])


def summary_beside(c):
    scene = Scene(first_rounds=False)
    scene.listing = ex.fleet(ex.instance(A), ex.instance(B), c)
    for each in (A, B, C):
        scene.plays(listing(ex.a_healthy_three(each), c).seeing(hold=None, snapshots=scene.listed))
    return scene.summary()


@pytest.mark.parametrize("c", GOES)
def test_the_restart_command_names_a_voter_that_goes(c):
    assert why_not_now(summary_beside(GOES[c]), [B], ()).startswith("i-c is ")


@pytest.mark.parametrize("c", GOES)
def test_status_tolerates_no_failure_beside_a_voter_that_goes(c):
    summary = summary_beside(GOES[c])
    voters = summary.voters
    assert c in [each.text for each in cells(summary.members[-1], summary)]
    assert (voters.answering, voters.may_fail) == (3, 0)
    assert ex.instance(B).zone in voters.zones_that_must_not_fail


def test_status_counts_a_voter_at_its_hook_which_stays_while_it_is_needed():
    assert summary_beside(AWAITS_HOOK).voters.may_fail == 1
