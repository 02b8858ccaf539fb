"""`etcd-asg-agent auth status | enable | disable`: switches etcd's authentication without locking the agents out.

etcd checks no password while authentication is off, so only the switch itself shows whether the agents can log in.
`enable` therefore checks what it can (`plan.py`), switches on, waits for every agent, and switches off if one fails.

A user logs in by a certificate, whose common name is the user's name, or by a password. "root" is the name of both a
user and a role. Every agent needs a user with the role root, and so does this command.
"""

import argparse
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial

from agent.cli.auth import clients as auth_clients
from agent.cli.auth.plan import AuthFacts, auth_blockers, has_quorum_since
from agent.cli.shared import console
from agent.cli.shared.cluster import read_newest, require_newest, serving_cluster
from agent.cli.shared.confirming import Concern, confirmed, name_subject, require_word
from agent.cli.shared.http_gateway import gateway_risks
from agent.cli.shared.operator_input import timeout_argument
from agent.cli.shared.reachability import require_members
from agent.cli.shared.recording import changed
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.etcd.auth import HOW_TO_LOG_IN, Login
from agent.etcd.channels import TlsFiles
from agent.etcd.client import EtcdClient
from agent.interfaces import Clock
from agent.model.bucket.newest_generation import NewestGeneration
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.etcd.credentials import ROOT, AgentAuth, Credentials
from agent.model.faults import CallError, NothingChanged, Refused, Unavailable, try_read
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason
from agent.settings.schema import Settings
from agent.telemetry.json_values import plain
from agent.wiring.clients import Wiring
from agent.wiring.credentials import credentials_of, login
from agent.wiring.status_client import ask_for_auth

FALLBACK_USER = "etcd-asg-agent-spare"
"""A temporary user with the role root and this command's password, which exists only during the switch.

Only the switch shows whether etcd has this command's password for the command's usual user. If it has another, that
user cannot log in to undo the switch. This one can, because the command has just set its password.
"""

PAUSE = timedelta(milliseconds=500)
"""Between two polls of the agents."""

AT_ONCE = 16
"""How many agents are asked in parallel."""

ENABLE = """\
Switches etcd's authentication on while clients are served. It refuses unless
every member answers and every agent has credentials. It warns of the clients
that it may lock out, as far as etcd's metrics show; --yes goes on after that.
It creates the user root if that is missing. Afterwards it waits until every
agent has reached a quorum again, and switches authentication off if one does
not. It can be repeated. Exit code 0 if authentication is on and every agent
works; otherwise 1."""

LOCKS_OUT = """\
Clients without a user will be locked out, and their leases will expire.
Instances that start later need the same credentials: check the launch template."""
OPENS_UP = "Every client that reaches the client port will be able to read and change everything."


def add_arguments(parser: argparse.ArgumentParser) -> None:
    verbs = parser.add_subparsers(metavar="VERB", required=True)
    status = verbs.add_parser(
        "status", help="show whether it is on, the users, the agents' credentials and the clients"
    )
    status.add_argument("--json", action="store_true", help="print JSON")
    enable = verbs.add_parser("enable", help="check the agents' credentials, and switch it on", description=ENABLE)
    enable.add_argument(
        "--timeout",
        type=timeout_argument,
        default="2m",
        metavar="DURATION",
        help="how long to wait for the agents (default: %(default)s)",
    )
    disable = verbs.add_parser("disable", help="switch it off; users and roles are kept")
    for verb in (enable, disable):
        verb.add_argument("--yes", action="store_true", help="do not ask")

    for verb, command in ((status, _status), (enable, _enable), (disable, _disable)):
        add_settings_arguments(verb)
        verb.set_defaults(command=command)

    for verb in (enable, disable):
        console.add_recorded_json(verb)


def _status(args: argparse.Namespace) -> int:
    switch = _new_switch(load_settings(args), only_looks=True)
    facts = switch.read()
    if args.json:
        agents = {name: _agent_document(answer) for name, answer in facts.agents.items()}
        state = {"enabled": facts.enabled, "users": facts.users, "roles": facts.roles, "agents": agents}
        usage = switch.usage(facts)
        clients = {"clients": usage and auth_clients.document(usage), "warnings": switch.warnings(facts, usage)}
        console.result({**state, "obstacles": list(auth_blockers(facts)), **clients})
    else:
        console.say(*switch.described(facts), *(f"problem: {blocker}" for blocker in auth_blockers(facts)))
    return 0


def _enable(args: argparse.Namespace) -> int:
    settings = load_settings(args, needs=("auth.user",))
    if settings.auth.user and settings.auth.password_file is None:
        raise NothingChanged(f"this needs the agents' password, to create and test their user: {HOW_TO_LOG_IN}")
    _new_switch(settings).enable(partial(_confirm, settings, "enable", LOCKS_OUT, yes=args.yes), args.timeout)
    return 0


