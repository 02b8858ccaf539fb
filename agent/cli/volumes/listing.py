"""Reads all that is known about a cluster's kept volumes, for `volumes list` and `volumes delete`."""

from __future__ import annotations

from agent.aws.ec2_instances import Instances
from agent.cli.volumes.clients import read_records
from agent.cli.volumes.inventory import Inventory
from agent.wiring.clients import Wiring


def read_inventory(clients: Wiring) -> Inventory:
    """Read the ledger after the listing, so that it has the entry of every volume that was used and released."""
    tagged = clients.ebs.listed()
    records = read_records(clients.bucket)
    untagged = sorted({entry.volume for entry in records.ledger} - {volume.id for volume in tagged})
    volumes = (*tagged, *clients.ebs.known(untagged))
    named = {
        *(entry.instance for entry in records.ledger if not entry.retired),
        *(volume.created_for for volume in volumes if volume.created_for),
        *(one.instance for volume in volumes for one in volume.attachments if one.instance),
    }
    return Inventory(clients.ebs.owner, volumes, records, Instances(clients.aws).known(named, lambda _: True))
