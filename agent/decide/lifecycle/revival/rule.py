"""The rule `revive`: the steps of a revival, one in each round.

An agent finishes its own claim before it makes the next. `agent.model.bucket.revival` says why the call then happens
at most once. The rule never waits or alerts, so a recovery and the hung grace go on beside it.
"""

from dataclasses import replace
from datetime import timedelta

from agent.decide.lifecycle.revival.candidates import boots_wanted
from agent.decide.lifecycle.revival.progress import WITHDRAW_AFTER, Progress, revival_states, revivals_of_this_outage
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import Fleet, InstanceState
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.revival import Boot, BootAnswer, Revival
from agent.model.decision.actions import BootInstance, ClaimRevival, Decision, HeartbeatHookOf, NoteRevival, Outcome
from agent.model.ids import GenerationNumber, InstanceId, Nonce
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.memory.attempts import Attempt

REPEAT_AFTER = {
    BootAnswer.REFUSED: timedelta(seconds=15),
    BootAnswer.WITHDRAWN: timedelta(seconds=15),
    BootAnswer.DENIED: timedelta(minutes=2),  # only an operator can change that
}
"""The pause before a call that has had no effect is claimed again."""

FAULTS = {
    Boot.START: "is stopped, and its group is about to delete it",
    Boot.REBOOT: "is silent, and its group lists it as unhealthy",
}


def revive(s: Situation) -> Decision | None:
    """Without a quorum, start or reboot each member's instance that its group is about to delete, once."""
    record = s.observed.head
    if not isinstance(record, GenerationRecord) or isinstance(s.observed.revivals, Unknown):
        return None

    claim = _own_open_claim(s)
    if claim is None:
        return _keep_hook_waiting(s) or _claim_next(s, record.generation)

    call = _call_for(s, claim)
    if call is not None:
        return _note(s, record.generation, _answered(claim, call))

    # The withdrawal comes first. Its write may arrive late, and must not free a claim whose call was made meanwhile.
    if claim.age_seconds >= WITHDRAW_AFTER.total_seconds():
        return _note(s, record.generation, replace(claim, answer=BootAnswer.WITHDRAWN))

    # The facts may have changed since the claim, so they are judged again.
    if boots_wanted(s).get(claim.instance) is claim.boot:
        return do(BootInstance(claim), f"no quorum answers, and {claim.instance} {FAULTS[claim.boot]}: {claim.boot} it")
    return None


def _own_open_claim(s: Situation) -> Revival | None:
    """Return this process's last claim, if the bucket has it and it still lacks its call or that call's answer.

    A claim from before a restart of this agent does not count, because its call may have been made.
    """
    last = s.memory.attempts.last(ClaimRevival)
    own = last.action.claim if last is not None and isinstance(last.action, ClaimRevival) else None
    stored = next((revival for revival in known_or(s.observed.revivals, ()) if revival == own), None)
    if stored is None:
        return None

    # A call without a reply has no answer to write, and is not repeated.
    call = _call_for(s, stored)
    return None if call is not None and call.outcome is Outcome.MAYBE else stored


def _call_for(s: Situation, claim: Revival) -> Attempt | None:
    return s.memory.attempts.last(BootInstance(claim))


def _answered(claim: Revival, call: Attempt) -> Revival:
    """Return the claim with the answer to its call, which EC2 has accepted or refused."""
    if call.trouble is None:
        return replace(claim, answer=BootAnswer.ACCEPTED, detail="")
    is_denied = call.trouble.why is UnknownReason.DENIED
    return replace(claim, answer=BootAnswer.DENIED if is_denied else BootAnswer.REFUSED, detail=call.trouble.detail)


def _note(s: Situation, generation: GenerationNumber, answered: Revival) -> Decision | None:
    because = f"the call to {answered.boot} {answered.instance} was {answered.answer}, which the other agents must know"
    return do(NoteRevival(generation, answered), because) if s.may_try(NoteRevival) else None


def _claim_next(s: Situation, generation: GenerationNumber) -> Decision | None:
    """Claim the call for the first instance that needs a boot, and has had none in this outage."""
    tried = {revival.instance for revival in revivals_of_this_outage(s.observed) if not _may_be_repeated(revival)}
    untried = [(name, boot) for name, boot in boots_wanted(s).items() if name not in tried]
    if not untried or not s.may_try(ClaimRevival):
        return None

    # The write replaces only the version that this round has read, so of several agents one succeeds.
    name, boot = untried[0]
    claim = Revival(name, boot, s.me.instance, _nonce_for(s, name))
    stored = next((revival for revival in known_or(s.observed.revivals, ()) if revival.instance == name), None)
    if stored is not None:
        claim = replace(claim, version=stored.version)
    if stored is not None and not stored.may_have_booted:
        claim = replace(claim, previous=stored.answer, detail=stored.detail)
    return do(ClaimRevival(generation, claim), f"no quorum answers, and {name} {FAULTS[boot]}: claim its {boot}")


def _may_be_repeated(revival: Revival) -> bool:
    return not revival.may_have_booted and revival.age_seconds >= REPEAT_AFTER[revival.answer].total_seconds()


def _nonce_for(s: Situation, instance: InstanceId) -> Nonce:
    """Return a new nonce, or that of a claim whose write got no reply, and that has had no call.

    That write may still arrive. With another nonce, this process would not recognise it, and no agent would call.
    """
    last = s.memory.attempts.last(ClaimRevival)
    if last is not None and last.outcome is Outcome.MAYBE and isinstance(last.action, ClaimRevival):
        unconfirmed = last.action.claim
        is_stored = any(revival.nonce == unconfirmed.nonce for revival in known_or(s.observed.revivals, ()))
        if unconfirmed.instance == instance and not is_stored and _call_for(s, unconfirmed) is None:
            return unconfirmed.nonce
    return s.observed.nonce


def _keep_hook_waiting(s: Situation) -> Decision | None:
    """Send one heartbeat for an instance that this agent has booted, if its terminating hook would end during the boot.

    A heartbeat restarts the hook's whole timeout, and so delays the recovery if the boot cures nothing. So none is sent
    for a hook whose end is unknown, or before the instance runs: a pending one may still fall back to `stopped`.
    """
    fleet = s.observed.fleet
    if not isinstance(fleet, Fleet):
        return None

    states = revival_states(s.observed, s.memory)
    own = (state for state in states if state.progress is Progress.BOOTING and state.revival.by == s.me.instance)
    boot_ends_at = {state.revival.instance: state.until + s.observed.clock_step for state in own}
    running = (instance for instance in fleet.instances if instance.state is InstanceState.RUNNING)
    for instance in running:
        if instance.id not in boot_ends_at or instance.hook is None or instance.lifecycle != "Terminating:Wait":
            continue
        action = HeartbeatHookOf(instance.id, instance.group or "")
        was_sent = s.memory.attempts.last(action, Outcome.DONE) is not None
        if instance.hook.times_out_at < boot_ends_at[instance.id] and not was_sent and s.may_try(action):
            return do(action, f"{instance.id} is booting, and its terminating hook would time out meanwhile")
    return None
