"""Whether the agents follow a record that `recover` writes."""

from tools.mutants.mutant import Mutant, replaces, returns

TESTS = "tests/cli/recover/plan/test_agents.py"

MUTANTS = (
    Mutant(
        "a-corrupt-member-is-never-fenced",
        "`recover` writes a record that no agent follows, and the cluster stays down.",
        TESTS,
        returns("_is_being_replaced", "False"),
    ),
    Mutant(
        "any-fenced-member-moves-under-a-corrupt-alarm",
        "An agent acts on the member that may have the good copy, although no operator has chosen.",
        TESTS,
        returns("_is_being_replaced", "s.identity is not None and s.identity.stage is Stage.FENCED"),
    ),
    Mutant(
        "agents-are-assumed-to-follow",
        "`recover` passes its point of no return, and the next generation never starts.",
        TESTS,
        returns("why_agents_would_not_follow", "None"),
    ),
    Mutant(
        "a-standby-replaces-a-living-voter",
        "It and one voter are a new quorum, beside two voters that have not read the record.",
        TESTS,
        returns("living_voters", "frozenset()"),
    ),
    Mutant(
        "better-data-appears-unseen",
        "A stopped instance returns with later writes during the prompt, and the record names the older snapshot.",
        "tests/cli/recover/plan/test_concerns.py",
        returns("concerns._better_data", "iter(())"),
    ),
    Mutant(
        "a-move-restores-the-state-before-its-stop",
        "The record names the first import, which lacks the old site's last writes.",
        "test_after_its_fence_a_move_needs_only_the_buckets_and_reports_the_last_state",
        replaces("PlannedMove.fence", "Source.of_snapshot(...)", "Source.of_snapshot(...) and stored"),
    ),
)
