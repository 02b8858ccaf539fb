"""`adopt` takes over three static members while clients write, or refuses before anything has changed."""

import json
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from lab import old_cluster
from lab.aws.foundation import IMAGE
from lab.client import Instance, Lab
from lab.etcd import members
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions as etcd_versions
from tests.kit.etcd.orderly_client import OrderlyClient
from tests.kit.lab.cluster_bucket import fill
from tests.kit.lab.evidence import identity, quarantined
from tests.kit.lab.handover import GRACE_S, SETTINGS, WITHIN_S, Scene, Scenes, Security, scenes, serving
from tests.kit.lab.harness import alert_of, stays, stop_agent, wait_until, wait_whole
from tests.kit.lab.kept_volumes import wait_newcomer
from tests.kit.lab.mixed_fleet import Versions, runs_this_checkout
from tests.kit.lab.observation import CALM
from tests.kit.lab.recovery import (
    acted,
    assert_no_recovery,
    generations,
    keys,
    manifests,
    report,
    terminate_together,
    wait_formed,
)
from tests.kit.lab.shell import type_on
from tests.kit.manual.pages import Blocks, runs
from tests.kit.releases import CHECKOUT, Release

__all__ = ["scenes"]

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

LONGER_THAN_A_RECOVERY_S = 2 * GRACE_S + 10

KINDS = (
    (Security.PLAIN, "3.5", 3), (Security.PLAIN, "3.6", 5),
    (Security.TLS, "3.5", 5), (Security.TLS, "3.6", 3),
    (Security.CERTIFICATE, "3.5", 3), (Security.CERTIFICATE, "3.6", 5),
    (Security.PASSWORD, "3.5", 5), (Security.PASSWORD, "3.6", 3),
    (Security.TLS, "3.7", 3),
)  # fmt: skip
"""The protection, etcd's line and the group's size. Every pair of two values occurs, except with etcd 3.7."""


def adopt(scene: Scene) -> None:
    scene.run("adopt", *scene.urls, "--yes")


def finish(scene: Scene, size: int = 3) -> None:
    scene.run("adopt", "--finish", "--yes")
    scene.wait_fleet_alone(size)
    assert generations(scene.lab) == [1]


def adopt_and_finish(scene: Scene, size: int = 3) -> None:
    """Also assert that the only new raft term is that of the one leadership transfer."""
    old, term = scene.old(), scene.leader()[1].raft_term
    with serving(scene) as traffic:
        adopt(scene)
        assert manifests(scene.lab, 1), "no snapshot was taken"
        assert old <= scene.voters()
        assert len(scene.voters()) == min(3 + size, 7)
        assert scene.leader()[1].raft_term == term
        finish(scene, size)
        scene.wait_servers_ended()
    assert scene.leader()[1].raft_term == term + 1
    assert traffic.most_voters >= 6, "the watch missed the shared cluster"
    report(f"the old members exited with {[each.exit_code for each in scene.lab.servers().values()]}")


# ---- without faults --------------------------------------------------------------------------------------------------


@pytest.mark.tier("release")
def test_a_group_adopts_three_static_members(scenes: Scenes) -> None:
    """On a busy machine, one late answer would be a reason for a command to refuse."""
    timing = SETTINGS["timing"] | {"etcd_status_timeout": "10s", "etcd_read_timeout": "10s"}
    adopt_and_finish(scenes.to_adopt(settings=SETTINGS | {"timing": timing}))


@pytest.mark.parametrize(("security", "line", "size"), KINDS, indirect=["line"], scope="module")
def test_each_kind_of_cluster_is_adopted(scenes: Scenes, line: str, size: int, security: Security) -> None:
    scene = scenes.to_adopt(size, security, etcd=str(etcd_versions.of_line(line).etcd))
    adopt_and_finish(scene, size)
    if security in (Security.CERTIFICATE, Security.PASSWORD):
        assert scene.lab.etcdctl("put", "user", "none").returncode != 0, "authentication is off"


def test_an_adopted_cluster_replaces_and_recovers_like_any_other(scenes: Scenes) -> None:
    scene = scenes.to_adopt()
    lab = scene.lab
    with serving(scene) as traffic:
        adopt(scene)
        finish(scene)
        lab.terminate("leader")
        scene.wait_fleet_alone()
    survivor, *others = lab.instances()
    terminate_together(lab, *others)
    wait_formed(lab, 2, WITHIN_S)
    wait_whole(lab, 3, WITHIN_S)
    assert traffic.missing(survivor.address) == []


