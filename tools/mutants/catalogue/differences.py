"""A member whose data differs from the majority's."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets, skips

COMPARISON = "tests/model/etcd/test_comparison.py"
BACKUPS = "tests/decide/upkeep/test_snapshots_beside_a_difference.py"
SPREADING = "tests/decide/shared/test_differences.py"
LEAVING = "tests/decide/failures/test_differing_member.py"
FINDINGS = "tests/model/memory/test_differences.py"
HASHING = "tests/decide/test_key_hashes.py"
STATUS = "tests/summary/problems/test_differences.py"

MUTANTS = (
    Mutant(
        "one-member-proves-a-rollback",
        "A member that lacks writes marks the sound snapshots as undone, and a recovery loses those writes.",
        BACKUPS,
        replaces("undone_by", "comparison.highest_revision(...)", "status.revision"),
    ),
    Mutant(
        "a-lagging-voter-confirms-a-rollback",
        "A member that lacks writes and one that lags are a majority, and mark the sound snapshots as undone.",
        COMPARISON,
        replaces("Comparison.highest_revision", "voter.highest_at(...)", "voter.revision"),
    ),
    Mutant(
        "one-answer-proves-a-difference",
        "Under load a sound member is called different, and the operator is paged to remove it.",
        COMPARISON,
        replaces("comparison._reading", "min(...)", "second.applied_index"),
    ),
    Mutant(
        "a-member-that-catches-up-differs",
        "A member that installs raft's snapshot is called different.",
        COMPARISON,
        replaces("comparison._reading", "max(...)", "second.applied_index"),
    ),
    Mutant(
        "voters-that-disagree-are-a-majority",
        "With three revisions among three voters, status advises to remove two of them.",
        COMPARISON,
        always("Comparison.differing", "_fit(voters)"),
    ),
    Mutant(
        "silence-ends-a-difference",
        "While another voter is down, the member that differs makes backups again.",
        BACKUPS,
        never("differences_after", "agreeing"),
    ),
    Mutant(
        "a-member-that-differs-keeps-its-turn",
        "Its snapshots become the newest, and a recovery restores its data.",
        BACKUPS,
        always("snapshot_turn", "without"),
    ),
    Mutant(
        "a-member-that-differs-ships-its-log",
        "Its chunks promise a revision that no replay reaches.",
        BACKUPS,
        never("shipping.assignment", "local_differs"),
    ),
    Mutant(
        "a-differing-snapshot-stays-the-newest",
        "Until the next interval, a recovery restores the wrong data.",
        BACKUPS,
        returns("_replaces_a_differing_snapshot", "False"),
    ),
    Mutant(
        "a-snapshot-that-lacks-revisions-is-current",
        "An idle cluster keeps the snapshot of a member that lacked writes for ever.",
        BACKUPS,
        always("rollback.is_current", "revision"),
    ),
    Mutant(
        "the-snapshot-task-does-not-compare",
        "`snapshot take` on the member that differs stores its data as the newest backup.",
        "test_a_member_that_differs_stores_no_snapshot_and_marks_none",
        skips("SnapshotTasks._ask_the_majority", "refuse_if_it_differs"),
    ),
    Mutant(
        "a-member-that-differs-is-the-reference",
        "Every restore test fails a sound snapshot.",
        "test_a_member_that_differs_is_no_reference_for_a_restore_test",
        always("reference._candidates", "excluded"),
    ),
    Mutant(
        "a-restarted-member-ships-before-it-is-compared",
        "After the crash that made it differ, it ships until its agent's next look at the others.",
        "test_a_restarted_member_is_compared_in_the_first_round_in_which_it_serves",
        never("with_member_check", "is_new"),
    ),
    Mutant(
        "a-restarted-member-is-compared-before-it-has-caught-up",
        "The writes that it missed hide its difference, and it ships a chunk that no replay can reach.",
        "test_a_member_that_catches_up_after_a_crash_is_compared_before_it_ships",
        never("with_comparison", "is_new"),
    ),
    Mutant(
        "a-failed-first-read-spares-a-member-the-comparison",
        "It counts as serving on another member's list, and then ships without having been compared.",
        "test_a_restarted_member_ships_nothing_until_its_own_read_has_let_it_be_compared",
        never("with_member_check", "via"),
    ),
    Mutant(
        "the-lead-goes-to-a-member-that-differs",
        "The leader's successor copies the wrong data, which then has the majority.",
        SPREADING,
        always("Fitness.next_leader", "differing"),
        sets("check_move_leader", "the_new_leader_does_not_differ", "True"),
    ),
    Mutant(
        "a-member-that-differs-keeps-the-lead",
        "After raft has elected it, no replacement joins until an operator acts.",
        SPREADING,
        returns("move_lead_from_differing_member", "None"),
    ),
    Mutant(
        "a-learner-joins-a-leader-that-differs",
        "It copies the wrong data, which then has the majority.",
        SPREADING,
        returns("await_sound_leader", "None"),
        returns("leader_differs", "False"),
    ),
    Mutant(
        "a-joining-agent-asks-no-other",
        "With its empty memory, it copies a leader that the other agents know to differ.",
        "test_a_replacement_waits_for_another_leader",
        returns("with_findings", "observed"),
    ),
    Mutant(
        "a-learner-that-differs-is-promoted",
        "The wrong data gets a second vote.",
        SPREADING,
        never("withhold_vote", "learner.id in s.differing"),
        sets("check_promote", "the_learner_does_not_differ", "True"),
    ),
    Mutant(
        "a-new-copy-of-wrong-data-is-promoted",
        "Its agent is quicker than the voters' next comparison.",
        SPREADING,
        never("withhold_vote", "suspected"),
    ),
    Mutant(
        "the-last-sound-voter-leaves",
        "Only the wrong data is left, and its agent marks the sound snapshots as undone.",
        SPREADING,
        returns("await_sound_voter", "None"),
        sets("check_remove_member", "the_right_data_remains", "True"),
    ),
    Mutant(
        "a-copy-outvotes-the-sound-member",
        "Status advises to remove the only member with the right data.",
        FINDINGS,
        replaces("differences_after", "replace(...)", "observed.comparison"),
    ),
    Mutant(
        "a-member-leaves-on-the-word-of-any-majority",
        "Once wrong data has the majority, the last member with the right data leaves.",
        "test_the_right_member_stays_although_a_voter_has_got_the_wrong_leaders_database",
        returns("Agreement.has_same_database", "True"),
        replaces("check_remove_differing", "contradicting & voters & unchanged", "contradicting & voters"),
    ),
    Mutant(
        "the-check-takes-any-majority-for-witnesses",
        "A mistake in the rule is enough to remove the last member with the right data.",
        LEAVING,
        replaces("check_remove_differing", "contradicting & voters & unchanged", "contradicting & voters"),
    ),
    Mutant(
        "a-voter-that-got-a-database-stays-a-witness",
        "It got a wrong leader's database, and the two make the right member leave.",
        LEAVING,
        replaces("Agreement.has_same_database", "self.origins.get(...)", "origin"),
    ),
    Mutant(
        "an-origin-counts-although-it-changed-during-the-comparison",
        "Wrong data spreads between two reads, and the right member leaves.",
        LEAVING,
        replaces("Comparison.with_origins", "after.get(...)", "origin"),
    ),
    Mutant(
        "no-contradiction-is-an-agreement",
        "Load hides a wrong majority, and in the next quiet moment the right member leaves.",
        LEAVING,
        returns("Comparison.is_unanimous", "_fit(self.readings)"),
    ),
    Mutant(
        "a-member-leaves-beside-a-wrong-leader",
        "Its successor copies wrong data, which gains another vote.",
        LEAVING,
        replaces("_is_contradicted", "(comparison.contradicting(...) & same_keys) - s.differing", "same_keys"),
    ),
    Mutant(
        "equal-revisions-prove-equal-keys",
        "After a wrong value has spread, the only right member leaves, and its acknowledged write is lost.",
        "test_the_right_member_stays_although_a_wrong_value_has_spread",
        returns("Agreement.doubt_about", "None if self.outvotes(member, comparison) else Doubt.NO_AGREEMENT"),
    ),
    Mutant(
        "other-hashes-are-a-proof-too",
        "The members are hashed, and the right one leaves whatever the result.",
        "test_no_walk_with_wrong_data_removes_another_member",
        never("Agreement.doubt_about", "result.hash"),
    ),
    Mutant(
        "the-right-log-is-ranked-last",
        "After a wrong value has spread, a recovery rescues a copy of it instead of the only right member.",
        "test_a_recovery_does_not_rank_the_only_right_log_last",
        replaces("reports._differing", "finding.is_proven", "finding.doubt != 'no-agreement'"),
    ),
    Mutant(
        "a-missing-hash-is-a-proof",
        "Under Kubernetes' compaction, a member leaves on its revision alone.",
        LEAVING,
        replaces("Agreement.doubt_about", "next(...)", "None"),
    ),
    Mutant(
        "hashes-of-other-compactions-are-compared",
        "status says that the members' keys differ, which nothing shows.",
        LEAVING,
        never("Agreement.doubt_about", "compact_revision"),
    ),
    Mutant(
        "a-cached-hash-is-a-proof",
        "etcd returns the hash of its last compaction, from before a value spread, and the right member leaves.",
        "tests/etcd/test_key_hash.py",
        always("read_key_hash", "hashed.compact_revision"),
    ),
    Mutant(
        "a-large-database-is-hashed",
        "Each voter pauses for so long that the agents take it for stalled.",
        "tests/etcd/test_key_hash.py",
        never("read_key_hash", "not is_brief_to_scan(...)"),
    ),
    Mutant(
        "a-member-is-hashed-again-and-again",
        "It pauses in every round.",
        HASHING,
        always("member_to_hash", "agreement.hashes"),
    ),
    Mutant(
        "all-agents-hash-at-once",
        "Most voters pause at the same time.",
        HASHING,
        returns("_has_turn", "True"),
    ),
    Mutant(
        "the-check-takes-witnesses-with-other-keys",
        "A mistake in the rule is enough to remove the only member with the right value.",
        LEAVING,
        replaces("check_remove_differing", "witnesses & same_keys", "witnesses"),
    ),
    Mutant(
        "the-check-takes-two-missing-hashes-for-equal",
        "A mistake in the rule is enough to remove a member whose keys were never compared.",
        LEAVING,
        always("check_remove_differing", "is_hashed"),
    ),
    Mutant(
        "the-check-takes-a-leader-with-other-keys",
        "A mistake in the rule is enough to let the new member copy a wrong value.",
        LEAVING,
        replaces("check_remove_differing", "contradicting & same_keys", "contradicting"),
    ),
    Mutant(
        "a-member-leaves-although-a-learner-keeps-the-slot",
        "It cannot join again, and the next failure ends the quorum.",
        "test_it_stays_while_a_learner_that_differs_has_the_only_slot",
        returns("_would_be_admitted", "True"),
        sets("check_remove_differing", "no_learner_keeps_its_successor_out", "True"),
    ),
    Mutant(
        "the-check-ignores-the-learner-slot",
        "A mistake in the rule is enough to remove a member that cannot join again.",
        LEAVING,
        sets("check_remove_differing", "no_learner_keeps_its_successor_out", "True"),
    ),
    Mutant(
        "status-advises-an-unproven-removal",
        "An operator who follows it removes the only member with the right data.",
        STATUS,
        returns("differences._doubt", "None"),
    ),
    Mutant(
        "a-member-leaves-beside-a-terminating-witness",
        "Of the two voters that remain one ends, and the quorum is lost.",
        LEAVING,
        always("_is_contradicted", "Grade.FIT"),
    ),
    Mutant(
        "a-member-leaves-again-and-again",
        "Each time adds a copy that no agent deletes, until the disk is full.",
        LEAVING,
        never("_can_join_again", "differing_copies"),
    ),
    Mutant(
        "a-member-leaves-at-the-first-finding",
        "It leaves before the other agents know of the difference, or an operator can set a hold.",
        LEAVING,
        replaces("remove_own_differing_member", "STANDS_FOR", "timedelta(0)"),
    ),
    Mutant(
        "a-restarted-agent-drops-the-mark",
        "The data that differs may then expire.",
        LEAVING,
        replaces("mark_differing_data", "identity.differs and all_agree", "identity.differs and not differs"),
    ),
    Mutant(
        "data-that-differs-expires",
        "A kept volume deletes the only data that has what its clients were told.",
        LEAVING,
        never("quarantine_fenced_data", "differs"),
    ),
    Mutant(
        "a-recovery-rescues-the-member-that-differs",
        "Its wrong data becomes the cluster's, although another log is as long.",
        "tests/decide/recovery/test_source.py",
        replaces("best_survivors", "report.member_id in differing", "False"),
    ),
    Mutant(
        "a-recovery-avoids-a-member-that-was-only-outvoted",
        "After wrong data has spread, a recovery prefers it to the last right data.",
        "tests/decide/recovery/test_source.py",
        replaces("reports._differing", "finding.is_proven", "True"),
    ),
    Mutant(
        "a-slow-clock-makes-a-finding-the-oldest",
        "status advises to remove the member with the right data.",
        STATUS,
        replaces("with_difference", "evidence.on_own_clock(...)", "finding.since"),
    ),
)
