"""Scenes of a cluster that the agents adopt or release."""

from dataclasses import replace
from typing import Any

from agent.model.aws.fleet import Group
from agent.model.bucket.generation import ADOPTED, FIRST_GENERATION, Cause
from agent.model.bucket.handover import Direction, Handover, Phase
from agent.model.decision.actions import Decision
from agent.model.etcd.cluster import Member
from agent.model.etcd.members import UnmanagedMember
from agent.model.hold import from_tag
from agent.model.ids import ClientUrl, InstanceId, MemberId, PeerUrl
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C
from tests.summary.scene import IDLE, Scene

RECORD = replace(ex.record(A), founders={}, cause=Cause(ADOPTED, {}))
BALANCER = ClientUrl("http://etcd.example:2379")
TAG = from_tag("adopt", "the group")


def old(number: int, name: str = "") -> Member:
    """Return a member outside the fleet. All advertise one URL, at which none of them answers."""
    return replace(
        ex.voter(A),
        id=MemberId(0x100 + number),
        name=InstanceId(name or f"old-{number}"),
        peer_urls=(PeerUrl(f"http://10.9.0.{number}:2380"),),
        client_urls=(BALANCER,),
    )


def url(member: Member) -> ClientUrl:
    return ClientUrl(member.peer_urls[0].replace("2380", "2379"))


OLD = (old(1), old(2), old(3, "i-0old"))


def entry(phase: Phase, direction: Direction = Direction.ADOPT, members: tuple[Member, ...] = OLD) -> Handover:
    named = tuple(UnmanagedMember(each.name, each.peer_urls, each.id, url(each)) for each in members)
    return Handover(1, FIRST_GENERATION, direction, phase, named, "anna", NOW)


def scene_with(
    last: Handover | None,
    others: tuple[Member, ...] = OLD,
    joined: tuple[InstanceId, ...] = (A, B, C),
    decision: Decision = IDLE,
    **seen: Any,
) -> Scene:
    """Return an adopted cluster of these members. The group has the tag that held it before."""
    scene = Scene(first_rounds=False)
    scene.aws.put(*filter(None, [last]))
    scene.listing = replace(scene.listing, groups=(Group("group", 3, hold=TAG),))
    leader = ex.MEMBERS[joined[0]] if joined else next((each.id for each in others), None)
    scene.unmanaged = {url(each): replace(ex.status(A), member_id=each.id, leader=leader) for each in others}
    members = (*map(ex.voter, joined), *others)
    facts = {"membership": ex.membership(*members) if members else ex.SILENT, "head": RECORD, "hold": None}
    facts |= {"snapshots": scene.listed, **seen}
    for name in (A, B, C):
        example = ex.a_healthy_three(name) if name in joined else ex.before_the_first_generation(name)
        scene.plays(example.seeing(handover=last, fleet=scene.listing, **facts), decision)
    return scene
