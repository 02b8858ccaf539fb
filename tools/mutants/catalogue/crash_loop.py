"""Members whose etcd cannot run."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets

MUTANTS = (
    Mutant(
        "a-full-disk-is-damaged-data",
        "A full disk or a port in use counts as damage, and one member after another leaves the cluster.",
        "test_what_any_etcd_would_meet_there_changes_no_membership",
        never("remove_own_broken_member", "find_start_failure"),
        replaces("_why_data_is_broken", "CRASH_LOOP_EXITS", "0"),
        never("_why_data_is_broken", "obstacle"),
        replaces("_why_data_is_broken", "unexplained_exits", "99"),
        always("_why_data_is_broken", "found_damage"),
        replaces("_cannot_run", "is_local & silent", "True"),
        replaces("_cannot_run", "... | bad_data", "True"),
        replaces("_cannot_run", "unexplained_exits", "memory.etcd.quick_exits"),
    ),
    Mutant(
        "any-fatal-message-condemns-the-data",
        "A member with sound data is removed after two failed starts.",
        "tests/decide/failures/test_crash_loop.py",
        replaces("_why_data_is_broken", "lost_entries", "s.process.message"),
    ),
    Mutant(
        "crashes-alone-condemn-the-data",
        "A voter with sound data is removed, and its successor crashes on the same entries.",
        "test_a_voter_that_crashes_on_sound_data_keeps_it_and_alerts_with_etcds_words",
        returns("EtcdStopped.found_damage", "True"),
    ),
    Mutant(
        "crashes-raise-no-alert",
        "A member stays down without an alert.",
        "test_a_voter_that_crashes_on_sound_data_keeps_it_and_alerts_with_etcds_words",
        replaces("alert_on_crashes", "EXITS_BEFORE_ALERT", "999"),
    ),
    Mutant(
        "a-crashing-learner-keeps-the-slot",
        "A learner that keeps crashing blocks every other join.",
        "test_a_crashing_learner_is_removed_and_leaves_the_slot_to_another_instance",
        replaces("remove_own_crashing_learner", "LEARNER_EXITS", "999"),
    ),
    Mutant(
        "a-failed-join-is-repeated-at-once",
        "An instance copies the database again and again, fills its quarantine, and names no cause.",
        "test_a_crashing_learner_is_removed_and_leaves_the_slot_to_another_instance",
        replaces("alert_on_failed_join", "s.observed.now >= due", "True"),
    ),
    Mutant(
        "no-start-after-the-cause-is-fixed",
        "The disk has room again, but a learner is removed before its etcd gets another start.",
        "tests/model/memory/test_update.py",
        never("LocalEtcdMemory.after", "StartFailure"),
    ),
    Mutant(
        "a-deliberate-stop-continues-the-exits",
        "A healthy learner that one rule has stopped is removed by another as crashing.",
        "tests/decide/failures/test_crash_loop.py",
        replaces(
            "LocalEtcdMemory.after_attempt",
            "replace(_without_exits(updated), running_since=None)",
            "replace(updated, running_since=None)",
        ),
    ),
    Mutant(
        "failed-joins-count-against-the-data",
        "After the peer port is opened, one crash removes the learner and alerts.",
        "tests/decide/failures/test_crash_loop.py",
        never("LocalEtcdMemory.after", "exited_without_data"),
    ),
    Mutant(
        "rejoining-without-end",
        "An instance on which every etcd fails adds and removes members all day.",
        "test_a_second_damage_within_an_hour_is_not_repaired_at_once",
        returns("quarantined_recently", "False"),
    ),
    Mutant(
        "a-broken-member-is-set-aside-like-any-other",
        "Quarantined data is not marked as broken, so a failing instance joins again and again.",
        "test_a_second_damage_within_an_hour_is_not_repaired_at_once",
        replaces("quarantine_fenced_data", "BROKEN_SUFFIX", "'fenced'"),
    ),
    Mutant(
        "removing-a-broken-member-costs-the-quorum",
        "A damaged member removes itself while another is down, and the cluster loses its quorum.",
        "tests/decide/failures/test_crash_loop.py",
        never("removable_entry", "why_needed"),
        returns("has_quorum_without", "True"),
    ),
    Mutant(
        "another-clusters-list-completes-the-hook",
        "Another cluster answers at the members' addresses, and its member list releases the last disk.",
        "tests/decide/failures/test_crash_loop.py",
        always("failed_disk._is_unneeded", "cluster_id"),
        replaces("_was_removed", "... == identity.cluster_id", "True"),
    ),
    Mutant(
        "a-failed-volume-moves-on",
        "A kept volume that refuses writes is not retired, and the replacement attaches it.",
        "test_a_failed_volume_is_retired_before_the_replacement_can_take_it",
        replaces("complete_hook_for_failed_disk", "retire_own_volume(s) or completion", "completion"),
    ),
    Mutant(
        "a-needed-disk-that-refuses-writes-is-replaced",
        "An instance whose disk refuses writes has itself terminated, although the quorum may need its data.",
        "tests/decide/failures/test_failed_disk.py",
        always("give_up_on_refused_writes", "_is_unneeded"),
        returns("is_failed_and_superfluous", "exists(True)"),
    ),
    Mutant(
        "a-disk-that-others-need-is-terminated",
        "Auto Scaling terminates an instance whose data the others need for a quorum.",
        "test_a_disk_that_fails_is_kept_while_the_others_may_need_it",
        never("request_replacement", "removable_entry(...) is None"),
        sets("check_replacement", "a_quorum_of_the_other_voters_works", "True"),
    ),
    Mutant(
        "a-full-disk-raises-no-alert",
        "A member with a full disk stays down without an alert.",
        "test_what_any_etcd_would_meet_there_changes_no_membership",
        replaces(
            "alert_on_start_failure",
            "_crash_loop(...) is None",
            "failure.kind is StartFailureKind.FULL or _crash_loop(...) is None",
        ),
    ),
)
