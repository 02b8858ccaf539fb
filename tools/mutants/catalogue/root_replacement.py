"""Replacement of a root volume: the order of reboots, and how far IMDS is trusted meanwhile."""

from tools.mutants.mutant import Mutant, always, never, replaces, sets

MUTANTS = (
    Mutant(
        "a-new-root-volume-costs-the-member",
        "An etcd exits twice before its root volume is replaced, and is removed although the reboot may help.",
        "tests/decide/lifecycle/test_root_replacement.py",
        never("build_situation", "only_reboots"),
    ),
    Mutant(
        "a-leader-reboots-with-its-lead",
        "Writes wait for an election each time the leader's root volume is replaced.",
        "tests/decide/lifecycle/test_root_replacement.py",
        replaces(
            "root_replacement._next_step",
            "s.observed.local_is_leader and ...",
            "s.observed.local_is_leader and not ...",
        ),
    ),
    Mutant(
        "two-voters-reboot-at-once",
        "A refresh replaces several root volumes at a time, and writes fail until the voters are back.",
        "tests/decide/lifecycle/test_root_replacement.py",
        replaces("root_replacement._reason_to_wait", "why_needed(...)", "None"),
        sets("_check_reboot", "every_other_voter_works", "True"),
    ),
    Mutant(
        "no-voter-waits-for-its-turn",
        "Two replacements begin in the same second. Each voter sees the other answer, and both reboot.",
        "tests/decide/lifecycle/test_root_replacement.py",
        never("root_replacement._reason_to_wait", "count_voters_ahead"),
    ),
    Mutant(
        "one-failed-read-gives-up-the-keys",
        "One read of the certificates fails, the authority is not tried, and the voter never returns from its reboot.",
        "tests/decide/lifecycle/test_root_replacement.py",
        replaces("must_issue_before_replacement", "UNREADABLE_FOR", "UNREADABLE_FOR * 0"),
    ),
    Mutant(
        "no-snapshots-while-a-root-volume-waits",
        "No snapshot is taken during a wait that can last hours.",
        "tests/decide/lifecycle/test_root_replacement.py",
        replaces("allow_root_replacement", "snapshot_while_waiting(s, ...)", "..."),
    ),
    Mutant(
        "data-on-the-root-volume-is-taken-to-stay",
        "A member's data is lost with the root volume, and its ID returns with an empty raft log.",
        "tests/decide/lifecycle/test_root_replacement.py",
        replaces("only_reboots", "disk.on_root is not True", "disk is not None"),
    ),
    Mutant(
        "imds-alone-removes-a-member",
        "IMDS says `Terminated` for a root volume replacement, AWS does not answer, and the member is removed.",
        "tests/decide/lifecycle/test_termination.py",
        replaces("is_unconfirmed", "CONFIRMATION_TIMEOUT", "timedelta(0)"),
    ),
    Mutant(
        "any-listing-confirms-an-end",
        "An incomplete listing confirms a termination, and a member leaves over a root volume replacement.",
        "test_an_incomplete_listing_confirms_no_end",
        always("Ec2Memory.lifecycle_was_read", "lifecycle_of"),
    ),
    Mutant(
        "an-old-answer-of-imds-removes-a-member",
        "A member is back with a new root volume, IMDS still says `Terminated`, and the member is removed.",
        "tests/decide/lifecycle/test_state.py",
        replaces("with_lifecycle_from_group", "... is LifecyclePhase.LAUNCHING", "... is None"),
    ),
    Mutant(
        "a-follower-never-looks-at-its-group",
        "IMDS says `InService` while a root volume replacement waits, and the hook times out.",
        "tests/decide/lifecycle/test_state.py",
        replaces("must_read_own_group", "not is_settled(...)", "is_settled(...)"),
    ),
)
