"""Reads all that is known about a cluster's kept volumes, for `volumes list` and `volumes delete`."""

from __future__ import annotations

from dataclasses import dataclass

from agent.aws.ebs import Ebs
from agent.aws.ec2_instances import Instances
from agent.bucket.client import S3Bucket
from agent.cli.volumes.clients import read_records
from agent.cli.volumes.inventory import Inventory
from agent.settings.schema import Settings
from agent.wiring.call_counter import NullCounter
from agent.wiring.clients import _bucket, _region, aws_session, ebs_client


@dataclass(frozen=True, slots=True)
class OperatorsVolumes:
    """The clients for a cluster's volumes. They need only AWS credentials."""

    ebs: Ebs
    bucket: S3Bucket
    instances: Instances

    def inventory(self) -> Inventory:
        """Read the ledger after the listing, so that it has the entry of every volume that was used and released."""
        tagged = self.ebs.listed()
        records = read_records(self.bucket)
        untagged = sorted({each.volume for each in records.ledger} - {each.id for each in tagged})
        volumes = (*tagged, *self.ebs.known(untagged))
        named = {
            *(each.instance for each in records.ledger if not each.retired),
            *(each.created_for for each in volumes if each.created_for),
            *(one.instance for each in volumes for one in each.attachments if one.instance),
        }
        return Inventory(self.ebs.owner, volumes, records, self.instances.known(named, lambda _: True))


def operators_volumes(settings: Settings) -> OperatorsVolumes:
    """Build the clients of `volumes list` and `volumes delete`, which work on any machine with AWS credentials."""
    aws = aws_session(settings, _region(settings), NullCounter())
    return OperatorsVolumes(ebs_client(settings, aws), _bucket(settings, aws)[0], Instances(aws))
