"""Everything that an operator has to know before replacing a cluster, read once: bucket, EC2 and every etcd.

House rules. Reads only. What the bucket or EC2 does not say ends the inquiry: a person who replaces a cluster must not
guess either. An etcd that does not answer is no answer, and `agent.decide.recovery.report` says what that means.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Protocol

from agent.decide.recovery.loss import lists_of
from agent.decide.recovery.report import RecoveryReport
from agent.decide.recovery.source import best_snapshot
from agent.interfaces import Clock, Cloud
from agent.loop.observe import ask
from agent.model.cluster import Membership, MemberStatus
from agent.model.expected import awaited_in
from agent.model.faults import Trouble
from agent.model.fleet import Fleet
from agent.model.generation import FIRST, Exclusion, FiledReport, Formed, GenerationRecord
from agent.model.ids import ClientUrl, GenerationNumber, InstanceId, PeerUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.location import Location
from agent.model.memory import Memory
from agent.model.observation import Me, Observation
from agent.model.policy import Policy
from agent.model.snapshot import Listed, Manifest, SnapshotName


class Records(Protocol):
    """The bucket, as far as recovery goes."""

    def head(self, after: GenerationRecord | None) -> GenerationRecord | None: ...

    def formed(self, generation: GenerationNumber) -> Formed | None: ...

    def location(self, generation: GenerationNumber) -> Location | None: ...

    def reports(self, generation: GenerationNumber) -> tuple[FiledReport, ...]: ...

    def exclusions(self, generation: GenerationNumber) -> tuple[Exclusion, ...]: ...

    def exclude(self, generation: GenerationNumber, exclusion: Exclusion) -> bool: ...

    def snapshots(self) -> tuple[Listed, ...]: ...

    def manifest(self, name: SnapshotName) -> Manifest | None: ...

    def create_generation(self, record: GenerationRecord) -> bool: ...


class Members(Protocol):
    """etcd, as far as its members say who leads."""

    def statuses(self, endpoints: Sequence[ClientUrl]) -> Mapping[ClientUrl, MemberStatus | Unknown]: ...

    def listening(self, endpoints: Sequence[ClientUrl]) -> frozenset[ClientUrl]: ...

    def membership(self, endpoint: ClientUrl) -> Membership: ...


class Post(Protocol):
    """What is asked: `agent.daemon.wiring.CommandPost`."""

    @property
    def bucket(self) -> Records: ...

    @property
    def cloud(self) -> Cloud: ...

    @property
    def etcd(self) -> Members: ...

    @property
    def clock(self) -> Clock: ...

    @property
    def policy(self) -> Policy: ...

    @property
    def me(self) -> Me: ...

    @property
    def peer_url(self) -> Callable[[str], PeerUrl]: ...


def inquire(post: Post) -> RecoveryReport:
    """Raises what the bucket or EC2 raises: then nothing can be ordered."""
    bucket, policy = post.bucket, post.policy
    head = bucket.head(None)
    about = FIRST if head is None else head.generation
    formed, filed = bucket.formed(about) if head else None, bucket.reports(about)
    exclusions = bucket.exclusions(about) if head else ()
    listed = bucket.snapshots()
    manifest = _newest_manifest(bucket, head, listed)
    fleet = post.cloud.fleet(_names(head, formed, filed, manifest), desired_capacity_too=True)
    answers = _answers(post, fleet)
    o = Observation(
        now=post.clock.now(),
        nonce=post.clock.nonce(),
        me=post.me,
        head=head,
        formed=formed,
        location=None if head is None else head.location or ask(lambda: bucket.location(about)),
        fleet=fleet,
        reports=filed,
        exclusions=exclusions,
        snapshots=listed,
        manifest=manifest,
        membership=_membership(post, answers),
    )
    return RecoveryReport(
        o=o,
        memory=Memory(head=head, formed=formed),  # one look at EC2 proves nothing of whom it does not know
        policy=policy,
        head=head,
        fleet=fleet,
        filed=filed,
        listed=listed,
        exclusions=exclusions,
        peer_urls={each.id: post.peer_url(each.private_ip) for each in fleet.up if each.private_ip},
        answers={each: status for each, (_, status) in answers.items()},
        listening=_listening(post, fleet) if head is None else frozenset(),
    )


def _newest_manifest(
    bucket: Records, head: GenerationRecord | None, listed: Sequence[Listed]
) -> Manifest | Unknown | None:
    """It names members, too. One that makes no sense says nothing, as to the agents."""
    name = None if head is None else best_snapshot(head, listed)
    return None if name is None else ask(lambda: bucket.manifest(name))


def _names(
    head: GenerationRecord | None,
    formed: Formed | None,
    filed: Sequence[FiledReport],
    manifest: Manifest | Unknown | None,
) -> frozenset[InstanceId]:
    """Everybody whom the documents and the reports name: EC2 is asked what became of them."""
    found = set(head.founders) if head is not None else set()
    if formed is not None:
        found.update(formed.voters.values())
    found.update(awaited_in(filed))
    for each in filed:
        found.add(each.report.instance)
        told = (entry for members in lists_of(each.report) for entry in members)
        found.update(InstanceId(entry.name) for entry in told if entry.name)
    if isinstance(manifest, Manifest):
        found.update(InstanceId(entry.name) for entry in manifest.members if entry.name)
    return frozenset(found)


Answers = Mapping[InstanceId, tuple[ClientUrl, MemberStatus]]


def _answers(post: Post, fleet: Fleet) -> Answers:
    urls = _client_urls(post, fleet)
    statuses = post.etcd.statuses(sorted(urls.values()))
    found = {name: (url, statuses.get(url)) for name, url in urls.items()}
    return {name: (url, status) for name, (url, status) in found.items() if isinstance(status, MemberStatus)}


def _listening(post: Post, fleet: Fleet) -> frozenset[InstanceId]:
    """An etcd that refuses to tell us anything is one, too."""
    urls = _client_urls(post, fleet)
    found = post.etcd.listening(sorted(urls.values()))
    return frozenset(name for name, url in urls.items() if url in found)


def _client_urls(post: Post, fleet: Fleet) -> Mapping[InstanceId, ClientUrl]:
    return {each.id: post.policy.client_url(each.private_ip) for each in fleet.up if each.private_ip}


def _membership(post: Post, answers: Answers) -> Membership | Unknown:
    """Through the first that sees a leader: a quorum stands behind what it reads, or it says nothing."""
    for url, status in answers.values():
        if status.leader is not None and not status.is_learner:
            with suppress(Trouble):
                return post.etcd.membership(url)
    return Unknown(UnknownReason.UNREACHABLE, "no etcd of the fleet that answers here has a quorum behind it")
