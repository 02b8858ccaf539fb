"""Gives up the slot of an initial member that cannot start, so that a proof of loss does not wait for it.

A claim permits a start only together with an identity file that has its nonce and the stage STARTING. Each initial
member's claim can be written only once. So this module writes the claim for an identity file at the stage ADDING, or
replaces the file of an existing claim. Either way the claim is spent. The instance can still join as a new member.
"""

from __future__ import annotations

from dataclasses import replace

from agent.decide.alerts.settings import etcd_refuses_flags
from agent.decide.membership.start_index import waits_in_vain
from agent.decide.recovery.reports import was_reported_as_spent
from agent.decide.situation import Situation, do
from agent.model.bucket.generation import Claim, GenerationRecord
from agent.model.decision.actions import Decision, StampIdentity, WriteClaim
from agent.model.host.disk import Data, Identity, Stage
from agent.model.known import Unknown


def give_up_initial_slot(s: Situation) -> Decision | None:
    """Spend the claim of an initial member that cannot start, such as one whose address has changed.

    Until the claim is spent, the other agents must wait for this member.
    """
    record = s.observed.head
    identity = s.identity
    if not isinstance(record, GenerationRecord) or s.running or s.holds_data or isinstance(s.observed.claim, Unknown):
        return None

    because = _why_it_cannot_start(s, record)
    if because is None:
        return None

    # 1. If there is a claim already, replace the identity file that it was made with.
    if s.observed.claim is not None:
        return _invalidate_claim(s.observed.claim, s, because)

    # 2. Otherwise write an identity file at the stage ADDING. A disk that is not prepared for this generation gets a
    #    new file and an empty data directory. A prepared one keeps its file, with a new nonce.
    if identity is None or identity.generation != record.generation or s.disk.data is not Data.EMPTY:
        fresh = Identity(
            s.policy.cluster, s.me.instance, record.generation, Stage.ADDING, s.observed.nonce, s.me.peer_url
        )
        return do(StampIdentity(fresh, prepare=True), because)
    if identity.stage is not Stage.ADDING or identity.instance != s.me.instance:
        fresh = replace(
            identity, instance=s.me.instance, stage=Stage.ADDING, nonce=s.observed.nonce, peer_url=s.me.peer_url
        )
        return do(StampIdentity(fresh), because)

    # 3. Then write the claim with that file's nonce.
    return do(WriteClaim(record.generation, record.claim_of(s.me.instance, identity.nonce)), because)


def _why_it_cannot_start(s: Situation, record: GenerationRecord) -> str | None:
    """Return why this initial member cannot start. None if it can, or if this instance is not an initial member."""
    if s.me.instance not in record.founders:
        return None
    if record.founders[s.me.instance] != s.me.peer_url:
        return f"the peer URL has changed: generation {record.generation} expects {record.founders[s.me.instance]}"

    # An older agent here may have reported the claim as spent, and a proof of loss may rely on that report.
    if was_reported_as_spent(s) is True:
        return f"this instance has reported that it does not start generation {record.generation}"

    if waits_in_vain(s, record):
        return f"generation {record.generation} cannot form: too many initial members are terminated or excluded"
    return f"generation {record.generation} cannot start here: {s.observed.obstacle}" if etcd_refuses_flags(s) else None


def _invalidate_claim(claim: Claim, s: Situation, because: str) -> Decision | None:
    """Replace the identity file that the claim was made with. None if that is gone already, so the claim is spent."""
    identity = s.identity
    if identity is None or (identity.stage, identity.nonce) != (Stage.STARTING, claim.nonce):
        return None
    fresh = replace(identity, stage=Stage.ADDING, nonce=s.observed.nonce, peer_url=s.me.peer_url)
    return do(StampIdentity(fresh), because)
