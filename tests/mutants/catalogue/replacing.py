"""A root volume is replaced: who reboots when, and what is believed of IMDS meanwhile."""

from __future__ import annotations

from tests.mutants.mutant import Change, Mutant

RULES = ("tests/decide/test_replacing.py",)
COURSE = ("tests/decide/test_course.py",)

REPLACING = (
    Mutant(
        "a-new-root-volume-costs-the-member",
        "an etcd ends twice before its root volume is replaced: its member is removed, although the reboot may help",
        "not_given_up_for_a_reboot",
        RULES,
        (Change("decide/table.py", "    if only_reboots(o, memory, disk):\n", "    if False:\n"),),
    ),
    Mutant(
        "a-leader-reboots-with-its-lead",
        "writes wait for an election each time that the leader's root volume is replaced",
        "hands_its_lead_over",
        RULES,
        (
            Change(
                "decide/lifecycle/root_replacement.py",
                "beside_the_leader and others:",
                "beside_the_leader and not others:",
            ),
        ),
    ),
    Mutant(
        "two-voters-reboot-at-once",
        "a refresh replaces several root volumes at a time, and nobody can write until they are back",
        "never_two_are_away",
        RULES,
        (
            Change(
                "decide/lifecycle/root_replacement.py",
                "    if away is not None:\n",
                "    if away is None and not others:\n",
            ),
            Change("safety/checks.py", "every_other_voter_answers=all(", "every_other_voter_answers=True or all("),
        ),
    ),
    Mutant(
        "nobody-waits-for-its-turn",
        "two root volumes are to be replaced in the same second, and both members answer until they reboot",
        "in_the_order_of_their_ids",
        RULES,
        (
            Change(
                "decide/lifecycle/root_replacement.py",
                "    if first is not None:\n",
                "    if first is not None and not others:\n",
            ),
        ),
    ),
    Mutant(
        "no-snapshots-while-a-root-volume-waits",
        "the wait lasts for hours, and the newest snapshot is as old",
        "while_it_waits",
        RULES,
        (Change("decide/lifecycle/root_replacement.py", "else backed_up_meanwhile(s, decision)", "else decision"),),
    ),
    Mutant(
        "data-on-the-root-volume-is-taken-to-stay",
        "the volume goes with the only copy of what a member holds, and its ID comes back with an empty log",
        "leaves_first",
        RULES,
        (Change("decide/lifecycle/state.py", "and disk.on_root is not True", "and disk is not None"),),
    ),
    Mutant(
        "imds-alone-removes-a-member",
        "AWS is silent, IMDS says `Terminated` of a root volume, and a member that stays is removed",
        "before_the_group_was_read",
        ("tests/decide/test_leaving.py",),
        (Change("decide/lifecycle/terminating.py", "< CONFIRMATION and _is_kept", "< NOTICE * 0 and _is_kept"),),
    ),
    Mutant(
        "an-old-answer-of-imds-ends-what-arrives",
        "a member is back with a new root volume, IMDS still says `Terminated`, and it is removed",
        "by_an_old_answer",
        COURSE,
        (Change("decide/lifecycle/state.py", "    if course is Course.ARRIVING:\n", "    if course is None:\n"),),
    ),
    Mutant(
        "a-follower-never-looks-at-its-group",
        "IMDS says `InService` of a root volume that is to be replaced, and the hook runs into its timeout",
        "whatever_imds_says",
        COURSE,
        (Change("decide/lifecycle/state.py", "if not is_settled(o) or read_at", "if is_settled(o) or read_at"),),
    ),
)
