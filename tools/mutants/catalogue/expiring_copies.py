"""The expiry of copies in a kept volume's quarantine."""

from tools.mutants.mutant import Mutant, returns, sets, skips

VALUES = "tests/decide/volumes/test_copy_expiry.py"

MUTANTS = (
    Mutant(
        "a-copy-expires-although-its-log-is-longer",
        "The only copy of writes that a recovery left out is deleted.",
        "test_a_copy_with_entries_that_the_recovery_left_out_stays",
        returns("copy_expiry._contains", "manifest.name.generation == copy.generation"),
        returns("_has_whole_log", "True"),
    ),
    Mutant(
        "a-copy-expires-before-the-new-generation-has-a-snapshot",
        "Data is deleted while the serving generation has no backup.",
        "test_nothing_expires_before_the_newest_generation_has_a_snapshot",
        returns("_serves_with_a_backup", "True"),
        sets("check_expire_copies", "the_newest_generation_has_a_sound_snapshot", "True"),
    ),
    Mutant(
        "a-copy-expires-outside-the-history",
        "A later recovery went further back, and the copy with the writes that it undid is deleted.",
        VALUES,
        returns("_recoveries_up_to", "list(ancestry)"),
    ),
    Mutant(
        "a-copy-expires-after-a-rollback",
        "The snapshot has the same term and index as the copy, but the other history's writes.",
        VALUES,
        skips("_saved_in", "undone"),
    ),
    Mutant(
        "a-copy-expires-although-a-hold-is-not-ruled-out",
        "An operator holds the cluster to look at its old data, and an agent that cannot tell deletes it.",
        VALUES,
        skips("copy_expiry.expire_copies", "hold", "fleet"),
    ),
    Mutant(
        "the-newest-copy-expires",
        "The safety check lets a volume lose its last copy.",
        VALUES,
        sets("check_expire_copies", "a_later_copy_stays", "True"),
    ),
    Mutant(
        "a-copy-with-v2-data-expires",
        "Keys of the v2 API, which no snapshot has, are deleted.",
        "test_v2_data_gets_no_note",
        returns("has_any_v2_data", "False"),
    ),
    Mutant(
        "a-changed-copy-expires",
        "An operator has run etcd on a copy, and its old note gets the new writes deleted.",
        "test_a_changed_copy_is_not_deleted",
        returns("expiring_copies._digest", "'0' * 64"),
    ),
)
