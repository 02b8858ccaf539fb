"""Reads the agents' reports, and what else is needed to prove a loss and to choose the next generation's source.

In a record, `founders` are the initial members, and `seed` is the source snapshot.
"""

from functools import partial

from agent.archive.search import archive_end
from agent.decide.lifecycle.revival.progress import may_have_revivals
from agent.decide.recovery.revisions import generations_without_snapshot
from agent.decide.recovery.unused_generation import may_begin_empty, never_served
from agent.decide.shared.large_fleet import REPORTS_SKIPPED, is_far_back_in_queue
from agent.decide.shared.missing_generation import lacks_own_generation
from agent.interfaces import Clients
from agent.loop.facts import Reads
from agent.loop.reads.local import runs_a_voter, with_files
from agent.loop.reads.snapshots import read_manifest
from agent.model.aws.fleet import Fleet
from agent.model.bucket.catalogue import newest_served
from agent.model.bucket.generation import FIRST_GENERATION, Claim, FiledReport, GenerationRecord
from agent.model.bucket.snapshot import Manifest
from agent.model.copying import replace
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.faults import try_read
from agent.model.ids import GenerationNumber
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy


def with_reports(
    clients: Clients, observed: Observation, due: frozenset[Reads], memory: Memory, policy: Policy
) -> Observation:
    """Add the reports, and the other facts for forming, restoring or recovering a cluster."""
    record = known_or(observed.head, memory.bucket.head)

    # 1. The bucket has no generation, or lacks this disk's. Only the reports can then show which data exists.
    #    While the bucket has no record, the agents file their reports under generation 1.
    if observed.head is None or (record is not None and lacks_own_generation(observed, memory)):
        generation = FIRST_GENERATION if record is None else record.generation
        observed = replace(observed, reports=_reports(clients, generation, observed, memory))
        # This agent's own report takes its member list from etcd's files, and has none if the local etcd is a voter and
        # a quorum answers. Otherwise the files are read, even if other members have a quorum: those may be unmanaged,
        # and `recover` can then find them only through the list in the report.
        serves = isinstance(observed.membership, Membership) and runs_a_voter(observed)
        return observed if serves else with_files(clients, observed)

    # 2. The remaining facts matter only while no quorum answers. Both the restore of a source and the writing of the
    #    next record depend on whether the local restore tool can bump revisions.
    if record is None or isinstance(observed.membership, Membership):
        return observed
    if record.seed is not None or Reads.REPORTS in due:
        observed = replace(observed, can_bump_revisions=try_read(clients.host.can_bump_revisions))
    if Reads.REPORTS not in due:
        return observed
    return _with_recovery_facts(clients, observed, record, memory, policy)


def _with_recovery_facts(
    clients: Clients, observed: Observation, record: GenerationRecord, memory: Memory, policy: Policy
) -> Observation:
    """Add what the proof of this generation's loss needs, and what the choice of the next one's source needs."""
    observed = replace(
        observed,
        reports=_reports(clients, record.generation, observed, memory),
        exclusions=try_read(lambda: clients.bucket.exclusions(record.generation)),
    )

    # The next generation must begin above all earlier revisions. Without a snapshot, only a record shows those.
    if not isinstance(observed.snapshots, Unknown):
        unsaved = generations_without_snapshot(record, observed.snapshots)
        if unsaved:
            observed = replace(observed, earlier_records=try_read(partial(clients.bucket.records, unsaved)))

    # The next generation may begin empty if the claims show that this one never served. They are read only after a
    # listing, so that they include the claim of each instance that it shows as terminated. A missing claim proves
    # nothing if a lifecycle rule may have expired it, so the bucket's rules are read too.
    if may_begin_empty(observed, record) and isinstance(observed.fleet, Fleet):
        observed = replace(observed, claims=try_read(partial(_claims, clients, record)))
        if never_served(observed, record) is True:
            observed = replace(observed, bucket_rules=try_read(clients.bucket.rules))

    observed = _with_signs_of_former_members(clients, observed, record, memory)
    observed = _with_log_archive(clients, observed, record.generation)
    observed = _with_revivals(clients, observed, record.generation, memory)
    return _with_local_data(clients, observed, policy)


