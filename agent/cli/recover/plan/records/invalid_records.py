"""Plans the record that supersedes invalid ones, so that the newest generation that has run goes on. Pure.

An invalid record may be garbage, may have been valid once, or may be a newer agent's. Its text proves nothing, so the
documents beside it decide. The new record is filed under the next free number, and stands in for that generation:

    the invalid record's generation has     the generation that goes on     the new record
    formed.json                             that one                        is written again, without initial members
    no claim, snapshot or kept volume       the newest with a valid record  is a copy
    anything else                           unknown                         none: the operator names a source

A generation that is skipped must never start. So every instance's claim to it is spent first: of this command and an
initial member whose agent can read the record, only one wins. Released agents reject a record that stands in, because
its generation is not the number in its key, and go on alerting.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from agent.cli.recover.plan.choice import Refusal
from agent.cli.recover.plan.records import with_quorum
from agent.cli.recover.plan.report import RecoveryReport
from agent.decide.formation.first_generation import record_of
from agent.model.bucket.generation import REWRITTEN, Cause, Claim, Formed, GenerationRecord
from agent.model.bucket.provenance import Provenance
from agent.model.etcd.cluster import Membership
from agent.model.ids import GenerationNumber, InstanceId, Nonce
from agent.model.known import known_or
from agent.model.observation import Observation
from agent.model.policy import Policy

SPENT = Nonce("superseded")
"""The nonce of the claims to a skipped generation. No disk has it, and a repeated command recognises it."""

OTHERWISE = "restore the record's first version, or upgrade this agent if a newer one wrote it; or name --from SOURCE"


def presumed_record(
    observed: Observation, policy: Policy, valid: GenerationRecord | None, formed: GenerationNumber | None
) -> GenerationRecord | None:
    """Return the record of the newest generation that is known to exist. `formed`: the newest invalid one that ran."""
    if formed is None:
        return valid
    return record_of(replace(observed, head=valid), policy, formed, {}, Cause(REWRITTEN, {}), None)


def claims_to_spend(facts: RecoveryReport) -> tuple[with_quorum.Skipped, ...]:
    """Return each instance that could be an initial member of a skipped generation, with that generation."""
    instances = sorted({*(instance.id for instance in facts.fleet.live), *facts.unlisted})
    skipped = (
        generation
        for generation in sorted(facts.invalid)
        if facts.head is not None and generation > facts.head.generation
    )
    return tuple(with_quorum.Skipped(generation, Claim(name, SPENT)) for generation in skipped for name in instances)


def plan_superseding(
    facts: RecoveryReport,
    left: with_quorum.Remains,
    claimed: Mapping[InstanceId, GenerationNumber],
    operator: Mapping[str, str],
) -> with_quorum.Records | Refusal:
    """Return the record that stands in for `facts.head`. `claimed`: the real claims to skipped generations."""
    head = facts.head
    newest = max(facts.invalid)
    if head is None:
        return Refusal(f"record {newest} is invalid, and no generation is known to have formed: {OTHERWISE}")

    doubt = next(_doubts(facts, head, left, claimed), None)
    if doubt is not None:
        return Refusal(f"record {newest} is invalid, and {doubt}: {OTHERWISE}")

    cause = head.cause
    if head.generation in facts.invalid:
        members = facts.observed.membership
        agentless = with_quorum.groups_without_an_agent(facts, members) if isinstance(members, Membership) else []
        cause = with_quorum.rewritten_cause(facts, head.generation, cause, operator, agentless)

    note = {**operator, "at": facts.observed.wall.isoformat(), "records": sorted(facts.invalid)}
    cause = cause.noting(Provenance(supersedes=note))
    record = replace(head, filed_as=GenerationNumber(newest + 1), nonce=facts.observed.nonce, cause=cause)
    skipped = claims_to_spend(facts)
    summary = tuple(_summary(facts, head))
    warnings = (
        "if a newer agent wrote that record, upgrade this one instead",
        "agents of release 0.2.0 or older still alert and start no etcd: upgrade them, or use `recover --from`",
    )
    return with_quorum.Records(record, (), None, (), None, warnings, summary, skipped)


def _doubts(
    facts: RecoveryReport,
    head: GenerationRecord,
    left: with_quorum.Remains,
    claimed: Mapping[InstanceId, GenerationNumber],
) -> Iterator[str]:
    """Yield each sign that another generation than this one may have started, or has members that are unknown."""
    if facts.observed.is_foreign:
        yield f"the cluster belongs to {facts.observed.location}, whose instances are unknown here"

    traces = (
        *((generation, f"a claim of {name}") for name, generation in claimed.items()),
        *((snapshot.name.generation, f"snapshot {snapshot.name}") for snapshot in facts.listed),
        *((entry.generation, f"a ledger entry for {entry.volume}") for entry in left.ledger),
    )
    for generation, what in traces:
        if generation > head.generation:
            yield f"generation {generation} may have started, because it has {what}"

    formed = known_or(facts.observed.formed, None)
    for name, status in sorted(facts.answers.items()):
        if isinstance(formed, Formed) and status.cluster_id != formed.cluster_id:
            yield f"cluster {status.cluster_id}, which is not generation {head.generation}, answers on {name}"

    is_adoption = isinstance(formed, Formed) and not any(formed.voters.values())
    if is_adoption and head.generation in facts.invalid and left.handover is None:
        yield "it was that of an adoption, whose members nothing else names"


def _summary(facts: RecoveryReport, head: GenerationRecord) -> Iterator[str]:
    for number, why in sorted(facts.invalid.items()):
        state = "no member of it has started" if number > head.generation else "its generation has formed"
        yield f"record {number} is invalid, and {state}: {why.detail}"
    yield f"generation {head.generation} goes on with its data; no member is stopped, and nothing is overwritten"
