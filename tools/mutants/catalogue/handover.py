"""Handovers: what agents do beside unmanaged members, and the steps of `adopt` and `release`."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets, skips

RULES = "tests/decide/membership/test_handover.py"
STEPS = "tests/cli/adopt/plan/test_steps.py"

ADOPTION = "test_an_adoption_ends_with_the_fleets_voters_and_no_old_process"
RELEASE = "test_a_release_finds_room_for_its_members"
TOO_WEAK = "test_no_member_leaves_while_the_side_that_stays_is_too_weak"
DEAD_OLD_MEMBER = "test_a_dead_old_member_stays_until_the_adoption_is_finished"
EXCLUSION = "test_without_the_old_members_only_an_exclusion_lets_the_fleet_recover"
RECOVERS = "test_a_cluster_that_was_taken_over_recovers_by_itself"
RIVALS = "test_of_two_operators_who_go_opposite_ways_one_wins"

ANY_MEMBER_HAS_AN_AGENT = returns("has_an_agent", "True")

AGENTS = (
    Mutant(
        "a-saved-member-need-not-stop",
        "`recover` starts a second cluster beside the member that it took the data from.",
        "tests/cli/recover/plan/test_imports.py",
        replaces("answering_unmanaged", "source.still_running", "()"),
    ),
    Mutant(
        "a-data-directory-names-no-members",
        "`recover` starts a second cluster from one member's files while the others take writes.",
        "test_the_files_of_one_member_name_the_others_that_still_run",
        returns("Sources._unmanaged_of", "()"),
    ),
    Mutant(
        "a-member-that-waits-for-its-quorum-counts-as-stopped",
        "The old members regain their quorum beside the next generation.",
        "tests/cli/recover/plan/test_imports.py",
        replaces("answering_unmanaged", "facts.unmanaged_up", "()"),
    ),
    Mutant(
        "the-adopt-tag-holds-nothing",
        "The group forms a cluster of its own beside the one that it is to adopt.",
        "test_no_agent_forms_or_joins_a_cluster_before_the_snapshot_is_stored",
        always("in_force", "has_generation"),
        returns("tag_holds", "False"),
    ),
    Mutant(
        "agents-join-before-the-snapshot",
        "The old cluster's members change before a snapshot of it is stored.",
        "test_no_agent_forms_or_joins_a_cluster_before_the_snapshot_is_stored",
        never("why_not_join", "is_adopted"),
        sets("check_agents_may_join", "the_adoption_has_stored_its_snapshot", "True"),
    ),
    Mutant(
        "agents-join-a-cluster-that-was-handed-over",
        "Each member that `--back` removes joins again.",
        "test_a_cluster_that_was_handed_back_takes_no_instance_until_it_is_adopted_again",
        returns("Handover.bars_agents", "False"),
        returns("is_being_handed_over", "False"),
    ),
    Mutant(
        "a-late-learner-stays",
        "A learner that was added during `--back` keeps the only learner slot of a cluster without agents.",
        "test_a_learner_that_is_added_after_the_handover_is_removed_again",
        never("stay_out", "bars_agents"),
    ),
    Mutant(
        "a-standby-takes-the-slot-of-a-release",
        "A standby learner joins again whenever `release` has removed it.",
        f"{RULES} {RELEASE}",
        never("why_not_join", "needs_learner_slot"),
    ),
    Mutant(
        "an-old-member-is-taken-for-a-dead-instance",
        "An agent removes an unmanaged member because EC2 says that an instance of its name is terminated.",
        DEAD_OLD_MEMBER,
        never("Situation.proof_of_termination", "is_unmanaged"),
        ANY_MEMBER_HAS_AN_AGENT,
    ),
    Mutant(
        "only-names-mark-unmanaged-members",
        "Old members that are named after their instances count as the fleet's.",
        DEAD_OLD_MEMBER,
        returns("with_unmanaged_members", "observed"),
        ANY_MEMBER_HAS_AN_AGENT,
    ),
    Mutant(
        "a-newcomer-is-a-stalled-learner",
        "An agent removes the learner whose flags the operator is still copying.",
        "test_no_agent_removes_a_newcomer_that_is_started_late",
        never("remove_stalled_learner", "is_unmanaged"),
        ANY_MEMBER_HAS_AN_AGENT,
    ),
    Mutant(
        "an-unmanaged-member-is-taken-for-the-own",
        "An agent removes an unmanaged member that has its instance's name or address.",
        RULES,
        never("_remove_entry", "is_unmanaged"),
    ),
    Mutant(
        "old-voters-count-as-the-fleets",
        "The agents stay learners, because the cluster has enough voters without them.",
        ADOPTION,
        replaces("remaining_voters", "membership.managed_voters", "membership.voters"),
    ),
    Mutant(
        "agents-make-an-eighth-voter",
        "Three old members and five instances all vote.",
        ADOPTION,
        returns("has_no_room", "False"),
        sets("check_promotion_in_handover", "there_is_room_for_a_voter", "True"),
    ),
    Mutant(
        "agents-promote-an-unmanaged-learner",
        "A terminating voter promotes a member that `release` has not finished adding.",
        RULES,
        never("may_promote", "is_unmanaged"),
        sets("check_promotion_in_handover", "the_learner_has_an_agent", "True"),
    ),
    Mutant(
        "an-open-handover-allows-a-recovery",
        "The agents begin a second cluster beside members that they cannot reach.",
        "test_new_instances_begin_no_generation_beside_a_released_cluster",
        returns("handover_blockers", "iter(())"),
        returns("no_unmanaged_member_may_serve", "True"),
    ),
    Mutant(
        "an-unread-handover-is-none",
        "An agent that cannot read the handover acts as if there were none.",
        RULES,
        never("handover_blockers", "failed_reads"),
        never("no_unmanaged_member_may_serve", "NOT_ASKED", "isinstance"),
    ),
    Mutant(
        "unmanaged-members-cannot-be-excluded",
        "The old members are gone for good, and the fleet never recovers.",
        EXCLUSION,
        always("handover_blockers", "UNMANAGED", "excluded_ids"),
    ),
    Mutant(
        "removed-members-block-a-recovery",
        "The newest snapshot lists the old members, so an adopted cluster never recovers by itself.",
        RECOVERS,
        never("_why_unaccounted", "removed_unmanaged"),
    ),
    Mutant(
        "removed-members-cannot-vote",
        "A surviving member with an old member list could still be elected by members that were removed.",
        RULES,
        skips("quorum_blockers", "removed_unmanaged"),
    ),
    Mutant(
        "a-handover-outlives-its-generation",
        "The handover of a replaced generation keeps the next one from recovering.",
        EXCLUSION,
        returns("applying_to", "last"),
    ),
    Mutant(
        "an-adopted-cluster-starts-empty",
        "An adopted generation without a snapshot is replaced by an empty one.",
        RULES,
        never("may_begin_empty", "is_adopted"),
        returns("never_served", "may_begin_empty(observed, record)"),
        returns("_no_quorum_started", "True"),
    ),
    Mutant(
        "agents-defragment-unmanaged-members",
        "The leader's agent blocks a member that another tool may be maintaining.",
        RULES,
        never("maintenance._reason_to_wait", "has_unmanaged"),
    ),
)

COMMANDS = (
    Mutant(
        "a-handover-begins-without-a-snapshot",
        "The members change, and the bucket has nothing to go back to.",
        "test_no_agent_forms_or_joins_a_cluster_before_the_snapshot_is_stored",
        never("steps._begin", "age is None", "RECENT_SNAPSHOT"),
    ),
    Mutant(
        "old-members-leave-a-weak-fleet",
        "`--finish` begins, beyond return, while the fleet lacks a voter.",
        TOO_WEAK,
        returns("why_fleet_is_not_ready", "None"),
    ),
    Mutant(
        "the-fleet-is-checked-only-once",
        "`--finish` goes on after one of the fleet's voters has failed.",
        TOO_WEAK,
        always("_take_over", "why is None"),
    ),
    Mutant(
        "one-zone-will-do",
        "A cluster in three zones is moved into one without a word.",
        "test_no_old_member_is_removed_for_a_fleet_in_one_zone",
        always("why_fleet_is_not_ready", "len(zones)"),
    ),
    Mutant(
        "the-fleet-leaves-members-without-a-quorum",
        "`--back` begins although most old members are down.",
        TOO_WEAK,
        always("why_others_are_not_ready", "quorum_of"),
    ),
    Mutant(
        "the-others-are-checked-only-once",
        "`--back` goes on after most old members have failed.",
        TOO_WEAK,
        never("steps._hand_over", "why is not None"),
    ),
    Mutant(
        "a-release-makes-room-at-any-cost",
        "A healthy voter is removed while three others are down.",
        "test_a_release_makes_no_room_at_the_cost_of_the_quorum",
        never("_remove_next", "why_needed"),
    ),
    Mutant(
        "a-release-makes-an-eighth-voter",
        "Five instances and three new members all vote.",
        RELEASE,
        always("steps._promote", "len(...) < MOST_VOTERS"),
    ),
    Mutant(
        "the-leader-is-removed-as-the-leader",
        "Clients wait for an election.",
        "test_the_leader_is_removed_last_and_not_as_the_leader",
        never("_remove_next", "member.id == cluster.leader.id"),
    ),
    Mutant(
        "the-leader-leaves-first",
        "The leadership changes while the old members still serve clients.",
        "test_the_leader_is_removed_last_and_not_as_the_leader",
        replaces("in_order", "one.id in leaders", "False"),
    ),
    Mutant(
        "the-loser-of-a-race-goes-on",
        "Two operators go in opposite directions, and the second is not told of the first.",
        RIVALS,
        returns("_why_overtaken", "None"),
    ),
    Mutant(
        "any-phase-may-follow",
        "`--back` begins after `--finish` has removed old members.",
        STEPS,
        never("_without_a_step", "NEXT_PHASES"),
    ),
    Mutant(
        "a-dead-old-member-blocks-the-end",
        "`--finish` keeps a silent old voter while it waits for an agent that cannot join beside it.",
        STEPS,
        replaces("_take_over", "member.is_learner or not cluster.works(member)", "member.is_learner"),
    ),
    Mutant(
        "a-silent-unlisted-voter-is-the-fleets",
        "The handover ends, or removes a member, although that member may be another tool's.",
        STEPS,
        returns("_await_unlisted", "None"),
    ),
    Mutant(
        "a-newcomer-takes-an-instances-address",
        "`release` adds a learner at the address of an instance of the fleet.",
        STEPS,
        returns("why_clashing", "None"),
    ),
    Mutant(
        "a-release-finishes-half-way",
        "The fleet's members leave although only one of three new members votes.",
        STEPS,
        returns("why_release_is_incomplete", "None"),
    ),
    Mutant(
        "an-unmanaged-learner-awaits-an-entry-for-ever",
        "In an idle cluster, `release` waits for a learner that has installed the leader's snapshot.",
        "test_a_release_ends_although_a_learner_lost_its_publication_in_an_idle_cluster",
        returns("unmanaged_learner_may_await_an_entry", "False"),
    ),
    Mutant(
        "the-point-of-no-return-needs-no-probe",
        "`adopt --finish` can no longer be undone, although a disk of the group hangs.",
        "test_a_hung_disk_in_an_idle_cluster_is_found_before_the_point_of_no_return",
        replaces("Step.relies_on_voters", "self.via is not None", "False"),
    ),
)

MUTANTS = AGENTS + COMMANDS