def _reports(
    clients: Clients, generation: GenerationNumber, observed: Observation, memory: Memory
) -> tuple[FiledReport, ...] | Unknown:
    """Read the reports about a generation, or return an Unknown if this agent skips them in this round.

    Each report is one request, so 300 agents that read all of them in every round would overload S3. In a large fleet,
    the agents without a member therefore queue by instance ID. Those far back in the queue read the reports only in
    the rare rounds in which they have listed the fleet.
    """
    if not isinstance(observed.fleet, Fleet) and is_far_back_in_queue(observed, memory):
        return REPORTS_SKIPPED
    return try_read(lambda: clients.bucket.reports(generation))


def _claims(clients: Clients, record: GenerationRecord) -> tuple[Claim, ...]:
    """Read the claims that the initial members have written. Any failed read raises, also that of an invalid claim.

    The caller concludes from a missing claim that its member never started, so no claim may be left out.
    """
    claims = (clients.bucket.claim(record.generation, instance_id) for instance_id in sorted(record.founders))
    return tuple(filter(None, claims))


def _with_signs_of_former_members(
    clients: Clients, observed: Observation, record: GenerationRecord, memory: Memory
) -> Observation:
    """Add what shows which members had left before the outage (`agent.decide.recovery.former_members`).

    That is the member list in the newest snapshot of a serving member, and the ages of the documents that it may
    supersede.
    """
    if isinstance(observed.reports, Unknown) or isinstance(observed.snapshots, Unknown):
        return observed

    # `served_manifest` is the manifest of that snapshot. The search for it begins at the newest snapshot, so it is made
    # only if `with_snapshots` has found a manifest in this round.
    if isinstance(observed.manifest, Manifest):
        read = partial(read_manifest, clients, observed=observed, memory=memory)
        observed = replace(observed, served_manifest=newest_served(record, observed.snapshots, read))

    # The ages of the record and of `formed.json` prove that an instance which they name is old. That matters only for
    # a `forgotten` instance, which neither EC2 nor its group remembers.
    fleet = known_or(observed.fleet, memory.ec2.fleet)
    if fleet is None or not fleet.forgotten:
        return observed
    return replace(observed, record_ages=try_read(partial(clients.bucket.record_ages, record)))


def _with_log_archive(clients: Clients, observed: Observation, generation: GenerationNumber) -> Observation:
    """Add the end of the log archive. It is not read if the reports are unknown, because no recovery can begin then."""
    if clients.archive is None:
        return replace(observed, log_archive=None)
    if isinstance(observed.reports, Unknown):
        return observed
    return replace(observed, log_archive=try_read(partial(archive_end, clients.archive.chunks, generation)))


def _with_revivals(
    clients: Clients, observed: Observation, generation: GenerationNumber, memory: Memory
) -> Observation:
    """Add the agents' attempts to start or reboot instances, if the last listing has an instance that may need one."""
    fleet = known_or(observed.fleet, memory.ec2.fleet)
    if fleet is None or isinstance(observed.reports, Unknown) or not may_have_revivals(fleet):
        return observed
    return replace(observed, revivals=try_read(partial(clients.bucket.revivals, generation)))


def _with_local_data(clients: Clients, observed: Observation, policy: Policy) -> Observation:
    """Add the facts for this agent's report: the inspection of etcd's files, and the running etcd's member list.

    No quorum has confirmed that list, so it goes to `own_list` and not to `membership`.
    """
    observed = with_files(clients, observed)
    if observed.survey == NOT_ASKED or not isinstance(observed.local, MemberStatus):
        return observed
    if observed.local.is_learner:
        return observed  # a learner refuses to list the members

    endpoint = policy.client_url(observed.me.private_ip)
    return replace(observed, own_list=try_read(partial(clients.etcd.local_member_list, endpoint)))