@runs(*(f"move-in.md#{each}" for each in ("dry-run", "adopt", "move-the-clients", "go-back", "finish")))
def test_the_page_adopts_goes_back_and_finishes(scenes: Scenes, blocks: Blocks) -> None:
    scene = scenes.to_adopt()
    by_section = {each.section.partition("#")[2]: each for each in blocks}

    def type_in(section: str) -> str:
        return type_on(scene.lab, "any", scene.filled(by_section[section]))

    with serving(scene):
        type_in("dry-run")
        assert all(key.startswith("generations/settings/") for key in keys(scene.lab, "generations/"))
        type_in("adopt")
        assert "old-1" in type_in("move-the-clients")
        type_in("go-back")
        scene.wait_servers_alone()
        type_in("adopt")
        type_in("finish")
        scene.wait_fleet_alone()


# ---- back ------------------------------------------------------------------------------------------------------------


def open_handover(scene: Scene) -> None:
    """Take the steps of `adopt` up to the one after which the agents join."""
    scene.step_until(lambda: keys(scene.lab, "generations/handover/"), "adopt", *scene.urls)


def share_with(scene: Scene, joining: int) -> Sequence[Instance]:
    """Open the handover, and let only that many instances join. Return the others, whose agents are stopped."""
    scene.step_until(lambda: generations(scene.lab), "adopt", *scene.urls)
    absent = scene.lab.instances()[joining:]
    for each in absent:
        stop_agent(scene.lab, each)
    open_handover(scene)
    wait_until(lambda: len(scene.voters()) == 3 + joining, WITHIN_S, f"{joining} new voters")
    return absent


def start_agents(scene: Scene, instances: Sequence[Instance]) -> None:
    for each in instances:
        scene.lab.start_agent(each.id)


def first_to_join(scene: Scene) -> Instance:
    """Return an instance as soon as it is in the member list, usually as a learner that has not started."""

    def listed() -> Instance | None:
        peers = " ".join(url for each in scene.members() for url in each.peer_urls)
        return next((each for each in scene.lab.instances() if f"//{each.address}:" in peers), None)

    wait_until(lambda: generations(scene.lab), WITHIN_S, "the record")  # before it, `adopt` lists a learner as a probe
    return wait_until(listed, WITHIN_S, "an agent to add its member", every_s=0.02)


def test_back_half_way_leaves_the_old_members_alone_and_adopt_begins_again(scenes: Scenes) -> None:
    scene = scenes.to_adopt()
    before = scene.members()
    with serving(scene):
        absent = share_with(scene, 2)
        joined = scene.voters() & scene.fleet()
        scene.run("adopt", "--back", "--yes")
        start_agents(scene, absent)
        scene.wait_servers_alone()
        assert all(quarantined(scene.lab.instance(each)) for each in joined)
        assert_no_recovery(scene.lab, LONGER_THAN_A_RECOVERY_S, lambda: scene.members() == before)
        adopt(scene)
        finish(scene)


# ---- faults between two steps ----------------------------------------------------------------------------------------


def remove_one_old(scene: Scene) -> None:
    before = scene.old()
    scene.step_until(lambda: scene.old() < before, "adopt", "--finish")


def the_instance_of_the_command_is_terminated_after_the_record(scene: Scene) -> None:
    scene.step_until(lambda: generations(scene.lab), "adopt", *scene.urls)
    scene.lab.terminate("any")
    assert_no_recovery(scene.lab, LONGER_THAN_A_RECOVERY_S, lambda: len(scene.members()) == 3)
    adopt(scene)


def the_agent_that_joins_is_killed(scene: Scene) -> None:
    open_handover(scene)
    scene.lab.kill_agent(first_to_join(scene).id)
    scene.run("adopt", "--yes")


def the_instance_that_joins_is_terminated(scene: Scene) -> None:
    open_handover(scene)
    scene.lab.terminate(first_to_join(scene).id)
    scene.run("adopt", "--yes")


def the_old_leader_is_killed_while_agents_join(scene: Scene) -> None:
    leading = scene.server_that("leader")
    open_handover(scene)
    first_to_join(scene)
    scene.lab.on_server(leading.name, "kill-etcd")
    wait_until(lambda: scene.leader()[0] != leading.address, 60, "another leader")
    scene.lab.on_server(leading.name, "start")
    scene.run("adopt", "--yes")


