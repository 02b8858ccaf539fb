"""Reads what `etcdctl` must know of the members, to choose its endpoints and its login.

Operators need `etcdctl` most when something is broken. So these reads work without an agent, without a quorum, and
while the database is full. A member that does not answer is left out. The result is a `Sight`: the instances'
addresses, the member list and the members' statuses. `plan.py` chooses the endpoints from it.
"""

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
    """Return what can be read of the members. Raise Unavailable if no instance's address can be found."""
    # 1. Ask etcd on the fleet's instances. A member that answers also gives the member list.
    addresses = _read_addresses(clients)
    policy = clients.policy
    urls = client_urls(policy, addresses.values())
    statuses = _read_statuses(clients, urls)
    members = _read_members(clients, statuses)

    # 2. Ask the listed members at other URLs, such as those outside the fleet during `adopt`. Such a URL may be just
    # another name of an instance that has answered already, so compare the member IDs to count no member twice.
    others = [url for url in map(policy.client_url_of, members) if url and url not in urls]
    answered = {status.member_id for status in statuses.values()}
    statuses |= {url: new for url, new in _read_statuses(clients, others).items() if new.member_id not in answered}

    # 3. etcd may refuse a status without a login. An open port is then the only sign of a member.
    listening = [] if statuses else accepting(urls, clients.settings.timing.etcd_status_timeout)
    return Sight(policy, addresses, members, statuses, tuple(listening))


def _read_addresses(clients: Wiring) -> dict[str, str]:
    """Return the address of each instance that is up, by instance ID. The result may be incomplete if EC2 fails."""
    listing = try_read(lambda: clients.cloud.fleet())  # noqa: PLW0108 - `cloud` is lazy
    fleet = described(listing)  # also the part that EC2 describes while a zone is impaired; None without any answer
    me = clients.me
    addresses = {
        str(instance.id): instance.private_ip
        for instance in (fleet.up_with_agent if fleet else ())
        if instance.private_ip
    }

    # Without a full listing, go on with what is known, and warn: etcdctl needs only one member that answers. If this
    # machine is an instance, its own address is known without EC2.
    if isinstance(listing, Unknown):
        if me.private_ip:
            addresses[me.instance] = me.private_ip
        if not addresses:
            raise Unavailable(listing.why, listing.detail)
        console.note(f"etcd-asg-agent: warning: EC2 did not list all instances: {listing.detail}")

    return addresses


def _read_statuses(clients: Wiring, urls: list[ClientUrl]) -> dict[ClientUrl, MemberStatus]:
    """Return the statuses of the members that answer. The other URLs are left out."""
    return {url: answer for url, answer in clients.etcd.statuses(urls).items() if isinstance(answer, MemberStatus)}


def _read_members(clients: Wiring, statuses: Mapping[ClientUrl, MemberStatus]) -> tuple[Member, ...]:
    """Return the member list of the most up-to-date voter that gives it, or () if none does.

    Each voter gives the list that it has applied itself. That needs no quorum, but the list of a voter that lags or is
    cut off may be outdated. So voters that see a leader are asked first, and among them those that have applied most.
    """
    voters = [url for url, status in statuses.items() if not status.is_learner]
    for url in sorted(voters, key=lambda url: (statuses[url].sees_a_leader, statuses[url].applied_index), reverse=True):
        members = try_read(partial(clients.etcd.local_members, url))
        if not isinstance(members, Unknown):
            return members
    return ()


def needs_a_password(clients: Wiring, sight: Sight) -> bool:
    """Return whether etcd denies the role root to a client with this command's TLS files and no login.

    etcdctl gets the password only then. A login needs a quorum, so a needless login would make etcdctl wait for one.
    The members that etcdctl would use (`sight.serving`) are asked. Only a denial counts, and silence does not.
    """
    # `require_root` tests the role with a HashKV call that reads no key. HashKV's usual deadline, `Deadlines.count`, is
    # long enough to read all keys. Shorten it, so that a silent member causes no long wait.
    deadlines = Deadlines(count=clients.settings.timing.etcd_status_timeout)
    with closing(EtcdClient(clients.client_tls, deadlines)) as etcd:
        return any(isinstance(try_read(partial(etcd.require_root, url)), LockedOut) for url in sight.serving)
