"""Data that `recover --from` has imported, and recovery reports during a handover."""

from dataclasses import replace

from agent.model.bucket.handover import Phase
from agent.model.bucket.snapshot import Imported, ImportKind, Manifest, Origin
from agent.model.etcd.members import LogEnd
from agent.model.ids import ClusterId, GenerationNumber, InstanceId
from tests.kit.examples.cluster import CLUSTER, A, B, all_terminated, manifest, snapshot_name, status
from tests.kit.examples.handover import OLD, during, handover
from tests.kit.examples.recovery import recovery_report_of

FIRST, OTHER = GenerationNumber(1), ClusterId(0xBAD)
MEMBER_URL, OTHER_MEMBER_URL = OLD[0].client_urls[0], OLD[1].client_urls[0]
IN_HANDOVER = recovery_report_of(during(handover(Phase.SHARED, *OLD), all_terminated()))
ANSWERING = replace(
    IN_HANDOVER,
    answers={
        InstanceId(MEMBER_URL): status(A, None),
        InstanceId(OTHER_MEMBER_URL): replace(status(B, None), revision=905),
    },
)


def an_import(revision: int = 900, index: int = 1000, kind: ImportKind = ImportKind.DATA_DIRECTORY, **more) -> Manifest:
    imported = replace(Imported("/mnt/old", kind, LogEnd(7, index), FIRST, CLUSTER), **more)
    name = snapshot_name(revision, generation=0, minutes_ago=0)
    return manifest(name, origin=Origin.IMPORT, cluster_id=None, members=(), etcd_version="3.5", imported=imported)


OF_A_MEMBER = an_import(kind=ImportKind.MEMBER, source=MEMBER_URL, unmanaged=(MEMBER_URL,))
