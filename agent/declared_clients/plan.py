"""Compares etcd's accounts and the published files with the declared clients, and says what must change. Pure.

Nothing is remembered between two plans. So a pass may end after any step, and the next one, of any agent, goes on.
A user or a role whose name lacks `MARK` is never changed, except that a new cluster gets the user root.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from agent.declared_clients.declarations import MARK, Declaration
from agent.model.bucket.client_record import RENEWALS_IN_A_LIFE, ClientPlace, ClientRecords
from agent.model.bucket.generation import UNWRITTEN_REVISION
from agent.model.etcd.accounts import Account, Accounts, KeyAccess, KeyRange
from agent.model.etcd.credentials import ROOT
from agent.model.host.certificates import BACKDATE

LIFE = timedelta(days=365)
"""Of a client's certificate. Some clients load theirs only at their start, so it is long."""

TRIAL_BELOW = timedelta(minutes=5)
"""A `tls.life` below this is only of use in a test. The clients' certificates are then renewed that often too."""


# ---- etcd's accounts -------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class AddUser:
    user: str


@dataclass(frozen=True, slots=True)
class DeleteUser:
    user: str


@dataclass(frozen=True, slots=True)
class AddRole:
    role: str


@dataclass(frozen=True, slots=True)
class DeleteRole:
    role: str


@dataclass(frozen=True, slots=True)
class GrantRole:
    user: str
    role: str


@dataclass(frozen=True, slots=True)
class RevokeRole:
    user: str
    role: str


@dataclass(frozen=True, slots=True)
class Permit:
    role: str
    keys: KeyRange
    access: KeyAccess  # it replaces the role's access to exactly these keys


@dataclass(frozen=True, slots=True)
class Forbid:
    role: str
    keys: KeyRange


@dataclass(frozen=True, slots=True)
class EnableAuthentication:
    pass


Step = AddUser | DeleteUser | AddRole | DeleteRole | GrantRole | RevokeRole | Permit | Forbid | EnableAuthentication


def has_declared_users(accounts: Accounts) -> bool:
    return any(user.startswith(MARK) for user in accounts.users)


def account_steps(declared: Sequence[Declaration], accounts: Accounts, *, is_new: bool) -> list[Step]:
    """Return the steps that make etcd's accounts match the list, in order. `is_new` is from `is_new_cluster`."""
    steps: list[Step] = []
    if declared and is_new:
        steps += _first_authentication(accounts)

    # Removals come first, so that no failure with another client delays one.
    wanted = {client.user for client in declared}
    steps += [DeleteUser(user) for user in sorted(accounts.users.keys() - wanted) if user.startswith(MARK)]
    steps += [DeleteRole(role) for role in sorted(accounts.roles.keys() - wanted) if role.startswith(MARK)]

    for client in declared:
        steps += _steps_for(client, accounts)
    return steps


def _first_authentication(accounts: Accounts) -> Iterator[Step]:
    """Yield the steps that switch authentication on, unless anyone else has ever changed the accounts."""
    # The first two steps each raise the accounts' revision by one, and an interrupted pass may have taken them. Any
    # other change raises it further. So does `auth disable`, which is therefore never undone.
    root = accounts.users.get(ROOT)
    has_user = root is not None
    has_role = root is not None and ROOT in root.roles
    if accounts.enabled or accounts.revision > UNWRITTEN_REVISION + has_user + has_role:
        return

    if not has_user:
        yield AddUser(ROOT)
    if not has_role:
        yield GrantRole(ROOT, ROOT)
    yield EnableAuthentication()


def _steps_for(client: Declaration, accounts: Accounts) -> Iterator[Step]:
    """Yield one client's steps. Grants come first, so that it never lacks a right that it has before and after."""
    name = client.user
    if name not in accounts.roles:
        yield AddRole(name)
    if name not in accounts.users:
        yield AddUser(name)

    permitted = accounts.roles.get(name, {})
    to_permit = _permissions(client)
    roles = accounts.users.get(name, Account(b"")).roles
    to_have = {name, ROOT} if client.admin else {name}

    # Write access is granted before any range becomes read-only, for the same reason.
    changed = [(keys, access) for keys, access in to_permit.items() if permitted.get(keys) != access]
    yield from (GrantRole(name, role) for role in sorted(to_have - roles))
    yield from (Permit(name, keys, access) for keys, access in changed if access is KeyAccess.READ_WRITE)
    yield from (Permit(name, keys, access) for keys, access in changed if access is KeyAccess.READ)
    yield from (Forbid(name, keys) for keys in sorted(permitted.keys() - to_permit.keys()))
    yield from (RevokeRole(name, role) for role in sorted(roles - to_have))


def _permissions(client: Declaration) -> dict[KeyRange, KeyAccess]:
    """Return what the client's role permits. A prefix that is in both lists may be written."""
    readable = {KeyRange.below(prefix): KeyAccess.READ for prefix in client.read_prefixes}
    return readable | {KeyRange.below(prefix): KeyAccess.READ_WRITE for prefix in client.prefixes}


# ---- the clients' files ----------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Trust:
    """The cluster's CAs, as the clients' files must show them."""

    bundle: str  # the certificates of the trusted CAs, in PEM
    issuer: bytes  # the subject of the one that issues
    number: int  # of that one


@dataclass(frozen=True, slots=True)
class Files:
    """What is known of one client's published files. Its key is not kept."""

    user: str
    bundle: str
    issuer: bytes  # the subject of its certificate's CA
    issued_at: datetime
    expires_at: datetime
    password: str | None = field(default=None, repr=False)  # None: it is no client of the gateway


Published = Mapping[str, Files | None]
"""The parameters, by their client's name. None: the value is nothing that an agent has written."""


def certificate_life(members_life: timedelta) -> timedelta:
    """Return the life of a client's certificate, for this `tls.life`."""
    return LIFE if members_life >= TRIAL_BELOW else members_life * RENEWALS_IN_A_LIFE


def why_outdated(client: Declaration, files: Files, trust: Trust, now: datetime, life: timedelta) -> str:
    """Return why the client needs new files, for the log, or "" if it does not."""
    if files.user != client.user or (files.password is not None) != client.gateway:
        return "its declaration has changed"
    if (files.bundle, files.issuer) != (trust.bundle, trust.issuer):
        return "the CAs have changed"
    # A certificate from the future was issued while a clock was wrong, and etcd refuses it.
    if not -BACKDATE <= now - files.issued_at < life / RENEWALS_IN_A_LIFE:
        return "its certificate is due for renewal"
    return ""


def kept_password(client: Declaration, files: Files | None) -> str | None:
    """Return the password that new files must have too, or None if there is none. A new ID ends a leaked one."""
    return files.password if client.gateway and files is not None and files.user == client.user else None


def removed_files(declared: Sequence[Declaration], published: Published) -> list[str]:
    """Return the clients whose parameter is to be deleted. A parameter that no agent has written stays."""
    names = {client.name for client in declared}
    return sorted(name for name, files in published.items() if files is not None and name not in names)


def removed_records(declared: Sequence[Declaration], records: ClientRecords) -> list[ClientPlace]:
    """Return the agents' records of clients that are no longer declared. Those of `tls issue` stay."""
    names = {client.name for client in declared}
    return sorted(place for place in records if place.is_declared and place.client not in names)