def _disable(args: argparse.Namespace) -> int:
    settings = load_settings(args)
    _new_switch(settings).disable(partial(_confirm, settings, "disable", OPENS_UP, yes=args.yes))
    return 0


def _new_switch(settings: Settings, *, only_looks: bool = False) -> AuthSwitch:
    """Build the switch for the running instances that have an agent, as EC2 lists them."""
    clients = Wiring(settings).require_discovery()
    require_members(clients, "`auth`")
    fleet = clients.cloud.fleet()
    addresses = {str(instance.id): instance.private_ip for instance in fleet.up_with_agent if instance.private_ip}

    def ask(instance: str) -> AgentAuth:
        """Ask the instance's agent for its credentials."""
        address = addresses[instance]
        try:
            return ask_for_auth(settings, instance, address)
        except Unavailable:
            # On a dual-stack instance, etcd may use IPv6 while the agent listens only on IPv4. So try the instance's
            # address of the other family, which `others` has.
            if address not in clients.cloud.others:
                raise
            return ask_for_auth(settings, instance, clients.cloud.others[address])

    own = credentials_of(settings, clients.client_tls)
    return AuthSwitch(
        etcd=clients.etcd,
        tls=clients.client_tls,
        login=login(settings),
        own=own,
        endpoints=sorted(map(clients.policy.client_url, addresses.values())),
        instances=list(addresses),
        ask=ask,
        clock=clients.clock,
        newest=lambda: None if only_looks else read_newest(clients.bucket),
        # On an instance with the mode `files`, this command's certificate is the server's, so its name is known. With
        # --cluster (`settings.named`), the certificate is the operator's, and says nothing about the server's.
        server_name=own.certificate_user if settings.tls.mode == "files" and settings.named is None else None,
        gateway_risks=gateway_risks(settings.tls.mode, settings.tls.also),
        tls_mode=settings.tls.mode,
    )


