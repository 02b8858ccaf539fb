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
    untagged = sorted({each.volume for each in records.ledger} - {each.id for each in tagged})
    volumes = (*tagged, *clients.ebs.known(untagged))
    named = {
        *(each.instance for each in records.ledger if not each.retired),
        *(each.created_for for each in volumes if each.created_for),
        *(one.instance for each in volumes for one in each.attachments if one.instance),
    }
    return Inventory(clients.ebs.owner, volumes, records, Instances(clients.aws).known(named, lambda _: True))
