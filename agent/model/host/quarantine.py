"""The copies in a kept volume's quarantine that may expire, and the generations through which their data lives on."""

from __future__ import annotations

from dataclasses import dataclass

from agent.model.bucket.generation import SourceSnapshot
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.members import LogPosition
from agent.model.ids import ClusterId, GenerationNumber, VolumeId


@dataclass(frozen=True, slots=True)
class QuarantinedCopy:
    """A folder of quarantine/ with a member's data, as the agent found it when it moved it there.

    Its files are intact and unchanged since, and have no data of the v2 API, which no snapshot contains.
    """

    name: str  # of the folder; it begins with the time of the move
    volume: VolumeId  # the kept volume that the data was written on
    generation: GenerationNumber
    cluster_id: ClusterId
    position: LogPosition  # up to the very last entry of its raft log
    revision: int


@dataclass(frozen=True, slots=True)
class Ancestor:
    """How a generation began, by its record. The generation of its source snapshot is the next ancestor."""

    generation: GenerationNumber
    cause: str
    source: SourceSnapshot | None  # None: it began empty
    manifest: Manifest | None = None  # of `source`; None: it is missing, or no copy is of its generation
