"""Safety checks for the raft index at which initial members restore.

etcd's own restore begins the raft log near 0: the *plain* index. A login token names a raft index, and etcd waits for
that index before it rejects the token. So a client with a token of the old cluster would hang. The agents therefore
restore at the record's much higher `start_index`: the *raised* index.

Agents of release 0.2.0 or older always restore at the plain index. If the plain members were a quorum, they could elect
a leader. A raised member, whose log begins far above that leader's, would then acknowledge entries that it lacks.

So each claim says whether its member is raised, and the claims decide. Of three initial members, two raised claims
allow the raised index, and two plain ones the plain index (`agent.decide.membership.start_index`).
"""

from __future__ import annotations

from agent.model.bucket.generation import Claim, GenerationRecord, InitialSlot
from agent.model.decision.tasks import RestoreSource
from agent.model.known import Unknown
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.truth import exists, failing


def check_restore(task: RestoreSource, observed: Observation) -> tuple[str, ...]:
    """Require that the claims have settled the restore's index, so that no later claim can change it.

    `observed.claims` has the claims that the initial members have written so far.
    """
    if not isinstance(observed.head, GenerationRecord) or isinstance(observed.claims, Unknown):
        return ("the record or the claims are unknown",)
    count = len(observed.head.founders)
    raised = {claim.instance for claim in observed.claims if claim.raised}

    # The task restores at the raised index; 0 would mean the plain one. Half of the claims are enough, because the
    # other half is no quorum.
    if task.raft_index:
        return failing(
            the_index_is_that_of_the_record=task.raft_index == observed.head.start_index,
            at_least_half_of_the_claims_are_raised=2 * len(raised.intersection(observed.head.founders)) >= count,
        )

    # The task restores at the plain index. That needs a quorum of plain claims. It is also allowed if the generation
    # has formed with too few raised claims: some claims were deleted then, and a plain member at worst lags.
    plain_count = len(observed.claims) - len(raised)
    a_quorum_is_plain = 2 * plain_count > count
    has_formed = exists(observed.formed) | seen.has_quorum(observed)
    has_formed_plainly = has_formed & (2 * len(raised) < count)
    return failing(no_member_may_restore_at_the_raised_index=a_quorum_is_plain | has_formed_plainly)


def check_own_report(observed: Observation) -> tuple[str, ...]:
    """Require that this instance has not reported its raised claim as spent, unless a quorum answers.

    This runs after `check_put_in_place`, before restored data is put in place. It guards against this sequence:

    1. This instance writes a raised claim, and then goes back to an agent of an older release.
    2. The older agent does not recognise the raised claim as its disk's, and reports it as spent.
    3. Other agents rely on that report to prove that the generation is lost.
    4. A newer agent starts the member on the claim after all, which may give the lost generation a quorum.
    """
    # An unknown claim passes here, because `check_put_in_place` has rejected it.
    if not exists(observed.claim, lambda claim: claim.raised).proven or seen.has_quorum(observed).proven:
        return ()
    if isinstance(observed.own_report, Unknown):
        return ("this instance's report is unknown",)

    slot = None if observed.own_report is None else observed.own_report.seat
    return failing(this_instance_has_not_reported_its_claim_as_spent=slot is not InitialSlot.SPENT)


def check_claim_of_another(claim: Claim, observed: Observation) -> tuple[str, ...]:
    """Allow an initial member to spend another's claim only if that is needed to settle the index.

    Of three initial members, one may be plain, one raised and one absent. Spending the absent one's claim as raised
    settles it, and that instance later joins as a new member.
    """
    if not isinstance(observed.head, GenerationRecord) or isinstance(observed.claims, Unknown):
        return ("the record or the claims are unknown",)

    count = len(observed.head.founders)
    raised_count = sum(existing.raised for existing in observed.claims)
    return failing(
        this_instance_has_claimed=exists(observed.claim),
        a_quorum_has_claimed=2 * len(observed.claims) > count,
        the_record_names_that_instance=claim.instance in observed.head.founders,
        # This round's nonce is new, so no identity file has it, and no member can start on the claim.
        the_claim_is_raised_and_belongs_to_no_disk=claim.raised and claim.nonce == observed.nonce,
        fewer_than_half_of_the_claims_are_raised=2 * raised_count < count,
        # Once the generation has formed, a missing claim may be the deleted claim of a running member.
        the_generation_has_not_formed=~exists(observed.formed) & (not seen.has_quorum(observed).proven),
    )
