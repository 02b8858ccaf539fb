"""Says what keeps the list of declared clients from taking effect. Only the leader's agent knows of that."""

from collections.abc import Iterator
from datetime import timedelta

from agent.model.bucket.client_record import DECLARED
from agent.model.commands import PROGRAM
from agent.model.decision.advice import repair, run
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Problem, Summary

JUST_READ = timedelta(seconds=10)


def of_declared_clients(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield a warning if the passes keep failing or no agent makes them, and one if authentication is off."""
    by_instance = {view.instance: view.declared_clients for view in evidence.views if view.declared_clients is not None}

    if failing := next((instance for instance, state in by_instance.items() if state.fault), None):
        what = "the declared clients cannot be updated"
        problem = Kind.DECLARED_CLIENTS_STUCK.problem(what, by_instance[failing].fault, degrades=False)
        fix = "fix that cause. Until then, clients may not be added, removed or renewed. The agent keeps trying"
        yield problem.advising(repair(fix, failing))

    # No other agent stands in for one that has stopped, or is too old. The records show that clients are declared.
    recorded = () if summary.client_certificates is None else summary.client_certificates.listed
    leader = summary.leader
    has_clients = any(certificate.machine == DECLARED for certificate in recorded)
    if has_clients and by_instance and leader is not None and leader not in by_instance:
        what = "the leader's agent does not show that it applies the list of declared clients"
        fix = "start its agent, or upgrade it if it is older. No other agent adds, removes or renews a client"
        yield Kind.DECLARED_CLIENTS_STUCK.problem(what, degrades=False).advising(repair(fix, leader))

    # The leader's agent learns of `auth enable` only in its next pass, and this agent may have read it since.
    read = evidence.authentication
    is_known_on = read is not None and read.is_on and evidence.now - read.read_at < JUST_READ
    if any(state.are_unrestricted for state in by_instance.values()) and not is_known_on:
        what = "authentication is off, so the declared clients' prefixes and removals have no effect"
        enable = run((PROGRAM, "auth", "enable"), only_if="every client in use is declared, or has a user")
        yield Kind.DECLARED_CLIENTS_UNRESTRICTED.problem(what, degrades=False).advising(enable)
