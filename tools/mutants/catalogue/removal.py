"""Which members are removed, and on what evidence."""

from tools.mutants.mutant import MANY, WALKS, Mutant, always, never, replaces, returns, sets

MUTANTS = (
    Mutant(
        "removal-without-a-quorum",
        "A removal is requested although too few of the remaining voters answer. etcd would refuse it.",
        "tests/decide/membership/test_removal.py",
        never("remove_terminated_member", "why_needed"),
        sets("check_remove_member", "a_quorum_of_the_remaining_voters_works", "True"),
    ),
    Mutant(
        "unlisted-is-gone",
        "One partial EC2 listing removes a voter that is only unreachable.",
        "test_the_stopped_the_unreachable_and_the_unlisted_stay_members",
        always("Situation.proof_that_instance_ended", "ended_by_group"),
        always("has_ended", "ended_by_group"),
    ),
    Mutant(
        "stopped-is-gone",
        "An instance that was stopped over the weekend is no longer a member when it starts.",
        "test_the_stopped_the_unreachable_and_the_unlisted_stay_members",
        replaces(
            "Situation.proof_that_instance_ended",
            "... in SHUTTING_DOWN_OR_TERMINATED",
            "... is not InstanceState.RUNNING",
        ),
        replaces(
            "has_ended",
            "... in (InstanceState.SHUTTING_DOWN, InstanceState.TERMINATED)",
            "... is not InstanceState.RUNNING",
        ),
        times=MANY,
    ),
    Mutant(
        "removed-by-name-only",
        "A voter that answers is removed, because it runs on another instance than it is named after.",
        "tests/decide/membership/test_removal.py",
        never("Situation.proof_that_instance_ended", "answers"),
        replaces("has_ended", "not silent or observed.me.instance not in states", "observed.me.instance not in states"),
    ),
    Mutant(
        "ec2-of-another-account-is-believed",
        "With credentials of another account, every silent voter is removed after an hour.",
        "test_an_ec2_that_does_not_know_ourselves_proves_nothing_of_others",
        never("Situation.proof_that_instance_ended", "find(self.me.instance)"),
        never("has_ended", "observed.me.instance"),
    ),
    Mutant(
        "not-found-is-gone-at-once",
        "EC2 does not know a new instance yet, and its member is removed.",
        "test_an_instance_that_ec2_forgot_too_soon_is_not_proven_gone",
        always("Situation.proof_that_instance_ended", "UNKNOWN_FOR"),
        always("Situation.proof_that_instance_ended", "is_old"),
        replaces("has_ended", "name in long_unknown(...) and ...", "name in observed.fleet.unheard_of"),
    ),
    Mutant(
        "silence-of-ec2-counts",
        "Two partial answers from EC2, minutes apart, remove a stopped voter.",
        "test_time_without_an_answer_from_ec2_does_not_count",
        replaces("Ec2Memory._after_listing", "unbroken or ...", "name"),
        always("_unknown_for_five_minutes", "answered"),
    ),
    Mutant(
        "durations-by-the-wall-clock",
        "Setting the clock forward removes a stopped voter.",
        "test_a_step_of_the_clock_does_not_count",
        replaces("local_facts", "clock.now", "clients.clock.wall"),
    ),
    Mutant(
        "a-clock-is-never-set-back",
        "After its clock is set back by an hour, an agent does not ask EC2 for that hour. Dead members stay.",
        "test_the_dead_are_removed_while_a_clock_is_set_back_an_hour",
        replaces("local_facts", "clock.now", "clients.clock.wall"),
    ),
    Mutant(
        "failed-safety-checks-are-ignored",
        "The loop carries out what a safety check rejected, here the mistake of stopped-is-gone.",
        "test_the_stopped_the_unreachable_and_the_unlisted_stay_members",
        replaces(
            "Situation.proof_that_instance_ended",
            "... in SHUTTING_DOWN_OR_TERMINATED",
            "... is not InstanceState.RUNNING",
        ),
        replaces("planning._checked_round", "rejected(...)", "decided"),
        times=MANY,
    ),
    Mutant(
        "all-the-silent-are-removed",
        "One decision removes the dead member and all others that did not answer in this round.",
        WALKS,
        replaces(
            "_effect",
            "return _remove(...)",
            "for each in observed.membership.members:\n"
            "    if each.id == action.member or not observed.answers.answered(each.id):\n"
            "        etcd.remove(observed.membership.via, each.id)",
        ),
        times=MANY,
    ),
    Mutant(
        "only-the-leaders-agent-removes",
        "A dead member stays for as long as the leader's agent is stuck.",
        "test_a_terminated_voter_is_replaced_within_two_minutes",
        never("is_responsible_for", "_stands_in"),
    ),
    Mutant(
        "learners-have-no-time",
        "A learner is removed as stalled while it boots or receives the database.",
        "test_a_joiner_that_is_slow_to_start_keeps_its_entry",
        replaces("learner_timeout", "join_timeout + ...", "..."),
    ),
    Mutant(
        "an-unpolled-standby-is-stalled",
        "Time counts against a standby learner although this agent has not polled it.",
        "tests/model/memory/test_update.py",
        replaces("cluster._progress", "if status is None: ...", "if status is None: return before or Progress(0, now)"),
    ),
    Mutant(
        "a-pause-is-a-silence",
        "An agent whose machine was paused for minutes removes a healthy standby learner at the first lost reply.",
        "test_a_suspended_agent_does_not_take_a_standby_learner_for_stalled",
        replaces("_no_progress", "... + unseen", "..."),
    ),
    Mutant(
        "a-failed-handshake-is-a-silence",
        "An agent whose certificate has expired removes a healthy standby learner again and again.",
        "test_an_agent_with_an_expired_certificate_removes_no_standby",
        replaces("_no_answer", "status.why is UnknownReason.OURS", "False"),
    ),
    Mutant(
        "a-hung-etcd-delays-its-termination",
        "A removed member's etcd outlasts SIGKILL, and its agent keeps the terminating hook alive for days.",
        "test_a_stalled_voter_is_replaced",
        replaces("_let_termination_go_on", "hook_is_due(s)", "False"),
    ),
    Mutant(
        "a-hung-volume-moves-on",
        "The volume of a removed member whose etcd outlasts SIGKILL goes to the replacement, which hangs on it.",
        "test_a_hung_volume_does_not_go_to_the_instance_that_replaces_its_own",
        never("_let_termination_go_on", "retire_own_volume"),
    ),
    Mutant(
        "stalled-learners-stay",
        "etcd allows one learner at a time, so a stalled one blocks all joins for ever.",
        "test_a_learner_that_never_starts_blocks_no_longer_than_its_time",
        returns("remove_stalled_learner", "None"),
    ),
    Mutant(
        "a-stalled-learner-takes-its-slot-back",
        "The instance of a removed learner joins again at once, and keeps a healthy replacement out.",
        "test_a_standby_with_an_expired_certificate_makes_way_for_a_replacement",
        returns("_lets_others_go_first", "False"),
    ),
)
