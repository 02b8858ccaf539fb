"""What a cluster shares with others in its account: tags and API quotas."""

from __future__ import annotations

from tests.mutants.mutant import Change, Mutant

AGENTLESS = ("tests/decide/test_agentless.py",)
QUOTAS = ("tests/decide/test_quotas.py",)

SHARING = (
    Mutant(
        "a-group-is-left-out-without-need",
        "a zone that boots late is left out, and the cluster keeps fewer voters than are wanted",
        "counts_where",
        AGENTLESS,
        (Change("decide/agentless.py", "reported < quorum_of(fleet.desired_capacity)", "reported > 0"),),
    ),
    Mutant(
        "late-groups-stay-left-out",
        "one late group has joined as the spare, and the others never count",
        "all_count_again",
        AGENTLESS,
        (Change("decide/agentless.py", " if ours.isdisjoint(noted) else set()", ""),),
    ),
    Mutant(
        "a-throttle-is-ignored",
        "agents keep asking an EC2 that tells them to slow down",
        "doubles_the_pause",
        QUOTAS,
        (Change("decide/polling.py", "backoff is not None and near.now < backoff.until", "False"),),
    ),
    Mutant(
        "a-large-fleet-asks-like-a-small-one",
        "300 agents use up the account's quota",
        "300_instances",
        QUOTAS,
        (Change("decide/large_fleet.py", "SMALL = 10\n", "SMALL = 1000\n"),),
    ),
)
