"""What status says and advises. The simulator's claims.py and follower.py must notice a lie."""

from tools.mutants.mutant import Mutant, replaces, returns, sets

MUTANTS = (
    Mutant(
        "a-silent-voter-may-still-fail",
        "Status says that a voter may fail although one is down, and the operator stops the one that costs the quorum.",
        "test_as_many_voters_may_fail_as_status_says",
        replaces("assembly._voters", "len(reliable) - quorum", "len(voters) - quorum"),
    ),
    Mutant(
        "a-replaced-cluster-is-healthy",
        "Status says Healthy of members whose writes the next generation will not have.",
        "test_a_replaced_cluster_is_not_healthy_and_its_agents_learn_of_it_at_once",
        returns("is_replaced", "False"),
    ),
    Mutant(
        "any-snapshot-has-every-write",
        "Status says that nothing would be lost, and the writes since the last snapshot would be.",
        "test_a_recovery_misses_no_more_than_status_says",
        returns("loss._since_snapshot", "timedelta(0)"),
    ),
    Mutant(
        "a-wait-on-hold",
        "Status says to wait for a replacement that a hold prevents for ever.",
        "test_following_status_ends_the_outage",
        returns("waits._instead_of_waiting", "()"),
    ),
    Mutant(
        "a-termination-on-hold",
        "Status says to terminate an instance whose disk an operator keeps with a hold.",
        "test_an_agents_alert_terminates_nothing_on_hold",
        returns("terminations.holds_on", "[]"),
    ),
    Mutant(
        "a-stopped-instance-needs-a-repair",
        "Status sends the operator to look for a fault, and the instance only has to be started.",
        "test_following_status_ends_the_outage",
        returns("steps._way_back", "_reach"),
    ),
    Mutant(
        "a-termination-is-said-to-lose-nothing",
        "The operator terminates the only disk with the last writes, without a warning.",
        "test_a_step_that_loses_writes_says_so",
        sets("quorum._termination", "may_lose_writes", "False"),
    ),
    Mutant(
        "a-late-volume-is-expected-to-stay",
        "Status says to wait, although no instance will take the volume that a terminating instance hands over late.",
        "test_the_step_fits_the_place",
        replaces(
            "_Search.missing_soon", "instance.group_terminates", "instance.group_terminates and not self._is_overdue"
        ),
    ),
    Mutant(
        "an-alert-foresees-a-leaving-volume",
        "The operator replaces empty instances in vain, and never sees the alert that keeps the volume from leaving.",
        "test_the_alert_about_a_missing_volume_has_no_step_for_one_that_is_still_reported",
        sets("_alert_on_missing_volumes", "foresee", "True"),
    ),
    Mutant(
        "a-moving-replay-is-overdue",
        "Status tells the operator to stop waiting for a replay that would have saved every write.",
        "test_a_moving_replay_is_shown_and_awaited",
        returns("_since_progress", "awaited"),
    ),
)
