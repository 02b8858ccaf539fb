"""Safety checks for starting or rebooting another member's instance, and for keeping its hook waiting meanwhile.

A boot deletes nothing, but it can do two kinds of harm. A reboot stops a member that may serve clients, and a start
undoes a stop that an operator may have made on purpose. So a boot needs a lost quorum, an instance that its group has
given up, no sign of an operator, and a claim in the bucket, which lets it happen only once.
"""

from agent.model.aws.fleet import Fleet, Instance, InstanceState, TerminatingHook
from agent.model.bucket.generation import GenerationRecord, LeaderView
from agent.model.bucket.kept_volumes import Ledger
from agent.model.bucket.revival import Boot, BootAnswer, Revival
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.actions import BootInstance, ClaimRevival, HeartbeatHookOf, NoteRevival, Outcome
from agent.model.hold import Hold
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.handover import has_open_handover, tag_holds
from agent.safety.lifecycle.signs_of_life import has_just_served
from agent.safety.shared import seen
from agent.safety.truth import Truth, exists, failing, given

SIGN_OF_LIFE_SECONDS = 10
"""A younger report or chunk shows a running agent or member. The rule waits longer."""

LONGEST_BOOT_SECONDS = 400
LAPSES_AFTER_SECONDS = 3600

START_SHOWS_WITHIN_SECONDS = 60
"""EC2 lists a started instance with a new launch time by then."""

REBOOT_BEGINS_WITHIN_SECONDS = 300


