"""Chooses the raft index at which an initial member restores its generation's source snapshot.

There are two choices:

- *plain*: near 0, where etcd's restore tool begins the raft log;
- *raised*: the record's `start_index`, which is above the indexes of all earlier generations.

Raised is better. etcd's login token names a raft index, and etcd waits for that index before it rejects an unknown
token. So after a plain restore, a client with a token of the earlier cluster hangs.

But agents of release 0.2.0 or older always restore plainly, and a mix can be unsafe. If the plain members are a quorum,
they can elect a leader, and a raised member would then acknowledge entries that it lacks. If they are no quorum, they
win no election: they only lag, and receive the leader's snapshot.

So the claims decide. This agent marks its claims as `raised`, and an older agent's are plain. Each claim is written
once, so every agent finds the same answer. With three initial members:

    the claims                                   example              the restore
    a quorum is plain                            2 plain              plain
    a plain quorum is no longer possible         2 raised             raised
    still open, and less than a quorum exist     1 raised             waits for more claims
    still open, although a quorum has claims     1 raised, 1 plain    waits, and in the end spends the missing claim

To spend a claim, this agent writes it as `raised`, with a nonce that the missing member does not have. That settles the
index, and the missing instance can only join as a new member.

An instance may go back to an older agent after it has written a `raised` claim. That agent cannot start on the claim,
and reports it as spent. A proof of loss may rely on that report, so a newer agent must not use the claim afterwards
(`agent.decide.membership.initial_slot`).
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
    """Return the raft index. While the claims leave it open, return a wait or the action that spends a claim.

    The caller has written this instance's claim already. `outage` is a text that is appended to the reason of a wait.
    """
    claims = s.observed.claims
    if isinstance(claims, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"the raft index of the restore depends on the claims, which are {claims}")

    # 1. Raised, if the members that might still restore plainly are no quorum. Those are all initial members without a
    #    raised claim, including those that have no claim yet.
    quorum = quorum_of(len(record.founders))
    raised = sum(claim.raised for claim in claims)
    if len(record.founders) - raised < quorum:
        return record.start_index

    # 2. Plain, if a quorum's claims are plain. Also if the generation has formed: its members started on claims that
    #    settled the index, so some claims must have been deleted since, and the index that they chose is unknown.
    #    Plain is safe with either choice. At worst this member lags, and receives the leader's snapshot.
    plain = len(claims) - raised
    has_formed = isinstance(s.observed.formed, Formed) or isinstance(s.observed.membership, Membership)
    if plain >= quorum or has_formed:
        return PLAIN

    # 3. Wait for the missing claims. One may be spent at once if its instance is down, and otherwise `founding_grace`
    #    after this member's own claim. None is spent while fewer than a quorum have claimed: a spent member never
    #    starts, so those that have claimed must be able to form the generation without it.
    missing = sorted(record.founders.keys() - {claim.instance for claim in claims})
    is_overdue = s.observed.now - (s.memory.recovery.claimed_since or s.observed.now) >= s.policy.founding_grace
    spendable = [instance_id for instance_id in missing if _is_down(s, instance_id)]
    if not spendable and is_overdue:
        spendable = missing
    if len(claims) < quorum or not spendable:
        because = f"generation {record.generation} needs more initial members: {', '.join(missing)} have no claim yet"
        return wait(Blocker.FORMATION, f"{because}{outage}")

    # 4. Spend a missing claim, but only if the generation is known not to have formed. Otherwise it may be the deleted
    #    claim of a running plain member, and a raised restore would diverge from that member's quorum.
    if isinstance(s.observed.formed, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"whether generation {record.generation} has formed is {s.observed.formed}")

    spent = record.claim_of(spendable[0], s.observed.nonce)  # it is `raised`, because the record has a source
    because = f"initial member {spendable[0]} has no claim: generation {record.generation} begins without it"
    return do(WriteClaim(record.generation, spent), because)


def waits_in_vain(s: Situation, record: GenerationRecord) -> bool:
    """Return whether this member waits to restore, although too many others are terminated or excluded for a quorum.

    It must then give up its slot, because a proof of loss waits for every initial member that may still start.
    """
    # A generation without a source has no restore to wait for. For one with a source, the loop reads all claims only
    # when this member is about to restore. So known `claims` mean that this member is at that step.
    if record.seed is None or isinstance(s.observed.claims, Unknown):
        return False

    # `gone` is empty if a fact is unknown, so in doubt the member keeps its slot.
    gone = written_off(record.founders, s.observed, s.memory, s.policy)
    return len(record.founders) - len(gone) < quorum_of(len(record.founders))


def _is_down(s: Situation, name: InstanceId) -> bool:
    """Return whether a recent listing shows the instance as neither pending nor running. False if it is unlisted."""
    instance = None if s.recent_fleet is None else s.recent_fleet.find(name)
    return instance is not None and instance.state not in UP
