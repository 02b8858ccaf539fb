"""Defragmentation, compaction and the NOSPACE alarm."""

from tools.mutants.mutant import Mutant, always, replaces, returns, sets, skips

MUTANTS = (
    Mutant(
        "one-away-and-one-blocked",
        "A member is defragmented while another is down, so two of three do not answer.",
        "test_defragmentation_waits_while_a_member_is_down_or_the_cluster_is_held",
        replaces("maintenance._reason_to_wait", "why_needed(...)", "None"),
        replaces("_leader_last", "voters", "(each for each in membership.voters if each.id in statuses)"),
        sets("check_defragment", "every_member_works", "True"),
    ),
    Mutant(
        "a-standby-is-defragmented",
        "etcd refuses to defragment a learner, hour after hour, and a full learner keeps the alarm raised.",
        "test_a_standby_is_left_as_it_is",
        replaces("_leader_last", "voters", "membership.members"),
        sets("check_defragment", "the_member_is_a_voter", "True"),
    ),
    Mutant(
        "the-leader-goes-first",
        "The leader is defragmented first. Each later member may lead by its turn, so leaders block more often.",
        "test_one_member_at_a_time_and_the_leader_last",
        replaces("_leader_last", "leads", "not statuses[voter.id].leads"),
    ),
    Mutant(
        "defragmented-all-day",
        "A database that fragments again at once keeps its member blocked.",
        "tests/decide/upkeep/test_maintenance.py",
        replaces("defragment", "... < MIN_DEFRAGMENT_INTERVAL", "s.observed.now < last"),
    ),
    Mutant(
        "the-window-is-ignored",
        "Members are blocked at the busiest hour, although the operator has chosen another.",
        "test_defragmentation_waits_for_the_window_and_status_says_so",
        returns("closed_window", "None"),
    ),
    Mutant(
        "a-low-disk-waits-for-the-window",
        "A follower's disk fills up while its database waits for days.",
        "test_only_the_follower_that_is_short_of_room_does_not_wait",
        returns("spaces_wanted", "[]"),
    ),
    Mutant(
        "history-goes-nowhere",
        "Compaction discards history that no snapshot has.",
        "tests/decide/upkeep/test_maintenance.py",
        replaces("_make_room", "min(newest.name.revision, ...)", "revision"),
        sets("check_compact", "a_sound_snapshot_has_this_revision", "True"),
    ),
    Mutant(
        "room-is-made-unasked",
        "History that the operator wanted to keep is compacted.",
        "test_a_full_database_alerts_or_is_compacted_if_configured",
        always("handle_full_database", "nospace"),
    ),
    Mutant(
        "disarmed-while-full",
        "The alarm is cleared and raised again for ever, without an alert.",
        "tests/decide/upkeep/test_maintenance.py",
        replaces("_make_room", "ROOM", "9"),
    ),
    Mutant(
        "a-full-database-stays-full",
        "A restored cluster keeps the alarm of a former member, and refuses every write.",
        "test_a_full_database_that_was_restored_accepts_writes_again",
        returns("clear_inherited_alarm", "None"),
    ),
    Mutant(
        "an-import-keeps-the-stop",
        "The new site of a planned move begins with the old site's alarm, and refuses its first puts.",
        "test_the_new_site_never_has_the_alarm_that_stopped_the_old_one",
        skips("as_import", "drop(...)"),
    ),
    Mutant(
        "a-members-own-alarm-is-disarmed",
        "A member whose database is full accepts writes until its disk is full too.",
        "tests/decide/membership/test_running_member.py",
        always("clear_inherited_alarm", "find(...) is None"),
        sets("check_disarm", "the_alarmed_member_is_gone_or_space_was_freed", "True"),
    ),
)
