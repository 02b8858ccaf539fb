"""The proof that a generation is lost, clause by clause."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets, skips

MUTANTS = (
    Mutant(
        "data-without-identity-is-lost",
        "Members whose identity files were deleted report no data, so a second cluster begins beside their quorum.",
        "test_members_without_identity_files_are_not_taken_for_lost",
        returns("_may_be_of", "s.identity is not None and s.identity.generation == record.generation"),
    ),
    Mutant(
        "initial-members-read-no-newest-manifest",
        "Initial members whose data was deleted wait for ever for the manifest of the newest snapshot.",
        "test_initial_members_whose_data_is_deleted_recover",
        replaces(
            "with_snapshots", "best_snapshot(...)", "None if known_or(observed.claim, None) else best_snapshot(...)"
        ),
    ),
    Mutant(
        "recovery-without-proof",
        "Two of three voters reboot, and the third starts a recovery instead of waiting for them.",
        "test_a_quorum_that_may_come_back_is_waited_for",
        replaces(
            "next_generation.recover",
            "if isinstance(verdict, NotProven): ...",
            "if isinstance(verdict, NotProven):\n"
            "    if isinstance(s.observed.reports, Unknown): return None\n"
            "    here = (each.report for each in s.observed.reports if each.age_seconds <= 20)\n"
            "    verdict = Lost(tuple(each for each in here if each.position), {})",
        ),
        replaces(
            "check_loss",
            "if not isinstance(observed.fleet, Fleet) or ... or ...: ...",
            "return () if isinstance(observed.fleet, Fleet) else ('the fleet is unknown',)",
        ),
    ),
    Mutant(
        "an-exclusion-lasts-for-good",
        "An excluded instance came back. At the next loss, recovery does not wait for its disk.",
        "test_an_excluded_member_that_returns_counts_again",
        always("excluded_ids", "known_to"),
        always("safety.recovery.loss._excluded", "known_to"),
    ),
    Mutant(
        "a-rollback-revives-an-exclusion",
        "After a rollback of the disks, a member that serves again counts as excluded.",
        "tests/decide/recovery/test_source_after_rollback.py",
        replaces("excluded_ids", "max_age", "inf"),
    ),
    Mutant(
        "the-safety-check-takes-a-revived-exclusion",
        "Only the rule knows that a rollback ends an exclusion. The safety check does not.",
        "tests/decide/recovery/test_source_after_rollback.py",
        never("safety.recovery.loss._excluded", "undone"),
    ),
    Mutant(
        "the-silent-are-not-waited-for",
        "Recovery does not wait for a silent instance, whose data would have made a quorum.",
        "test_a_quorum_that_may_come_back_is_waited_for",
        never("report_blockers", "instance.id not in facts.fresh"),
        replaces("_why_instance_unaccounted", "if report is None: ...", "if report is None: return None"),
        sets("check_loss", "every_live_instance_has_reported", "True"),
        sets("check_loss", "every_member_is_accounted_for", "True"),
    ),
    Mutant(
        "the-stopped-are-not-waited-for",
        "Recovery does not wait for a stopped instance, which returns with its disk and completes a quorum.",
        "test_a_quorum_that_may_come_back_is_waited_for",
        returns("Fleet.may_hold_data", "instance.state is InstanceState.RUNNING and not instance.in_warm_pool"),
        replaces(
            "_why_instance_unaccounted",
            "instance = find(...)",
            "instance = facts.fleet.find(...)\nif instance is not None and instance.state == 'stopped': return None",
        ),
        replaces("check_loss", "... is InstanceState.TERMINATED", "... is not InstanceState.RUNNING"),
    ),
    Mutant(
        "the-unlisted-are-not-waited-for",
        "An instance that a partial listing lacks counts as terminated.",
        "test_a_quorum_that_may_come_back_is_waited_for",
        always("Terminations.evidence", "ended_by_group"),
        replaces(
            "check_loss",
            "name in gone or name in reports",
            "name in gone or name in reports or name not in alive",
        ),
    ),
    Mutant(
        "a-listing-is-complete",
        "One listing lacks a stopped member, and an older snapshot replaces its writes.",
        "test_a_recovery_waits_for_an_instance_that_drops_out_of_the_listing",
        returns("ids_to_look_up", "set()"),
        replaces("missing_from_listing", "seen_earlier | ...", "..."),
    ),
    Mutant(
        "a-missing-instance-is-not-passed-on",
        "Reports omit an awaited instance, so an agent that starts later restores an older snapshot.",
        "test_an_agent_that_never_saw_that_instance_learns_of_it_from_reports",
        sets("_report_on_generation", "awaited", "()"),
    ),
    Mutant(
        "shutting-down-is-terminated",
        "An instance that is shutting down counts as terminated, although it still serves with a silent peer.",
        "test_a_shutting_down_instance_delays_a_recovery",
        replaces("Terminations.evidence", "... is InstanceState.TERMINATED", "not instance.live"),
        returns("Fleet.may_hold_data", "instance.live and not instance.in_warm_pool"),
        replaces("current_reports", "... is InstanceState.TERMINATED", "not instance.live"),
        replaces("check_loss", "... is InstanceState.TERMINATED", "not instance.live"),
    ),
    Mutant(
        "reports-never-age",
        "A report from before an instance joined is taken for its current state.",
        "test_what_an_instance_reported_before_it_had_data_says_nothing_of_the_data_that_it_has",
        replaces("ProofFacts.fresh", "report_max_age", "self.policy.report_max_age * 10**6"),
        returns("RECENT_SECONDS", "1e9"),
    ),
    Mutant(
        "a-quorum-of-disks-is-no-quorum",
        "A cluster counts as lost although a majority has its data and is only partitioned.",
        "test_a_quorum_that_may_come_back_is_waited_for",
        returns("quorum_blockers", "iter(())"),
        sets("check_loss", "no_member_list_still_has_a_quorum", "True"),
    ),
    Mutant(
        "open-slots-are-not-waited-for",
        "A slow initial member starts, and completes the quorum that was declared lost.",
        "test_initial_members_that_have_not_started_yet_are_waited_for",
        never("_why_instance_unaccounted", "InitialSlot.OPEN"),
        sets("check_loss", "no_initial_member_may_still_start", "True"),
    ),
    Mutant(
        "an-initial-member-denies-its-slot",
        "An initial member that has its claim but has not started yet reports that it never will.",
        "test_initial_members_that_have_not_started_yet_are_waited_for",
        never("_initial_slot", "Data.EMPTY"),
    ),
    Mutant(
        "what-is-damaged-is-nothing",
        "Recovery ignores damaged data that an operator could repair and that would complete a quorum.",
        "test_damaged_data_of_a_quorum_may_be_repaired_and_is_waited_for",
        replaces("ProofFacts.with_data", "... is not ReportedData.NONE", "... is ReportedData.INTACT"),
        replaces("reports_with_data", "... is not ReportedData.NONE", "... is generation.ReportedData.INTACT"),
    ),
    Mutant(
        "reports-from-before-an-end-count",
        "A leader that was just terminated changed the others' member lists after they reported.",
        "test_reports_from_before_a_termination_prove_nothing",
        skips("report_blockers", "_outdated_reports"),
    ),
    Mutant(
        "the-list-after-a-restart-is-forgotten",
        "An etcd that is killed after its report returns to an older member list, in which it has a quorum.",
        "test_a_member_that_is_killed_after_its_report_may_restart_with_its_old_list",
        replaces(
            "member_lists_of", "if report.restart_members: ...", "if not report.members: yield report.restart_members"
        ),
    ),
    Mutant(
        "changes-that-are-not-applied-yet-are-overlooked",
        "A reported member list counts although committed changes to it are not applied yet.",
        "test_a_committed_but_unapplied_change_blocks_the_proof",
        never("_why_electable", "pending_changes"),
    ),
    Mutant(
        "no-warm-pool-holds-data",
        "A member went back to the warm pool with its disk, and returns after the next generation has begun.",
        "test_a_member_that_no_report_names_may_return_from_the_warm_pool",
        never("Fleet.may_hold_data", "returned"),
    ),
    Mutant(
        "what-cannot-be-told-is-leaderless",
        "The local etcd cannot be read because a certificate expired, which is reported as a lost leader.",
        "tests/decide/recovery/test_reports.py",
        never("reports._leader_view", "holds_data", "running"),
        replaces("reports._leader_view", "LeaderView.UNKNOWN", "LeaderView.LONG_LEADERLESS"),
    ),
    Mutant(
        "the-grace-is-over-at-once",
        "An election of two seconds is reported as a lost quorum.",
        "tests/decide/recovery/test_reports.py",
        always("reports._leader_view", "leaderless_grace"),
    ),
    Mutant(
        "every-report-answers-the-roll-call",
        "A report from before an election counts for a loss, and a serving member is replaced.",
        "tests/properties/test_roll_call.py",
        returns("_all_answered_the_roll_call", "True"),
    ),
    Mutant(
        "the-safety-check-asks-for-no-roll-call",
        "Only the rule knows that reports within the grace period need a roll call. The safety check does not.",
        "tests/decide/recovery/test_roll_call.py",
        always("_had_no_leader_at_one_moment", "answers == {called}"),
    ),
    Mutant(
        "an-excluded-instance-need-not-answer-the-roll-call",
        "Last week's reports of two excluded members end the grace period, in which they could report their leader.",
        "tests/decide/recovery/test_roll_call.py",
        replaces("_all_answered_the_roll_call", "called_instances(...)", "()"),
    ),
    Mutant(
        "a-roll-call-is-answered-with-an-earlier-state",
        "An agent answers with what it saw of its etcd before it read the others' reports.",
        "tests/decide/recovery/test_roll_call.py",
        never("_answered_roll_call", "call.since"),
    ),
    Mutant(
        "a-wiped-disk-needs-no-grace",
        "A listing lags and lacks the only voter, which joined just before the others lost their disks.",
        "tests/properties/test_roll_call.py",
        returns("_has_lost_data_on_a_live_instance", "False"),
    ),
    Mutant(
        "no-roll-call",
        "Every new agent waits for the grace period, although all members were terminated long ago.",
        "test_new_agents_do_not_wait_for_members_that_were_terminated_long_ago",
        returns("_answered_roll_call", "''"),
    ),
    Mutant(
        "a-lost-answer-is-a-lost-quorum",
        "One election or one late reply makes all agents write reports to the bucket.",
        "tests/decide/recovery/test_reports.py",
        replaces("file_report", "without_a_cluster", "isinstance(s.observed.membership, Unknown)"),
    ),
    Mutant(
        "a-learners-word-counts",
        "A running standby learner names its last leader for ever, so a lost cluster is never recovered.",
        "test_a_standby_that_runs_does_not_stand_in_the_way_and_its_log_counts",
        never("MemberStatus.sees_a_leader", "is_learner"),
    ),
    Mutant(
        "no-round-has-every-fact",
        "No round reads both the reports and the fleet, so a loss is never proven.",
        "tests/model/memory/test_update.py",
        returns("PollingMemory._with_unused_fleet_due", "self"),
    ),
    Mutant(
        "refused-members-count",
        "A voter that etcd refused raises the quorum, so two of three disks count as a lost cluster.",
        "tests/etcd/files/test_wal.py",
        always("Log.valid_changes", "_is_valid"),
    ),
    Mutant(
        "a-loss-without-evidence",
        "The record of a recovery does not say why the old cluster counted as lost.",
        "test_the_record_of_a_recovery_tells_what_its_proof_used",
        replaces("next_generation._create", "lost.evidence", "{}"),
    ),
    Mutant(
        "an-outage-without-a-reason",
        "No quorum answers, and the operator is not told which instances the recovery waits for.",
        "test_a_list_that_is_long_out_of_date_is_waited_for_until_an_operator_speaks",
        replaces("wait_for_quorum", "describe_outage(...)", "''"),
    ),
)
