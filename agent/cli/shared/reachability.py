"""Tells whether another machine than an instance can talk to the members. If not, their silence shows nothing."""

from __future__ import annotations

import socket
from collections.abc import Collection, Sequence
from functools import partial

from agent.cli.shared.cluster import urls_of
from agent.cli.shared.on_an_instance import session_line
from agent.etcd.channels import host_and_port
from agent.etcd.listeners import accepting
from agent.model.addresses import url_of
from agent.model.aws.fleet import Fleet
from agent.model.etcd.cluster import MemberStatus
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.settings.lockout import LockedOut
from agent.settings.schema import Settings
from agent.wiring.clients import Wiring
from agent.wiring.place import may_be_an_instance

ANOTHER_NETWORK = "the route leads to another network"


def require_members(clients: Wiring, what: str, also: Collection[ClientUrl] = (), *, logs_in: bool = True) -> None:
    """Raise Refused within seconds if this machine is no instance, and cannot talk to the members.

    `what` is the subject of the message, such as "`switchover`". See `why_unreachable` for the rest.
    """
    if not may_be_an_instance(clients.settings):
        fleet = clients.cloud.fleet(frozenset(), desired_capacity_too=False)
        _refuse_if(why_unreachable(clients, fleet, also, logs_in=logs_in), clients, what)


def reached_urls(clients: Wiring, what: str) -> list[ClientUrl]:
    """Return where etcd may answer on the fleet. Raise as `require_members` does."""
    fleet = clients.cloud.fleet(frozenset(), desired_capacity_too=False)
    if not may_be_an_instance(clients.settings):
        _refuse_if(why_unreachable(clients, fleet), clients, what)
    return urls_of(clients.policy, fleet)


def _refuse_if(why: str, clients: Wiring, what: str) -> None:
    if why:
        raise Refused(f"{what} needs the members, but {why}. {run_it_there(clients)}", UnknownReason.OURS)


def run_it_there(clients: Wiring, lead: str = "Run") -> str:
    return f"{lead} it on an instance: {session_line(clients.settings)}"


def why_unreachable(clients: Wiring, fleet: Fleet, also: Collection[ClientUrl] = (), *, logs_in: bool = True) -> str:
    """Return why this machine cannot talk to any member, or "" if it can, or there is visibly none.

    `also` are the URLs of members without an agent. Without `logs_in`, only the route is checked.
    """
    settings = clients.settings
    addresses = [instance.private_ip for instance in fleet.up if instance.private_ip]
    members = [*urls_of(clients.policy, fleet), *also]
    agents = [ClientUrl(url_of("http", address, settings.http.listen.port)) for address in addresses]
    found = accepting([*members, *agents], settings.timing.etcd_status_timeout) if addresses else []
    if addresses and not found:
        ports = f"{settings.etcd.client_port} or {settings.http.listen.port}"
        return f"this machine has no route to the instances, or they are down: none answers on port {ports}"

    listening = [url for url in found if url in members]
    if found and not listening and listens(clients.policy.client_url(host_and_port(found[0])[0]), settings) is None:
        return f"port {settings.etcd.client_port} of the instances is closed to this machine, as by a security group"

    return _why_unusable(clients, fleet, listening, also) if logs_in else ""


def listens(url: ClientUrl, settings: Settings) -> bool | None:
    """Return False only if each address refuses the connection. None: silence, as behind a security group."""
    seconds = settings.timing.etcd_status_timeout.total_seconds()
    try:
        socket.create_connection(host_and_port(url), seconds, all_errors=True).close()
    except ExceptionGroup as errors:
        return False if all(isinstance(exception, ConnectionRefusedError) for exception in errors.exceptions) else None
    except (OSError, UnicodeError, Unavailable):  # not resolved; not a host name; not a URL
        return None
    return True


def _why_unusable(clients: Wiring, fleet: Fleet, urls: Sequence[ClientUrl], also: Collection[ClientUrl]) -> str:
    """Check the credentials, and that the route does not lead to another network with the same private addresses."""
    etcd = clients.etcd
    auth = clients.settings.auth
    statuses = etcd.statuses(urls)
    voters = [url for url, each in statuses.items() if isinstance(each, MemberStatus) and not each.is_learner]
    if not voters:
        failures = (status for status in statuses.values() if isinstance(status, Unknown))
        return next((failure.detail for failure in failures if failure.why is UnknownReason.OURS), "")

    for url in (voter for voter in voters if voter not in also):
        listed = try_read(partial(etcd.local_member_list, url))
        if not isinstance(listed, Unknown) and not any(fleet.mentions(member.name) for member in listed):
            return f"the etcd at {url} has no member on this cluster's instances: {ANOTHER_NETWORK}"
    if auth.user and auth.password_file is None:  # only etcd knows whether it needs one
        checked = try_read(partial(etcd.require_root, voters[0]))
        return checked.detail if isinstance(checked, LockedOut) else ""

    return ""
