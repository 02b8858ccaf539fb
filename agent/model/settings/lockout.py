"""An agent that etcd's authentication locks out: the failed read, and its remedy."""

from dataclasses import dataclass

from agent.model.commands import advised
from agent.model.faults import Unavailable
from agent.model.known import Unknown, UnknownReason
from agent.model.policy import Policy
from agent.model.settings.combinations import Feature, clash, of_tls


@dataclass(frozen=True, slots=True)
class LockedOut(Unknown):
    """A fact that is unknown because the agent has no login that etcd accepts. It does show that etcd runs."""


class LoginRefused(Unavailable):
    """etcd needs a user with the role root, and the agent has none, or no right password. Nothing was changed."""

    def __init__(self, detail: str) -> None:
        super().__init__(UnknownReason.OURS, detail)
        self.unknown: LockedOut = LockedOut(UnknownReason.OURS, detail)


def remedy_for_lockout(policy: Policy) -> str:
    """Return what lets an agent with these settings in again."""
    if policy.login_user:
        return (
            f"put the password of etcd's user {policy.login_user!r}, which needs the role root, into "
            "auth.password_file (mode 0600), also in the launch template; the agent needs no restart"
        )
    if pair := clash({Feature.AUTH_WITHOUT_PASSWORD}, of_tls(policy.tls_mode, policy.tls_also)):
        return f"{pair}; new settings need a restart of the agent, and belong in the launch template too"
    return (
        "give the user that its certificate names the role root "
        f"({advised('etcdctl', '--user', 'root', 'user', 'grant-role', 'NAME', 'root')}), "
        "or set auth.user and auth.password_file, also in the launch template, and restart the agent"
    )
