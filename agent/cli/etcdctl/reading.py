"""Reads what `etcdctl` must know of the members, to choose its endpoints and its login.

Operators need `etcdctl` most when something is broken. So these reads work without an agent, without a quorum, and
while the database is full.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import closing
from functools import partial

from agent.cli.etcdctl.plan import Sight
from agent.cli.shared import console
from agent.cli.shared.cluster import client_urls
from agent.etcd.client import Deadlines, EtcdClient
from agent.etcd.listeners import accepting
from agent.model.aws.partial_listing import described
from agent.model.etcd.cluster import Member, MemberStatus
from agent.model.faults import Unavailable, try_read
from agent.model.ids import ClientUrl
from agent.model.known import Unknown
from agent.model.settings.lockout import LockedOut
from agent.wiring.clients import Wiring


def read_sight(clients: Wiring) -> Sight:
    """Ask etcd on the instances, and then the listed members that are elsewhere, as during `adopt`."""
    addresses = _read_addresses(clients)
    policy = clients.policy
    urls = client_urls(policy, addresses.values())
    statuses = _read_statuses(clients, urls)
    members = _read_members(clients, statuses)

    # A member may advertise another name of an instance that has answered already. It must not count twice.
    others = [url for url in map(policy.client_url_of, members) if url and url not in urls]
    answered = {status.member_id for status in statuses.values()}
    statuses |= {url: new for url, new in _read_statuses(clients, others).items() if new.member_id not in answered}

    # etcd may refuse a status without a login. An open port is then the only sign of a member.
    listening = [] if statuses else accepting(urls, clients.settings.timing.etcd_status_timeout)
    return Sight(policy, addresses, members, statuses, tuple(listening))


def _read_addresses(clients: Wiring) -> dict[str, str]:
    """Return the address of each instance that is up. On an instance, its own is enough if EC2 does not answer."""
    listing = try_read(lambda: clients.cloud.fleet(frozenset(), desired_capacity_too=False))
    fleet = described(listing)
    me = clients.me
    addresses = {
        str(instance.id): instance.private_ip
        for instance in (fleet.up_with_agent if fleet else ())
        if instance.private_ip
    }

    # Without a listing, go on with the instances that EC2 has still described, and with this one.
    if isinstance(listing, Unknown):
        if me.private_ip:
            addresses[me.instance] = me.private_ip
        if not addresses:
            raise Unavailable(listing.why, listing.detail)
        console.note(f"etcd-asg-agent: warning: EC2 did not list all instances: {listing.detail}")

    return addresses


def _read_statuses(clients: Wiring, urls: list[ClientUrl]) -> dict[ClientUrl, MemberStatus]:
    return {url: answer for url, answer in clients.etcd.statuses(urls).items() if isinstance(answer, MemberStatus)}


def _read_members(clients: Wiring, statuses: Mapping[ClientUrl, MemberStatus]) -> tuple[Member, ...]:
    """Return the member list of the most up-to-date voter that gives it, or () if none does. It needs no quorum."""
    voters = [url for url, status in statuses.items() if not status.is_learner]
    for url in sorted(voters, key=lambda url: (statuses[url].sees_a_leader, statuses[url].applied_index), reverse=True):
        members = try_read(partial(clients.etcd.local_members, url))
        if not isinstance(members, Unknown):
            return members
    return ()


def needs_a_password(clients: Wiring, sight: Sight) -> bool:
    """Return whether etcd denies the role root to a client with these TLS files and no login.

    etcdctl gets the password only then. A login needs a quorum, so a needless one would make etcdctl wait for that.
    """
    # `require_root` calls HashKV, whose deadline `Deadlines.count` is long. Here it reads no key, so shorten that.
    deadlines = Deadlines(count=clients.settings.timing.etcd_status_timeout)
    with closing(EtcdClient(clients.client_tls, deadlines)) as etcd:
        return any(isinstance(try_read(partial(etcd.require_root, url)), LockedOut) for url in sight.serving)
