"""Decides whether etcd's authentication can be switched on without locking an agent out.

etcd checks no password while authentication is off. So these checks show that each agent names a user with the role
root and can read a password. Only the switch itself shows that the password is right.

An *administrator* is a user with the role root. An agent's `Credentials` name up to two users: `certificate_user`, the
common name of its certificate, and `login_user`, for which it has a password. A member's name is its instance's ID.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from agent.model.commands import advised
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.etcd.credentials import ROOT, AgentAuth, Credentials, Users
from agent.model.ids import MemberId
from agent.model.known import Unknown
from agent.model.settings.combinations import Feature, clash, those

THIS_COMMAND = "this command"
GIVE_LOGIN = "set auth.user and auth.password_file, and restart the agent"


@dataclass(frozen=True, slots=True)
class AuthFacts:
    """Everything that `auth` reads."""

    enabled: bool  # authentication is on
    users: Users  # each user's roles, by its name
    roles: tuple[str, ...]
    membership: Membership
    statuses: Mapping[MemberId, MemberStatus | Unknown]
    agents: Mapping[str, AgentAuth | Unknown]  # each running agent's answer about its credentials, by instance ID
    own: Credentials  # of the command, which must be able to switch authentication off again

    def is_administrator(self, user: str | None) -> bool:
        """Return whether the user has the role root. The user root counts: it gets the role before the switch."""
        return user == ROOT or (user is not None and ROOT in self.users.get(user, ()))

    @property
    def plain_members(self) -> list[str]:
        """The members that serve clients in plain text, as during a change of the TLS mode."""
        members = self.membership.members
        return [member.name for member in members if not all(url.startswith("https://") for url in member.client_urls)]

    def certificate_suffices(self, credentials: Credentials) -> bool:
        """Return whether the certificate alone gives the role root at every member."""
        return self.is_administrator(credentials.certificate_user) and not self.plain_members

    @property
    def root_gets_password(self) -> bool:
        """Whether the user root, if it has to be created, gets this command's password. Otherwise it gets none.

        The command has root's password only if it logs in as root itself.
        """
        return self.own.login_user == ROOT

    @property
    def to_verify(self) -> list[str]:
        """The instances whose agents must reach a quorum after the switch.

        They are the members, and any other instance whose agent reaches a quorum before the switch.
        """
        members = {member.name for member in self.membership.members}
        return [name for name, answer in self.agents.items() if name in members or _has_quorum(answer)]


def auth_blockers(facts: AuthFacts) -> Iterator[str]:
    """Yield each reason against switching authentication on, with its fix."""
    # After the switch, `enable` waits until each member's agent reaches a quorum. So each must reach one before.
    for member in facts.membership.members:
        status = facts.statuses[member.id]
        agent = facts.agents.get(member.name)
        if isinstance(status, Unknown):
            yield f"member {member} does not answer ({status.detail}): wait until `status` shows a healthy cluster"
        elif agent is None and (conflict := clash({Feature.AUTH_STEP}, {Feature.HANDOVER})):
            # Only a handover has members without an agent, and the switch is never allowed during one. So `clash`,
            # which looks up forbidden combinations of features, always finds this pair. It only supplies the message.
            yield f"member {member} has no agent in the fleet, and {conflict}"
        elif isinstance(agent, AgentAuth) and agent.quorum_at is None:
            yield f"{member.name}: its agent reaches no quorum: see `status` there"

    # Every agent must still be an administrator after the switch. So must this command, which may have to undo it.
    for name, agent in facts.agents.items():
        if isinstance(agent, Unknown):
            yield f"{name}: its agent's credentials are unknown: {agent.detail}"
        elif why := _why_locked_out(agent.users, facts):
            yield f"{name}: {why}"
    if why := _why_locked_out(facts.own, facts):
        yield f"{THIS_COMMAND}: {why}"


def _why_locked_out(credentials: Credentials, facts: AuthFacts) -> str | None:
    """Return why these credentials would lack administrator access once authentication is on, or None."""
    certificate = credentials.certificate_user
    login = credentials.login_user

    # An administrator's certificate is enough, but only where there is TLS.
    if facts.certificate_suffices(credentials):
        return None
    if facts.is_administrator(certificate):
        return _why_plain_text_blocks(credentials, facts)

    # Otherwise the password's user must be an administrator. If that user is root and is missing, this command creates
    # it, and must know its password. Run on that agent's instance, the command has the agent's password file.
    if login == ROOT and ROOT not in facts.users and not facts.root_gets_password:
        return "it needs root's password, which this command lacks: run the command there"
    if login is not None:
        return None if facts.is_administrator(login) else _how_to_grant_root(login, facts.users)

    # There is no password, and no administrator's certificate. Either a file cannot be read, or nothing is configured,
    # or the certificate's user lacks the role root.
    if credentials.problem:
        return credentials.problem
    if certificate is None:
        return f"it has neither a certificate nor a password: {GIVE_LOGIN}"
    return f"{_how_to_grant_root(certificate, facts.users)}; or {GIVE_LOGIN}"


def _why_plain_text_blocks(credentials: Credentials, facts: AuthFacts) -> str:
    """Return why an administrator's certificate is not enough while a member also serves plain text.

    The TLS mode is changing, and nothing shows in which direction. If it ends without TLS, the agent needs a password.
    """
    fact = f"it logs in by its certificate, but plain text is still served by {', '.join(facts.plain_members)}"

    # The switch is refused with or without a password, and only the reason differs:
    # - Without one, the agent could not log in once TLS is off. `clash` returns that forbidden pair, with its reason.
    # - With one, `clash` returns None. The switch would not test the password, because the certificate is tried first.
    conflict = clash(those({Feature.AUTH_WITHOUT_PASSWORD: credentials.login_user is None}), {Feature.NO_TLS})
    why = "the certificate would hide a wrong password, which plain text needs" if conflict is None else conflict.why
    return f"{fact}: finish the change to TLS ({why})"


def _how_to_grant_root(user: str, users: Users) -> str:
    if user in users:
        return f"its user {user!r} lacks the role root: grant it with {advised('etcdctl', 'user', 'grant-role')}"
    fix = f"add it with {advised('etcdctl', 'user', 'add')}, and grant it the role root"
    return f"its user {user!r} does not exist: {fix}"


def _has_quorum(answer: AgentAuth | Unknown) -> bool:
    return isinstance(answer, AgentAuth) and answer.quorum_at is not None


def has_quorum_since(earlier: AgentAuth, later: AgentAuth) -> bool:
    """Return whether a quorum answered the agent in a round that began after its earlier answer.

    `quorum_at` is the start of the agent's last round, or None if no quorum answered in it. Like `now`, it is from the
    agent's own clock.
    """
    return later.quorum_at is not None and later.quorum_at > earlier.now
