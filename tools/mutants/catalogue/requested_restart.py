"""Mistakes in the restart that an operator asks for."""

from tools.mutants.mutant import Mutant, always, never, replaces, sets

MUTANTS = (
    Mutant(
        "a-requested-restart-costs-the-quorum",
        "A member restarts on request beside a hung one, and the cluster loses its quorum.",
        "test_a_fault_in_the_middle_pauses_the_restarts_until_it_ends",
        never("restart_on_request", "why_not_now"),
        sets("check_stop_for_restart", "the_other_voters_commit_without_it", "True"),
    ),
    Mutant(
        "a-requested-restart-is-not-checked-for-the-quorum",
        "The safety check allows a restart although the other voters are no quorum.",
        "test_the_safety_check_rejects_a_restart",
        sets("check_stop_for_restart", "the_other_voters_commit_without_it", "True"),
    ),
    Mutant(
        "a-request-restarts-any-process",
        "One request restarts etcd again and again, and on every instance.",
        "test_a_request_counts_only_for_the_process_that_it_names",
        always("Observation.requested_restart", "request.process == name"),
        sets("check_stop_for_restart", "an_operator_has_named_this_process", "True"),
    ),
    Mutant(
        "a-request-for-a-restart-never-lapses",
        "The request of a killed command restarts etcd much later.",
        "test_the_request_of_a_command_that_has_ended_restarts_nothing_later",
        replaces("RestartRequest.in_force", "age_seconds <= LAPSES_AFTER_SECONDS", "True"),
    ),
)