@dataclass(frozen=True, slots=True)
class AuthSwitch:
    """The steps that talk to etcd and to the agents. Each prints what it has done."""

    etcd: EtcdClient  # it uses `tls` and `login`
    tls: TlsFiles | None
    login: Login | None  # this command's user and password; None: it has no password
    own: Credentials  # only the names of this command's users: that of its certificate, and that of `login`
    endpoints: Sequence[ClientUrl]  # etcd's client URL on each of the `instances`
    instances: Sequence[str]  # the IDs of the running instances that have an agent
    ask: Callable[[str], AgentAuth]  # asks the agent of an instance
    clock: Clock
    newest: Callable[[], NewestGeneration | None]  # reads the generation that may be switched

    # Only for the warnings about etcd's HTTP gateway.
    server_name: str | None = None  # the common name of the operator's server certificate, if this instance has it
    gateway_risks: Sequence[str] = ()  # the general warnings for the TLS mode, shown if `server_name` is None
    tls_mode: str = "ca"

    # ---- reading -----------------------------------------------------------------------------------------------------

    def read(self) -> AuthFacts:
        """Read the facts. Raise a CallError without a quorum, or if etcd rejects this command's credentials."""
        membership = self._membership()
        via = membership.via  # the endpoint that has answered with a quorum
        members = membership.members
        statuses = self.etcd.statuses([url for member in members for url in member.client_urls])
        return AuthFacts(
            enabled=self.etcd.authenticates(via),
            users=self.etcd.users(via),
            roles=self.etcd.roles(via),
            membership=membership,
            statuses={member.id: _status_of(member, statuses) for member in members},
            agents=self._ask_all(self.instances),
            own=self.own,
        )

    def usage(self, facts: AuthFacts) -> auth_clients.UsageByMember | None:
        """Read the members' metrics, to warn before the switch. Return None if authentication is on already."""
        return None if facts.enabled else auth_clients.read_usage(facts.membership, self.tls)

    def warnings(self, facts: AuthFacts, usage: auth_clients.UsageByMember | None) -> list[str]:
        """Return the warnings. With `usage` None, those about clients that would be locked out are left out."""
        lockouts = () if usage is None else auth_clients.lockouts(facts, usage, self.tls_mode)
        return [*lockouts, *auth_clients.open_gateway(facts, self.server_name, self.gateway_risks)]

    def described(self, facts: AuthFacts) -> list[str]:
        """Read the members' metrics, and return the facts, the clients and the warnings as lines for a terminal."""
        usage = self.usage(facts)
        clients = () if usage is None else auth_clients.describe(usage)
        return [*_fact_lines(facts), *clients, *(f"warning: {warning}" for warning in self.warnings(facts, usage))]

    # ---- switching ---------------------------------------------------------------------------------------------------

    def enable(self, ask_operator: Callable[[], None], timeout: timedelta) -> None:
        """Switch authentication on, and return once every agent works with it. Raise a CallError otherwise.

        `ask_operator` raises unless the operator agrees. If authentication is on already, the agents are only verified,
        and a failure does not switch it off.
        """
        facts = self.read()
        console.say(*self.described(facts))
        if not facts.enabled:
            facts = confirmed(
                _checked(facts), ask=ask_operator, plan_again=lambda _: _checked(self.read()), concerns=self._concerns
            )

        # `confirmed` has read the facts again. Another command may have switched authentication on meanwhile.
        if facts.enabled:
            self._verify(facts, timeout, "authentication was on already, and stays on")
        else:
            self._prepare_root(facts)
            self._switch_on(facts, timeout)

        # Delete the temporary user even if this run has not created it: a run that was killed may have left it behind.
        self.etcd.delete_user(facts.membership.via, FALLBACK_USER)
        console.record(enabled=True)
        console.say("Authentication is on, and every agent reaches a quorum.")

    def disable(self, ask_operator: Callable[[], None]) -> None:
        """Switch authentication off."""
        via = self._membership().via
        if self.etcd.authenticates(via):
            # The operator may take long to answer. So look again for an endpoint with a quorum afterwards.
            via = confirmed(via, ask=ask_operator, plan_again=lambda _: self._membership().via)
            self.etcd.set_authentication(via, enabled=False)
            changed("auth", "`auth disable` switched authentication off")
        self.etcd.delete_user(via, FALLBACK_USER)  # an `enable` that failed or was killed may have left it behind
        console.record(enabled=False)
        console.say("Authentication is off. Users and roles are kept.")

    def _concerns(self, facts: AuthFacts) -> list[Concern]:
        """Return the warnings that the operator accepts. `confirmed` refuses if a new one appears after the question.

        The clients' requests change all the time, and such a change must not void the confirmation. So the warnings
        are made for an empty `usage`, as if no client had been seen.
        """
        return [Concern(warning, warning) for warning in self.warnings(facts, usage={})]

    def _membership(self) -> Membership:
        """Return a quorum's member list. Raise Refused with advice if the cause of a failure is the login."""
        newest = self.newest()
        try:
            return serving_cluster(self.etcd, self.endpoints, newest)
        except Unavailable:
            # With authentication on, etcd may reject even a status, which looks like a lost quorum. So find a member
            # that answers or that rejects the credentials (OURS), and ask it whether authentication is on.
            for url, status in self.etcd.statuses(self.endpoints).items():
                answers = isinstance(status, MemberStatus) or status.why is UnknownReason.OURS
                if answers and try_read(partial(self.etcd.authenticates, url)) is True:
                    return require_newest(self._membership_or_advice(url), newest)
            raise

    def _membership_or_advice(self, url: ClientUrl) -> Membership:
        """Read the member list at a member with authentication on. If that fails, say how to log in."""
        try:
            return self.etcd.membership(url)
        except Unavailable as fault:
            fix = "pass a user with the role root by `--set auth.user=NAME --set auth.password_file=PATH`"
            message = f"authentication is on, and this command cannot log in ({fault}): {fix}"
            raise Refused(message, UnknownReason.OURS) from fault

    def _prepare_root(self, facts: AuthFacts) -> None:
        """Make sure that the user root exists and has the role root. Otherwise etcd refuses the switch."""
        via = facts.membership.via
        if ROOT not in facts.users:
            password = self.login.password() if self.login is not None and facts.root_gets_password else None
            self.etcd.add_user(via, ROOT, password)
            login = "with the password of auth.password_file" if password else "only with a certificate"
            console.say(f"Created the user root, which can log in {login}.")
        if ROOT not in facts.users.get(ROOT, ()):
            self.etcd.grant_role(via, ROOT, ROOT)
            console.say("Granted the role root to the user root.")

    def _switch_on(self, facts: AuthFacts, timeout: timedelta) -> None:
        """Switch on and verify. Any failure switches off again, also a lost reply or an interrupt."""
        via = facts.membership.via
        undo_client = self.etcd
        with ExitStack() as stack:
            # The command must be able to undo the switch even if its password is wrong. An administrator's certificate
            # is enough if all members use TLS. Otherwise create a user whose password is certain to be this command's.
            if self.login is not None and not facts.certificate_suffices(self.own):
                self.etcd.delete_user(via, FALLBACK_USER)  # a leftover of an earlier run may have another password
                self.etcd.add_user(via, FALLBACK_USER, self.login.password())
                self.etcd.grant_role(via, FALLBACK_USER, ROOT)
                undo_client = stack.enter_context(
                    closing(EtcdClient(self.tls, login=replace(self.login, user=FALLBACK_USER)))
                )

            try:
                self.etcd.set_authentication(via, enabled=True)
                changed("auth", "`auth enable` switched authentication on")
                console.say("Switched authentication on. Waiting for each agent to log in.")
                self._verify(facts, timeout, "correct the password in its file or in etcd, and repeat the command")
            except BaseException:
                self._switch_off(undo_client, facts.membership)
                raise

    def _switch_off(self, etcd: EtcdClient, membership: Membership) -> None:
        """Undo the switch through the first voter that accepts that. Raise Unavailable with advice if none does."""
        failure = None
        for url in (membership.via, *(url for voter in membership.voters for url in voter.client_urls)):
            try:
                etcd.set_authentication(url, enabled=False)
            except CallError as error:
                failure = error
            else:
                try_read(partial(etcd.delete_user, url, FALLBACK_USER))  # if this fails, the next run deletes the user
                changed("auth", "`auth enable` failed, and switched authentication off again")
                console.say("Switched authentication off again.")
                return

        as_user = "" if etcd is self.etcd else f" --set auth.user={FALLBACK_USER}"
        message = f"authentication may be on without being verified ({failure}): run `auth disable{as_user}`"
        raise Unavailable(UnknownReason.FAILED, message)

    def _verify(self, facts: AuthFacts, timeout: timedelta, hint: str) -> None:
        """Wait until each agent of `facts.to_verify` has reached a quorum in a round that began after this call.

        After `timeout`, raise Unavailable with the `hint`.
        """
        end = self.clock.now() + timeout
        waiting = facts.to_verify  # a new list at each use, so instances can be removed from it

        # The agents' clocks may differ from this one. So each agent's first answer marks "now" on its own clock, and a
        # later answer must show a quorum after that.
        first_answers: dict[str, AgentAuth] = {}
        while True:
            for name, answer in self._ask_all(waiting).items():
                if isinstance(answer, AgentAuth):
                    first = first_answers.setdefault(name, answer)
                    if has_quorum_since(first, answer):
                        waiting.remove(name)
            if not waiting:
                return
            if self.clock.now() >= end:
                late = f"the agent of {', '.join(waiting)} confirmed no quorum within {timeout.total_seconds():g} s"
                raise Unavailable(UnknownReason.TIMEOUT, f"{late} (see `status` there): {hint}")
            self.clock.sleep(PAUSE)

    def _ask_all(self, instances: Sequence[str]) -> dict[str, AgentAuth | Unknown]:
        with ThreadPoolExecutor(AT_ONCE) as pool:
            answers = pool.map(lambda instance: try_read(partial(self.ask, instance)), instances)
            return dict(zip(instances, answers, strict=True))


