"""Members that answer, and do not work."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets

LEAVES = "test_a_terminating_voter_stays_until_the_hung_one_works_again"
VALUES = "tests/decide/failures/test_slow_disk.py"

MUTANTS = (
    Mutant(
        "an-answer-is-taken-for-health",
        "A healthy voter leaves beside one whose disk hangs, and all writes stop.",
        LEAVES,
        returns("MemberStatus.works", "True"),
        returns("applies_commits", "seen.answers(member, observed)"),
    ),
    Mutant(
        "an-idle-cluster-is-not-probed",
        "Without writes a hung voter looks healthy, and another leaves beside it.",
        LEAVES,
        returns("RemoveMember.relies_on_voters", "False"),
    ),
    Mutant(
        "a-failed-probe-is-repeated-in-every-round",
        "A waiting instance fills the raft log and the log archive of an idle cluster.",
        LEAVES,
        returns("HealthMemory.due_in", "0"),
    ),
    Mutant(
        "a-member-awaits-an-entry-for-ever",
        "In an idle cluster, a member that has installed the leader's snapshot never serves.",
        "test_a_member_that_lost_its_publication_serves_in_an_idle_cluster",
        returns("may_await_an_entry", "False"),
    ),
    Mutant(
        "a-stall-is-forgotten-with-its-instance",
        "The replacement takes the volume that hangs.",
        "test_a_hung_kept_volume_is_retired_although_no_running_agent_ended_its_instance",
        replaces("HealthMemory.after", "self.unrecovered", "set()"),
    ),
    Mutant(
        "a-volume-that-hangs-from-the-start-moves-for-ever",
        "Each replacement takes the volume on which no etcd answers.",
        "test_terminating_the_silent_instance_of_a_hung_volume_helps",
        replaces("_why_it_may_hang", "never_answered and had_time", "False"),
    ),
    Mutant(
        "an-initial-member-that-never-started-counts-as-removed",
        "Its terminating instance keeps the hook for two days, and the cluster lacks a voter.",
        "test_terminating_the_silent_instance_of_a_hung_volume_helps",
        replaces("leave", "s.own_entry(...)", "next(iter(membership.named(s.me.instance)), None)"),
    ),
    Mutant(
        "the-lead-moves-among-slow-disks",
        "Every transfer fails writes, and gains nothing.",
        VALUES,
        always("_move_lead_from_slow_disk", "FASTER_BY"),
    ),
    Mutant(
        "the-lead-moves-without-a-pause",
        "A disk that is slow only under a leader's load passes the leadership round for ever.",
        VALUES,
        never("move_lead_from_sick_disk", "TRANSFER_EVERY"),
    ),
    Mutant(
        "a-short-stall-ends-the-instance",
        "A voter that receives a snapshot is replaced.",
        VALUES,
        replaces("replace_stalled_voter", "learner_timeout(s)", "timedelta(0)"),
    ),
    Mutant(
        "a-needed-voter-is-marked-unhealthy",
        "The group terminates a disk that the quorum may need.",
        VALUES,
        never("replace_stalled_voter", "why_needed"),
        sets("check_mark_unhealthy", "the_other_voters_commit_without_it", "True"),
    ),
    Mutant(
        "a-forecast-probes",
        "The command `plan` commits raft entries, although it promises to change nothing.",
        "test_a_forecast_commits_no_probe",
        always("_Planner._with_action_reads", "to_act"),
    ),
)
