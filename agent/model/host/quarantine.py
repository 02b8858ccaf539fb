"""The facts by which old data in a kept volume's quarantine may expire (`agent.decide.volumes.copy_expiry`).

Each recovery leaves a copy of a member's old data there. A copy may be deleted only if the newest generation has all
its writes. The proof follows the generations back, from each to that of its source snapshot.
"""

from dataclasses import dataclass

from agent.model.bucket.generation import SourceSnapshot
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.members import LogPosition
from agent.model.ids import ClusterId, GenerationNumber, VolumeId


@dataclass(frozen=True, slots=True)
class QuarantinedCopy:
    """A folder of quarantine/ with a member's data, as the agent inspected it when it moved the data there.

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
    """The newest generation, or one that it descends from, and how that generation began.

    The next older ancestor is the generation of its source snapshot.
    """

    generation: GenerationNumber
    cause: str  # the `Cause.kind` in its record
    source: SourceSnapshot | None  # None: it began empty
    manifest: Manifest | None = None  # of `source`; None: it is missing, or no copy is of the source's generation
