"""Says what hinders the boot of an instance whose group is about to delete its disk.

A `Delay` can end, so the disk is worth keeping until then (`hooks`). If the boot is `RuledOut`, keeping the disk would
only prolong the outage. The present facts may be unreadable, so the last known ones count. What is unknown rules
nothing out.
"""

from datetime import timedelta
from enum import Enum, StrEnum, auto

from agent.decide.lifecycle.revival.candidates import (
    a_quorum_is_reported,
    is_held,
    is_in_handover,
    is_of_another_cluster,
    is_suspended,
    may_have_a_member,
)
from agent.decide.lifecycle.revival.progress import (
    LAPSES_AFTER_SERVICE,
    Progress,
    RevivalState,
    is_not_started,
    revival_states,
)
from agent.decide.lifecycle.revival.rule import REPLACE_INVALID_AFTER
from agent.decide.lifecycle.signs_of_life import backup_ages, backup_overdue_in
from agent.decide.situation import Situation
from agent.model.aws.fleet import FleetDescription, Instance, InstanceState
from agent.model.bucket.generation import fresh_reports
from agent.model.bucket.revival import BootAnswer, Revival
from agent.model.bucket.snapshot import Manifest
from agent.model.copying import replace
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or
from agent.model.memory.failed_reads import LONGEST_GAP
from agent.model.memory.failing_calls import LASTS_AFTER

ANSWERED_WITHIN = timedelta(seconds=10)
"""Unless something fails, a claim gets its call and that call's answer within this time."""


class Delay(StrEnum):
    """What keeps an instance from its boot for now. The values are in the agent's view."""

    HOLD = "hold"
    ONLY_A_HOLD = "only-a-hold"  # the boot is ruled out, so the disk is deleted once the hold ends
    SUSPENSION = "suspension"  # an operator has suspended a process with which the group replaces instances
    FAILING_CALLS = "failing-calls"  # reads or writes that every boot needs keep failing
    REFUSED_CALL = "refused-call"  # EC2 lacks the capacity, or the call has had no effect; the agents repeat it
    LOST_START = "lost-start"  # the start has no answer, and is repeated after a minute
    INVALID_CLAIM = "invalid-claim"  # the agents replace it once a boot would be over

    @property
    def cause(self) -> str:
        """The subject of a sentence such as "a hold delays the boot"."""
        if self in (Delay.HOLD, Delay.ONLY_A_HOLD):
            return "a hold"
        return "a suspended process of the group" if self is Delay.SUSPENSION else "a failure"


class RuledOut(Enum):
    """Why no boot would come, however long the disk were kept."""

    SCALING_TO_ZERO = auto()  # this instance is terminating too, so the whole fleet may be
    HANDOVER = auto()
    OTHER_CLUSTER = auto()  # the bucket's record is not that of the fleet's cluster
    QUORUM_SERVES = auto()  # its members need the instance gone, to replace it
    NO_MEMBER = auto()
    STOPPING = auto()  # EC2 starts no such instance, and it may stay so for hours
    AGENT_RUNS = auto()  # that agent keeps its own hook waiting
    BOOTED = auto()  # each instance gets one boot
    DENIED = auto()  # the instance role lacks the right
    REJECTED = auto()  # EC2 objects to the request itself


def what_hinders(s: Situation, instance: Instance, fleet: FleetDescription) -> Delay | RuledOut | None:
    """Return the first case that applies, or None if nothing is known to be in the boot's way."""
    state = _recent_state(s, instance)
    ruled_out = _by_the_cluster(s) or _by_the_instance(s, instance) or _by_its_last_boot(state)

    # A hold keeps the disk in any case. Its operator is at work, and may be about to boot the instance by hand.
    if is_held(s, fleet):
        return Delay.HOLD if ruled_out is None else Delay.ONLY_A_HOLD
    if ruled_out is not None:
        return ruled_out

    if is_suspended(fleet):
        return Delay.SUSPENSION
    if s.memory.revivals.failing.lasts:
        return Delay.FAILING_CALLS
    if state is None:
        return Delay.INVALID_CLAIM if _has_invalid_claim(s, instance) else None

    # The agents repeat a refused call within seconds. If they no longer do, something else has come in the way.
    age = s.observed.now - state.since
    if state.progress is Progress.REFUSED:
        return Delay.REFUSED_CALL if age < LONGEST_GAP else None

    # The claim has no answer. A short hook would not last until a lost start is repeated.
    return Delay.LOST_START if age >= ANSWERED_WITHIN and is_not_started(state.revival, instance) else None


