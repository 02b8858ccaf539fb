"""The same questions to EC2 and Auto Scaling (moto's) and to the simulated cloud: whoever differs is wrong, and that is
the simulation.

Everything that decisions depend on: who is in the fleet and in which state, who was asked for and is not known, whose
end is proven, and which answer is none. How the real door meets AWS's own ways: see `test_cloud`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Protocol

import pytest

from agent.interfaces import Cloud
from agent.model.faults import Refused, Unavailable
from agent.model.fleet import FleetDescription, Instance, InstanceState, Transition
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason
from agent.model.unlisted import NoListing, Unlisted
from tests.contracts import test_cloud as moto
from tests.contracts.aws_stand_in import Gateway, ec2_error
from tests.contracts.simulated import a_world_of
from tests.contracts.test_cloud import BEAT, LET_GO, NOBODY, STRANGER, answered, asg, ec2, ids, operations

aws, gateway = moto.aws, moto.gateway
"""moto, and the way to it."""


class Ground(Protocol):
    """A fleet, and what can be done to it and to those who ask for it."""

    def fleet_of(self, *sizes: int) -> list[InstanceId]:
        """Groups of these sizes, each in a zone of its own where it has one instance, and their instances."""
        ...

    def door(self, me: InstanceId) -> Cloud: ...

    def terminate(self, name: InstanceId) -> None: ...

    def stop(self, name: InstanceId) -> None: ...

    def leave_out(self, name: InstanceId) -> None:
        """EC2's listing is without it; asked for by its ID, it is known."""
        ...

    def be_late_with(self, name: InstanceId) -> None:
        """In the next answers EC2 does not know it yet, in no way; its group does."""
        ...

    def was_ended_by_its_group(self, name: InstanceId) -> None:
        """With success, says the group; EC2 has forgotten it."""
        ...

    def leave_the_group(self, names: list[InstanceId]) -> None:
        """They belong to no group, and are found by their tag alone."""
        ...

    def end_with_a_hook(self, name: InstanceId) -> None:
        """Its group terminates it, and waits for its agent."""
        ...

    def may_go(self, name: InstanceId) -> bool:
        """Its group was told that it need not wait any longer."""
        ...

    def was_kept(self, name: InstanceId) -> bool:
        """Its group was asked for more time."""
        ...

    def unhealthy(self) -> set[InstanceId]:
        """Whom their groups replace because somebody called them unhealthy."""
        ...

    def impair_the_zone_of(self, name: InstanceId) -> None:
        """EC2 lists nothing meanwhile, and describes nothing in that zone."""
        ...

    def go_down(self) -> None: ...

    def deny(self) -> None: ...

    def talk_nonsense(self) -> None: ...


