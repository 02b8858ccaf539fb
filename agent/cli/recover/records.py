"""`etcd-asg-agent recover --records`, and plain `recover` when the agents lack a record: writes the records again.

An operator needs it after the bucket was emptied or a record was damaged, while members, disks or snapshots survive.
There are three plans, each a module of `plan.records`:

    the newest record   a quorum          the plan
    is invalid          (either way)      `invalid_records`
    is missing          answers           `with_quorum`
    is missing          does not answer   `without_quorum`; also if only voters without an agent answer

No member is stopped or changed, and nothing is overwritten. A run that was interrupted can be repeated.
"""

import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial

from agent.bucket.client import record_key
from agent.cli.recover.confirmation import Declined, confirm
from agent.cli.recover.machine import ThisMachine
from agent.cli.recover.plan.choice import why_agents_cannot_go_on
from agent.cli.recover.plan.records import without_quorum
from agent.cli.recover.plan.records.invalid_records import claims_to_spend, plan_superseding
from agent.cli.recover.plan.records.outsiders import outside_members
from agent.cli.recover.plan.records.with_quorum import Records, Remains, plan_records, serving_generation
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.result import Refusal
from agent.cli.recover.reading import read_recovery_report
from agent.cli.recover.replaced_cluster import with_reach
from agent.cli.recover.request import Request
from agent.cli.shared import console
from agent.cli.shared.confirming import Concern, confirmed
from agent.cli.shared.exit_codes import EXIT_FAILED
from agent.cli.shared.recording import changed
from agent.interfaces import Bucket
from agent.model.aws.ebs import EbsVolume
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.etcd.members import MemberEntry
from agent.model.faults import Refused
from agent.model.ids import ClientUrl, GenerationNumber, MemberId
from agent.model.known import UnknownReason
from agent.wiring.clients import Wiring

DONE = "the records are written; the agents resume within seconds, or after `hold off`"


def recover_records(here: ThisMachine, request: Request, more_json: Mapping[str, object]) -> int:
    """Show the plan, and write it if it is confirmed and still the same. Return the exit code.

    `more_json` has further keys for the output of `--json`.
    """
    plan = read_plan(here, request)
    json_keys = more_json if request.as_json else None  # None: print text
    console.say(*plan.summary, "", "what this writes, unless the bucket has it:", *_effects(plan))
    if request.dry_run:
        _print_result(plan, "nothing was done", json_keys)
        return 0

    # `confirmed` plans again after the prompt, and refuses a concern with a new key. The key here is the whole list
    # that was shown, so any change of that list refuses the command.
    try:
        plan = confirmed(
            plan,
            ask=partial(confirm, plan, request.operator, here),
            plan_again=lambda _: read_plan(here, request),
            concerns=lambda records: [Concern(tuple(_effects(records)), "the records to write are different")],
        )
    except Declined as declined:
        _print_result(plan, str(declined), json_keys)
        return EXIT_FAILED

    _write(here.clients.bucket, plan)
    why = request.why or "no reason given"
    changed("recover", f"`recover` wrote the records of generation {plan.record.generation} again: {why}")
    _print_result(plan, DONE, json_keys, written=True)
    return 0


def read_plan(here: ThisMachine, request: Request) -> Records:
    """Return the documents to write. Raise Refused with the reason if there must be none."""
    clients = here.clients
    operator = {"by": request.operator.name, "why": request.why}
    facts = with_reach(read_recovery_report(clients), here.why_unreachable)
    if facts.unreachable:
        raise Refused(f"the records depend on whether a quorum serves, but {facts.unreachable}", UnknownReason.OURS)

    plan = why_agents_cannot_go_on(facts) or _plan(clients, facts, request.exclude, operator)
    if isinstance(plan, Refusal):
        raise Refused(plan.why, UnknownReason.OURS)
    return plan


