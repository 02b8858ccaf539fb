"""Carries out actions: one action, one effect, one result. It is the only part of a round that changes anything.

Any write can take effect although its reply is lost. So `Unavailable` from a client gives MAYBE, never REFUSED. The
next round observes what happened, with the same code as after a restart of the agent.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import assert_never

from agent.interfaces import Bucket, Certificates, Clients, Cloud, Etcd, Host
from agent.model.actions import (
    Action,
    AddLearner,
    AlertOperator,
    AskToBeReplaced,
    BeginTask,
    Compact,
    CompleteHook,
    CreateAuthority,
    CreateGeneration,
    DeregisterTarget,
    Disarm,
    EndDowngrade,
    ExpireSnapshots,
    FileReport,
    HeartbeatHook,
    IssueCertificates,
    LetRootBeReplaced,
    MarkBad,
    MoveLeader,
    NoAction,
    Outcome,
    PromoteMember,
    ProtectFromScaleIn,
    PublishRecords,
    PutInPlace,
    Quarantine,
    RegisterTarget,
    ReloadEtcd,
    RemoveMember,
    Result,
    StampIdentity,
    StartEtcd,
    StopEtcd,
    UpdatePeerUrl,
    Wait,
    WriteClaim,
    WriteFormed,
    WriteLocation,
)
from agent.model.cluster import Membership
from agent.model.faults import Refused, Unavailable
from agent.model.fleet import Transition
from agent.model.ids import MemberId
from agent.model.observation import Observation

DONE = Result(Outcome.DONE)

ClusterAction = AddLearner | PromoteMember | UpdatePeerUrl | MoveLeader | Disarm | Compact | EndDowngrade
HostAction = StampIdentity | StartEtcd | StopEtcd | Quarantine | PutInPlace | ReloadEtcd
GroupAction = CompleteHook | LetRootBeReplaced | HeartbeatHook | AskToBeReplaced | ProtectFromScaleIn
BucketAction = FileReport | CreateGeneration | WriteClaim | WriteFormed | WriteLocation | MarkBad | ExpireSnapshots


def act(clients: Clients, action: Action, o: Observation) -> Result:
    """Carry out an action that was decided on this observation."""
    try:
        return _dispatch(clients, action, o)
    except Unavailable as trouble:
        return Result(Outcome.MAYBE, str(trouble))
    except Refused as refusal:
        return Result(Outcome.REFUSED, str(refusal))


def _dispatch(clients: Clients, action: Action, o: Observation) -> Result:
    match action:
        case NoAction() | Wait() | AlertOperator():
            return DONE
        case _ if isinstance(action, BucketAction):
            return _act_on_bucket(clients.bucket, action)
        case StampIdentity() | StartEtcd() | StopEtcd() | Quarantine() | PutInPlace() | ReloadEtcd():
            return _done(lambda: _act_on_host(clients.host, action))
        case RemoveMember(member=member):
            return _remove(clients.etcd, member, o)
        case AddLearner() | PromoteMember() | UpdatePeerUrl() | MoveLeader() | Disarm() | Compact() | EndDowngrade():
            return _done(lambda: _act_on_cluster(clients.etcd, action, o))
        case CompleteHook() | LetRootBeReplaced() | HeartbeatHook() | AskToBeReplaced() | ProtectFromScaleIn():
            return _done(lambda: _act_on_group(clients.cloud, action))
        case CreateAuthority() | IssueCertificates():
            assert clients.certificates is not None, 'tls.mode = "ca" always has a certificates client'
            return _act_on_certificates(clients.certificates, action)
        case PublishRecords() | RegisterTarget() | DeregisterTarget():
            return _done(lambda: _act_on_routing(clients, action))
        case BeginTask(task=task):
            return _done(lambda: clients.task_runner.begin(task))
        case _:
            assert_never(action)


def _act_on_bucket(bucket: Bucket, action: BucketAction) -> Result:
    """Write to the bucket. Losing the race for a write-once document gives STALE, not an error."""
    match action:
        case FileReport(generation=generation, report=report):
            return _done(lambda: bucket.file_report(generation, report))
        case CreateGeneration(record=record):
            return _done_or_stale(bucket.create_generation(record), "another agent's record came first")
        case WriteClaim(generation=generation, claim=claim):
            return _done_or_stale(bucket.write_claim(generation, claim), "a claim with another nonce exists")
        case WriteFormed(generation=generation, formed=formed):
            return _done_or_stale(bucket.write_formed(generation, formed), "formed.json exists with other content")
        case WriteLocation(generation=generation, location=location):
            return _done_or_stale(bucket.write_location(generation, location), "location.json names another location")
        case MarkBad(name=name, why=why):
            return _done(lambda: bucket.mark_bad(name, why))
        case ExpireSnapshots(names=names):
            return _done(lambda: bucket.expire(names))
        case _:
            assert_never(action)


def _act_on_routing(clients: Clients, action: PublishRecords | RegisterTarget | DeregisterTarget) -> None:
    """Change the DNS records or a target group. The wiring creates each client whenever its setting is used."""
    match action:
        case PublishRecords(records=records):
            assert clients.dns is not None
            clients.dns.upsert(records)
        case RegisterTarget(group=group):
            assert clients.targets is not None
            clients.targets.register(group)
        case DeregisterTarget(group=group):
            assert clients.targets is not None
            clients.targets.deregister(group)
        case _:
            assert_never(action)


def _act_on_host(host: Host, action: HostAction) -> None:
    """Change this instance's disk or its etcd process."""
    match action:
        case StampIdentity(identity=identity, prepare=prepare):
            host.stamp(identity, prepare)
        case StartEtcd(launch=launch):
            host.start(launch)
        case StopEtcd() | ReloadEtcd():  # after ReloadEtcd, the next round restarts it
            host.stop()
        case Quarantine(why=why):
            host.quarantine(why)
        case PutInPlace(nonce=nonce):
            host.put_in_place(nonce)
        case _:
            assert_never(action)


