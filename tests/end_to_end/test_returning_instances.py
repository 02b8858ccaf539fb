"""Members that come back with another port, another address or an older generation."""

import json
import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from lab.client import Instance, Lab
from lab.etcd import members
from lab.etcd.members import Member
from lab.spec import Pace
from tests.kit.background import in_background
from tests.kit.lab import evidence
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import (
    a_follower,
    cluster_ids,
    decision_of,
    member_list,
    stop_agent,
    the_leader,
    wait_until,
    wait_whole,
)
from tests.kit.lab.recovery import wait_recorded
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

QUICK = Pace(pending_s=0.1, boot_s=0.2)


def nothing_is_missing(writer: Writer, lab: Lab) -> None:
    """Assert that every member serves every acknowledged write."""
    assert writer.acknowledged, "nothing was ever acknowledged"
    for address in lab.addresses():
        assert writer.missing(address) == []


def ids(listed: tuple[Member, ...]) -> dict[str, int]:
    return {member.name: member.id for member in listed}


# ---- the whole fleet at once ----------------------------------------------------------------------------------------


def power_cut(lab: Lab) -> None:
    for instance in lab.instances():
        lab.reboot(instance.id)


# ---- another port or address ----------------------------------------------------------------------------------------


@contextmanager
def never(violation: Callable[[], str | None]) -> Iterator[None]:
    """Fail after the block if a poll during it saw a violation."""
    seen: list[str | None] = []
    with in_background(lambda: seen.append(violation()), 0.02):
        yield
    assert [each for each in seen if each] == []


def ports(lab: Lab) -> set[str]:
    """Return the ports of all peer URLs."""
    return {url.rpartition(":")[2] for each in member_list(lab) or () for url in each.peer_urls}


def test_a_new_peer_port_is_taken_up_by_each_etcd_that_restarts(make_lab: MakeLab) -> None:
    """First one at a time, as the runbook says. Then all at once, when no quorum can update the list."""
    lab = make_lab(pace=QUICK)
    before = ids(wait_whole(lab, 3))
    for each in lab.instances():
        config = each.folder / "config.toml"
        config.write_text(config.read_text().replace("= 2380", "= 2390"))
        lab.kill_agent(each.id)
        wait_until(lambda: "still listens at" in str(decision_of(each)), 15, "the advice to restart")  # noqa: B023
    assert ports(lab) == {"2380"}
    for number, each in enumerate(lab.instances(), start=1):
        os.kill(evidence.etcd_pids(each.id)[0], signal.SIGTERM)
        wait_until(lambda each=each: f"http://{each.address}:2390" in str(member_list(lab)), 15, "the new port")  # type: ignore[misc]
        assert ids(wait_whole(lab, 3)) == before
        assert ports(lab) == ({"2380", "2390"} if number < 3 else {"2390"})
    for each in lab.instances():
        config = each.folder / "config.toml"
        config.write_text(config.read_text().replace("= 2390", "= 2380"))
    power_cut(lab)
    wait_until(lambda: ports(lab) == {"2380"}, 60, "the old port")
    assert ids(wait_whole(lab, 3)) == before
    evidence.assert_one_cluster(lab)


def test_a_moved_member_updates_its_peer_url_before_etcd_starts(make_lab: MakeLab) -> None:
    """A follower first, then the leader; each keeps its ID, and no acknowledged write is lost."""
    lab = make_lab(pace=QUICK)
    before = ids(wait_whole(lab, 3))
    for choose in (a_follower, the_leader):
        moving = choose(lab)
        staying = [each.address for each in lab.instances() if each.id != moving.id]
        logged = evidence.log_size(moving)

        def starts_too_soon(moving: Instance = moving, through: str = staying[0]) -> str | None:
            pids = evidence.etcd_pids(moving.id)  # read first: the list must have been updated before this etcd started
            members.get(through, "any")  # linearizable: the list that follows is not older
            listed = members.member_list(through)
            old = listed and [each for each in listed if f"http://{moving.address}:2380" in each.peer_urls]
            return f"etcd {pids} runs, and the list still has {old}" if pids and old else None

        with Writer(lab, staying, pause_s=0.01) as writer:
            writer.grows(20)
            lab.reboot(moving.id, address_changed=True)
            with never(starts_too_soon):
                wait_whole(lab, 3)
            writer.grows(20)
        now = lab.instance(moving.id)
        assert now.address != moving.address
        listed = member_list(lab)
        assert listed is not None
        assert ids(listed) == before
        (entry,) = (each for each in listed if each.name == moving.id)
        assert (entry.peer_urls, entry.client_urls) == (
            (f"http://{now.address}:2380",),
            (f"http://{now.address}:2379",),
        )
        done = [each["action"] for each in evidence.actions(now, logged)]
        assert done.index("UpdatePeerUrl") < done.index("StartEtcd")
        stamped = evidence.identity(now)
        assert stamped is not None
        assert stamped["peer_url"] == f"http://{now.address}:2380"
        nothing_is_missing(writer, lab)
    evidence.assert_one_cluster(lab)


