"""Hung instances in a group that launches first, and the call by which a launching instance has itself replaced."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets

VALUES = "tests/decide/lifecycle/test_hung_instances.py"
SILENT = "tests/decide/lifecycle/test_silent_termination.py"

MUTANTS = (
    Mutant(
        "the-default-grace-ends-disks-that-are-not-kept",
        "The group destroys a majority of the disks, and no operator has allowed that.",
        VALUES,
        always("without_quorum._grace", "keeps_volumes"),
        replaces("_check_without_a_quorum", "KEPT_VOLUME_GRACE if all_are_kept else ...", "KEPT_VOLUME_GRACE"),
    ),
    Mutant(
        "instances-that-serve-elsewhere-count-as-hung",
        "The group terminates the members that still have a quorum.",
        VALUES,
        never("end_deadlock_without_quorum", "a_quorum_serves_elsewhere"),
    ),
    Mutant(
        "one-hung-voter-keeps-its-replacement-out",
        "Beside a quorum the deadlock never ends, and the cluster tolerates no further failure.",
        VALUES,
        never("let_group_replace", "Membership"),
    ),
    Mutant(
        "hung-instances-get-no-grace",
        "Instances that would have woken up are terminated with the only copies of acknowledged writes.",
        VALUES,
        never("_end_hung_instances", "grace_still_runs"),
        sets("_check_without_a_quorum", "the_grace_has_passed", "True"),
    ),
    Mutant(
        "members-count-as-hung-between-two-backups",
        "The group terminates members that are cut off from the replacement, and still accept writes.",
        VALUES,
        returns("backup_overdue_in", "timedelta(0)"),
        returns("_missed_a_snapshot", "True"),
    ),
    Mutant(
        "an-archive-that-stopped-earlier-counts-as-a-hang",
        "The group terminates members that still accept writes, and whose snapshots arrive on time.",
        VALUES,
        returns("_has_stopped", "False"),
        returns("_archive_kept_up", "True"),
    ),
    Mutant(
        "a-launch-ends-an-unhealthy-survivor",
        "The group terminates the instance with the last raft log.",
        VALUES,
        returns("_dangers_in_listing", "iter(())"),
        sets("check_let_group_replace", "every_survivor_is_listed_as_healthy", "True"),
    ),
    Mutant(
        "a-launch-trusts-a-hook-that-may-not-exist",
        "The group terminates a member that woke up, before its writes are on another disk.",
        VALUES,
        returns("may_have_a_hook", "True"),
        returns("_with_a_hook", "{each.id for each in fleet.live}"),
    ),
    Mutant(
        "a-launch-lets-a-refresh-go-on",
        "The refresh takes the surviving member next.",
        VALUES,
        returns("_dangers_in_settings", "iter(())"),
        sets("check_let_group_replace", "no_refresh_can_take_a_survivor", "True"),
    ),
    Mutant(
        "hung-instances-end-without-a-source",
        "The last disks are destroyed, and there is nothing to recover from.",
        VALUES,
        returns("_secure_source", "_SourceIsSafe()"),
        returns("_check_snapshot", "()"),
    ),
    Mutant(
        "a-silent-voter-ends-although-the-others-are-no-quorum",
        "The group destroys a disk that the quorum needs.",
        VALUES,
        never("end_deadlock_with_quorum", "why_needed"),
        returns("check_quorum_remains", "()"),
    ),
    Mutant(
        "a-peer-ends-a-member-that-the-quorum-needs",
        "A disk is destroyed while the other voters are stalled or about to end.",
        SILENT,
        returns("silent_termination._others_are_a_quorum", "True"),
        returns("_a_quorum_stays", "True"),
    ),
    Mutant(
        "a-peer-ends-a-member-without-a-probe",
        "In an idle cluster a voter whose disk hangs counts for the quorum.",
        SILENT,
        returns("CompleteHookOf.relies_on_voters", "False"),
    ),
    Mutant(
        "a-peer-overrides-an-agent-that-answers",
        "An instance ends while its own agent restarts etcd, or saves its data.",
        SILENT,
        always("_stays_silent", "agent_is_silent"),
        sets("check_complete_hook_of", "its_agent_is_silent", "True"),
    ),
    Mutant(
        "a-peer-ends-an-instance-that-is-to-be-retained",
        "A group's policy to retain instances is defeated.",
        SILENT,
        always("complete_hook_of_silent_member", "not _may_be_retained(...)"),
        sets("check_complete_hook_of", "its_group_retains_no_instance", "True"),
    ),
    Mutant(
        "a-peer-completes-hooks-by-default",
        "A disk is destroyed minutes earlier, and no operator has allowed that.",
        SILENT,
        never("silent_in_their_hooks", "not policy.replace_unhealthy"),
    ),
    Mutant(
        "a-peer-ends-an-instance-with-a-hold-tag",
        "A disk is destroyed that an operator is examining.",
        SILENT,
        never("silent_termination._may_act", "has_hold_tag"),
        sets("check_complete_hook_of", "no_instance_has_a_hold_tag", "True"),
    ),
    Mutant(
        "a-launching-instance-marks-itself-unhealthy",
        "Auto Scaling ignores the call, and the outage lasts until the launching hook times out.",
        "test_a_launching_instance_in_the_way_of_a_volume_abandons_its_launch",
        always("have_instance_replaced", "LAUNCHING"),
    ),
)
