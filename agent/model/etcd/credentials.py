"""etcd's users, and what an agent says about its own logins at `/auth`.

Agents of other versions read that page, so a new field needs a default.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Final

ROOT: Final = "root"
"""The name of etcd's administrator, and of the role that may do everything."""

Users = Mapping[str, tuple[str, ...]]
"""The roles of each user."""


@dataclass(frozen=True, slots=True)
class Credentials:
    """The users as which an agent can reach etcd. Nothing here derives from a password."""

    certificate_user: str | None = None  # the common name of its certificate; None without TLS
    login_user: str | None = None  # `auth.user`; None without a readable password
    problem: str = ""  # why the certificate or the password cannot be read


@dataclass(frozen=True, slots=True)
class AgentAuth:
    """One agent's credentials, and whether they work. Both times are from its own clock."""

    instance: str
    users: Credentials
    now: datetime
    quorum_at: datetime | None  # when its last round began; None if no quorum answered in that round