def test_two_members_that_move_at_once_are_listed_at_their_new_addresses(make_lab: MakeLab) -> None:
    """No quorum can update the list beforehand. They start after their grace, and the list is corrected then."""
    lab = make_lab(pace=QUICK, settings={"timing": {"address_grace": "2s"}})
    before = ids(wait_whole(lab, 3))
    with Writer(lab, pause_s=0.01) as writer:
        writer.grows(20)
        for each in lab.instances()[:2]:
            lab.reboot(each.id, address_changed=True)
        wait_until(lambda: _addresses_true(lab), 60, "the new addresses in the member list")
        assert ids(wait_whole(lab, 3)) == before
        writer.grows(20)
    nothing_is_missing(writer, lab)
    evidence.assert_one_cluster(lab)


def _addresses_true(lab: Lab) -> bool:
    wanted = {each.id: (f"http://{each.address}:2380",) for each in lab.instances()}
    listed = member_list(lab)
    return listed is not None and {each.name: each.peer_urls for each in listed} == wanted


# ---- an older generation --------------------------------------------------------------------------------------------


def forge_generation_two(lab: Lab, initial_members: list[Instance]) -> None:
    """Write the next record, with its own token, as a recovery would."""
    record = evidence.objects(lab, "generations/")["generations/000001.json"]
    state = lab.status()
    forged = {
        **record,
        "generation": 2,
        "token": f"{state['cluster']}-000002-f0f0f0f0",
        "nonce": "f0" * 16,
        "created_by": initial_members[0].id,
        "founders": {each.id: f"http://{each.address}:2380" for each in initial_members},
        "cause": {"kind": "operator", "evidence": {"why": "a test"}},
    }
    lab.aws("s3").put_object(
        Bucket=state["bucket"],
        Key=f"{state['prefix']}/{state['cluster']}/generations/000002.json",
        Body=json.dumps(forged).encode(),
        IfNoneMatch="*",
    )


@pytest.mark.tier("push")
def test_an_instance_of_an_older_generation_is_fenced_and_joins_the_new_one(make_lab: MakeLab) -> None:
    """Two of three form generation 2 while the third is stopped. Then it starts with the data of generation 1."""
    lab = make_lab(pace=QUICK)
    wait_whole(lab, 3)
    wait_recorded(lab)
    (old_cluster,) = cluster_ids(lab)
    with Writer(lab, pause_s=0.01) as writer:
        writer.grows(20)
    late = a_follower(lab)
    lab.stop(late.id)
    wait_until(lambda: not lab.instance(late.id).powered, 15, "a stop")
    before = evidence.contents(late.disk / "data")
    going_on = [each for each in lab.instances() if each.id != late.id]
    for each in going_on:
        stop_agent(lab, each)
    forge_generation_two(lab, going_on)
    for each in going_on:
        lab.start_agent(each.id)
    wait_until(lambda: wait_for_two(lab, going_on, old_cluster), 60, "generation 2 of two")
    (new_cluster,) = cluster_ids(lab)
    for each in going_on:  # their etcds ran, and were stopped
        assert_set_aside(each, old_cluster)

    logged = evidence.log_size(late)
    lab.start_again(late.id)
    wait_whole(lab, 3)
    assert cluster_ids(lab) == {new_cluster}
    folder = assert_set_aside(late, old_cluster)
    assert evidence.contents(folder / "data") == before, "the quarantined data was changed"
    done = [each["action"] for each in evidence.actions(late, logged)]
    assert "StopEtcd" not in done
    assert done.index("Quarantine") < done.index("StartEtcd")
    held = evidence.objects(lab, "generations/")
    assert [key for key in held if key.count("/") == 1] == ["generations/000001.json", "generations/000002.json"]
    assert int(held["generations/000001/formed.json"]["cluster_id"], 16) == old_cluster
    assert int(held["generations/000002/formed.json"]["cluster_id"], 16) == new_cluster


def wait_for_two(lab: Lab, initial_members: list[Instance], old_cluster: int) -> bool:
    """Return whether these two are the voters of another cluster than before."""
    listed = member_list(lab)
    names = {each.name for each in listed or ()}
    return names == {each.id for each in initial_members} and old_cluster not in cluster_ids(lab)


def assert_set_aside(instance: Instance, cluster: int) -> Path:
    """Assert that the data of generation 1 is complete in the quarantine, and return its folder."""
    (folder,) = evidence.quarantined(instance)
    assert "g000001" in folder.name
    was = json.loads((folder / "identity.json").read_text())
    assert (was["generation"], was["stage"], int(was["cluster_id"], 16)) == (1, "fenced", cluster)
    assert list((folder / "data" / "member" / "wal").glob("*.wal"))
    assert (folder / "data" / "member" / "snap" / "db").stat().st_size > 0
    return folder