def last_known_states(s: Situation) -> dict[InstanceId, RevivalState]:
    as_last_read = replace(s.observed, revivals=_last_known_revivals(s), reports=known_or(s.observed.reports, ()))
    return {state.revival.instance: state for state in revival_states(as_last_read, s.memory)}


def _last_known_revivals(s: Situation) -> tuple[Revival, ...]:
    return known_or(s.observed.revivals, s.memory.revivals.revivals_at(s.observed.now))


def _recent_state(s: Situation, instance: Instance) -> RevivalState | None:
    # An old revival may be of an earlier outage. The snapshots that would show that may be unreadable.
    state = last_known_states(s).get(instance.id)
    return state if state is not None and s.observed.now - state.since < LAPSES_AFTER_SERVICE else None


def _has_invalid_claim(s: Situation, instance: Instance) -> bool:
    """Return whether an invalid object delays the claim. If it outlasts that delay, something else is in the way."""
    longest_delay = max(REPLACE_INVALID_AFTER.values()) + LONGEST_GAP
    return any(
        revival == Revival.invalid(instance.id) and revival.age_seconds < longest_delay.total_seconds()
        for revival in _last_known_revivals(s)
    )


# ---- What rules a boot out


def _by_the_cluster(s: Situation) -> RuledOut | None:
    if s.terminating:
        return RuledOut.SCALING_TO_ZERO
    if is_in_handover(s):
        return RuledOut.HANDOVER
    if s.record is not None and is_of_another_cluster(s, s.record):
        return RuledOut.OTHER_CLUSTER
    if a_quorum_is_reported(s) or _members_store_backups(s):
        return RuledOut.QUORUM_SERVES
    return None


def _members_store_backups(s: Situation) -> bool:
    """Return whether a backup has arrived since this agent lost the quorum, and the next one is not overdue."""
    # Without the log archive's end, a snapshot would pass for the last backup, and count for many minutes.
    if isinstance(s.observed.log_archive, Unknown) or not backup_overdue_in(s):
        return False
    outage = s.observed.now - (s.memory.cluster.no_quorum_since or s.observed.now)
    return any(age < outage.total_seconds() for age in backup_ages(s))


def _by_the_instance(s: Situation, instance: Instance) -> RuledOut | None:
    # While EC2 keeps failing, the instance may have stopped since its last listing.
    failed = s.memory.failed_reads.ec2
    is_outdated = failed is not None and failed.last_at - failed.first_at >= LASTS_AFTER
    if instance.state is InstanceState.STOPPING and not is_outdated:
        return RuledOut.STOPPING

    reporting = {report.instance for report in fresh_reports(known_or(s.observed.reports, ()), s.policy.report_max_age)}
    if instance.id in reporting and not instance.is_stopped:
        return RuledOut.AGENT_RUNS

    # If this agent's report is missing, so may be that of a surviving member whose list names the instance.
    has_every_list = s.me.instance in reporting and isinstance(s.observed.manifest, Manifest)
    if has_every_list and s.record is not None and not may_have_a_member(s, s.record, instance):
        return RuledOut.NO_MEMBER
    return None


def _by_its_last_boot(state: RevivalState | None) -> RuledOut | None:
    if state is None:
        return None
    if state.progress is Progress.REFUSED:
        return RuledOut.REJECTED if state.revival.is_lasting else None
    if state.revival.answer is BootAnswer.ACCEPTED:
        return RuledOut.BOOTED

    # A claim without an answer may have had no call: a failure can keep its agent from that, and from withdrawing it.
    return RuledOut.DENIED if BootAnswer.DENIED in (state.revival.answer, state.revival.previous) else None
