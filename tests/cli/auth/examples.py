"""What `auth` reads of a healthy cluster."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

from agent.cli.auth.plan import AuthFacts
from agent.model.etcd.credentials import AgentAuth, Credentials, Users
from agent.model.ids import ClientUrl
from tests.kit.examples.cluster import MEMBERS, A, B, C, membership, status, voter

NOW, SECOND = datetime(2030, 1, 1, tzinfo=UTC), timedelta(seconds=1)
PASSWORD, CERTIFICATE = Credentials(login_user="root"), Credentials(certificate_user="root")
USERS: Users = {"root": (), "admin": ("root",), "app": ("app",)}
PLAIN, TLS, BOTH = ("http",), ("https",), ("https", "http")


def said(users: Credentials = PASSWORD, quorum_at: datetime | None = NOW) -> AgentAuth:
    return AgentAuth(A, users, NOW, quorum_at)


def three(of_b: Credentials = PASSWORD, schemes_of_c: tuple[str, ...] = TLS) -> AuthFacts:
    """Return a healthy cluster in which the command and the agents of A and C have root's password."""
    members = [
        replace(voter(name), client_urls=tuple(ClientUrl(f"{each}://{name}:2379") for each in schemes))
        for name, schemes in ((A, TLS), (B, TLS), (C, schemes_of_c))
    ]
    statuses = {MEMBERS[each]: status(each) for each in (A, B, C)}
    return AuthFacts(False, USERS, (), membership(*members), statuses, {A: said(), B: said(of_b), C: said()}, PASSWORD)
