"""Records this instance's use of its kept volume, and takes over the member that it finds there.

    the volume has              condition                     action
    a new identity file         -                             append to the ledger, then name the volume in that file
    a moved member              the volume is retired         fence it
    a moved member              a quorum answers              append to the ledger, update the peer URL, start
    a moved member              it is the only voter          append to the ledger, start
    a moved member              a handover needs its vote     append to the ledger, start; update the peer URL later
    a moved member              it cannot start for too long  remove it: this instance, or another, joins again
    a moved member, or a copy   no quorum answers             stay parked: a recovery may use its raft log
    a copy                      a quorum answers, or no data  fence it

A *moved member* came here with its kept volume from another instance. To take it over is to write this instance's ID
into the identity file, after which the ordinary restart starts it. Until then it is parked.
A *copy*, or clone, is data that was written on another volume (`agent.decide.shared.data_origin`).

The four rules are in the order of the rule table: fence, record, give up a move, take over.

EC2 attaches a volume to one instance at a time, so a moved member cannot also run elsewhere. The ledger's entry comes
before etcd's start, so a recovery knows every volume that may have data.
"""

from dataclasses import replace
from datetime import timedelta

from agent.decide.alerts.combinations import alert_on_lockout
from agent.decide.alerts.settings import alert_if_settings_differ
from agent.decide.lifecycle.hung_instances.rule import let_group_replace
from agent.decide.membership.restart import announce_move
from agent.decide.recovery.outage import alert_if_it_blocks_recovery, describe_outage
from agent.decide.recovery.volume_rescue import alert_on_parked_handover
from agent.decide.shared.data_origin import has_moved, is_copy, is_from_elsewhere, why_it_needs_no_quorum
from agent.decide.shared.fitness import REMOVE, why_needed
from agent.decide.shared.invalid_objects import alert_if_invalid
from agent.decide.shared.volume_ledger import own_ledger_entry
from agent.decide.situation import Situation, do, wait
from agent.decide.upgrade.installed_version import check_restart_version
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.kept_volumes import VolumeEntry, entry_of
from agent.model.decision.actions import Decision, Outcome, RecordVolume, RemoveMember, StampIdentity, UpdatePeerUrl
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Membership
from agent.model.host.disk import Identity, Stage
from agent.model.known import Unknown

RESTART_UNRECORDED_FOR = timedelta(minutes=1)
"""For this long after a failed write to the ledger, the write is not repeated before a restart in place."""


def fence_copied_or_retired(s: Situation) -> Decision | None:
    """Fence a retired volume that has come back, and a copy that no recovery can need."""
    identity = s.identity
    if identity is None or identity.stage is Stage.FENCED or s.running:
        return None
    entry = own_ledger_entry(s)
    if has_moved(s) and entry is not None and entry.retired:
        return _fence(identity, f"{entry.volume} is retired: {entry.retired}")
    # A copy never starts, but a recovery may use its raft log. So it is kept until its cluster has a quorum without it.
    if is_copy(s) and (not s.holds_data or _own_quorum(s, identity) is not None):
        where = identity.volume or f"a volume of {identity.instance}"
        return _fence(identity, f"this data may be an outdated clone: it was written on {where}")
    return None


def record_volume(s: Situation) -> Decision | None:
    """Append to the kept volume's ledger that this instance uses it. Then name the volume in the identity file."""
    identity = s.identity
    volume = s.disk.volume
    ledger = s.observed.volumes

    # Fenced or copied data never starts, so the ledger need not know it. A retired volume that came back is fenced
    # already, because `fence_copied_or_retired` comes earlier in the rule table.
    if identity is None or volume is None or identity.stage is Stage.FENCED or is_copy(s):
        return None
    if not s.holds_data and (s.terminating or has_moved(s)):
        return None  # no member starts from this identity file

    # A restart in place must not depend on S3, so it goes ahead if the ledger cannot be written or read. Any other
    # start waits, or a recovery would not know of a volume that has acknowledged writes.
    if _restarts_in_place(s) and _write_has_failed(s):
        return None
    if isinstance(ledger, Unknown):
        if s.running or _restarts_in_place(s):
            return None
        return alert_if_invalid(ledger) or wait(Blocker.UNKNOWN_FACT, f"the ledger of {volume} is {ledger}")

    # The ledger's entry comes first, and the identity file follows in a later round. So an identity file names a
    # volume only once the ledger has it.
    last = entry_of(ledger, volume)
    if last is None or not _is_current(last, s, identity):
        entry = VolumeEntry(
            volume=volume,
            number=1 if last is None else last.number + 1,
            zone=s.me.zone,
            generation=identity.generation,
            instance=s.me.instance,
            member_id=identity.member_id,
            at=s.observed.wall,
        )
        return do(RecordVolume(entry), f"this instance uses {volume} in generation {identity.generation}")
    if identity.volume is None:
        return do(StampIdentity(replace(identity, volume=volume)), f"the ledger names this instance for {volume}")

    return None


