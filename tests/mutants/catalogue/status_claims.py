"""What status says of clients and of a loss of all disks. tests/simulation/claims.py must notice a lie."""

from tests.mutants.mutant import Mutant, replaces, returns

MUTANTS = (
    Mutant(
        "a-silent-voter-may-still-fail",
        "Status says that a voter may fail although one is down, and the operator stops the one that costs the quorum.",
        "test_as_many_voters_may_fail_as_status_says",
        replaces("combining._voters", "len(working) - quorum", "len(voters) - quorum"),
    ),
    Mutant(
        "a-replaced-cluster-is-healthy",
        "Status says Healthy of members whose writes the next generation will not have.",
        "test_a_replaced_cluster_is_not_healthy_and_its_agents_learn_of_it_at_once",
        returns("replaced.is_replaced", "False"),
    ),
    Mutant(
        "any-snapshot-has-every-write",
        "Status says that nothing would be lost, and the writes since the last snapshot would be.",
        "test_a_recovery_misses_no_more_than_status_says",
        returns("loss._since_snapshot", "timedelta(0)"),
    ),
)
