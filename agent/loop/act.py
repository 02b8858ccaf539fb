"""Carries out actions: one action, one effect, one result.

This is the only part of a round that changes a member, its data or AWS. The rest of the round writes only as a test:
the probes of members commit raft entries that touch no key, and the tests of the bucket and the disk write a file.

The action has passed its safety check, so nothing is decided here. The result is one of:

    DONE       the action took effect
    REFUSED    it certainly had no effect
    MAYBE      there was no reply, and any write can take effect although its reply is lost
    STALE      the facts changed after the decision, as when another agent's write came first; this is no error

No action is repeated here. The next round observes what happened, with the same code as after a restart of the agent.
"""

from contextlib import suppress
from typing import assert_never

from agent.interfaces import Clients, Etcd
from agent.model.aws.fleet import Transition
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.bucket.revival import Boot
from agent.model.decision import actions
from agent.model.etcd.cluster import Membership
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.ids import MemberId
from agent.model.observation import Observation

DONE = actions.Result(actions.Outcome.DONE)


def act(clients: Clients, action: actions.Action, observed: Observation) -> actions.Result:
    """Carry out an action that was decided on this observation."""
    try:
        return _effect(clients, action, observed) or DONE
    except Unavailable as trouble:
        return actions.Result(actions.Outcome.MAYBE, str(trouble), trouble.unknown)
    except Refused as refusal:
        return actions.Result(actions.Outcome.REFUSED, str(refusal), refusal.unknown)


def _effect(clients: Clients, action: actions.Action, observed: Observation) -> actions.Result | None:  # noqa: C901, PLR0915 - a table
    """Make the action's call. Return None if it is DONE, or a result if the call can also turn out STALE.

    A call that fails raises `Unavailable` or `Refused`.
    """
    bucket = clients.bucket
    cloud = clients.cloud
    etcd = clients.etcd
    host = clients.host
    match action:
        case actions.NoAction() | actions.Wait() | actions.AlertOperator():
            pass
        case actions.BeginTask():
            clients.task_runner.begin(action.task)

        # The bucket, and kept volumes. For an object that is written only once, `won` says if this write counts.
        case actions.FileReport():
            bucket.file_report(action.generation, action.report)
        case actions.CreateGeneration():
            return _done_or_stale(bucket.create_generation(action.record), "another agent's record came first")
        case actions.WriteClaim():
            won = bucket.write_claim(action.generation, action.claim)
            return _done_or_stale(won, "a claim with another nonce exists")
        case actions.WriteFormed():
            won = bucket.write_formed(action.generation, action.formed)
            return _done_or_stale(won, "formed.json exists with other content")
        case actions.WriteLocation():
            won = bucket.write_location(action.generation, action.location)
            return _done_or_stale(won, "location.json names another location")
        case actions.RecordVolume():
            return _append(clients, action.entry)
        case actions.RetireVolume():
            return _retire(clients, action.entry, observed)
        case actions.HandOverVolume():
            host.request_handover()
        case actions.MarkBad():
            bucket.mark_bad(action.name, action.why)
        case actions.ExpireSnapshots():
            bucket.expire(action.names)

        # This instance's disk and etcd process
        case actions.StampIdentity():
            host.stamp(action.identity, action.prepare)
        case actions.StartEtcd():
            host.start(action.launch)
        case actions.StopEtcd(why=actions.StopReason.PUBLISH):  # restarts a new learner, to speed up its join
            return _stop_learner(clients, _members(observed))
        case actions.StopEtcd() | actions.ReloadEtcd():  # a reload is a stop, after which the next round starts etcd
            host.stop()
        case actions.Quarantine():
            host.quarantine(action.why, action.may_expire)
        case actions.ExpireCopies():
            host.expire_copies(action.names)
        case actions.PutInPlace():
            host.put_in_place(action.nonce)

        # The etcd cluster. `via` is the client URL of the member that gave this round's member list.
        case actions.AddLearner():
            etcd.add_learner(_members(observed).via, action.peer_url)
        case actions.PromoteMember():
            etcd.promote(_members(observed).via, action.member)
        case actions.RemoveMember():
            return _remove(etcd, action.member, _members(observed))
        case actions.UpdatePeerUrl():
            etcd.update_peer_url(_members(observed).via, action.member, action.peer_url)
        case actions.MoveLeader():  # the call must go to the leader; `action.leader` is None if the local etcd leads
            etcd.move_leader(action.leader or _members(observed).via, action.to)
        case actions.EndDowngrade():
            etcd.cancel_downgrade(_members(observed).via)
        case actions.Disarm():
            etcd.disarm(_members(observed).via, action.alarm)
        case actions.Compact():
            etcd.compact(_members(observed).via, action.revision)

        # Auto Scaling. Actions that make the same call are separate because their safety checks differ.
        case actions.CompleteHook():
            cloud.complete_hook(action.transition)
        case actions.LetRootBeReplaced():  # a root volume replacement waits in the terminating hook
            cloud.complete_hook(Transition.TERMINATING)
        case actions.LetGroupReplace():  # the group terminates a hung instance once this launch is complete
            cloud.complete_hook(Transition.LAUNCHING)
        case actions.CompleteHookOf():
            cloud.complete_hook_of(action.instance, action.group)
        case actions.AbandonLaunch():
            cloud.abandon_launch()
        case actions.HeartbeatHook():
            cloud.heartbeat_hook(action.transition)
        case actions.AskToBeReplaced():
            cloud.set_unhealthy(observed.me.instance)
        case actions.MarkUnhealthy():
            cloud.set_unhealthy(action.instance)
        case actions.ProtectFromScaleIn():
            cloud.protect(action.protected)

        # Another member's instance
        case actions.ClaimRevival():
            return _done_or_stale(
                bucket.swap_revival(action.generation, action.claim), "another agent's claim came first"
            )
        case actions.BootInstance():
            boot = cloud.start_instance if action.claim.boot is Boot.START else cloud.reboot_instance
            boot(action.claim.instance)
        case actions.NoteRevival():
            return _done_or_stale(
                bucket.swap_revival(action.generation, action.answered), "the claim has been replaced"
            )
        case actions.HeartbeatHookOf():
            cloud.heartbeat_hook_of(action.instance, action.group)

        # DNS, target groups and certificates, whose clients exist only if the settings ask for them
        case actions.PublishRecords():
            _wired(clients.dns).upsert(action.records)
        case actions.RegisterTarget():
            _wired(clients.targets).register(action.group)
        case actions.DeregisterTarget():
            _wired(clients.targets).deregister(action.group)
        case actions.CreateAuthority():
            won = _wired(clients.certificates).create_authority()
            return _done_or_stale(won, "another agent's CA came first")
        case actions.IssueCertificates():
            _wired(clients.certificates).issue(action.authorities)
        case _:
            assert_never(action)
    return None