class Real:
    def __init__(self, ground: moto.Ground) -> None:
        self._moto = ground
        self._all: list[InstanceId] = []

    def fleet_of(self, *sizes: int) -> list[InstanceId]:
        for number, size in enumerate(sizes):
            self._all += self._moto.group(f"g{number}", size, zone=number)
        return list(self._all)

    def door(self, me: InstanceId) -> Cloud:
        return self._moto.door(me)

    def terminate(self, name: InstanceId) -> None:
        ec2().terminate_instances(InstanceIds=[name])

    def stop(self, name: InstanceId) -> None:
        ec2().stop_instances(InstanceIds=[name])

    def leave_out(self, name: InstanceId) -> None:
        self._moto.gateway.spoil("Action=DescribeInstances", 200, self._without(name))

    def be_late_with(self, name: InstanceId) -> None:
        self.leave_out(name)
        self._moto.gateway.spoil("Action=DescribeInstances", 200, moto._described([], state="running"))

    def _without(self, name: InstanceId) -> bytes:
        return moto._described([each for each in self._all if each != name], state="running")

    def was_ended_by_its_group(self, name: InstanceId) -> None:
        said = moto._activities(f"Terminating EC2 instance: {name}", "Successful")
        self._moto.gateway.spoil("Action=DescribeScalingActivities", 200, said)

    def leave_the_group(self, names: list[InstanceId]) -> None:
        ec2().delete_tags(Resources=names, Tags=[{"Key": "aws:autoscaling:groupName"}])
        self._moto.gateway.spoil("Action=DescribeAutoScalingGroups", 200, moto._no_groups(), times=9)

    def end_with_a_hook(self, name: InstanceId) -> None:
        """moto has hooks, and lets nothing wait for them: the answers are as AWS gives them."""
        where = {"AutoScalingGroupName": f"{self._moto.tag}-g0", "LifecycleHookName": "leave"}
        asg().put_lifecycle_hook(**where, LifecycleTransition=Transition.TERMINATING)
        for action in (LET_GO, BEAT):
            self._moto.gateway.spoil(f"{action}.*{name}", 200, answered(action.removeprefix("Action=")))
        operations()

    def may_go(self, name: InstanceId) -> bool:
        return "CompleteLifecycleAction" in operations()

    def was_kept(self, name: InstanceId) -> bool:
        return "RecordLifecycleActionHeartbeat" in operations()

    def unhealthy(self) -> set[InstanceId]:
        return {InstanceId(name) for name, said in moto.health_of(self._moto, "g0").items() if said == "Unhealthy"}

    def impair_the_zone_of(self, name: InstanceId) -> None:
        self._moto.impair(name)

    def go_down(self) -> None:
        self._moto.gateway.spoil(".", 503, ec2_error("Unavailable"), times=1000)

    def deny(self) -> None:
        self._moto.gateway.spoil(".", 403, ec2_error("UnauthorizedOperation"), times=1000)

    def talk_nonsense(self) -> None:
        self._moto.gateway.spoil(".", 200, b"<html>hello</html>", times=1000)


class Simulated:
    def __init__(self) -> None:
        self._sim = a_world_of(0)

    def fleet_of(self, *sizes: int) -> list[InstanceId]:
        self._sim = a_world_of(sum(sizes), groups=len(sizes))
        return self._sim.live()

    def door(self, me: InstanceId) -> Cloud:
        return self._sim.agents[me].cloud

    def terminate(self, name: InstanceId) -> None:
        self._sim.terminate(name)

    def stop(self, name: InstanceId) -> None:
        self._sim.stop(name)

    def leave_out(self, name: InstanceId) -> None:
        for agent in self._sim.agents.values():
            agent.cloud.unlisted.add(name)

    def be_late_with(self, name: InstanceId) -> None:
        for agent in self._sim.agents.values():
            agent.cloud.hidden.add(name)

    def was_ended_by_its_group(self, name: InstanceId) -> None:
        self._sim.ended_by_group.add(name)

    def leave_the_group(self, names: list[InstanceId]) -> None:
        for name in names:
            self._sim.detach(name)
            self._sim.agents[name].cloud.groups_unseen = True

    def end_with_a_hook(self, name: InstanceId) -> None:
        self._sim.let_go(name)
        self._sim.skip(60)

    def may_go(self, name: InstanceId) -> bool:
        return self._sim.machines[name].lifecycle == "Terminating:Proceed"

    def was_kept(self, name: InstanceId) -> bool:
        return self._sim.machines[name].beaten_at == self._sim.now

    def unhealthy(self) -> set[InstanceId]:
        return {name for name, each in self._sim.machines.items() if each.lifecycle == "Terminating:Wait"}

    def impair_the_zone_of(self, name: InstanceId) -> None:
        for agent in self._sim.agents.values():
            agent.faults.impaired.add(self._sim.machines[name].zone)

    def go_down(self) -> None:
        for agent in self._sim.agents.values():
            agent.faults.down.add("ec2")

    def deny(self) -> None:
        for agent in self._sim.agents.values():
            agent.faults.refuse.add("ec2")

    def talk_nonsense(self) -> None:
        for agent in self._sim.agents.values():
            agent.faults.garbled.add("ec2")