def _plan(
    clients: Wiring, facts: RecoveryReport, exclude: Collection[str], operator: Mapping[str, str]
) -> Records | Refusal:
    """Choose the plan by the table in the module's docstring, and read what it needs.

    `exclude` has the names from `--exclude`. `operator` has the keys "by" and "why", for the documents.
    """
    bucket = clients.bucket
    # A quorum counts only if one of the voters that answer is in the fleet. The others may have no agent.
    voters = (name for name, status in facts.answers.items() if not status.is_learner)
    serves = isinstance(facts.observed.membership, Membership) and any(map(facts.own_fleet.mentions, voters))

    # The record is missing, and no quorum answers. Record the newest generation that a snapshot or a disk shows. If
    # both show the same one, plan from the disks. If neither shows one, this goes on to the refusals below.
    if not facts.invalid and not serves:
        on_disks = without_quorum.unrecorded_generation(facts)
        name = facts.unrecorded_snapshot
        if name is not None and name.generation > (on_disks or 0) and (manifest := bucket.manifest(name)) is not None:
            remains = _remains(clients, facts, name.generation, manifest.members)
            return without_quorum.plan_from_snapshot(facts, manifest, remains, exclude, operator)
        if on_disks is not None:
            remains = _remains(clients, facts, on_disks, without_quorum.members_on_disks(facts, on_disks))
            return without_quorum.plan_from_disks(facts, on_disks, remains, exclude, operator)

    # Only a plan without a quorum must account for every disk, and so has a use for exclusions.
    if exclude:
        return Refusal("these records are written without any exclusion: leave out --exclude")

    # The record is invalid.
    if facts.invalid:
        # If an earlier generation is to go on, the invalid record's generation is *skipped*, and must never start. So
        # the plan writes a spent claim to it for each instance. `claimed` has the instances that have another claim
        # than that already: they may have started the skipped generation.
        stored = ((spent, bucket.claim(spent.generation, spent.claim.instance)) for spent in claims_to_spend(facts))
        claimed = {
            spent.claim.instance: spent.generation for spent, claim in stored if claim not in (None, spent.claim)
        }
        # Of the remains, this plan reads only the ledger and the handover.
        return plan_superseding(facts, Remains({}, None, bucket.volumes(), bucket.handover(), ()), claimed, operator)

    # The record is missing, and a quorum answers. Without that quorum, `serving_generation` refuses.
    generation = serving_generation(facts)
    if isinstance(generation, Refusal):
        return generation

    return plan_records(facts, generation, _remains(clients, facts, generation), operator["by"], operator["why"])


def _remains(
    clients: Wiring, facts: RecoveryReport, generation: GenerationNumber, listed: Iterable[MemberEntry] = ()
) -> Remains:
    """Read what is left of this generation in the bucket and in EC2, and ask its members.

    `listed` are the members that the disks or the snapshot name. They are used if no quorum lists the members.
    """
    bucket = clients.bucket
    membership = facts.observed.membership
    ledger = bucket.volumes()
    has_volumes = clients.settings.volumes.kept or bool(ledger) or any(filed.report.volume for filed in facts.filed)

    # Ask the members that the quorum lists. Without a quorum, ask those that are not known to have an agent. An
    # address may belong to another etcd by now, so an answer counts only with the expected ID.
    if isinstance(membership, Membership):
        asked = map(facts.policy.client_url_of, membership.members)
        urls = _answering(clients, asked, lambda status: status.cluster_id == membership.cluster_id)
    else:
        outside = {member.id: member.client_url for member in outside_members(facts, listed, ledger)}
        urls = _answering(clients, outside.values(), lambda status: status.member_id in outside)
    return Remains(urls, bucket.formed(generation), ledger, bucket.handover(), _volumes(clients, needed=has_volumes))


def _answering(
    clients: Wiring, urls: Iterable[ClientUrl | None], is_ours: Callable[[MemberStatus], bool]
) -> dict[MemberId, ClientUrl]:
    """Return the URL at which each member answers. Asking by URL also finds the members that EC2 does not list."""
    answers = clients.etcd.statuses(sorted({url for url in urls if url})).items()
    return {status.member_id: url for url, status in answers if isinstance(status, MemberStatus) and is_ours(status)}