def _members(observed: Observation) -> Membership:
    """Return the member list. Its `via` is the URL that it was read from: that member reaches a quorum."""
    assert isinstance(observed.membership, Membership), "the safety checks require a member list"
    return observed.membership


def _wired[T](client: T | None) -> T:
    """Return a client that exists only with certain settings. No rule chooses its actions without those settings."""
    assert client is not None, "the wiring creates each client whenever its setting is used"
    return client


def _remove(etcd: Etcd, member: MemberId, members: Membership) -> actions.Result:
    """Remove a member, unless it has moved, started or been promoted since the decision.

    The round may have waited a long time for AWS after it read the member list, and etcd removes by ID alone. So the
    list is read again. Otherwise the removal of a stalled learner could hit a member that has since become a voter.
    """
    if etcd.membership(members.via).find(member) != members.find(member):
        return actions.Result(actions.Outcome.STALE, "its entry in the member list has changed since the decision")
    etcd.remove(members.via, member)
    return DONE


def _stop_learner(clients: Clients, members: Membership) -> actions.Result:
    """Stop the local learner, unless the list of learners has changed since the decision.

    While the round waited for AWS, the learner may have begun to serve and been promoted. A voter must not be stopped.
    """
    if clients.etcd.membership(members.via).learners != members.learners:
        return actions.Result(actions.Outcome.STALE, "its entry in the member list has changed since the decision")
    clients.host.stop()
    return DONE


def _retire(clients: Clients, entry: VolumeEntry, observed: Observation) -> actions.Result:
    """Retire a kept volume in its ledger, so that its data may never serve again.

    Retiring another instance's volume leads to the removal of its member, and the quorum must survive that. So the
    member list is read again first: a quorum must still answer, with the members that the decision counted on.
    """
    if entry.instance != observed.me.instance:
        decided_on = _members(observed)
        if clients.etcd.membership(decided_on.via).members != decided_on.members:
            return actions.Result(actions.Outcome.STALE, "the member list has changed since the decision")
    return _append(clients, entry)


def _append(clients: Clients, entry: VolumeEntry) -> actions.Result:
    """Append the entry to its volume's ledger, and tag the volume if the entry retires it."""
    won = clients.bucket.write_volume_entry(entry)
    if won and entry.retired and clients.volume_tags is not None:
        # Only the ledger decides whether a volume is retired, and the EBS tag only displays that. So a failure is
        # ignored: the next `volumes attach` corrects the tag.
        with suppress(CallError):
            clients.volume_tags.show_retired(entry.volume, retired=True)
    return _done_or_stale(won, "another agent's entry came first")


def _done_or_stale(won: bool, why_stale: str) -> actions.Result:
    """Return DONE if this agent won the race for something that is written once. Losing it is STALE, not an error."""
    return DONE if won else actions.Result(actions.Outcome.STALE, why_stale)
