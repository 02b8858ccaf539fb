"""Reads the recovery report, the facts that an operator needs to replace a cluster, from the bucket, EC2 and etcd.

It only reads. How a read fails depends on its kind:

- A plain call raises if the bucket or EC2 fails: a cluster must not be replaced on a guess.
- `unless_invalid` does so too, but returns Unknown for a document that cannot be parsed. The command must work beside
  such a document, because a later generation is the way past it.
- `try_read` returns Unknown for every failure. It is for facts that a plan can do without, such as the log archive.
- An etcd that does not answer is left out, and `agent.cli.recover.plan.report` decides what that means.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from agent.archive.search import archive_end
from agent.cli.recover.plan.imports import KnownCluster, snapshots_around
from agent.cli.recover.plan.records.invalid_records import presumed_record
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.shared.cluster import read_membership
from agent.decide.recovery.revisions import generations_without_snapshot
from agent.decide.recovery.unused_generation import may_begin_empty
from agent.decide.shared.unmanaged import unmanaged_urls
from agent.interfaces import Bucket
from agent.model.aws.fleet import Fleet
from agent.model.bucket.catalogue import best_snapshot, newest_served, newest_unrecorded
from agent.model.bucket.generation import FIRST_GENERATION, FiledReport, Formed, GenerationRecord
from agent.model.bucket.handover import applying_to, may_have_unmanaged_members
from agent.model.bucket.member_instance import named_instances
from agent.model.bucket.snapshot import IMPORTED_GENERATION, ListedSnapshot, Manifest
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.faults import try_read, unless_invalid
from agent.model.ids import ClientUrl, GenerationNumber, InstanceId
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.memory import Memory
from agent.model.memory.bucket import BucketMemory
from agent.model.memory.expected_instances import awaited_in
from agent.model.observation import Observation
from agent.telemetry.recovery import is_outdated
lazy from agent.bucket.client import S3Bucket
lazy from agent.wiring.clients import Wiring


def read_recovery_report(clients: Wiring, *, with_reports: bool = True) -> RecoveryReport:
    """Return the recovery report. Errors of the bucket and of EC2 propagate.

    The report contains an `Observation` and a `Memory` like an agent's, so that a plan can ask the agents' own rules
    whether the loss is proven. Without `with_reports`, the agents' reports are not read, as for `--as-of`.
    """
    bucket = clients.bucket
    policy = clients.policy

    # 1. The newest generation and its documents. Without a record, agents report under the first generation.
    head, invalid = _newest_generation(clients)
    generation = FIRST_GENERATION if head is None else head.generation
    formed = unless_invalid(partial(bucket.formed, generation)) if head else None
    reports = bucket.each_report(generation) if with_reports else ()
    filed = tuple(report for report in reports if isinstance(report, FiledReport))  # the valid ones
    exclusions = unless_invalid(partial(bucket.exclusions, generation)) if head else ()
    ledger = unless_invalid(bucket.volumes)

    # 2. The snapshots, and three manifests for their member lists:
    #    - `manifest`, of the best snapshot to restore
    #    - `unrecorded_manifest`, of a later generation whose record is lost
    #    - `served`, of the newest snapshot that a serving member took, which shows who the former members are
    listed = bucket.snapshots()
    manifest = _newest_manifest(bucket, head, listed)
    unrecorded = newest_unrecorded(head, listed)
    unrecorded_manifest = None if unrecorded is None else try_read(lambda: bucket.manifest(unrecorded))
    served = (
        None if head is None else newest_served(head, listed, lambda name: try_read(partial(bucket.manifest, name)))
    )

    # 3. The fleet. Its listing may lack instances, so EC2 is also asked by ID for each instance that a document names,
    # or that a recent report waits for.
    known_instances = named_instances(head, known_or(formed, None), filed, manifest, served, unrecorded_manifest)
    fleet = clients.cloud.fleet(known_instances | awaited_in(filed), read_groups_again=True)
    handover = applying_to(head, bucket.handover()) if head else None
    if handover is not None:
        # A member that reports has an agent, even if the handover's entry in the bucket calls it unmanaged. `adopt`
        # would correct that entry, but cannot without a quorum.
        reporting = {stored.report.member_id for stored in filed if not is_outdated(stored, policy)}
        handover = handover.without(reporting)

    # 4. The members, and the rest of what the agents' rules read.
    unmanaged = sorted(unmanaged_urls(head, handover))
    answers = _statuses(clients, fleet, unmanaged)
    observed = Observation(
        now=clients.clock.now(),
        nonce=clients.clock.nonce(),
        me=clients.me,
        head=head,
        formed=formed,
        location=None if head is None else head.location or try_read(lambda: bucket.location(generation)),
        fleet=fleet,
        reports=filed,
        exclusions=exclusions,
        volumes=ledger,
        handover=handover,
        snapshots=listed,
        # A new generation's revisions must exceed all earlier ones. Without a snapshot, only a record shows those.
        earlier_records=bucket.records(generations_without_snapshot(head, listed)) if head else (),
        manifest=manifest,
        served_manifest=served,
        log_archive=None if head is None else try_read(lambda: archive_end(clients.chunks, generation)),
        membership=_membership(clients, answers),
    )

    # 5. What only rare cases need. If EC2 does not know an instance, the proof of a loss asks how old the documents
    # are that name it. So read the ages of the record and of formed.json.
    if head is not None and fleet.unheard_of:
        observed = replace(observed, record_ages=try_read(partial(bucket.record_ages, head)))

    # A generation that began empty and has not formed may never have served, and could then begin empty again. Its
    # initial members' claims show who has started. The bucket's lifecycle rules show whether a claim may have expired.
    if head is not None and may_begin_empty(observed, head):
        claims = (bucket.claim(generation, instance_id) for instance_id in sorted(head.founders))
        observed = replace(
            observed, claims=try_read(lambda: tuple(filter(None, claims))), bucket_rules=try_read(bucket.rules)
        )

    # An operator may be about to exclude an instance that the agents are just starting. A started instance looks like
    # any other in EC2, so this is read whenever no quorum answers.
    if head is not None and with_reports and isinstance(observed.membership, Unknown):
        observed = replace(observed, revivals=try_read(partial(bucket.revivals, generation)))

    # Unlike an agent, the command remembers no earlier listing. So it never takes an instance for gone only because EC2
    # does not know it: that needs minutes of such answers.
    memory = Memory(bucket=BucketMemory(head=head, formed=known_or(formed, None)))
    return RecoveryReport(
        observed=observed,
        memory=memory,
        policy=policy,
        head=head,
        fleet=fleet,
        filed=filed,
        listed=listed,
        # Invalid exclusions count as none here. But `invalid_documents` has them, so the loss counts as unproven.
        exclusions=known_or(exclusions, ()),
        peer_urls={instance.id: clients.peer_url(instance.private_ip) for instance in fleet.up if instance.private_ip},
        answers={name: status for name, (_, status) in answers.items()},
        client_urls={name: url for name, (url, _) in answers.items()},
        # Without a record, an open client port may be the only sign of a cluster.
        listening=_listening(clients, fleet) if head is None else frozenset(),
        unmanaged_up=clients.etcd.listening(unmanaged) if unmanaged else frozenset(),
        # In a handover, a plan warns of imports that the operator has saved, and that the agents do not use.
        imports=_imports_since(bucket, head, listed) if head and may_have_unmanaged_members(head, handover) else (),
        invalid=invalid,
        invalid_documents=tuple(read for read in (ledger, formed, exclusions, *reports) if isinstance(read, Unknown)),
    )


def known_clusters(bucket: S3Bucket, report: RecoveryReport, revision: int) -> Iterator[KnownCluster]:
    """Yield the IDs by which the cluster's own data of this revision is recognised. Skip what cannot be read."""
    for name in snapshots_around(report.listed, revision):
        if isinstance(manifest := try_read(partial(bucket.manifest, name)), Manifest):
            members = frozenset(member.id for member in manifest.members)
            yield KnownCluster(name.generation, manifest.cluster_id, members)

    # Retention may have deleted a generation's snapshots of that time, but never its formed.json.
    records = known_or(try_read(bucket.generations), ())
    for generation in reversed([record.generation for record in records if isinstance(record, GenerationRecord)]):
        if isinstance(formed := try_read(partial(bucket.formed, generation)), Formed):
            yield KnownCluster(generation, formed.cluster_id, frozenset(formed.voters))


