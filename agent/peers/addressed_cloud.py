"""EC2's listing for agents: each instance with the one address at which its etcd is reached from here.

`Instance.private_ip` is that address for every reader. EC2's own answer has the IPv4 address there, and none where the
subnet is IPv6-only. Before the first generation the other address of an instance counts, too: an etcd that listens
there keeps a second cluster from being formed beside it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import TypeVar

from agent.aws.ec2 import Ec2Cloud
from agent.aws.session import Aws
from agent.etcd.client import EtcdClient
from agent.model.addresses import Family, in_url, reached_at
from agent.model.dns import endpoint_of
from agent.model.fleet import Described, Fleet
from agent.model.ids import ClientUrl, InstanceId
from agent.model.unlisted import NoListing

Told = TypeVar("Told", bound=Described)


class AddressedCloud(Ec2Cloud):
    """`agent.interfaces.Cloud` for an agent whose own address is of `family`."""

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
        """By the address at which an instance is reached: its address of the other family."""

    def fleet(self, also: frozenset[InstanceId], desired_capacity_too: bool) -> Fleet:
        try:
            found = super().fleet(also, desired_capacity_too)
        except NoListing as trouble:
            some = trouble.unknown
            self.others = {**self.others, **self._others(some.described)}
            raise NoListing(some.why, some.detail, addressed(some.described, self._family)) from trouble
        self.others = self._others(found)
        return addressed(found, self._family)

    def _others(self, told: Described) -> dict[str, str]:
        other = Family.IPV4 if self._family is Family.IPV6 else Family.IPV6
        both = zip(addressed(told, self._family).instances, addressed(told, other).instances, strict=True)
        return {
            one.private_ip: two.private_ip
            for one, two in both
            if one.private_ip and two.private_ip and one.private_ip != two.private_ip
        }


class EtcdAtAnyAddress(EtcdClient):
    """An `EtcdClient` that looks for listeners at both addresses of each instance."""

    others: Callable[[], Mapping[str, str]] = dict

    def listening(self, endpoints: Sequence[ClientUrl]) -> frozenset[ClientUrl]:
        also = {url: each for each in endpoints if (url := at_the_other(each, self.others())) is not None}
        return frozenset(also.get(each, each) for each in super().listening([*endpoints, *also]))


def at_the_other(url: ClientUrl, others: Mapping[str, str]) -> ClientUrl | None:
    """The URL of the same port at the instance's other address, if it has one."""
    found = endpoint_of(url)
    if found is None or found[0] not in others:
        return None
    return ClientUrl(f"{url.partition('://')[0]}://{in_url(others[found[0]])}:{found[1]}")


def addressed(told: Told, family: Family) -> Told:
    """The same instances, with `private_ip` as said above."""
    found = ((each, reached_at(each.private_ip, each.ipv6, family)) for each in told.instances)
    return replace(told, instances=tuple(replace(each, private_ip=address) for each, address in found))