@pytest.fixture(params=["real", "simulated"])
def ground(request: pytest.FixtureRequest) -> Iterator[Ground]:
    if request.param == "simulated":
        yield Simulated()
        return
    way: Gateway = request.getfixturevalue("gateway")
    way.clear()
    yield Real(moto.Ground(request.getfixturevalue("aws"), next(moto.names), way))
    way.clear()


def found(fleet: FleetDescription, name: InstanceId) -> Instance:
    instance = fleet.find(name)
    assert instance is not None
    return instance


# ---- who is in the fleet


def test_everybody_is_told_with_address_zone_and_group(ground: Ground) -> None:
    everybody = ground.fleet_of(3)
    fleet = ground.door(everybody[0]).fleet(NOBODY, True)
    assert ids(fleet) == everybody
    assert (fleet.unheard_of, fleet.ended_by_group) == (frozenset(), frozenset())
    assert fleet.desired_capacity == 3
    (group,) = fleet.groups
    for each in fleet.instances:
        assert each.state is InstanceState.RUNNING
        assert each.live
        assert (each.group, each.lifecycle) == (group.name, "InService")
        assert each.private_ip
        assert each.zone
        assert each.launched_at.tzinfo is not None
    assert len({each.private_ip for each in fleet.instances}) == 3


def test_several_groups_are_one_fleet(ground: Ground) -> None:
    everybody = ground.fleet_of(1, 1, 1)
    fleet = ground.door(everybody[0]).fleet(NOBODY, True)
    assert ids(fleet) == sorted(everybody)
    assert [each.desired_capacity for each in fleet.groups] == [1, 1, 1]
    assert fleet.desired_capacity == 3


def test_whoever_belongs_to_no_group_is_found_by_tag_and_nobody_is_wanted(ground: Ground) -> None:
    everybody = ground.fleet_of(2)
    door = ground.door(everybody[0])
    ground.leave_the_group(everybody)
    fleet = door.fleet(NOBODY, True)
    assert ids(fleet) == everybody
    assert fleet.groups == ()
    assert {(each.group, each.lifecycle) for each in fleet.instances} == {(None, None)}


def test_a_terminated_instance_is_still_listed_as_such(ground: Ground) -> None:
    me, gone, _ = ground.fleet_of(3)
    ground.terminate(gone)
    instance = found(ground.door(me).fleet(frozenset({gone}), True), gone)
    assert instance.state is InstanceState.TERMINATED
    assert not instance.live


def test_a_stopped_instance_is_one_that_lives(ground: Ground) -> None:
    me, stopped, _ = ground.fleet_of(3)
    ground.stop(stopped)
    fleet = ground.door(me).fleet(frozenset({stopped}), True)
    instance = found(fleet, stopped)
    assert instance.state is InstanceState.STOPPED
    assert instance.live
    assert instance.private_ip
    assert fleet.unheard_of == frozenset()


# ---- who is asked for by ID


def test_an_id_that_nobody_knows_is_unheard_of(ground: Ground) -> None:
    everybody = ground.fleet_of(2)
    fleet = ground.door(everybody[0]).fleet(frozenset({*everybody, STRANGER}), False)
    assert ids(fleet) == everybody
    assert fleet.unheard_of == {STRANGER}
    assert fleet.ended_by_group == frozenset()


def test_whom_its_group_has_ended_is_proven_to_have_ended(ground: Ground) -> None:
    everybody = ground.fleet_of(2)
    door = ground.door(everybody[0])
    ground.was_ended_by_its_group(STRANGER)
    fleet = door.fleet(frozenset({STRANGER}), False)
    assert fleet.unheard_of == fleet.ended_by_group == {STRANGER}


def test_whom_ec2_knows_was_not_ended_by_anybody(ground: Ground) -> None:
    everybody = ground.fleet_of(2)
    door = ground.door(everybody[0])
    ground.was_ended_by_its_group(everybody[1])
    fleet = door.fleet(frozenset(everybody), False)
    assert (fleet.unheard_of, fleet.ended_by_group) == (frozenset(), frozenset())


