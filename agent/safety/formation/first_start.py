"""Safety checks for the first start of an initial member: its claim, and its empty or restored data."""

from __future__ import annotations

from agent.model.bucket.generation import Claim, GenerationRecord
from agent.model.host.disk import Data, Disk, EtcdStopped, Stage
from agent.model.ids import Nonce
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.formation.start_index import check_claim_of_another


def check_claim(claim: Claim, o: Observation) -> tuple[str, ...]:
    if claim.instance != o.me.instance:
        return check_claim_of_another(claim, o)
    head = o.head
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    return failing(
        this_instance_has_no_claim_yet=o.claim is None,
        the_record_names_this_instance=isinstance(head, GenerationRecord) and o.me.instance in head.founders,
        the_disk_is_prepared=isinstance(o.disk, Disk) and o.disk.data is Data.EMPTY,
        the_claim_belongs_to_this_disk=identity is not None and claim.nonce == identity.nonce,
    )


def check_start_new(o: Observation) -> tuple[str, ...]:
    """Require the claim in the bucket, its nonce on the disk, and no data, because `new` starts a new history."""
    if not isinstance(o.disk, Disk) or not isinstance(o.head, GenerationRecord) or o.claim is None:
        return ("the record, the claim or the disk is unknown",)
    identity = o.disk.identity
    claimed = getattr(o.claim, "nonce", None)
    return failing(
        etcd_has_stopped=isinstance(o.process, EtcdStopped),
        the_disk_has_no_data=o.disk.data is Data.EMPTY,
        the_claim_belongs_to_this_disk=identity is not None and identity.nonce == claimed,
        the_claim_is_not_spent=identity is not None and identity.stage is Stage.STARTING,
        the_disk_belongs_to_the_newest_generation=identity is not None and identity.generation == o.head.generation,
        the_record_names_this_instance_and_peer_url=o.head.founders.get(o.me.instance) == o.me.peer_url,
        the_generation_has_no_source_snapshot=o.head.seed is None,
    )


def check_put_in_place(nonce: Nonce, o: Observation) -> tuple[str, ...]:
    """Require the same claim and empty disk as a start as `new`: the restored data becomes an initial member's."""
    if not isinstance(o.disk, Disk) or not isinstance(o.head, GenerationRecord) or o.claim is None:
        return ("the record, the claim or the disk is unknown",)
    identity = o.disk.identity
    return failing(
        etcd_has_stopped=isinstance(o.process, EtcdStopped),
        the_disk_has_no_data=o.disk.data is Data.EMPTY,
        the_claim_belongs_to_this_disk=nonce == getattr(o.claim, "nonce", None),
        the_data_was_restored_for_this_identity=identity is not None
        and nonce in o.disk.restored
        and (identity.nonce, identity.stage) == (nonce, Stage.STARTING),
        the_generation_has_a_source_snapshot=o.head.seed is not None,
        the_disk_belongs_to_the_newest_generation=identity is not None and identity.generation == o.head.generation,
        the_record_names_this_instance_and_peer_url=o.head.founders.get(o.me.instance) == o.me.peer_url,
    )
