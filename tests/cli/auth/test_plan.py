"""What stands in the way of switching authentication on, and when an agent has shown that it still works."""

from dataclasses import replace

import pytest

from agent.cli.auth.plan import AuthFacts, auth_blockers, has_quorum_since
from agent.model.etcd.credentials import AgentAuth, Credentials
from agent.model.known import Unknown
from tests.cli.auth.examples import BOTH, CERTIFICATE, NOW, PASSWORD, PLAIN, SECOND, said, three
from tests.kit.examples.cluster import MEMBERS, TIMEOUT, A, B, C, D, voter


def with_agent(name: str, answer: AgentAuth | Unknown) -> AuthFacts:
    return replace(three(), agents={**three().agents, name: answer})


@pytest.mark.parametrize(
    "facts",
    [
        three(PASSWORD, PLAIN),
        three(CERTIFICATE),
        three(Credentials("admin")),
        three(Credentials("app", "admin")),
        three(Credentials("app", "root"), BOTH),
        three(Credentials("root", None, "the password file is missing")),
        replace(three(), users={}),
        with_agent(D, said(quorum_at=None)),
    ],
)
def test_nothing_stands_in_the_way(facts: AuthFacts) -> None:
    assert list(auth_blockers(facts)) == []


@pytest.mark.parametrize(
    ("facts", "begins"),
    [
        (three(Credentials()), f"{B}: it has neither a certificate nor a password: set auth.user"),
        (three(Credentials(problem="others may read it")), f"{B}: others may read it"),
        (three(CERTIFICATE, BOTH), f"{B}: it logs in by its certificate, but plain text is still served by {C}:"),
        (three(Credentials("root", "root"), PLAIN), f"{B}: it logs in by its certificate"),
        (three(Credentials("app")), f"{B}: its user 'app' lacks the role root"),
        (three(Credentials("etcd")), f"{B}: its user 'etcd' does not exist"),
        (three(Credentials(None, "app")), f"{B}: its user 'app' lacks the role root"),
        (replace(three(), own=Credentials()), "this command: it has neither"),
        (with_agent(B, TIMEOUT), f"{B}: its agent's credentials are unknown"),
        (with_agent(D, TIMEOUT), f"{D}: its agent's credentials are unknown"),
        (with_agent(D, said(Credentials())), f"{D}: it has neither"),
        (with_agent(B, said(quorum_at=None)), f"{B}: its agent reaches no quorum"),
        (replace(three(), agents={A: said(), C: said()}), f"member {voter(B)} has no agent"),
        (replace(three(), statuses={**three().statuses, MEMBERS[B]: TIMEOUT}), f"member {voter(B)} does not answer"),
    ],
)
def test_one_fault_is_one_blocker(facts: AuthFacts, begins: str) -> None:
    (found,) = auth_blockers(facts)
    assert found.startswith(begins)


def test_root_is_not_created_without_the_password_that_agents_need() -> None:
    facts = replace(three(CERTIFICATE), own=CERTIFICATE)
    assert list(auth_blockers(facts)) == []
    found = auth_blockers(replace(facts, users={}))
    assert [each.partition(", which")[0] for each in found] == [f"{each}: it needs root's password" for each in (A, C)]


def test_members_are_verified_and_others_if_they_had_a_quorum() -> None:
    assert with_agent(B, TIMEOUT).to_verify == [A, B, C]
    assert with_agent(D, said()).to_verify == [A, B, C, D]
    assert with_agent(D, said(quorum_at=None)).to_verify == [A, B, C]


def test_only_a_round_that_began_later_counts() -> None:
    assert has_quorum_since(said(), said(quorum_at=NOW + SECOND))
    assert not has_quorum_since(said(quorum_at=NOW - 2 * SECOND), said(quorum_at=NOW - SECOND))
    assert not has_quorum_since(said(), said(quorum_at=None))
