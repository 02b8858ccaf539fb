"""An instance refresh replaces the root volumes of a cluster that is written to: who is away when, and what stays."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from agent.lab.client import Instance, Lab
from agent.lab.spec import LabSpec
from agent.system.root_volume import is_on_root_volume
from tests.lab.harness import Writer, is_whole, leader, wait_until, wait_whole
from tests.lab.watching import CALM, deeds, kept, well_kept_lab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200)]

ELSEWHERE = Path("/dev/shm")
SETTINGS = {**CALM, "timing": {**CALM["timing"], "aws_read_timeout": "10s"}}
PATIENCE_S = 240.0


@pytest.fixture
def another_volume() -> Iterator[Path]:
    """For the lab's machines: their agents see by the mounts that no data lies on the root volume."""
    if is_on_root_volume(ELSEWHERE) is not False:
        pytest.skip(f"{ELSEWHERE} is no filesystem of its own here")
    with TemporaryDirectory(dir=ELSEWHERE) as folder:
        yield Path(folder)


def hooked(etcd: str) -> LabSpec:
    return LabSpec(etcd=etcd, settings=SETTINGS, launch_hook_s=120, terminate_hook_s=120)


def members_in_service(lab: Lab) -> frozenset[tuple[int, str, bool]]:
    """Of a whole cluster, whose instances have all been let into their group."""
    wait_whole(lab, 3, PATIENCE_S)
    wait_until(lambda: {each.lifecycle for each in lab.instances()} == {"InService"}, PATIENCE_S, "all in service")
    return kept(lab).members


def next_to_reboot(lab: Lab, done: set[str]) -> Instance:
    """The leader, unless its turn is over."""
    leads = wait_until(lambda: leader(lab), 60, "a leader")
    assert leads is not None
    return leads if leads.id not in done else next(each for each in lab.instances() if each.id not in done)


def replaced(lab: Lab, each: Instance, target: str, *, data_too: bool = False) -> None:
    """Its root volume, and it is back in service, in a whole cluster."""
    lab.replace_root_volume(each.id, target, data_too=data_too)
    starts = each.agent_starts

    def is_back() -> bool:
        now = lab.instance(each.id)
        return now.agent_starts > starts and now.lifecycle == "InService" and is_whole(lab, 3)

    wait_until(is_back, PATIENCE_S, f"{each.id} to be back with a new root volume")


def let_go_at(lab: Lab, each: Instance, since: datetime) -> datetime:
    """When its agent completed the hook; the reboot comes before that is in its log."""
    asked = [call for call in lab.calls() if call["operation"] == "CompleteLifecycleAction"]
    told = [datetime.fromisoformat(call["at"]) for call in asked if call["caller"] == each.id]
    return min(at for at in told if at > since)


def test_three_root_volumes_are_replaced_and_the_members_stay(another_volume: Path, etcd_binary: str) -> None:
    """Whatever IMDS says of the target state, which no document tells."""
    with well_kept_lab(hooked(etcd_binary), another_volume / "lab") as lab:
        before, done, handed_over = members_in_service(lab), set[str](), 0
        with Writer(lab) as writer:
            for target in ("Terminated", "InService", "RootVolumeReplaced"):
                each, since = next_to_reboot(lab, done), datetime.now(UTC)
                replaced(lab, each, target)
                done.add(each.id)
                moved = [deed for deed in deeds(lab, since, "MoveLeader") if deed.instance == each.id]
                assert all(deed.at < let_go_at(lab, each, since) for deed in moved)
                handed_over += len(moved)
                assert not deeds(lab, since, "RemoveMember", "AddLearner", "Quarantine")
        assert handed_over, "each turn began with the leader, unless an election came between"
        assert kept(lab).members == before
        writer.assert_nothing_lost()


@pytest.mark.long
def test_with_its_data_on_the_root_volume_each_member_leaves_first(tmp_path: Path, etcd_binary: str) -> None:
    if is_on_root_volume(tmp_path) is not True:
        pytest.skip(f"{tmp_path} is not on the root volume")
    with well_kept_lab(hooked(etcd_binary), tmp_path / "lab") as lab:
        before, done = members_in_service(lab), set[str]()
        with Writer(lab) as writer:
            for target in ("InService", "Terminated", "Terminated"):
                each, since = next_to_reboot(lab, done), datetime.now(UTC)
                replaced(lab, each, target, data_too=True)
                done.add(each.id)
                assert [deed.instance for deed in deeds(lab, since, "RemoveMember")] == [each.id]
        after = {(member.id, member.name) for member in wait_whole(lab, 3)}
        assert {name for _, name in after} == {name for _, name, _ in before}
        assert not {number for number, _ in after} & {number for number, _, _ in before}
        writer.assert_nothing_lost()