def _checked(facts: AuthFacts) -> AuthFacts:
    """Return the facts as they are. Print the blockers and raise Refused if authentication cannot be switched on."""
    if not facts.enabled and (blockers := list(auth_blockers(facts))):
        console.say(*(f"problem: {blocker}" for blocker in blockers))
        raise NothingChanged("fix each problem above, and repeat the command")
    return facts


def _status_of(member: Member, statuses: Mapping[ClientUrl, MemberStatus | Unknown]) -> MemberStatus | Unknown:
    """Return the member's status from any of its URLs, or else why there is none. Another member's does not count."""
    answers = [statuses[url] for url in member.client_urls]
    own = (status for status in answers if isinstance(status, MemberStatus) and status.member_id == member.id)
    failures = (status for status in answers if isinstance(status, Unknown))
    return next(own, next(failures, Unknown(UnknownReason.UNREACHABLE, "it does not run")))


def _fact_lines(facts: AuthFacts) -> Iterator[str]:
    yield f"authentication: {'on' if facts.enabled else 'off'}"
    users = (f"{name} ({', '.join(roles) or 'no role'})" for name, roles in facts.users.items())
    yield f"users: {', '.join(users) or 'none'}"
    yield f"roles: {', '.join(facts.roles) or 'none'}"
    for name, answer in facts.agents.items():
        yield f"agent of {name}: {'unknown' if isinstance(answer, Unknown) else _in_words(answer.users)}"


def _in_words(credentials: Credentials) -> str:
    users = {"certificate": credentials.certificate_user, "password": credentials.login_user}
    return ", ".join(f"{kind} of {user!r}" for kind, user in users.items() if user is not None) or "no credentials"


def _agent_document(answer: AgentAuth | Unknown) -> object:
    return {"unknown": plain(answer)} if isinstance(answer, Unknown) else plain(answer.users)


def _confirm(settings: Settings, word: str, warning: str, *, yes: bool) -> None:
    """Show the warning and the cluster's name, and raise unless the operator types `word` or has passed --yes."""
    console.say(*warning.splitlines())
    name_subject(settings)
    require_word(word, yes=yes)
