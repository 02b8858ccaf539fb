"""The operator's hold."""

from tools.mutants.mutant import Mutant, replaces, returns, sets

MUTANTS = (
    Mutant(
        "an-old-answer-will-do",
        "The hold is not read before an action, so a member is removed minutes after the operator set it.",
        "test_nothing_is_done_while_held_and_all_of_it_when_released",
        replaces("_needs_hold", "... == NOT_ASKED", "... != NOT_ASKED"),
    ),
    Mutant(
        "a-hold-is-only-shown",
        "Actions that a hold forbids are carried out.",
        "test_nothing_is_done_while_held_and_all_of_it_when_released",
        returns("first_allowed", "next(decisions)"),
        sets("check_hold", "the_cluster_is_not_on_hold", "True"),
    ),
    Mutant(
        "an-unread-hold-is-none",
        "S3 fails during a hold, and all agents act as if it were released.",
        "test_an_agent_that_cannot_read_the_hold_uses_its_last_answer",
        returns(
            "BucketMemory.hold_after", "self.hold if observed.hold == NOT_ASKED else known_or(observed.hold, None)"
        ),
    ),
    Mutant(
        "unread-tags-never-hold-an-initial-member",
        "An operator's record starts a member during a hold by tag, on an instance that cannot read its tags.",
        "tests/decide/test_table_unread_services.py",
        replaces("may_start_unread", "by_an_agent and ...", "..."),
        returns("_is_first_start", "True"),
    ),
    Mutant(
        "a-hold-keeps-etcd-down",
        "A fleet that reboots during a hold stays down until an operator releases the hold.",
        "test_a_whole_fleet_that_reboots_while_held_serves_again",
        replaces("StartEtcd.is_held_back", "Data.PRESENT", "None"),
    ),
    Mutant(
        "a-held-launch-times-out",
        "During a hold, each new instance is terminated by its launching hook and launched again.",
        "tests/decide/shared/test_hold.py",
        replaces("why_launch_is_delayed", "hold is not None", "hold is None"),
    ),
)
