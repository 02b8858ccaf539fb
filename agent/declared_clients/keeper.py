"""Makes one pass over the declared clients: reads the list and what exists, and applies `plan`.

Two agents may make a pass at once, because a leader learns late of its successor. Each step is safe then:

- What exists is read before the list. So a list that is outdated by then deletes nothing that a newer one has added.
- The list is read again before a parameter is written or deleted, because a client may fetch it at once.
- Two agents that each choose a client's first password choose the same (`_first_password`).
- Whatever an outdated pass has changed, the leader's next pass changes back.

etcd's accounts are read from the local database. Each call that reads them would add to the raft log, and so make an
idle cluster write to the log archive.
"""

import hmac
import logging
import secrets
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cache, partial
from typing import assert_never

from agent.aws.objects import Objects
from agent.bucket.client_store import ClientStore
from agent.declared_clients import plan
from agent.declared_clients.declarations import LIST, Declaration, declarations_in
from agent.declared_clients.parameters import ClientParameters
from agent.etcd.auth import Login
from agent.etcd.client import EtcdClient
from agent.model.bucket.client_record import ClientPlace, ClientRecord, ClientRecords
from agent.model.bucket.generation import GenerationRecord, is_new_cluster
from agent.model.etcd.accounts import Accounts
from agent.model.etcd.credentials import ROOT
from agent.model.faults import Refused, try_read
from agent.model.host.certificates import Authorities
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason, known_or
from agent.summary.views import DeclaredClients
from agent.telemetry.log import facts
from agent.tls.authorities import AuthorityStore
from agent.tls.signing import CertificateSpec, Pair, issue, subject_of

log = logging.getLogger(__name__)


