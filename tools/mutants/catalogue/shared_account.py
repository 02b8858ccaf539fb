"""What a cluster shares with others in its AWS account: tags and API quotas."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns

MUTANTS = (
    Mutant(
        "a-group-is-left-out-without-need",
        "A zone that boots late is left out, and the cluster keeps fewer voters than it should.",
        "tests/decide/formation/test_agentless_groups.py",
        replaces("_cannot_form", "... < quorum_of(...)", "... > 0"),
    ),
    Mutant(
        "late-groups-stay-left-out",
        "One late group has joined with a standby learner, and the other late groups never count.",
        "tests/decide/formation/test_agentless_groups.py",
        always("with_agentless_groups", "isdisjoint"),
    ),
    Mutant(
        "a-throttle-is-ignored",
        "Agents keep calling EC2 while it throttles them.",
        "tests/decide/shared/test_large_fleet.py",
        never("timing.is_due", "until"),
    ),
    Mutant(
        "a-large-fleet-asks-like-a-small-one",
        "300 agents use up the account's API quota.",
        "tests/decide/shared/test_large_fleet.py",
        returns("SMALL_FLEET", "1000"),
    ),
)