def an_old_follower_dies_for_good_before_all_have_joined(scene: Scene) -> None:
    absent = share_with(scene, 1)
    scene.lab.on_server(scene.server_that("voter").name, "kill-etcd")
    start_agents(scene, absent)
    scene.run("adopt", "--yes", "--timeout", "90s")


def the_command_is_killed_and_goes_on_off_the_instances(scene: Scene) -> None:
    command = scene.begin("adopt", *scene.urls, "--yes")
    first_to_join(scene)
    command.kill()
    scene.run("adopt", "--yes", elsewhere=True)
    command = scene.begin("adopt", "--finish", "--yes", elsewhere=True)
    wait_until(lambda: len(scene.old()) < 3, WITHIN_S, "a first removal", every_s=0.02)
    command.kill()


def the_network_is_cut_while_the_old_members_have_the_quorum(scene: Scene) -> None:
    absent = share_with(scene, 1)
    with cut_off(scene):
        start_agents(scene, absent)
        address = scene.server_that("leader").address
        wait_until(lambda: members.put(address, "during", "the cut"), 60, "a write to the old members")


def the_network_is_cut_while_neither_side_has_a_quorum(scene: Scene) -> None:
    adopt(scene)
    with cut_off(scene):
        assert members.put(scene.lab.addresses()[0], "during", "the cut") is None


@contextmanager
def cut_off(scene: Scene) -> Iterator[None]:
    """Clients reach both sides, so a second cluster would acknowledge writes that are missing in the end."""
    scene.lab.cut_servers(outbound=True, inbound=True)
    yield
    assert_no_recovery(scene.lab, LONGER_THAN_A_RECOVERY_S)
    scene.lab.cut_servers(outbound=False, inbound=False)
    scene.run("adopt", "--yes")
    assert len(scene.old()) == 3


def an_old_follower_is_killed_during_the_finish(scene: Scene) -> None:
    adopt(scene)
    remove_one_old(scene)
    listed = scene.old()
    follower = next(each for each in scene.lab.servers().values() if each.name in listed and each.role() == "voter")
    scene.lab.on_server(follower.name, "kill-etcd")


def the_old_leader_is_killed_as_the_last_old_member(scene: Scene) -> None:
    adopt(scene)
    remove_one_old(scene)
    remove_one_old(scene)
    (last,) = scene.old()
    assert scene.server_that("leader").name == last
    scene.lab.on_server(last, "kill-etcd")


def an_instance_is_terminated_during_the_finish(scene: Scene) -> None:
    adopt(scene)
    remove_one_old(scene)
    scene.lab.terminate("any")


def an_instance_is_cut_off_during_the_finish(scene: Scene) -> None:
    adopt(scene)
    remove_one_old(scene)
    isolated = scene.lab.isolate(scene.lab.instances()[-1].id)
    command = scene.begin("adopt", "--finish", "--yes")
    stays(lambda: members.put(scene.leader()[0], "quorum", "kept", 30), 10, "a quorum")
    scene.lab.heal(isolated)
    command.ends()


FAULTS = (
    the_instance_of_the_command_is_terminated_after_the_record,
    the_agent_that_joins_is_killed,
    the_instance_that_joins_is_terminated,
    the_old_leader_is_killed_while_agents_join,
    an_old_follower_dies_for_good_before_all_have_joined,
    the_command_is_killed_and_goes_on_off_the_instances,
    the_network_is_cut_while_the_old_members_have_the_quorum,
    the_network_is_cut_while_neither_side_has_a_quorum,
    an_old_follower_is_killed_during_the_finish,
    the_old_leader_is_killed_as_the_last_old_member,
    an_instance_is_terminated_during_the_finish,
    an_instance_is_cut_off_during_the_finish,
)


@pytest.mark.root
@pytest.mark.parametrize("fault", FAULTS)
def test_it_goes_on_after_a_fault(scenes: Scenes, fault: Callable[[Scene], None]) -> None:
    scene = scenes.to_adopt()
    with serving(scene):
        fault(scene)
        finish(scene)
        scene.wait_servers_ended()


def test_it_goes_back_although_an_instance_and_an_agent_die_meanwhile(scenes: Scenes) -> None:
    scene = scenes.to_adopt()
    before = scene.members()
    with serving(scene):
        adopt(scene)
        scene.step_until(lambda: len(scene.members()) < 6, "adopt", "--back")
        one, other = scene.voters() & scene.fleet()
        scene.lab.terminate(one)
        scene.lab.kill_agent(other)
        scene.run("adopt", "--back", "--yes", elsewhere=True)
        scene.wait_servers_alone()
    assert scene.members() == before


