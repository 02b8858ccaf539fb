"""Builds the clients of `volumes attach` and `volumes detach`, which run early in a boot and late in a shutdown.

They are the clients of any instance (`InstanceWiring`), with two differences. IMDS may not answer yet, so it is asked
again for a while. And the data volume may not be mounted, so nothing is read from it.
"""

import math
import os
from collections.abc import Callable
from datetime import timedelta
from functools import cached_property

from tenacity import Retrying, retry_if_exception_type, stop_after_delay, wait_fixed

from agent.aws.imds import Imds, endpoint_from
from agent.cli.volumes.clients import VolumeClients
from agent.cli.volumes.plan.attachment import Newcomer
from agent.model.addresses import wanted
from agent.model.aws.ebs import VolumeSize
from agent.model.faults import Unavailable
from agent.model.observation import Me
from agent.settings.schema import Settings
from agent.wiring.iam_scope import volume_owner
from agent.wiring.instance import InstanceWiring

IMDS_WAIT = timedelta(minutes=1)
"""How long the commands that run early in a boot wait for IMDS."""


def new_volume_size(settings: Settings) -> VolumeSize:
    """Return the size of a new kept volume, without the values that EC2 rejects for its type."""
    volumes = settings.volumes
    gib = math.ceil(volumes.size / 2**30)
    iops = 0 if volumes.type == "gp2" else volumes.iops
    throughput = volumes.throughput if volumes.type == "gp3" else 0
    return VolumeSize(volumes.type, gib, iops, throughput)


class _BootWiring(InstanceWiring):
    """An instance's wiring that waits for IMDS, and does not read the data directory, which may not be mounted."""

    @cached_property
    def imds(self) -> Imds:
        # `wanted` chooses between IPv4 and IPv6, from the setting and from the peer URL stored with etcd's data.
        # That data cannot be read here, so only the setting counts.
        family = self.settings.etcd.address_family
        return Imds(endpoint_from(os.environ), wanted=lambda: wanted(family, data_peer_url=None))

    @cached_property
    def me(self) -> Me:
        """This instance's identity from IMDS. Raises Unavailable if IMDS has not answered within `IMDS_WAIT`."""
        retrying = Retrying(
            retry=retry_if_exception_type(Unavailable),
            stop=stop_after_delay(IMDS_WAIT),
            wait=wait_fixed(1),
            reraise=True,
        )
        return retrying(self.imds.me)

    def _own_region(self) -> str:
        """Return the region that `me` has already, which saves a request to IMDS."""
        assert self.me.location is not None  # `Imds.me` always sets it
        return self.me.location.region


def volume_clients(settings: Settings, say: Callable[[str], None]) -> tuple[Newcomer, VolumeClients]:
    """Return this instance as `plan.attachment` needs it, and the clients of `volumes attach` and `volumes detach`."""
    wiring = _BootWiring(settings)
    newcomer = Newcomer(wiring.me.instance, wiring.me.zone, volume_owner(settings), settings.timing.volume_wait)
    return newcomer, VolumeClients(wiring.clock, wiring.ebs, wiring.bucket, wiring.cloud, wiring.imds, say)
