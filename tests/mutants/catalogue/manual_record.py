"""Whether the agents follow a record that `recover` writes."""

from tests.mutants.mutant import Mutant, returns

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
)