def like_instances(lab: Lab) -> list[str]:
    """Return the ID of an instance that is terminated, one that EC2 does not know, and a plain name."""
    ec2 = lab.aws("ec2")
    gone = ec2.run_instances(ImageId=IMAGE, MinCount=1, MaxCount=1)["Instances"][0]["InstanceId"]
    ec2.terminate_instances(InstanceIds=[gone])
    return [gone, "i-0123456789abcdef0", "old-3"]


def test_no_agent_removes_a_dead_old_member_whatever_its_name(scenes: Scenes) -> None:
    """The leader is a new member, and replaces a terminated instance meanwhile: so its agent does look for the dead."""
    scene = scenes.to_adopt(5, names=like_instances)
    lab, old = scene.lab, scene.old()
    with serving(scene):
        adopt(scene)
        leading, doomed, *_ = (each for each in scene.members() if each.name not in old and not each.is_learner)
        with closing(OrderlyClient()) as etcd:
            etcd.move_leader(f"http://{scene.leader()[0]}:2379", leading.id)
        for name in sorted(old)[:2]:
            lab.on_server(name, "kill-etcd")
        lab.terminate(doomed.name)
        wait_until(lambda: doomed.name not in scene.voters(), WITHIN_S, "the terminated instance's removal")
        stays(lambda: scene.old() == old, LONGER_THAN_A_RECOVERY_S, "three old members")
        scene.run("adopt", "--yes")
        finish(scene, 5)
    removals = json.dumps([acted(each, "RemoveMember") for each in lab.instances(all=True)])
    assert [name for name in (doomed.name, *old) if name in removals] == [doomed.name]


def test_the_agents_recover_only_once_the_lost_old_members_are_excluded(scenes: Scenes) -> None:
    scene = scenes.to_adopt()
    lab = scene.lab
    with serving(scene) as traffic:
        adopt(scene)
    for name in scene.old():
        lab.on_server(name, "kill-etcd")
    assert_no_recovery(lab, LONGER_THAN_A_RECOVERY_S)
    scene.run("recover", "--exclude", "unmanaged", "--why", "they are gone", "--yes", "--replace-living-cluster")
    wait_formed(lab, 2, WITHIN_S)
    wait_whole(lab, 3, WITHIN_S)
    assert traffic.missing(lab.addresses()[0]) == []


def with_all_volumes_moved(scene: Scene) -> None:
    """Terminate the group's instances at once, and wait until their successors' agents run."""
    lab, before = scene.lab, scene.fleet()
    wait_until(lambda: all((identity(each) or {}).get("stage") == "member" for each in lab.instances()), 60, "the IDs")
    terminate_together(lab, *lab.instances())
    wait_until(
        lambda: sum(each.id not in before and each.agent_listens() for each in lab.instances()) == 3, WITHIN_S, "agents"
    )


@pytest.mark.parametrize("security", [Security.PLAIN, Security.PASSWORD])
def test_six_intact_disks_get_their_quorum_back(scenes: Scenes, security: Security) -> None:
    scene = scenes.to_adopt(security=security, kept_volumes=True)
    with serving(scene):
        adopt(scene)
        before = {each.id for each in scene.members()}
        with_all_volumes_moved(scene)
        wait_until(lambda: len(scene.statuses()) == 6, WITHIN_S, "six members that answer")
        scene.wait_only(lambda: scene.fleet() | set(scene.lab.servers()), 6)
        assert {each.id for each in scene.members()} == before
        scene.run("adopt", "--finish", "--yes")
    assert len(generations(scene.lab)) == 1


def test_beside_one_old_member_status_names_a_way_that_loses_nothing(scenes: Scenes) -> None:
    scene = scenes.to_adopt(names=lambda _: ["old"], kept_volumes=True)
    lab = scene.lab
    with serving(scene) as traffic:
        adopt(scene)
    with_all_volumes_moved(scene)
    wait_until(lambda: all(map(alert_of, lab.instances())), WITHIN_S, "the alerts")
    below_step = wait_until(
        lambda: status_on(scene).partition("Run this: no write is lost.\n\n")[2], WITHIN_S, "the advice", 1
    )
    _where, command, *_ = below_step.splitlines()
    assert command.strip() == "etcd-asg-agent recover --exclude unmanaged"
    lab.on_server("old", "kill-etcd")
    scene.run("recover", "--exclude", "unmanaged", "--yes", "--replace-living-cluster")
    wait_formed(lab, 2, WITHIN_S)
    wait_whole(lab, 3, WITHIN_S)
    assert traffic.missing(lab.addresses()[0]) == []


