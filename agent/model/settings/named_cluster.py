"""A cluster that an operator names, instead of giving its settings file."""

from __future__ import annotations

from dataclasses import dataclass

from agent.model.aws.ebs import Owner
from agent.model.bucket.publication import Publication


@dataclass(frozen=True, slots=True)
class TaggedCluster:
    """A cluster as the tags of its Auto Scaling groups name it. No instance's role may change these."""

    owner: Owner
    groups: tuple[str, ...] = ()
    account: str = ""  # of the groups

    @property
    def name(self) -> str:
        return self.owner.cluster

    @property
    def url(self) -> str:
        return f"s3://{self.owner.bucket}/{self.name}"


@dataclass(frozen=True, slots=True)
class NamedCluster:
    """Where settings came from that were loaded by a cluster's name."""

    tagged: TaggedCluster
    publication: Publication

    @property
    def groups(self) -> tuple[str, ...]:
        return self.tagged.groups

    @property
    def authorities(self) -> str:
        return self.publication.authorities
