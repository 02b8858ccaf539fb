"""`give-back` in the lab, while its member is partitioned or terminated."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import permutations

import pytest

from lab.etcd import members
from tests.cli.give_back.dialogue import asked
from tests.cli.give_back.parts import lost
from tests.kit.keys_rig import KeysRig
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import a_follower, stop_agent, the_leader, wait_until, wait_whole
from tests.kit.lab.observation import CALM, PATIENT_S
from tests.kit.lab.recovery import wait_snapshot
from tests.kit.lab.shell import type_on
from tests.kit.manual.pages import Block
from tools.chaos.network import one_way

pytestmark = pytest.mark.lab


@pytest.mark.root
def test_it_leaves_a_member_that_answers_but_is_cut_off_from_its_peers(make_lab: MakeLab, keys: KeysRig) -> None:
    pairs, lab = lost(keys, 100), make_lab(instances=3, settings=CALM)
    if lab.status()["cannot_isolate"]:
        pytest.skip(lab.status()["cannot_isolate"])
    wait_whole(lab, 3)
    for each in lab.instances():
        stop_agent(lab, each)
    cut, leader = a_follower(lab), the_leader(lab)
    minority, majority = (replace(keys, server=replace(keys.server, address=each.address)) for each in (cut, leader))
    with (
        asked(minority, f"--endpoint={majority.server.client_url}") as answer,
        one_way(lab, [pair for pair in permutations(lab.instances(), 2) if cut.id in (each.id for each in pair)]),
    ):
        majority.put({b"/p/0007": b"passing"})
        majority.delete(b"/p/0007")
        ran = answer("yes")
    del pairs[b"/p/0007"]
    assert (ran.code, majority.values()) == (0, pairs), ran
    assert f"going on at {majority.server.client_url}" in ran.out


@pytest.mark.tier("release")
def test_it_finds_another_member_through_ec2_when_its_own_is_terminated(make_lab: MakeLab) -> None:
    lab = make_lab(instances=3, enforces_iam=True, settings={**CALM, "snapshots": {"drill_interval": "0s"}})
    wait_whole(lab, 3)
    wait_snapshot(lab, 1)
    first, _, here = sorted(lab.instances(), key=lambda each: f"{each.address}:")  # the command takes the first URL
    wanted = {f"/p/{number:02d}": "old" for number in range(30)}
    assert all(members.put(here.address, key, value, PATIENT_S) for key, value in wanted.items())
    type_on(lab, here.id, Block("", "etcd-asg-agent snapshot take"))
    assert all(members.put(here.address, key, "wrong", PATIENT_S) for key in wanted)
    script = "etcd-asg-agent give-back --prefix=/p/ --from=latest --overwrite --yes --rate=1 || echo failed"
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(type_on, lab, here.id, Block("", script))
        wait_until(lambda: "old" in (members.get_prefix(here.address, "/p/") or {}).values(), 60, "the first write")
        lab.terminate(first.id)
        said = running.result()
    unknown = {key for key in wanted if f"  {key}  unknown: " in said}  # a write may have been under way
    found = wait_until(lambda: members.get_prefix(here.address, "/p/"), 60, "the keys")
    assert f" at http://{first.address}:2379, revision" in said
    assert "going on at " in said
    assert f"{len(wanted) - len(unknown)} of 30 keys written" in said
    assert {key for key in wanted if found[key] != "old"} <= unknown
    assert said.endswith("failed\n") == bool(unknown)