def status_on(scene: Scene) -> str:
    command = scene.begin("status")
    command.process.wait(WITHIN_S)
    return command.output.read_text()


def test_released_agents_and_a_new_one_adopt_together(release: Release, scenes: Scenes) -> None:
    versions = Versions(release, scenes.folder)
    scene = scenes.to_adopt(**versions.lab)
    before = scene.lab.instances()
    versions.set_default(CHECKOUT)
    scene.lab.terminate("any")
    wait_until(wait_newcomer(scene.lab, before).agent_listens, WITHIN_S, "the new agent")
    adopt_and_finish(scene)
    assert sorted(map(runs_this_checkout, scene.lab.instances())) == [False, False, True]


# ---- hard cases ------------------------------------------------------------------------------------------------------


@pytest.mark.timeout(2400)
def test_a_cluster_of_one_gigabyte_is_adopted(scenes: Scenes) -> None:
    scene = scenes.to_adopt()
    fill(scene.leader()[0], 1000)
    began = time.monotonic()
    with serving(scene):
        scene.begin("adopt", *scene.urls, "--yes").ends()
        report(f"adopt took {time.monotonic() - began:.0f} s")
        finish(scene)
    assert all(each.size_bytes > 10**9 for each in scene.statuses().values())


def refusal(scene: Scene, *dry_run: str) -> str:
    """Assert that the dry run and the command refuse and change nothing, and return the command's output."""
    address = scene.server_that("leader").address
    before = members.member_list(address), generations(scene.lab), keys(scene.lab, "generations/handover/")
    scene.run("adopt", *scene.urls, "--dry-run", *dry_run, code=1)
    said = scene.run("adopt", *scene.urls, "--yes", code=1)
    assert (members.member_list(address), generations(scene.lab), keys(scene.lab, "generations/handover/")) == before
    return said


@pytest.mark.root
def test_it_refuses_old_members_that_cannot_reach_the_group(scenes: Scenes) -> None:
    scene = scenes.to_adopt()
    scene.lab.cut_servers(outbound=True, inbound=False)
    assert "did not connect" in refusal(scene, "--probe")
    assert generations(scene.lab) == []
    scene.lab.cut_servers(outbound=False, inbound=False)
    adopt(scene)


def test_it_refuses_a_cluster_with_an_unhealthy_member(scenes: Scenes) -> None:
    scene = scenes.to_adopt()
    dead = scene.lab.on_server(scene.server_that("voter").name, "kill-etcd")
    assert dead in refusal(scene)
    assert generations(scene.lab) == []


def test_it_refuses_the_distributions_etcd(scenes: Scenes) -> None:
    """That is 3.4 on Debian 12 and Ubuntu 24.04."""
    etcd = Path(ROOT, ".cache/distribution-etcd/usr/bin/etcd")
    assert etcd.exists(), "run `make distribution-etcd`"
    scene = scenes.to_adopt(old_etcd=str(etcd))
    assert scene.leader()[1].version.rpartition(".")[0] in refusal(scene)
    assert generations(scene.lab) == []


def test_it_refuses_a_group_that_has_a_cluster(scenes: Scenes) -> None:
    scene = scenes.to_adopt(hold="")
    own = wait_whole(scene.lab, 3)
    wait_formed(scene.lab, 1)
    assert "has a cluster already" in refusal(scene)
    assert wait_whole(scene.lab, 3) == own


def test_the_old_history_is_not_compacted_without_a_choice_that_the_agents_have(scenes: Scenes) -> None:
    scene = scenes.group(1, hold=old_cluster.HOLD, settings={**SETTINGS, "etcd": CALM["etcd"]})
    old_cluster.start(scene.lab, old_cluster.names(1), scene.etcd, flags=["--auto-compaction-retention=0"])
    scene.leader()
    choice = "--set=etcd.auto_compaction_retention"

    assert "old-1 may keep more" in scene.run("adopt", *scene.urls, "--yes", code=1)
    assert "keeps less history" in scene.run("adopt", *scene.urls, "--yes", f"{choice}=0s", code=1)
    assert not generations(scene.lab)
    scene.run("adopt", *scene.urls, "--dry-run", f"{choice}=1h")