def _volumes(clients: Wiring, *, needed: bool) -> tuple[EbsVolume, ...]:
    """Return the cluster's volumes in EC2.

    A fleet without kept volumes may lack the permission to list them. So a refusal counts only if they are `needed`.
    """
    try:
        return clients.ebs.listed()
    except Refused:
        if needed:
            raise
        return ()


def _write(bucket: Bucket, plan: Records) -> None:
    """Write the documents. Raise Refused if the bucket has a conflicting one.

    The record comes last, because the agents resume once they read it, and must then find all other documents.
    """
    generation = plan.record.generation

    # These claims must be this command's own. Any other means that an instance is starting the skipped generation.
    for skipped in plan.skipped:
        _require(bucket.write_claim(skipped.generation, skipped.claim), f"claim of {skipped.claim.instance}")

    # These claims only keep a member from starting as an initial member again. A claim that exists already does that
    # as well, so the result of the write does not matter.
    for claim in plan.claims:
        bucket.write_claim(generation, claim)

    # A formed.json that has survived may differ in other fields, but must be of the same cluster.
    if plan.formed is not None:
        bucket.write_formed(generation, plan.formed)
        formed = bucket.formed(generation)
        _require(formed is not None and formed.cluster_id == plan.formed.cluster_id, "formed.json")

    for exclusion in plan.exclusions:
        bucket.exclude(generation, exclusion)  # if the bucket has this exclusion already, that one serves as well

    for entry in plan.volumes:
        _require(bucket.write_volume_entry(entry), f"entry for {entry.volume}")
    if plan.handover is not None:
        _require(bucket.write_handover(plan.handover), "entry about a handover")

    _require(bucket.create_generation(plan.record), f"record of generation {generation}")


def _require(written: bool, what: str) -> None:
    if not written:
        raise Refused(f"another {what} was written first: run this command again", UnknownReason.OURS)


def _effects(plan: Records) -> Iterator[str]:
    """Yield what the operator confirms."""
    record = plan.record
    # A record that supersedes an invalid one is stored under the next free number, and not under its generation's.
    filed = f", as {record_key(plan.record.number)}" if record.filed_as else ""
    formed = "" if plan.formed is None else f", and formed.json with cluster {plan.formed.cluster_id}"
    yield f"  - the record of generation {record.generation}{filed}{formed}"
    for skipped in plan.skipped:
        yield f"  - a claim that keeps {skipped.claim.instance} from starting generation {skipped.generation}"

    yield from (f"  - the exclusion of {exclusion.instance}" for exclusion in plan.exclusions)
    yield from (f"  - the claim of {claim.instance}" for claim in plan.claims)
    for entry in plan.volumes:
        yield f"  - the ledger of {entry.volume}: {'retired' if entry.retired else f'used by {entry.instance}'}"
    if plan.handover is not None:
        yield f"  - the state of the handover: {plan.handover.phase}"

    yield from (f"  ! {line}" for line in plan.warnings)
    if plan.risk:
        yield f"  ! the cluster may be alive: {plan.risk}"


def _print_result(
    plan: Records, message: str, json_keys: Mapping[str, object] | None, *, written: bool = False
) -> None:
    """Print the message as text if `json_keys` is None, and otherwise the plan as JSON, together with those keys."""
    if json_keys is None:
        console.say("", f"{message[0].upper()}{message[1:]}.")
        return
    # Scripts read these keys, so some keep older words: "grave" is the risk, and "said" the message.
    values = {
        **json_keys,
        "cluster": plan.record.cluster,
        "generation": plan.record.generation,
        "cluster_id": plan.formed and str(plan.formed.cluster_id),
        "claims": [claim.instance for claim in plan.claims],
        "volumes": [json.loads(entry.to_json()) for entry in plan.volumes],
        "handover": plan.handover and json.loads(plan.handover.to_json()),
        "warnings": list(plan.warnings),
        "grave": plan.risk,
        "written": written,
        "wrote": [record_key(plan.record.number)] if written else [],
        "said": message,
    }
    console.result(values)
