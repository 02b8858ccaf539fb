"""Joins, promotions, fences and restarts in a running cluster."""

from tools.mutants.mutant import MANY, WALKS, Mutant, always, never, replaces, returns, sets, skips

MUTANTS = (
    Mutant(
        "a-wiped-learner-takes-its-old-id",
        "A learner returns with an empty raft log under an ID that the leader has already heard from.",
        "test_a_joiner_that_dies_at_any_step_becomes_a_voter_all_the_same",
        replaces("_join", "_remove_stale_entry(...)", "None"),
        never("join._add", "started"),
        skips("_start_joined", "_remove_entry"),
        replaces("check_start_existing", 'entry.name == ""', "True"),
    ),
    Mutant(
        "standbys-vote",
        "Standby learners are promoted. Each write waits for more disks, and no more failures are tolerated.",
        "test_four_instances_have_three_initial_members_and_a_standby_that_takes_over",
        replaces("has_enough_voters", "... >= voters_wanted(membership, fleet)", "... > 7"),
    ),
    Mutant(
        "a-voter-asks-for-a-vote",
        "While a voter is missing, the others keep asking for their own promotion and do nothing else.",
        "tests/simulation/test_scale_in_protection.py",
        replaces("promote_local_learner", "not entry.is_learner", "s.terminating"),
        returns("why_not_serving", "None"),
        returns("check_promote", "()"),
    ),
    Mutant(
        "a-running-process-is-promoted",
        "A learner that crashes on what it receives gets a vote, and the only other voter loses its quorum.",
        "test_a_learner_that_crashes_on_what_it_receives_does_not_cost_an_only_voter_its_quorum",
        returns("why_not_serving", "None"),
        returns("check_promote", "()"),
    ),
    Mutant(
        "a-learner-is-promoted-between-two-crashes",
        "A learner that answers for seconds after each start gets a vote.",
        "test_a_standby_that_serves_only_between_its_crashes_gets_no_vote",
        never("why_not_serving", "STABLE_AFTER"),
        sets("check_promote", "the_learner_has_not_just_failed", "True"),
    ),
    Mutant(
        "a-silent-voter-is-restarted",
        "A member that got its vote before it served is stopped like a learner, and the quorum may need it.",
        "tests/decide/membership/test_publication.py",
        always("restart_unpublished_learner", "is_learner"),
    ),
    Mutant(
        "a-restart-interrupts-the-transfer",
        "A learner is stopped while it receives the leader's snapshot.",
        "tests/decide/membership/test_publication.py",
        sets("check_stop_new_learner", "no_snapshot_is_under_way", "True"),
    ),
    Mutant(
        "a-hung-learner-is-promoted",
        "A learner that answers but applies nothing gets a vote.",
        "tests/decide/membership/test_learner_health.py",
        sets("check_promote", "the_learner_applies_what_is_committed", "True"),
    ),
    Mutant(
        "only-its-own-agent-promotes",
        "A standby learner whose agent is stuck blocks every replacement.",
        "test_a_terminated_voter_is_replaced_within_two_minutes",
        replaces("promote_waiting_learner", "learner.name in eligible", "not eligible"),
    ),
    Mutant(
        "fences-are-ignored",
        "A member of an old generation restarts although the bucket has a newer one.",
        WALKS,
        replaces("fence_older_generation", "... >= head.generation", "... >= 1"),
        returns("is_not_superseded", "True"),
        times=MANY,
    ),
    Mutant(
        "data-moves-under-a-running-etcd",
        "Fenced data is quarantined before its etcd has stopped.",
        "test_fencing_survives_the_death_of_the_agent_at_any_step",
        replaces("stop_fenced_etcd", "not s.running", "s.running"),
        sets("check_stop_or_quarantine", "etcd_has_stopped", "True"),
    ),
    Mutant(
        "a-late-initial-member-counts-as-removed",
        "An initial member's restored data is quarantined, because the member list lacks its name so far.",
        "tests/decide/membership/test_fencing.py",
        replaces("fence_removed_member", "s.own_entry(...)", "next(iter(membership.named(s.me.instance)), None)"),
        never("_is_unneeded_by_quorum", "is_own_voter"),
    ),
    Mutant(
        "a-voter-without-a-name-has-no-vote",
        "A late initial member reboots beside a silent voter, and the cluster loses its quorum.",
        "tests/decide/test_unnamed_voter.py",
        replaces(
            "root_replacement._next_step", "s.own_entry(...)", "next(iter(membership.named(s.me.instance)), None)"
        ),
        replaces("is_own_voter", "instance_of_member(...)", "entry.name"),
    ),
    Mutant(
        "a-removed-member-waits-for-a-leader",
        "All peers of a member were replaced while it was down, so its etcd never learns of its removal.",
        "test_a_removed_member_whose_peers_were_all_replaced_rejoins_or_terminates",
        never("fence_removed_member", "_missed_its_removal"),
    ),
    Mutant(
        "a-removed-leader-is-stopped-at-once",
        "A removed leader is stopped before the others learn that its removal is committed.",
        "tests/decide/membership/test_fencing.py",
        replaces("_missed_its_removal", "s.observed.now - since >= EXIT_GRACE", "s.observed.now >= since"),
        replaces("_had_time_to_exit", "observed.now - ... >= timedelta(seconds=30)", "observed.now >= ..."),
    ),
    Mutant(
        "data-without-an-identity-counts-as-empty",
        "The safety check lets a rule treat data without an identity file as an empty disk.",
        "tests/safety/membership/test_fencing.py",
        replaces("check_stamp_identity", "... is not Data.PRESENT", "before is None"),
    ),
    Mutant(
        "a-start-before-a-look",
        "An etcd of an old generation starts, because this round did not read the newest generation.",
        "tests/decide/membership/test_restart.py",
        replaces("wait_for_generation_read", "running", "s.running or s.identity is not None"),
    ),
    Mutant(
        "no-back-off",
        "An etcd that cannot run is started every second, for days.",
        "tests/decide/membership/test_restart.py",
        replaces("back_off", "timedelta(0)", "s.policy.restart_backoff_max / 2"),
    ),
    Mutant(
        "a-restart-waits-for-a-quorum",
        "The whole fleet reboots, and each member waits for the others before it starts.",
        "test_all_instances_rebooted_are_the_same_cluster_again",
        replaces("restart_in_place", "running", "s.running or isinstance(s.observed.membership, Unknown)"),
    ),
    Mutant(
        "a-healthy-cluster-waits",
        "Agents of a healthy cluster report that they wait, so operators overlook a real wait.",
        "tests/decide/membership/test_running_member.py",
        replaces("do_nothing", "NoAction()", "Wait(Blocker.UNKNOWN_FACT)"),
    ),
)
