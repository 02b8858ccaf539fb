"""The raft index at which an initial member restores its generation's source snapshot.

etcd's login token names a raft index, and etcd waits for that index before it rejects an unknown token. A plain restore
begins near 0, so a client with an earlier cluster's token would hang. The record's `start_index` is above all of those.

Agents of release 0.2.0 or older always restore plainly. Plain members that are a quorum would elect a leader, to which
a raised member would acknowledge entries that it lacks. Fewer are ordinary followers that lag: they win no election,
and receive raft's snapshot. So the claims decide. Each is written once, so every agent finds the same answer:

    the claims                                    the restore
    a quorum is plain                             plain
    so many are `raised` that no quorum is left   at `start_index`
    neither, and fewer than a quorum exist        waits
    neither, in a quorum of both kinds            waits, and in the end spends a missing claim as `raised`

That claim's instance joins as a new member. A member that waits in vain gives its slot up: a proof of loss needs that.
An older agent cannot start on a `raised` claim, and reports it as spent. That report is binding for a later agent too.
"""

from __future__ import annotations

from agent.decide.recovery.loss import written_off
from agent.decide.situation import Situation, do, wait
from agent.model.aws.fleet import UP
from agent.model.bucket.generation import Formed, GenerationRecord
from agent.model.decision.actions import Decision, WriteClaim
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Membership, quorum_of
from agent.model.ids import InstanceId
from agent.model.known import Unknown

PLAIN = 0
"""In place of an index: the one that etcd's restore tool gives."""


def index_to_restore_at(s: Situation, record: GenerationRecord, outage: str) -> int | Decision:
    """Return the index, or the next step while the claims leave it open. `outage` ends the reason of a wait."""
    claims = s.observed.claims
    if isinstance(claims, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"the raft index of the restore depends on the claims, which are {claims}")

    quorum = quorum_of(len(record.founders))
    raised = sum(claim.raised for claim in claims)
    if len(record.founders) - raised < quorum:
        return record.start_index

    has_formed = isinstance(s.observed.formed, Formed) or isinstance(s.observed.membership, Membership)
    if len(claims) - raised >= quorum or has_formed:  # the latter only if claims were deleted: lagging is always safe
        return PLAIN

    missing = sorted(record.founders.keys() - {claim.instance for claim in claims})
    is_overdue = s.observed.now - (s.memory.recovery.claimed_since or s.observed.now) >= s.policy.founding_grace
    spendable = [instance_id for instance_id in missing if _is_down(s, instance_id)] or (missing if is_overdue else [])
    if len(claims) < quorum or not spendable:
        because = f"generation {record.generation} needs more initial members: {', '.join(missing)} have no claim yet"
        return wait(Blocker.FORMATION, f"{because}{outage}")
    if isinstance(s.observed.formed, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"whether generation {record.generation} has formed is {s.observed.formed}")

    because = f"initial member {spendable[0]} has no claim: generation {record.generation} begins without it"
    return do(WriteClaim(record.generation, record.claim_of(spendable[0], s.observed.nonce)), because)


def waits_in_vain(s: Situation, record: GenerationRecord) -> bool:
    """Return whether this member is about to restore, and too many others are terminated or excluded for a quorum."""
    if record.seed is None or isinstance(s.observed.claims, Unknown):
        return False
    left = len(record.founders) - len(written_off(record.founders, s.observed, s.memory, s.policy))
    return left < quorum_of(len(record.founders))


def _is_down(s: Situation, name: InstanceId) -> bool:
    instance = None if s.recent_fleet is None else s.recent_fleet.find(name)
    return instance is not None and instance.state not in UP