def _newest_generation(clients: Wiring) -> tuple[GenerationRecord | None, Mapping[GenerationNumber, Unknown]]:
    """Return the newest generation's record, and the invalid records that keep the agents from reading it.

    With invalid records, the returned record is a presumption. It is made up for the newest generation that has an
    invalid record and has formed. If there is no such generation, it is the newest valid record, or None.
    """
    bucket = clients.bucket
    head = unless_invalid(bucket.head)
    if not isinstance(head, Unknown):
        return head, {}

    # The newest record is invalid. If its generation has a formed.json, even an invalid one, it has run.
    valid, invalid = bucket.newest_records()
    formed = max(
        (generation for generation in invalid if unless_invalid(partial(bucket.formed, generation)) is not None),
        default=None,
    )
    # This observation only gives a made-up record its time, its nonce and its writer.
    observed = Observation(clients.clock.wall(), clients.clock.nonce(), clients.me)
    return presumed_record(observed, clients.policy, valid, formed), invalid


def _newest_manifest(
    bucket: Bucket, head: GenerationRecord | None, listed: Sequence[ListedSnapshot]
) -> Manifest | Unknown | None:
    """Return the manifest of the best snapshot, for its member list. None: there is none. Unknown: it is unreadable."""
    name = None if head is None else best_snapshot(head, listed)
    return None if name is None else try_read(lambda: bucket.manifest(name))


