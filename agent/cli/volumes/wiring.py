"""Builds the clients of `volumes attach` and `volumes detach`, which run early in a boot and late in a shutdown."""

from __future__ import annotations

import os
from collections.abc import Callable
from datetime import timedelta

from tenacity import Retrying, retry_if_exception_type, stop_after_delay, wait_fixed

from agent.aws.imds import Imds, endpoint_from
from agent.cli.volumes.clients import VolumeClients
from agent.cli.volumes.plan.attachment import Newcomer
from agent.model.addresses import family_of, wanted
from agent.model.aws.ebs import VolumeSize
from agent.model.faults import Unavailable
from agent.settings.schema import Settings
from agent.system.clock import SystemClock
from agent.wiring.call_counter import NullCounter
from agent.wiring.clients import _bucket, aws_session, cloud_client, ebs_client
from agent.wiring.iam_scope import volume_owner

IMDS_WAIT = timedelta(minutes=1)
"""How long the commands that run early in a boot wait for IMDS."""


def new_volume_size(settings: Settings) -> VolumeSize:
    """Return the size of a new kept volume, without the values that EC2 rejects for its type."""
    volumes = settings.volumes
    iops = 0 if volumes.type == "gp2" else volumes.iops
    return VolumeSize(volumes.type, -(-volumes.size >> 30), iops, volumes.throughput if volumes.type == "gp3" else 0)


def volume_clients(settings: Settings, say: Callable[[str], None]) -> tuple[Newcomer, VolumeClients]:
    """Build the clients of `volumes attach` and `volumes detach`. They do not read the data directory."""
    clock = SystemClock()
    wanted_family = wanted(settings.etcd.address_family, None)
    imds = Imds(endpoint_from(os.environ), wanted=lambda: wanted_family)
    retrying = Retrying(
        retry=retry_if_exception_type(Unavailable), stop=stop_after_delay(IMDS_WAIT), wait=wait_fixed(1), reraise=True
    )
    me = retrying(imds.me)
    assert me.location is not None
    region = os.environ.get("AWS_REGION") or me.location.region
    aws = aws_session(settings, region, NullCounter(), family_of(me.private_ip))
    bucket = _bucket(settings, aws)[0]
    cloud = cloud_client(settings, aws, me)
    newcomer = Newcomer(me.instance, me.zone, volume_owner(settings), settings.timing.volume_wait)
    return newcomer, VolumeClients(clock, ebs_client(settings, aws), bucket, cloud, imds, say)