def _restarts_in_place(s: Situation) -> bool:
    """Return whether etcd is about to restart on this instance's own data."""
    return s.holds_data and not has_moved(s) and not s.running


def _write_has_failed(s: Situation) -> bool:
    """Return whether a write to the ledger has failed within `RESTART_UNRECORDED_FOR`."""
    failed_at = s.memory.attempts.last_at(RecordVolume, Outcome.REFUSED, Outcome.MAYBE)
    return failed_at is not None and s.observed.now - failed_at < RESTART_UNRECORDED_FOR


def _is_current(entry: VolumeEntry, s: Situation, identity: Identity) -> bool:
    """Return whether the ledger's entry already says that this instance uses the volume for this member."""
    # An entry that was written before the member's ID was known has None. It need not be written again.
    same_member = entry.member_id in (None, identity.member_id)
    return entry.is_in_use(identity.generation) and entry.instance == s.me.instance and same_member


def remove_stuck_moved_member(s: Situation) -> Decision | None:
    """Remove a moved member that cannot start here, and has been silent for `volume_wait`. It blocks all joins.

    Its start is prevented if the installed etcd version is refused, or if etcd refuses its new peer URL.
    """
    if s.identity is None or s.running or not has_moved(s):
        return None

    # `entry` is the member in the member list. The other voters must have a quorum without it.
    membership = _own_quorum(s, s.identity)
    entry = None if membership is None else s.own_entry(membership)
    if entry is None or entry.is_unnamed_voter or why_needed(s, entry, REMOVE):
        return None

    # After a removal, a new member has to copy the whole database. So one refusal is not enough.
    silent_for = s.observed.now - s.memory.cluster.silent_since.get(entry.id, s.observed.now)
    if entry.is_unmanaged or silent_for < s.policy.volume_wait:
        return None

    update = s.memory.attempts.last(UpdatePeerUrl)
    address_is_refused = update is not None and update.outcome is Outcome.REFUSED
    version_is_refused = check_restart_version(s) is not None
    if not (address_is_refused or version_is_refused):
        return None

    return do(
        RemoveMember(entry.id), f"{entry} moved to {s.me.instance}, and could not start within timing.volume_wait"
    )


def take_over_member(s: Situation) -> Decision | None:
    """Make a moved member this instance's own once a quorum has its new address. Until then it stays parked.

    A copy gets here only while no quorum answers, because `fence_copied_or_retired` fences it otherwise. It is never
    taken over.
    """
    identity = s.identity
    if identity is None or not s.holds_data or s.running or not is_from_elsewhere(s):
        return None

    moved = f"this member moved from {identity.instance} to {s.me.instance} with {identity.volume}"
    membership = _own_quorum(s, identity)
    if membership is None:
        # While the member is parked, this rule decides every round, and the later rule `let_group_replace` would never
        # be reached. So it is called here: the recovery may need another kept volume, and the group may launch an
        # instance for that volume only once this instance has completed its launching hook.
        return _take_over_without_quorum(s, identity, moved) or let_group_replace(s) or _stay_parked(s, moved)

    # A voter without a name is tied to its instance only by its peer URL, so it cannot move.
    entry = s.own_entry(membership)
    if entry is None or entry.is_unnamed_voter:
        return _fence(identity, f"{moved} before it had a name in the member list")

    return announce_move(s, identity, entry, moved)


def _take_over_without_quorum(s: Situation, identity: Identity, moved: str) -> Decision | None:
    """Take over a moved member that needs no quorum to start, or return None.

    Such a member could serve even if a newer generation has replaced it. So this round must have read the newest
    record: if that were of a newer generation, an earlier rule would have fenced the data.
    """
    why = why_it_needs_no_quorum(s)
    if why is None or not has_moved(s) or not isinstance(s.observed.head, GenerationRecord):
        return None
    return do(StampIdentity(replace(identity, instance=s.me.instance)), f"{moved}, and {why}")


def _stay_parked(s: Situation, moved: str) -> Decision:
    """Wait for a quorum, or alert if something shows that none will answer without an operator.

    The wait blocks all later rules, so the alerts that would explain the outage have to be raised here.
    """
    state = "this data is a clone, and never starts" if is_copy(s) else f"{moved}, and starts when a quorum answers"
    alert = alert_if_it_blocks_recovery(s) or (alert_if_settings_differ(s) if s.without_a_cluster else None)
    alert = alert or alert_on_lockout(s) or alert_on_parked_handover(s)
    return alert or wait(Blocker.VOLUME, f"{state}{describe_outage(s)}")


def _own_quorum(s: Situation, identity: Identity) -> Membership | None:
    """Return the member list if a quorum of this data's cluster answered, else None.

    If the identity file has no cluster ID yet, there is nothing to compare, and any member list is accepted.
    """
    membership = s.observed.membership
    if isinstance(membership, Unknown) or identity.cluster_id not in (None, membership.cluster_id):
        return None
    return membership


def _fence(identity: Identity, because: str) -> Decision:
    return do(StampIdentity(replace(identity, stage=Stage.FENCED)), because)
