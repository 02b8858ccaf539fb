"""Adapts EC2's listing so that each instance has the one address at which this agent reaches its etcd.

All later code reads that address from `Instance.private_ip`. EC2 itself puts the IPv4 address there, or none in an
IPv6-only subnet.

An instance may have an address in both families. `AddressedCloud.others` remembers the second one, so that
`EtcdAtAnyAddress` can look for an etcd there too. Before the first generation, an etcd that listens at either address
prevents a second cluster from being formed.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace

from agent.aws.ec2 import Ec2Cloud
from agent.aws.session import Aws
from agent.etcd.client import EtcdClient
from agent.model.addresses import Family, preferred_address, url_of
from agent.model.aws.dns import endpoint_of
from agent.model.aws.fleet import Fleet, FleetDescription
from agent.model.aws.partial_listing import NoListing
from agent.model.ids import ClientUrl, InstanceId


class AddressedCloud(Ec2Cloud):
    """`agent.interfaces.Cloud` for an agent whose own address is in `family`."""

    def __init__(
        self,
        aws: Aws,
        me: InstanceId | None,
        family: Family,
        tags: Sequence[tuple[str, str]] = (),
        hooks: Collection[str] = (),
    ) -> None:
        super().__init__(aws, me, tags, hooks)
        self._family = family
        self.others: Mapping[str, str] = {}
        """Each instance's second address, keyed by the address at which it is reached. `fleet` updates it."""

    def fleet(self, also: frozenset[InstanceId] = frozenset(), *, read_groups_again: bool = False) -> Fleet:
        """Return `Ec2Cloud`'s listing with each instance's address in `private_ip`, and update `others`."""
        try:
            listing = super().fleet(also, read_groups_again=read_groups_again)
        except NoListing as error:
            # While a zone is impaired, EC2 gives no listing, and the error carries the few instances that it has
            # `described`. Their addresses are adapted too. `others` keeps its entries for all the remaining instances.
            incomplete = error.unknown
            self.others = {**self.others, **self._other_addresses(incomplete.described)}
            raise NoListing(incomplete.why, incomplete.detail, addressed(incomplete.described, self._family)) from error

        self.others = self._other_addresses(listing)
        return addressed(listing, self._family)

    def ipv4_of(self, address: str) -> str:
        """Return the IPv4 address of the instance that is reached at `address`, or else `address` itself."""
        # Only an IPv6 address has a colon.
        return self.others.get(address, address) if ":" in address else address

    def _other_addresses(self, listing: FleetDescription) -> dict[str, str]:
        """Return `others` for the instances in this listing that have an address in both families."""
        other_family = Family.IPV4 if self._family is Family.IPV6 else Family.IPV6
        # `addressed` falls back to an instance's only address. Such an instance gets it twice, and is left out.
        both = zip(addressed(listing, self._family).instances, addressed(listing, other_family).instances, strict=True)
        return {
            reached.private_ip: other.private_ip
            for reached, other in both
            if reached.private_ip and other.private_ip and reached.private_ip != other.private_ip
        }


class EtcdAtAnyAddress(EtcdClient):
    """An `EtcdClient` that looks for listeners at both addresses of each instance."""

    others: Callable[[], Mapping[str, str]] = dict
    """Returns `AddressedCloud.others`. `Wiring.etcd` sets it. By default it returns {}: no second address is known."""

    def listening(self, endpoints: Sequence[ClientUrl]) -> frozenset[ClientUrl]:
        """Return the endpoints whose instance accepts a connection at either of its addresses."""
        endpoint_by_other_url = {
            url: endpoint
            for endpoint in endpoints
            if (url := url_at_other_address(endpoint, self.others())) is not None
        }
        # An answer at a second address counts for the endpoint that the caller has asked about.
        accepting = super().listening([*endpoints, *endpoint_by_other_url])
        return frozenset(endpoint_by_other_url.get(url, url) for url in accepting)


def url_at_other_address(url: ClientUrl, others: Mapping[str, str]) -> ClientUrl | None:
    """Return the same URL with the instance's other address, or None if it has only one."""
    host_and_port = endpoint_of(url)
    if host_and_port is None or host_and_port[0] not in others:
        return None
    return ClientUrl(url_of(url.partition("://")[0], others[host_and_port[0]], host_and_port[1]))


def addressed[Listing: FleetDescription](listing: Listing, family: Family) -> Listing:
    """Return the listing with each `private_ip` set to the address that an agent in `family` uses.

    That is the instance's address of this family, or else its other one.
    """
    pairs = (
        (instance, preferred_address(instance.private_ip, instance.ipv6, family)) for instance in listing.instances
    )
    return replace(listing, instances=tuple(replace(instance, private_ip=address) for instance, address in pairs))
