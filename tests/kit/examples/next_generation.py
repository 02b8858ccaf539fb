"""The rescue of a survivor's data, and a disk that has fetched the next generation's snapshot."""

from agent.model.bucket.snapshot import Manifest, Origin, Rescued
from agent.model.decision.tasks import PrepareRescue, TakeSnapshot
from agent.model.host.disk import Data, Disk
from agent.model.ids import GenerationNumber
from tests.kit.examples.cluster import MEMBERS, POSITION, A

OF_A = Rescued(A, MEMBERS[A], POSITION)
STREAM = TakeSnapshot(GenerationNumber(1), Origin.RESCUE, OF_A)
PREPARE = PrepareRescue(GenerationNumber(1), OF_A, is_applied=True)


def fetched(source: Manifest) -> Disk:
    return Disk(None, Data.ABSENT, seeds=frozenset({source.sha256}))
