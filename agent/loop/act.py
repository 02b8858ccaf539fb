"""The only room that changes the world: one action, one effect, one result.

Every write can land without its reply. `Unavailable` from a door is therefore MAYBE, never "no"; what
happened is found out by looking again, in the next round, with the same code as after a restart.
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

ToTheCluster = AddLearner | PromoteMember | UpdatePeerUrl | MoveLeader | Disarm | Compact | EndDowngrade
OnThisInstance = StampIdentity | StartEtcd | StopEtcd | Quarantine | PutInPlace | ReloadEtcd
OfTheGroup = CompleteHook | LetRootBeReplaced | HeartbeatHook | AskToBeReplaced | ProtectFromScaleIn
InTheBucket = FileReport | CreateGeneration | WriteClaim | WriteFormed | WriteLocation | MarkBad | ExpireSnapshots


def act(clients: Clients, action: Action, o: Observation) -> Result:
    """Carry out one action that was decided on this observation."""
    try:
        return _effect(clients, action, o)
    except Unavailable as trouble:
        return Result(Outcome.MAYBE, str(trouble))
    except Refused as refusal:
        return Result(Outcome.REFUSED, str(refusal))


def _effect(clients: Clients, action: Action, o: Observation) -> Result:
    match action:
        case NoAction() | Wait() | AlertOperator():
            return DONE
        case _ if isinstance(action, InTheBucket):
            return _write(clients.bucket, action)
        case StampIdentity() | StartEtcd() | StopEtcd() | Quarantine() | PutInPlace() | ReloadEtcd():
            return _done(lambda: _prepare(clients.host, action))
        case RemoveMember(member=member):
            return _remove(clients.etcd, member, o)
        case AddLearner() | PromoteMember() | UpdatePeerUrl() | MoveLeader() | Disarm() | Compact() | EndDowngrade():
            return _done(lambda: _change(clients.etcd, action, o))
        case CompleteHook() | LetRootBeReplaced() | HeartbeatHook() | AskToBeReplaced() | ProtectFromScaleIn():
            return _done(lambda: _ask_of_the_group(clients.cloud, action))
        case CreateAuthority() | IssueCertificates():
            assert clients.certificates is not None, "who issues certificates has a door to their authority (wiring)"
            return _certify(clients.certificates, action)
        case PublishRecords() | RegisterTarget() | DeregisterTarget():
            return _done(lambda: _show_the_way(clients, action))
        case BeginTask(task=task):
            return _done(lambda: clients.task_runner.begin(task))
        case _:
            assert_never(action)


def _write(bucket: Bucket, action: InTheBucket) -> Result:
    """To the bucket; what decides is written once, so losing a race is an answer and not an error."""
    match action:
        case FileReport(generation=generation, report=report):
            return _done(lambda: bucket.file_report(generation, report))
        case CreateGeneration(record=record):
            return _once(bucket.create_generation(record), "another agent's record came first")
        case WriteClaim(generation=generation, claim=claim):
            return _once(bucket.write_claim(generation, claim), "a claim with another nonce exists")
        case WriteFormed(generation=generation, formed=formed):
            return _once(bucket.write_formed(generation, formed), "formed.json says something else")
        case WriteLocation(generation=generation, location=location):
            return _once(bucket.write_location(generation, location), "location.json names another location")
        case MarkBad(name=name, why=why):
            return _done(lambda: bucket.mark_bad(name, why))
        case ExpireSnapshots(names=names):
            return _done(lambda: bucket.expire(names))
        case _:
            assert_never(action)


def _show_the_way(clients: Clients, action: PublishRecords | RegisterTarget | DeregisterTarget) -> None:
    """To clients. Who has names to publish, or target groups, has a door to them (wiring)."""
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


def _prepare(host: Host, action: OnThisInstance) -> None:
    """On this instance: its disk and its etcd process."""
    match action:
        case StampIdentity(identity=identity, prepare=prepare):
            host.stamp(identity, prepare)
        case StartEtcd(launch=launch):
            host.start(launch)
        case StopEtcd() | ReloadEtcd():  # the next round starts it in place
            host.stop()
        case Quarantine(why=why):
            host.quarantine(why)
        case PutInPlace(nonce=nonce):
            host.put_in_place(nonce)
        case _:
            assert_never(action)


def _ask_of_the_group(cloud: Cloud, action: OfTheGroup) -> None:
    match action:
        case CompleteHook(transition=transition):
            cloud.complete_hook(transition)
        case LetRootBeReplaced():
            cloud.complete_hook(Transition.TERMINATING)
        case HeartbeatHook(transition=transition):
            cloud.heartbeat_hook(transition)
        case AskToBeReplaced():
            cloud.call_unhealthy()
        case ProtectFromScaleIn(protected=protected):
            cloud.protect(protected)
        case _:
            assert_never(action)


def _certify(certificates: Certificates, action: CreateAuthority | IssueCertificates) -> Result:
    match action:
        case CreateAuthority():
            return _once(certificates.create_authority(), "another agent's authority came first")
        case IssueCertificates(authorities=authorities):
            return _done(lambda: certificates.issue(authorities))
        case _:
            assert_never(action)


def _remove(etcd: Etcd, member: MemberId, o: Observation) -> Result:
    """Of the entry that was judged: one that moved, started or got a vote since then is another case.

    etcd removes by ID, whatever the entry says by now; and a round may have waited long for AWS after it read the list.
    """
    assert isinstance(o.membership, Membership), "no membership change without a list (objections)"
    endpoint = o.membership.via
    if etcd.membership(endpoint).find(member) != o.membership.find(member):
        return Result(Outcome.STALE, "its entry has changed since it was judged")
    return _done(lambda: etcd.remove(endpoint, member))


def _change(etcd: Etcd, action: ToTheCluster, o: Observation) -> None:
    """The cluster's membership, through the member that the list was read from: a quorum stands behind it."""
    assert isinstance(o.membership, Membership), "no membership change without a list (objections)"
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


def _once(won: bool, lost: str) -> Result:
    return DONE if won else Result(Outcome.STALE, lost)