@dataclass(slots=True)
class ClientKeeper:
    """The clients and the caches of the passes. Only one thread may use it."""

    objects: Objects
    records: ClientStore
    parameters: ClientParameters
    authorities: AuthorityStore
    etcd: EtcdClient
    endpoint: ClientUrl  # of the local member
    accounts: Callable[[], Accounts]  # reads the local member's database
    now: Callable[[], datetime]
    life: timedelta  # of a certificate
    mode_changes: bool = False  # `tls.also` is set
    login: Login | None = None  # the agents' own, if they have a password

    _trust: dict[Authorities, plan.Trust] = field(default_factory=dict)  # only the last, which saves decrypting the CAs
    _logins: dict[str, tuple[object, str]] = field(default_factory=dict, repr=False)  # see `_match_password`

    def once(self, head: GenerationRecord) -> DeclaredClients:
        """Make a pass, and return what `status` shows of it. `head` is the newest generation's record."""
        accounts = try_read(self.accounts)
        declared = try_read(self._declared)

        # Without a list nothing changes, because a missing list is not an empty one. That is no fault in a cluster
        # that has never declared a client.
        has_users = plan.has_declared_users(known_or(accounts, Accounts()))
        if declared is None:
            return DeclaredClients(fault=f"{self.objects.url}/{LIST} is missing" if has_users else "")
        if isinstance(declared, Unknown):
            is_expected = has_users or known_or(try_read(lambda: LIST in self.objects.keys(LIST)), False)
            return DeclaredClients(fault=declared.cause if is_expected else "")
        if isinstance(accounts, Unknown):
            return DeclaredClients(fault=accounts.cause)

        # etcd comes first. A removal then needs no Parameter Store, and no files are published before their user and
        # a new cluster's authentication exist.
        is_enforced = try_read(partial(self._keep_accounts, declared, accounts, head))
        if isinstance(is_enforced, Unknown):
            return DeclaredClients(fault=is_enforced.cause)

        # With an empty list, the reads only look for leftovers, and the role need not even be allowed to make them.
        fault = try_read(partial(self._keep_files, declared, accounts))
        if isinstance(fault, Unknown):
            fault = fault.cause if declared or has_users else ""
        return DeclaredClients(fault=fault, are_unrestricted=bool(declared) and not is_enforced)

    def _declared(self) -> tuple[Declaration, ...] | None:
        return self.objects.read(LIST, declarations_in)

    # ---- etcd's accounts ---------------------------------------------------------------------------------------------

    def _keep_accounts(self, declared: Sequence[Declaration], accounts: Accounts, head: GenerationRecord) -> bool:
        """Make etcd's accounts match the list, and return whether authentication is on."""
        # During a change of mode, clients of the other mode may be connected, and they have no users.
        is_new = not self.mode_changes and is_new_cluster(head, self.etcd.status(self.endpoint).revision)
        steps = plan.account_steps(declared, accounts, is_new=is_new)
        for step in steps:
            self._take(step)
            log.info("etcd's accounts changed for the declared clients", extra=facts(step=repr(step)))
        return accounts.enabled or plan.EnableAuthentication() in steps

    def _take(self, step: plan.Step) -> None:
        etcd = self.etcd
        via = self.endpoint
        match step:
            case plan.AddUser(user) if user == ROOT:
                # As with `auth enable`, root has a password only if the agents are to log in with it.
                login = self.login
                etcd.add_user(via, ROOT, login.password() if login is not None and login.user == ROOT else None)
            case plan.AddUser(user):
                # etcd lets a user that was added without a password never have one, and a client may turn to the
                # gateway later. So it gets one that is stored nowhere.
                etcd.add_user(via, user, secrets.token_hex())
            case plan.DeleteUser(user):
                etcd.delete_user(via, user)
            case plan.AddRole(role):
                etcd.add_role(via, role)
            case plan.DeleteRole(role):
                etcd.delete_role(via, role)
            case plan.GrantRole(user, role):
                etcd.grant_role(via, user, role)
            case plan.RevokeRole(user, role):
                etcd.revoke_role(via, user, role)
            case plan.Permit(role, keys, access):
                etcd.grant_permission(via, role, keys, access)
            case plan.Forbid(role, keys):
                etcd.revoke_permission(via, role, keys)
            case plan.EnableAuthentication():
                etcd.set_authentication(via, enabled=True)
            case _:
                assert_never(step)

    def _match_password(self, user: str, password: str, accounts: Accounts) -> None:
        """Give the user its published password, if it may have another, as after a restore or at a second site."""
        set_password = partial(self.etcd.set_password, self.endpoint, user, password)
        if user not in accounts.users:  # this pass has added it
            set_password()
            return

        # While authentication is off, etcd tries no password. So it is set once in each generation.
        if not accounts.enabled:
            in_generation = self.etcd.status(self.endpoint).cluster_id, password
            if self._logins.get(user) != in_generation:
                set_password()
                self._logins[user] = in_generation
            return

        # A login costs a raft entry, so a hash that has accepted the password is not tried again. Setting a password
        # cancels the user's tokens, even if it is the same.
        with_hash = accounts.users[user].password, password
        if self._logins.get(user) == with_hash or self.etcd.accepts(self.endpoint, user, password):
            self._logins[user] = with_hash
        else:
            set_password()

    # ---- the files and their records ---------------------------------------------------------------------------------

    def _keep_files(self, declared: Sequence[Declaration], accounts: Accounts) -> str:
        """Publish, record and delete what is due. One client's failure delays no other. Return the first, or ""."""
        # A published password needs neither the CA nor the records, so their failure must not lock its client out.
        published = self.parameters.published()
        failures = _failures_of(
            partial(self._match_password, client.user, password, accounts)
            for client in declared
            if (password := plan.kept_password(client, published.get(client.name))) is not None
        )

        # The parameters and records are read after the list, so they may be of a newer list.
        records = self.records.records()
        is_still_listed = cache(lambda: self._declared() == declared)
        jobs: list[Callable[[], None]] = []
        if declared:
            trust = self._current_trust()
            serve = partial(self._serve, published, records, trust, accounts, is_still_listed)
            jobs += [partial(serve, client) for client in declared]

        removed_files = plan.removed_files(declared, published)
        removed_records = plan.removed_records(declared, records)
        if (removed_files or removed_records) and is_still_listed():
            jobs += [partial(self.parameters.delete, name) for name in removed_files]
            jobs += [partial(self.records.delete, place) for place in removed_records]

        failures += _failures_of(jobs)
        return failures[0] if failures else ""

    def _serve(
        self,
        published: plan.Published,
        records: ClientRecords,
        trust: plan.Trust,
        accounts: Accounts,
        is_still_listed: Callable[[], bool],
        client: Declaration,
    ) -> None:
        """Bring one client's files and record up to date. `accounts` are from before this pass's steps."""
        files = published.get(client.name)
        why = "it has none" if files is None else plan.why_outdated(client, files, trust, self.now(), self.life)
        if files is None or why:
            if not is_still_listed():
                return
            files = self._publish(client, published, trust, accounts)
            log.info("a declared client's files were published", extra=facts(client=client.name, because=why))

        # The record follows the files, so that a rotation never counts on a certificate that was not published.
        place = ClientPlace.of_declared(client.name)
        record = ClientRecord(files.issued_at, files.expires_at, "the agents", trust.number).after(records.get(place))
        if record != records.get(place):
            self.records.write(place, record)

    def _publish(
        self, client: Declaration, published: plan.Published, trust: plan.Trust, accounts: Accounts
    ) -> plan.Files:
        """Issue a certificate, and publish it with the client's password, which is its first if it has none."""
        issuer = self._issuer(trust)
        pair = issue(CertificateSpec(client.user, has_common_name=not client.gateway), issuer, self.now(), self.life)
        publish = partial(self.parameters.publish, client, pair, trust.bundle, exists=client.name in published)
        kept = plan.kept_password(client, published.get(client.name))
        if kept is not None or not client.gateway:
            return publish(kept)

        # Patroni exits if its first login fails, so a new user has its password before that can be fetched.
        password = _first_password(client, issuer)
        if client.user not in accounts.users:
            self._match_password(client.user, password, accounts)
            return publish(password)

        # Any other user may have a password in a parameter that the listing has missed. The write then fails.
        files = publish(password)
        self._match_password(client.user, password, accounts)
        return files

    def _issuer(self, trust: plan.Trust) -> Pair:
        """Read the issuing CA with its key, which is not kept in memory."""
        return self.authorities.keys([trust.number])[trust.number].clients

    def _current_trust(self) -> plan.Trust:
        current = self.authorities.authorities()
        if current is None:
            raise Refused("there is no CA in Parameter Store", UnknownReason.OURS)
        if current not in self._trust:
            roots = {number: ca.clients.certificate for number, ca in self.authorities.keys(current.trusted).items()}
            bundle = "".join(roots[number] for number in current.trusted)
            self._trust = {current: plan.Trust(bundle, subject_of(roots[current.issuer]), current.issuer)}
        return self._trust[current]


def _failures_of(jobs: Iterable[Callable[[], None]]) -> list[str]:
    """Run each job, and return the causes of the calls that have failed."""
    return [failure.cause for job in jobs if (failure := try_read(job)) is not None]


def _first_password(client: Declaration, issuer: Pair) -> str:
    """Return a password that only a holder of the CA's key can compute, who could act as root anyway.

    Parameter Store cannot overwrite on a condition. With random passwords, two agents that publish a new ID at once
    would each hand out another, and one of them would not work.
    """
    return hmac.new(issuer.key.encode(), f"password of {client.user}".encode(), "sha256").hexdigest()
