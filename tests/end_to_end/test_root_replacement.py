"""An instance refresh replaces the root volumes of a cluster under write load."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from agent.system.root_volume import is_on_root_volume
from lab.client import Instance, Lab
from lab.spec import LabSpec
from tests.kit.lab.harness import decision_of, is_whole, ready, running_lab, stays, the_leader, wait_until, wait_whole
from tests.kit.lab.observation import CALM, actions_done, checked_lab, cluster_state
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200)]

ELSEWHERE = Path("/dev/shm")
SETTINGS = {**CALM, "timing": {**CALM["timing"], "aws_read_timeout": "10s"}}
PATIENCE_S = 240.0


@pytest.fixture
def another_volume() -> Iterator[Path]:
    """A folder on another filesystem, so that the agents find their data outside the root volume."""
    if is_on_root_volume(ELSEWHERE) is not False:
        pytest.skip(f"{ELSEWHERE} is no filesystem of its own here")
    with TemporaryDirectory(dir=ELSEWHERE) as folder:
        yield Path(folder)


def hooked(etcd: str) -> LabSpec:
    return LabSpec(etcd=etcd, settings=SETTINGS, launch_hook_s=120, terminate_hook_s=120)


def members_in_service(lab: Lab) -> frozenset[tuple[int, str, bool]]:
    """Wait for three voters in service, and return the members."""
    wait_whole(lab, 3, PATIENCE_S)
    wait_until(lambda: {each.lifecycle for each in lab.instances()} == {"InService"}, PATIENCE_S, "all in service")
    return cluster_state(lab).members


def next_to_reboot(lab: Lab, done: set[str]) -> Instance:
    """Return the leader, unless it has had its turn."""
    leads = the_leader(lab)
    return leads if leads.id not in done else next(each for each in lab.instances() if each.id not in done)


def replaced(lab: Lab, each: Instance, target: str, *, data_too: bool = False) -> None:
    """Replace an instance's root volume, and wait until it is a voter in service again."""
    lab.replace_root_volume(each.id, target, data_too=data_too)
    starts = each.agent_starts

    def is_back() -> bool:
        now = lab.instance(each.id)
        return now.agent_starts > starts and now.lifecycle == "InService" and is_whole(lab, 3)

    wait_until(is_back, PATIENCE_S, f"{each.id} to be back with a new root volume")


def hook_completed_at(lab: Lab, each: Instance, since: datetime) -> datetime:
    """Return when the agent completed the hook. The reboot comes before the agent can log that."""
    asked = [call for call in lab.calls() if call["operation"] == "CompleteLifecycleAction"]
    output = [datetime.fromisoformat(call["at"]) for call in asked if call["caller"] == each.id]
    return min(at for at in output if at > since)


def test_three_root_volumes_are_replaced_and_the_members_stay(another_volume: Path, etcd_binary: str) -> None:
    """AWS does not document the target state that IMDS shows meanwhile, so each turn uses another."""
    with checked_lab(hooked(etcd_binary), another_volume / "lab") as lab:
        before, done, handed_over = members_in_service(lab), set[str](), 0
        with Writer(lab) as writer:
            for target in ("Terminated", "InService", "RootVolumeReplaced"):
                each, since = next_to_reboot(lab, done), datetime.now(UTC)
                replaced(lab, each, target)
                done.add(each.id)
                moved = [action for action in actions_done(lab, since, "MoveLeader") if action.instance == each.id]
                assert all(action.at < hook_completed_at(lab, each, since) for action in moved)
                handed_over += len(moved)
                assert not actions_done(lab, since, "RemoveMember", "AddLearner", "Quarantine")
        assert handed_over, "each turn began with the leader, unless an election came between"
        assert cluster_state(lab).members == before
        writer.assert_nothing_lost()


def test_a_voter_keeps_its_root_volume_while_it_could_get_no_new_keys(another_volume: Path, etcd_binary: str) -> None:
    spec = replace(hooked(etcd_binary), instances=1, settings={**SETTINGS, "tls": {"mode": "ca"}})
    with running_lab(spec, another_volume / "lab") as lab:
        wait_until(lambda: [each.lifecycle for each in lab.instances()] == ["InService"], PATIENCE_S, "a member")
        (only,) = lab.instances()
        with lab.injecting(service="ssm", status=503):
            lab.replace_root_volume(only.id)
            wait_until(lambda: "TLS keys" in str(decision_of(only)), PATIENCE_S, "a wait for new certificates")
            stays(lambda: lab.instance(only.id).lifecycle == "ReplacingRootVolume:Wait", 3, "the hook waits")
        wait_until(lambda: lab.instance(only.id).agent_starts > only.agent_starts, PATIENCE_S, "the reboot")
        wait_until(lambda: ready(lab.instance(only.id)), PATIENCE_S, "the member to serve")