@pytest.mark.parametrize("name", ["etcd1", "", "i-", "i-xyz", "ip-10-0-0-1"])
def test_of_a_name_that_is_no_instance_id_nothing_is_said(ground: Ground, name: str) -> None:
    everybody = ground.fleet_of(2)
    assert ground.door(everybody[0]).fleet(frozenset({InstanceId(name)}), False).unheard_of == frozenset()


def test_whom_the_listing_left_out_is_found_by_its_id(ground: Ground) -> None:
    me, other, left_out = ground.fleet_of(3)
    door = ground.door(me)
    ground.leave_out(left_out)
    fleet = door.fleet(frozenset({me, other, left_out}), False)
    assert ids(fleet) == [me, other, left_out]
    assert fleet.unheard_of == frozenset()


def test_whom_only_its_group_knows_is_neither_listed_nor_unheard_of(ground: Ground) -> None:
    me, other, late = ground.fleet_of(3)
    door = ground.door(me)
    ground.be_late_with(late)
    fleet = door.fleet(frozenset({me, other, late}), False)
    assert ids(fleet) == [me, other]
    assert (fleet.unheard_of, fleet.undescribed) == (frozenset(), ((late, "InService"),))


# ---- while a zone is impaired


def by_id(door: Cloud, also: frozenset[InstanceId]) -> FleetDescription:
    with pytest.raises(NoListing) as caught:
        door.fleet(also, False)
    assert isinstance(caught.value.unknown, Unlisted)
    return caught.value.unknown.described


def states(told: FleetDescription) -> dict[InstanceId, InstanceState]:
    return {each.id: each.state for each in told.instances}


def test_other_zones_are_described_by_id_while_one_is_impaired(ground: Ground) -> None:
    me, dead, cut_off = ground.fleet_of(1, 1, 1)
    door = ground.door(me)
    everybody = door.fleet(NOBODY, True)
    ground.terminate(dead)
    ground.impair_the_zone_of(cut_off)
    told = by_id(door, frozenset({me, dead, cut_off, STRANGER}))
    assert states(told).items() >= {me: InstanceState.RUNNING, dead: InstanceState.TERMINATED}.items()
    assert told.find(cut_off) is None
    assert told.groups == everybody.groups
    assert found(told, me) == found(everybody, me)


def test_a_new_agent_is_told_of_them_too(ground: Ground) -> None:
    me, other, cut_off = ground.fleet_of(1, 1, 1)
    door = ground.door(me)
    ground.impair_the_zone_of(cut_off)
    told = by_id(door, NOBODY)
    assert states(told) == dict.fromkeys((me, other), InstanceState.RUNNING)
    assert found(told, me).lifecycle == "InService"


def test_an_agent_in_the_impaired_zone_is_told_of_the_others(ground: Ground) -> None:
    me, other, dead = ground.fleet_of(1, 1, 1)
    door = ground.door(me)
    door.fleet(NOBODY, True)
    ground.terminate(dead)
    ground.impair_the_zone_of(me)
    told = by_id(door, frozenset({me, other, dead}))
    assert states(told).items() >= {other: InstanceState.RUNNING, dead: InstanceState.TERMINATED}.items()
    assert told.find(me) is None


def test_so_is_a_new_one_and_its_group_tells_its_own_state(ground: Ground) -> None:
    me, other = ground.fleet_of(1, 1)
    door = ground.door(me)
    ground.impair_the_zone_of(me)
    told = by_id(door, NOBODY)
    assert states(told) == {other: InstanceState.RUNNING}
    assert told.undescribed == ((me, "InService"),)


def test_the_group_tells_its_states_where_ec2_describes_nobody(ground: Ground) -> None:
    (me,) = ground.fleet_of(1)
    door = ground.door(me)
    ground.impair_the_zone_of(me)
    told = by_id(door, NOBODY)
    assert (told.instances, told.undescribed) == ((), ((me, "InService"),))


# ---- answers that are none


def test_a_listing_without_the_asker_is_no_answer(ground: Ground) -> None:
    me, _ = ground.fleet_of(2)
    door = ground.door(me)
    ground.leave_out(me)
    assert ignorance(door) is UnknownReason.MALFORMED