def check_claim_revival(action: ClaimRevival, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require all that the call will need, and that the claim replaces no call that may have booted the instance."""
    claim = action.claim

    def is_free(revivals: tuple[Revival, ...]) -> bool:
        earlier = [revival for revival in revivals if revival.instance == claim.instance]
        is_first = all(_may_follow(claim, revival, observed) or _has_lapsed(revival, observed) for revival in earlier)
        return is_first and all(revival.version == claim.version for revival in earlier)

    return _check_boot(claim, observed, memory) + failing(
        no_agent_has_booted_it_in_this_outage=given(observed.revivals, is_free)
    )


def check_boot_instance(action: BootInstance, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the instance may be booted, and that this process has claimed the call and not yet made it."""
    claim = action.claim
    last_claim = memory.attempts.last(ClaimRevival)
    has_claimed = (
        last_claim is not None and isinstance(last_claim.action, ClaimRevival) and last_claim.action.claim == claim
    )
    return _check_boot(claim, observed, memory) + failing(
        the_bucket_has_this_agents_claim=given(observed.revivals, lambda revivals: claim in revivals) & has_claimed,
        the_call_has_not_been_made=claim.answer is BootAnswer.NONE and memory.attempts.last(action) is None,
    )


def check_note_revival(action: NoteRevival, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the answer is to this agent's claim, and allows another call only if its own has had no effect."""
    note = action.answered
    claim = Revival(note.instance, note.boot, observed.me.instance, note.nonce)
    may_have_had_effect = memory.attempts.last(BootInstance(claim), Outcome.DONE, Outcome.MAYBE) is not None
    return failing(
        the_bucket_has_this_agents_claim=given(observed.revivals, lambda revivals: claim in revivals),
        no_accepted_call_can_be_repeated=note.may_have_booted or not may_have_had_effect,
    )


def check_heartbeat_hook_of(action: HeartbeatHookOf, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the instance is booting, or that something delays its boot. Other heartbeats only prolong an outage.

    A heartbeat deletes nothing, and is needed most while facts are unreadable. So the last known ones count here.
    """
    revivals = known_or(observed.revivals, memory.revivals.revivals_at(observed.now))
    last = next((revival for revival in revivals if revival.instance == action.instance), None)
    if last is not None and _is_booting_late(last, observed):
        return ()

    fleet = known_or(observed.fleet, memory.ec2.known_fleet)
    instance = None if fleet is None else fleet.find(action.instance)
    excluded = {exclusion.instance for exclusion in known_or(observed.exclusions, memory.revivals.exclusions)}
    is_given_up = instance is not None and (instance.is_stopped or instance.healthy is False or instance.awaits_its_end)
    call_has_failed = last is not None and _has_failed_to_boot(last, instance)

    # On hold, an operator may boot the instance by hand, whatever has come of the agents' boot.
    tags = [] if fleet is None else [group.hold for group in fleet.groups] + [one.hold for one in fleet.instances]
    is_held = any(isinstance(hold, Hold) for hold in (known_or(observed.hold, memory.bucket.hold), *tags))
    is_suspended = fleet is not None and any(not group.replaces for group in fleet.groups)
    is_delayed = is_held or is_suspended or call_has_failed or bool(memory.revivals.failing.calls)

    # How long a boot waits for the next backup depends on the settings, which no check reads.
    is_untried = exists(observed.revivals).proven and (last is None or last.age_seconds >= LAPSES_AFTER_SECONDS)
    is_too_early = is_untried and _hook_ends_soon(action.instance, observed)
    return failing(
        no_quorum_answers=not seen.has_quorum(observed).proven,
        its_group_may_have_given_it_up=is_given_up or (instance is not None and "fleet" in observed.failed_reads()),
        it_is_not_excluded=action.instance not in excluded,
        its_boot_was_neither_made_nor_denied=is_held or last is None or call_has_failed or _proves_no_boot(last),
        something_delays_its_boot=is_delayed or is_too_early,
    )


def _proves_no_boot(revival: Revival) -> bool:
    """Return whether the claim may have had no call, or may be of an earlier outage."""
    is_unanswered = revival.answer is BootAnswer.NONE and revival.previous is not BootAnswer.DENIED
    return is_unanswered or revival.age_seconds >= LAPSES_AFTER_SECONDS


def _is_booting_late(revival: Revival, observed: Observation) -> bool:
    """Return whether an agent has just booted the instance, and its hook ends during that boot."""
    is_booting = revival.may_have_booted and revival.age_seconds < LONGEST_BOOT_SECONDS
    return is_booting and _hook_ends_soon(revival.instance, observed)


def _hook_ends_soon(name: InstanceId, observed: Observation) -> bool:
    """Return whether this round's listing shows a hook that may not last for a boot."""

    def ends_soon(hook: TerminatingHook) -> bool:
        # More than the whole timeout seems to be left only if this clock is behind AWS's.
        seconds_left = (hook.times_out_at - observed.wall).total_seconds()
        return not LONGEST_BOOT_SECONDS <= seconds_left <= hook.timeout_seconds

    return given(
        observed.fleet, lambda fleet: exists(fleet.find(name), lambda instance: exists(instance.hook, ends_soon))
    ).proven


def _has_failed_to_boot(revival: Revival, instance: Instance | None) -> bool:
    """Return whether the call was not made, or was lost or refused, so that the next one may work."""
    if revival.answer is BootAnswer.NONE:
        return revival.previous is BootAnswer.REFUSED or _is_stopped_as_before(revival, instance)
    return revival.answer in (BootAnswer.REFUSED, BootAnswer.WITHDRAWN, BootAnswer.INVALID)


def _may_follow(claim: Revival, revival: Revival, observed: Observation) -> bool:
    """Return whether the revival has had no effect. An invalid one must be too old for a boot under way."""
    if revival.answer is BootAnswer.INVALID:
        is_start = claim.boot is Boot.START
        return revival.age_seconds >= (START_SHOWS_WITHIN_SECONDS if is_start else REBOOT_BEGINS_WITHIN_SECONDS)
    if not revival.may_have_booted:
        return True
    is_unchanged = given(observed.fleet, lambda fleet: _is_stopped_as_before(revival, fleet.find(revival.instance)))
    return revival.age_seconds >= START_SHOWS_WITHIN_SECONDS and is_unchanged.proven


def _is_stopped_as_before(revival: Revival, instance: Instance | None) -> bool:
    """Return whether the call was a start, and the instance is stopped with the launch time from before that call."""
    if instance is None or instance.state is not InstanceState.STOPPED:
        return False
    return revival.boot is Boot.START and instance.launched_at == revival.launched_at


def _check_boot(claim: Revival, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require a lost quorum, a member that its group has given up, and no sign that an operator wants it as it is."""
    fleet = observed.fleet
    record = observed.head
    if (
        not isinstance(fleet, Fleet)
        or not isinstance(record, GenerationRecord)
        or memory.ec2.groups_read_at != observed.now
    ):
        return ("the newest generation, the fleet or its groups were not read in this round",)
    instance = fleet.find(claim.instance)
    if instance is None or isinstance(observed.reports, Unknown):
        return ("the instance is not listed, or the reports are unknown",)

    # 1. No quorum serves, as far as agents and backups show.
    recent = [filed.report for filed in observed.reports if filed.age_seconds < SIGN_OF_LIFE_SECONDS]
    own_views = [filed.report.sight for filed in observed.reports if filed.report.instance == observed.me.instance]
    is_leaderless = own_views == [LeaderView.LONG_LEADERLESS] and observed.leader_seen is False
    failures = failing(
        this_agent_has_long_seen_no_leader=is_leaderless and not seen.has_quorum(observed).proven,
        no_agent_reports_a_quorum=not known_or(observed.serving, ())
        and all(report.sight is not LeaderView.LEADER for report in recent),
        no_member_stores_backups=_backups_are_old(observed),
    )

    # 2. The instance is a member's, and its group is going to delete it.
    is_stopped_in_hook = instance.state is InstanceState.STOPPED and instance.lifecycle == "Terminating:Wait"
    is_silent = all(report.instance != instance.id for report in recent)
    is_unhealthy = instance.healthy is False and instance.lifecycle in ("InService", "Terminating:Wait")
    is_hung = instance.state is InstanceState.RUNNING and is_unhealthy and is_silent
    deleting_groups = {group.name for group in fleet.agent_groups if group.replaces and not group.retains}
    failures += failing(
        it_is_stopped_in_its_hook_or_hangs=is_stopped_in_hook if claim.boot is Boot.START else is_hung,
        it_has_not_just_served=claim.boot is Boot.START or not has_just_served(instance.id, observed.reports),
        its_group_is_going_to_delete_it=instance.group in deleting_groups,
        it_may_have_a_member_of_the_newest_generation=_is_named(instance.id, record, observed)
        or instance.launched_at > record.created_at,
    )

    # 3. No operator is at work. `observed.hold` is None only if this round has read that there is none.
    has_hold_tag = any(tag_holds(other.hold, observed, memory) for other in fleet.live)
    has_no_handover = not isinstance(observed.handover, Unknown) and not has_open_handover(observed, memory)
    return failures + failing(
        no_hold_is_set_now=observed.hold is None and not has_hold_tag,
        no_handover_is_open=has_no_handover,
        it_is_not_excluded=given(observed.volumes, lambda ledger: _is_not_excluded(instance.id, ledger, observed)),
    )


def _is_not_excluded(instance: InstanceId, ledger: Ledger, observed: Observation) -> Truth:
    """Return whether no exclusion names the instance, or a kept volume that it uses."""
    names = {instance, *(entry.volume for entry in ledger if entry.instance == instance)}
    return given(
        observed.exclusions, lambda exclusions: all(exclusion.instance not in names for exclusion in exclusions)
    )


def _backups_are_old(observed: Observation) -> Truth:
    """Return whether the log archive has no recent chunk, and the snapshots are known.

    The rule also judges the snapshots' ages. That needs the settings, which no check reads.
    """
    has_recent_chunk = exists(observed.log_archive, lambda archive: archive.newest.age_seconds < SIGN_OF_LIFE_SECONDS)
    return ~has_recent_chunk & exists(observed.snapshots)


def _is_named(instance: InstanceId, record: GenerationRecord, observed: Observation) -> bool:
    """Return whether the record, a report or a snapshot of this generation names the instance as a member's."""
    entries = [entry for filed in known_or(observed.reports, ()) for entry in filed.report.members]
    if isinstance(observed.manifest, Manifest) and observed.manifest.name.generation == record.generation:
        entries += observed.manifest.members
    return instance in record.founders or any(entry.name == instance for entry in entries)


def _has_lapsed(revival: Revival, observed: Observation) -> bool:
    """Return whether a snapshot was stored long after the revival, which then was of an earlier outage."""
    listed = known_or(observed.snapshots, ())
    return any(revival.age_seconds - snapshot.age_seconds >= LAPSES_AFTER_SECONDS for snapshot in listed)