def _imports_since(bucket: Bucket, head: GenerationRecord, listed: Sequence[ListedSnapshot]) -> tuple[Manifest, ...]:
    """Return the manifests of the snapshots that were imported after this generation began."""
    names = sorted(
        snapshot.name for snapshot in listed if snapshot.sound and snapshot.name.generation == IMPORTED_GENERATION
    )
    manifests = (try_read(partial(bucket.manifest, name)) for name in names if name.taken_at > head.created_at)
    return tuple(manifest for manifest in manifests if isinstance(manifest, Manifest))


Statuses = Mapping[InstanceId, tuple[ClientUrl, MemberStatus]]


def _statuses(clients: Wiring, fleet: Fleet, unmanaged: Iterable[ClientUrl]) -> Statuses:
    """Return each member's answer, with the URL that gave it. The key is its instance, or an unmanaged member's URL."""
    urls = [*_client_urls(clients, fleet), *((InstanceId(url), url) for url in unmanaged)]
    statuses = clients.etcd.statuses(sorted(url for _, url in urls))
    # During a change of the TLS mode, an instance has two URLs, the preferred one first. If both answer, the last one
    # stays in the dictionary, so the order is reversed.
    answered = ((name, url, statuses.get(url)) for name, url in reversed(urls))
    return {name: (url, status) for name, url, status in answered if isinstance(status, MemberStatus)}


def _listening(clients: Wiring, fleet: Fleet) -> frozenset[InstanceId]:
    """Return the instances whose client port accepts connections, even if etcd then refuses the request."""
    urls = _client_urls(clients, fleet)
    open_urls = clients.etcd.listening(sorted(url for _, url in urls))
    return frozenset(name for name, url in urls if url in open_urls)


def _client_urls(clients: Wiring, fleet: Fleet) -> list[tuple[InstanceId, ClientUrl]]:
    urls_at = clients.policy.client_urls
    return [(instance.id, url) for instance in fleet.up if instance.private_ip for url in urls_at(instance.private_ip)]


def _membership(clients: Wiring, answers: Statuses) -> Membership | Unknown:
    """Return the member list as a quorum confirms it, or Unknown if no member that has answered has a quorum."""
    # A replaced generation may still have a quorum beside the next one, which has raised its revisions. Ask that first.
    latest = max((status for _, status in answers.values()), key=lambda status: status.revision, default=None)
    of_latest = [(url, status) for url, status in answers.values() if latest and status.cluster_id == latest.cluster_id]
    others = [answer for answer in answers.values() if answer not in of_latest]
    membership = read_membership(clients.etcd, [*of_latest, *others])
    if isinstance(membership, Membership):
        return membership
    return Unknown(UnknownReason.UNREACHABLE, "no reachable etcd has a quorum")
