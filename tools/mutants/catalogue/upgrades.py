"""Changes of etcd's version: forward, one minor version at a time, with a snapshot to go back to."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets

MUTANTS = (
    Mutant(
        "an-older-etcd-is-started",
        "etcd 3.4 writes to the data of etcd 3.5 before it exits.",
        "test_an_older_binary_is_not_started_on_newer_data",
        replaces("_first", "problems", "(each for each in problems if each.kind is not Reason.DOWNGRADE)"),
        sets("check_start_existing", "the_data_is_not_from_a_newer_etcd", "True"),
    ),
    Mutant(
        "an-older-etcd-joins",
        "An entry that can never start stays in the member list, and blocks other joins.",
        "test_an_older_image_joins_nothing_and_leaves_no_entry",
        replaces("_first", "problems", "(each for each in problems if each.kind is not Reason.DOWNGRADE)"),
        sets("check_add_learner", "not_all_voters_run_a_newer_etcd", "True"),
    ),
    Mutant(
        "no-way-back",
        "The first member of a newer version starts while there is no snapshot of the older version.",
        "test_the_first_of_the_newer_waits_for_a_fresh_snapshot",
        never("_upgrade_problems", "lines_of"),
    ),
    Mutant(
        "two-that-are-upgraded-wait-for-each-other",
        "Two of five instances reboot into a newer etcd together. Both stay down, each waiting for the other.",
        "test_two_of_five_that_are_upgraded_together_do_not_wait_for_each_other",
        replaces(
            "_upgrade_problems",
            "yield from old_patch(...)",
            "yield from checks.unhealthy_members(others); yield from checks.old_patch(...)",
        ),
    ),
    Mutant(
        "a-version-is-skipped",
        "etcd 3.7 starts on data of 3.5, which is an untested upgrade.",
        "test_a_member_is_upgraded_in_place_and_one_that_skips_a_version_is_not_started",
        replaces("installed_version._too_new", "lines_between(...)", "()"),
    ),
    Mutant(
        "any-version-is-an-initial-member",
        "Initial members that cannot read the source snapshot keep the others from a quorum.",
        "test_the_manifest_decides_if_an_instance_has_its_version",
        returns("next_generation.first_unmet", "None"),
        sets("check_successor", "initial_members_can_read_the_source", "True"),
    ),
    Mutant(
        "the-check-accepts-a-skipped-version",
        "No safety check rejects a record whose initial members refuse to start on so old a source.",
        "test_the_check_rejects_an_initial_member_that_skips_a_version",
        returns("next_generation.is_too_new", "False"),
    ),
    Mutant(
        "a-source-skips-a-version",
        "`recover` stops a healthy cluster for a snapshot on which no agent starts etcd.",
        "tests/decide/recovery/test_start_conditions.py",
        replaces("start_conditions.unmet", "lines_between(...)", "()"),
    ),
    Mutant(
        "a-shorter-log-stands-in-for-a-newer-rescue",
        "A rescue that needs a newer etcd gives way to a log that lacks acknowledged writes.",
        "tests/decide/recovery/test_backup_versions.py",
        always("stands_in_for", "manifest.end == ..."),
    ),
    Mutant(
        "a-backup-has-its-writers-version",
        "In a half upgraded cluster, the older instances refuse a backup that they can read.",
        "test_a_half_upgraded_fleet_recovers_with_every_instance",
        returns("version_needed", "writer"),
    ),
    Mutant(
        "the-version-check-blocks-a-termination",
        "A terminating member fails the version check, and its hook waits for an operator.",
        "tests/decide/upgrade/test_installed_version.py",
        never("check_restart_version", "terminating"),
    ),
    Mutant(
        "a-newcomer-is-checked-too-late",
        "An instance that cannot join still removes its old member and prepares its disk for a new one.",
        "tests/decide/upgrade/test_installed_version.py",
        replaces("check_join_version", "holds_data", "s.identity is None"),
    ),
    Mutant(
        "a-bad-version-forms-a-cluster",
        "A cluster forms on etcd 3.6.2, and can never replace a member.",
        "tests/decide/upgrade/test_installed_version.py",
        returns("check_initial_version", "None"),
    ),
    Mutant(
        "an-untested-etcd-converts-the-data",
        "A single voter restarts with an etcd whose files the agent may be unable to recover.",
        "tests/decide/upgrade/test_installed_version.py",
        never("_untested_upgrade", "in_use"),
    ),
    Mutant(
        "a-recovery-upgrades-to-an-untested-etcd",
        "An instance that was refused as a new member becomes an initial member, and its restore may fail.",
        "tests/decide/recovery/test_backup_versions.py",
        returns("without_untested_upgrade", "dict(candidates)"),
    ),
    Mutant(
        "a-downgrade-blocks-joins",
        "The downgrade stays enabled, so etcd refuses every new member.",
        "test_a_lost_member_is_replaced_during_a_downgrade",
        never("_start_joined", "_is_downgrading"),
        never("_start_joined", "quick_exits"),
    ),
    Mutant(
        "a-downgrade-may-end-too-early",
        "The safety check lets a downgrade end before the new entry holds the cluster's version down.",
        "tests/decide/upgrade/test_installed_version.py",
        sets("check_end_downgrade", "this_member_is_unstarted", "True"),
    ),
    Mutant(
        "a-reboot-skips-the-version-check",
        "A rebooted agent does not look for the quorum, and so starts any version of etcd.",
        "test_a_reboot_into_a_bad_version_is_checked_where_no_initial_member_is_left",
        never("fleet._restarts_in_place", "changes_version"),
    ),
)