def _act_on_group(cloud: Cloud, action: GroupAction) -> None:
    match action:
        case CompleteHook(transition=transition):
            cloud.complete_hook(transition)
        case LetRootBeReplaced():
            cloud.complete_hook(Transition.TERMINATING)
        case HeartbeatHook(transition=transition):
            cloud.heartbeat_hook(transition)
        case AskToBeReplaced():
            cloud.set_unhealthy()
        case ProtectFromScaleIn(protected=protected):
            cloud.protect(protected)
        case _:
            assert_never(action)


def _act_on_certificates(certificates: Certificates, action: CreateAuthority | IssueCertificates) -> Result:
    match action:
        case CreateAuthority():
            return _done_or_stale(certificates.create_authority(), "another agent's authority came first")
        case IssueCertificates(authorities=authorities):
            return _done(lambda: certificates.issue(authorities))
        case _:
            assert_never(action)


def _remove(etcd: Etcd, member: MemberId, o: Observation) -> Result:
    """Remove a member, unless its entry has changed since the decision: it moved, started or was promoted.

    etcd removes by ID alone, and the round may have waited a long time for AWS after it read the member list.
    """
    assert isinstance(o.membership, Membership), "the safety checks require a member list"
    endpoint = o.membership.via
    if etcd.membership(endpoint).find(member) != o.membership.find(member):
        return Result(Outcome.STALE, "its entry in the member list has changed since the decision")
    return _done(lambda: etcd.remove(endpoint, member))


def _act_on_cluster(etcd: Etcd, action: ClusterAction, o: Observation) -> None:
    """Change the cluster through the member that returned the member list, because that member reaches a quorum."""
    assert isinstance(o.membership, Membership), "the safety checks require a member list"
    endpoint = o.membership.via
    match action:
        case AddLearner(peer_url=url):
            etcd.add_learner(endpoint, url)
        case PromoteMember(member=member):
            etcd.promote(endpoint, member)
        case UpdatePeerUrl(member=member, peer_url=url):
            etcd.update_peer_url(endpoint, member, url)
        case MoveLeader(to=member):
            etcd.move_leader(endpoint, member)
        case EndDowngrade():
            etcd.cancel_downgrade(endpoint)
        case Disarm(alarm=alarm):
            etcd.disarm(endpoint, alarm)
        case Compact(revision=revision):
            etcd.compact(endpoint, revision)
        case _:
            assert_never(action)


def _done(effect: Callable[[], object]) -> Result:
    effect()
    return DONE


def _done_or_stale(won: bool, lost: str) -> Result:
    return DONE if won else Result(Outcome.STALE, lost)
