"""Instances that terminate: leaving the cluster, and saving the last voter's data."""

from tools.mutants.mutant import MANY, Mutant, always, never, replaces, returns, sets

MUTANTS = (
    Mutant(
        "a-terminating-voter-costs-the-quorum",
        "A voter removes itself while another is down, and the remaining one cannot write.",
        "tests/decide/lifecycle/test_termination.py",
        replaces("_next_leave_step", "why_needed(...)", "None"),
        sets("check_remove_member", "a_quorum_of_the_remaining_voters_works", "True"),
    ),
    Mutant(
        "the-last-voter-removes-itself",
        "The only voter removes itself although the group still wants an instance.",
        "tests/decide/lifecycle/test_termination.py",
        replaces("_next_leave_step", "leave_as_only_voter(...)", "do(actions.RemoveMember(entry.id), 'leaving')"),
        sets("check_remove_member", "a_quorum_of_the_remaining_voters_works", "True"),
    ),
    Mutant(
        "a-rescue-is-not-waited-for",
        "The last voter's disk is fenced before its data is in the bucket.",
        "tests/simulation/test_scale_to_zero.py",
        always("fence_saved_disk", "_is_saved"),
        sets("_check_fence_before_termination", "all_local_data_is_in_a_snapshot", "True"),
    ),
    Mutant(
        "the-last-log-is-read-late",
        "The only voter stops seconds before AWS reclaims it, and its agent waits before it saves the raft log.",
        "tests/decide/test_polling.py",
        replaces(
            "may_be_last_voter",
            "memory.lifecycle.terminating_since is not None",
            "memory.cluster.no_quorum_since is None",
        ),
    ),
    Mutant(
        "the-hook-is-completed-without-a-fence",
        "The instance keeps running after its hook is completed. Its etcd restarts, and new writes are lost.",
        "test_a_member_never_serves_after_completing_its_hook",
        replaces(
            "fence_saved_disk",
            "return do(StampIdentity(...), ...)",
            "from agent.decide.lifecycle.termination import leaving\n"
            "return leaving.complete_terminating_hook(s, because)",
        ),
    ),
    Mutant(
        "a-copy-proves-a-loss",
        "The last voter's save fails once, and its agent waits for a proof of loss until the disk is gone.",
        "test_the_last_save_is_tried_again_while_there_is_time",
        always("RecoveryMemory.after_rule", "earlier is not None"),
    ),
    Mutant(
        "no-standby-is-waited-for",
        "A voter leaves before the standby learner is promoted, so for a while no failure is tolerated.",
        "test_a_standby_gets_the_vote_of_one_that_only_ec2_takes",
        replaces("can_promote", "deadline_is_near(...)", "s.terminating"),
    ),
    Mutant(
        "leadership-goes-to-a-terminating-voter",
        "When all instances are replaced, leadership keeps passing between terminating voters.",
        "test_the_lead_is_not_handed_to_one_that_leaves",
        replaces("best_next_leader", "Grade.LAGS", "Grade.GOES"),
    ),
    Mutant(
        "a-voter-that-is-about-to-stop-counts",
        "A voter leaves or pauses while another one is being shut down, and the cluster loses its quorum.",
        "test_no_rule_counts_on_a_voter_that_goes",
        never("standing.outlook", "endswith"),
    ),
    Mutant(
        "a-pause-is-not-checked-for-a-voter-that-stops",
        "The safety checks allow a restart while another voter is being shut down.",
        "test_no_safety_check_of_a_pause_counts_on_a_voter_that_goes",
        returns("stays_up", "True"),
    ),
    Mutant(
        "other-terminations-are-not-checked",
        "Two voters start terminating at the same moment, and one transfers leadership to the other.",
        "tests/decide/lifecycle/test_termination.py",
        replaces("transfer_leadership", "deadline_is_near(...)", "s.terminating"),
        times=MANY,
    ),
    Mutant(
        "the-lead-is-not-handed-over",
        "The leader removes itself, and writes wait a second or two for an election.",
        "test_a_reclaimed_member_leaves_in_time",
        replaces("_next_leave_step", "local_is_leader", "s.observed.local_is_leader and not s.terminating"),
    ),
    Mutant(
        "the-last-spot-voter-serves-to-the-end",
        "AWS reclaims a whole spot fleet, and the writes since the last snapshot are lost.",
        "test_of_a_fleet_that_is_taken_at_once_nothing_is_lost",
        replaces("_must_save_now", "... <= _save_takes(s)", "not s.terminating"),
    ),
    Mutant(
        "stopped-is-taken",
        "A spot instance that AWS only stops removes its member.",
        "tests/decide/lifecycle/test_termination.py",
        always("Situation.terminating", "is_termination"),
        replaces("is_reclaimed", "... == SpotAction.TERMINATE", "True"),
    ),
    Mutant(
        "two-that-are-stopped-play-ball",
        "Two voters that AWS is about to stop keep transferring leadership to each other.",
        "tests/decide/lifecycle/test_termination.py",
        replaces("transfer_leadership_before_stop", "... < LONGEST_NOTICE", "s.terminating"),
    ),
    Mutant(
        "the-lead-is-handed-to-oneself",
        "A leader that AWS is about to stop picks itself as the next leader, and writes wait for an election.",
        "test_a_spot_stop_transfers_leadership_and_keeps_the_member",
        always("transfer_leadership_before_stop", "member_id"),
        never("check_move_leader", "leads"),
    ),
    Mutant(
        "terminating-voters-leave-at-once",
        "Two of three voters leave together, so writes are on one disk while their replacements boot.",
        "test_of_several_told_at_once_the_next_waits_for_another_voter",
        replaces("_next_leave_step", "wanted - 1", "0"),
    ),
    Mutant(
        "a-voter-without-a-hook-waits",
        "Two of three are terminated without a hook. The second waits as a voter, and the quorum is lost.",
        "test_two_of_three_that_nothing_keeps_leave_a_quorum",
        always("has_time_for_replacement", "_hook_is_waiting"),
    ),
    Mutant(
        "two-count-on-each-other",
        "Two of three voters leave at once, because each expects the other to stay.",
        "tests/decide/lifecycle/test_termination.py",
        replaces("_next_leave_step", "... - count_voters_ahead(...)", "..."),
    ),
    Mutant(
        "a-refused-promotion-has-time",
        "AWS reclaims the only voter while etcd refuses to promote the standby learner, and nothing is saved.",
        "test_the_only_voter_is_saved_where_no_standby_takes_its_vote",
        never("leave_as_only_voter", "_gives_up_on_promotion"),
    ),
    Mutant(
        "the-only-voter-keeps-its-vote",
        "The only voter stops without promoting the standby learner, which forces a needless recovery.",
        "test_the_only_voter_gives_its_vote_to_a_standby",
        replaces("leave_as_only_voter", "standby_in_sync(...)", "None"),
    ),
    Mutant(
        "the-only-voter-stops-too-soon",
        "The only voter stops while it is being replaced, so clients wait until its raft log is restored.",
        "tests/decide/lifecycle/test_termination.py",
        replaces("leave_as_only_voter", "not scales_to_zero(...)", "False"),
        sets("check_stop_last_voter", "no_other_instance_is_wanted", "True"),
    ),
    Mutant(
        "only-spot-instances-save-their-log",
        "A fleet scales to zero. The last writes are never saved, and no hook is completed.",
        "test_all_instances_terminate_and_no_write_is_lost",
        never("save_last_voter_log", "scales_to_zero"),
    ),
    Mutant(
        "a-removal-is-forgotten",
        "The last voter stops before a removed member is terminated, and that member holds its hook for hours.",
        "test_a_removed_member_completes_its_hook_without_a_quorum",
        returns("fence_after_removal", "None"),
    ),
    Mutant(
        "an-unused-entry-stays",
        "An instance terminates before its etcd ever started, and its entry blocks joins for two minutes.",
        "tests/decide/lifecycle/test_termination.py",
        never("leave", "_remove_unstarted_learner"),
    ),
)
