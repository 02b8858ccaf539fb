"""Gives the first instances of a lab the IDs that its spec names. moto has only random ones."""

from collections.abc import Iterable

from moto.ec2.models import instances
from moto.ec2.utils import random_instance_id


def install(first_ids: Iterable[str]) -> None:
    """Replace moto's source of IDs. Call it once, before the first launch."""
    unused = iter(first_ids)
    vars(instances)["random_instance_id"] = lambda: next(unused, None) or random_instance_id()