def test_nonsense_is_no_empty_fleet(ground: Ground) -> None:
    me, _ = ground.fleet_of(2)
    door = ground.door(me)
    ground.talk_nonsense()
    assert ignorance(door) is UnknownReason.MALFORMED


def test_an_outage_is_no_empty_fleet(ground: Ground) -> None:
    me, _ = ground.fleet_of(2)
    door = ground.door(me)
    ground.go_down()
    assert ignorance(door) in {UnknownReason.FAILED, UnknownReason.TIMEOUT}


def ignorance(door: Cloud) -> UnknownReason:
    with pytest.raises(Unavailable) as caught:
        door.fleet(frozenset({STRANGER}), True)
    return caught.value.unknown.why


def test_a_denial_is_a_definite_no(ground: Ground) -> None:
    me, _ = ground.fleet_of(2)
    door = ground.door(me)
    ground.deny()
    with pytest.raises(Refused):
        door.fleet(NOBODY, True)


WAYS: dict[str, Callable[[Ground, InstanceId], None]] = {
    "terminated": lambda ground, name: ground.terminate(name),
    "stopped": lambda ground, name: ground.stop(name),
}


@pytest.mark.parametrize("way", WAYS)
def test_whatever_happens_to_one_the_others_are_told_as_they_are(ground: Ground, way: str) -> None:
    me, other, harmed = ground.fleet_of(3)
    WAYS[way](ground, harmed)
    fleet = ground.door(me).fleet(NOBODY, True)
    assert [found(fleet, each).state for each in (me, other)] == [InstanceState.RUNNING] * 2


# ---- what an instance asks of its group


def test_a_hook_is_kept_and_then_completed(ground: Ground) -> None:
    me, _ = ground.fleet_of(2)
    door = ground.door(me)
    ground.end_with_a_hook(me)
    assert not ground.was_kept(me)
    door.heartbeat_hook(Transition.TERMINATING)
    assert ground.was_kept(me)
    assert not ground.may_go(me)
    door.complete_hook(Transition.TERMINATING)
    assert ground.may_go(me)


def test_where_nothing_waits_there_is_nothing_to_complete(ground: Ground) -> None:
    me, _ = ground.fleet_of(2)
    door = ground.door(me)
    for transition in Transition:
        door.complete_hook(transition)
    assert not ground.may_go(me)
    assert found(door.fleet(NOBODY, True), me).lifecycle == "InService"


def test_an_instance_protects_itself_alone_and_the_next_look_tells_so(ground: Ground) -> None:
    me, other = ground.fleet_of(2)
    door = ground.door(me)
    for protected in (True, False):
        door.protect(protected)
        fleet = door.fleet(NOBODY, False)
        assert {each.id: each.protected for each in fleet.instances} == {me: protected, other: False}


def test_without_a_group_there_is_nothing_to_be_protected_from(ground: Ground) -> None:
    everybody = ground.fleet_of(2)
    door = ground.door(everybody[0])
    ground.leave_the_group(everybody)
    with pytest.raises(Refused):
        door.protect(True)


def test_an_instance_calls_itself_unhealthy_and_nobody_else(ground: Ground) -> None:
    me, _ = ground.fleet_of(2)
    ground.door(me).set_unhealthy()
    assert ground.unhealthy() == {me}


@pytest.mark.parametrize("denied", [True, False])
def test_what_may_not_be_asked_is_refused_and_what_nobody_answers_is_unknown(ground: Ground, denied: bool) -> None:
    me, _ = ground.fleet_of(2)
    door = ground.door(me)
    (ground.deny if denied else ground.go_down)()
    asked: tuple[Callable[[], None], ...] = (
        lambda: door.complete_hook(Transition.TERMINATING),
        lambda: door.heartbeat_hook(Transition.TERMINATING),
        lambda: door.protect(True),
        door.set_unhealthy,
    )
    for ask in asked:
        with pytest.raises(Refused if denied else Unavailable):
            ask()
