"""Copies of a disk or of the settings, also in another account or region."""

from tools.mutants.mutant import Mutant, never, replaces, returns, sets

MUTANTS = (
    Mutant(
        "every-location-is-ours",
        "A copy of the settings in another region fences the cluster.",
        "test_a_copy_in_another_region_leaves_an_idle_cluster_alone_and_both_alert",
        sets("record_of", "location", "None"),
        replaces("write_location", "s.observed.location is not None", "s.running"),
    ),
    Mutant(
        "the-safety-check-takes-an-unread-location-for-ours",
        "Only the rule keeps a copy of the settings in another account from replacing the cluster.",
        "tests/safety/recovery/test_next_generation.py",
        replaces("_is_at_home", "needed <= ...", "True"),
    ),
    Mutant(
        "a-foreign-disk-starts",
        "Copied disks run a second cluster in another region.",
        "tests/decide/alerts/test_location.py",
        replaces("alert_on_foreign_bucket", "s.terminating and not s.holds_data", "s.terminating or s.holds_data"),
    ),
    Mutant(
        "a-shared-bucket-alerts-for-ever",
        "The alert about a shared bucket goes on after the copy has stopped using it.",
        "tests/decide/alerts/test_location.py",
        replaces(
            "alert_on_shared_bucket", "foreign_agents(...)", "[each.report for each in s.memory.bucket.foreign_reports]"
        ),
    ),
    Mutant(
        "new-snapshots-are-no-sign-of-life",
        "A copy of the settings fences a cluster whose record names no location.",
        "test_without_a_location_new_snapshots_show_that_the_cluster_lives",
        never("Terminations.counts_as_terminated_at", "activity_elsewhere"),
    ),
    Mutant(
        "a-copy-is-a-moved-volume",
        "A second etcd starts from a cloned disk, under the ID of a running member.",
        "test_a_clone_joins_as_a_new_member_and_the_original_stays",
        returns("check_copied_disk", "None"),
        returns("_may_be_a_copy", "False"),
    ),
)
