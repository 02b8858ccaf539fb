"""Safety checks for the raft index at which initial members restore."""

from __future__ import annotations

from agent.model.bucket.generation import Claim, GenerationRecord, InitialSlot
from agent.model.decision.tasks import RestoreSource
from agent.model.known import Unknown
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.truth import exists, failing


def check_restore(task: RestoreSource, observed: Observation) -> tuple[str, ...]:
    """Members at the plain index must never be a quorum beside one at the raised index: their data would diverge."""
    if not isinstance(observed.head, GenerationRecord) or isinstance(observed.claims, Unknown):
        return ("the record or the claims are unknown",)
    count = len(observed.head.founders)
    raised = {claim.instance for claim in observed.claims if claim.raised}
    if task.raft_index:
        return failing(
            the_index_is_that_of_the_record=task.raft_index == observed.head.start_index,
            at_least_half_of_the_claims_are_raised=2 * len(raised.intersection(observed.head.founders)) >= count,
        )
    has_formed = exists(observed.formed) | seen.has_quorum(observed)
    is_settled = (2 * (len(observed.claims) - len(raised)) > count) | (has_formed & (2 * len(raised) < count))
    return failing(no_member_may_restore_at_the_raised_index=is_settled)


def check_own_report(observed: Observation) -> tuple[str, ...]:
    """An older agent on this instance reports a raised claim as spent, and other agents may prove a loss with that."""
    if not exists(observed.claim, lambda claim: claim.raised).proven or seen.has_quorum(observed).proven:
        return ()  # `check_put_in_place` has rejected an unknown claim
    if isinstance(observed.own_report, Unknown):
        return ("this instance's report is unknown",)
    slot = observed.own_report and observed.own_report.seat
    return failing(this_instance_has_not_reported_its_claim_as_spent=slot is not InitialSlot.SPENT)


def check_claim_of_another(claim: Claim, observed: Observation) -> tuple[str, ...]:
    """An initial member may spend another's claim only to settle the index, and only with a nonce that no disk has."""
    if not isinstance(observed.head, GenerationRecord) or isinstance(observed.claims, Unknown):
        return ("the record or the claims are unknown",)
    return failing(
        this_instance_has_claimed=exists(observed.claim),
        a_quorum_has_claimed=2 * len(observed.claims) > len(observed.head.founders),
        the_record_names_that_instance=claim.instance in observed.head.founders,
        the_claim_is_raised_and_belongs_to_no_disk=claim.raised and claim.nonce == observed.nonce,
        fewer_than_half_of_the_claims_are_raised=2 * sum(each.raised for each in observed.claims)
        < len(observed.head.founders),
        the_generation_has_not_formed=~exists(observed.formed) & (not seen.has_quorum(observed).proven),
    )
