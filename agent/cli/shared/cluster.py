"""Finds the serving cluster: where etcd may answer, a member that reaches a quorum, and whether it is the right one.

A command that changes a running etcd calls `serving_cluster`. One that only looks calls `require_one_quorum`, and needs
no bucket. A command that needs the cluster as the local agent would see it uses `planned_round.py` instead.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from agent.interfaces import Bucket, Etcd
from agent.model.aws.fleet import Fleet
from agent.model.bucket.newest_generation import NewestGeneration
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.etcd.comparison import at_a_glance, compare
from agent.model.faults import CallError, NothingChanged, NothingChangedYet, try_read
from agent.model.ids import ClientUrl, MemberId
from agent.model.known import Unknown, UnknownReason
from agent.model.policy import Policy
from agent.system.threads import on_a_thread

BUCKET_WAIT_SECONDS = 3.0
"""How long a command that works without S3 waits for it."""


def client_urls(policy: Policy, addresses: Iterable[str | None]) -> list[ClientUrl]:
    """Return where etcd may answer at these addresses. URLs with the configured scheme come first.

    An address has two URLs while TLS is being switched on or off. An address that is None is skipped.
    """
    urls = {url for address in addresses if address for url in policy.client_urls(address)}
    return sorted(urls, key=lambda url: (policy.has_other_scheme(url), url))


def urls_of(policy: Policy, fleet: Fleet) -> list[ClientUrl]:
    """Return where etcd may answer on the instances that are up."""
    return client_urls(policy, (instance.private_ip for instance in fleet.up))


def read_membership(etcd: Etcd, answers: Iterable[tuple[ClientUrl, MemberStatus]]) -> Membership | Unknown | None:
    """Return the member list, read through the first voter in `answers` that sees a leader and reaches a quorum.

    Without a list, the result says how far the search got. Unknown: voters see a leader, but every read through them
    failed, and this is the last failure. None: no voter sees a leader, so no read was tried.
    """
    membership: Membership | Unknown | None = None
    for url in (url for url, status in answers if status.sees_a_leader):  # never true of a learner
        membership = try_read(partial(etcd.membership, url))
        if isinstance(membership, Membership):
            break
    return membership


def read_newest(bucket: Bucket) -> NewestGeneration | None:
    """Return the newest generation, or None if the bucket has no record. Raise a CallError if it cannot be read."""
    head = bucket.head()
    return None if head is None else NewestGeneration(head, bucket.formed(head.generation))


def read_newest_formed(bucket: Bucket) -> NewestGeneration:
    """Like `read_newest`, for a command that relies on the agents. Raise Refused unless the generation has formed."""
    newest = read_newest(bucket)
    if newest is None or newest.formed is None:
        raise NothingChanged("the cluster is forming or recovering; see `status`")
    return newest


def read_newest_or_warn(bucket: Bucket, warn: Callable[[str], None]) -> NewestGeneration | None:
    """Like `read_newest`, for a command that must work without S3. If S3 fails or is slow, warn and return None."""
    try:
        return on_a_thread(partial(read_newest, bucket)).result(BUCKET_WAIT_SECONDS)
    except (CallError, TimeoutError) as error:
        why = str(error) or f"S3 did not answer within {BUCKET_WAIT_SECONDS:g} s"
        warn(f"etcd-asg-agent: warning: it is not checked that this cluster is the newest generation: {why}")
        return None


def serving_cluster(etcd: Etcd, endpoints: Sequence[ClientUrl], newest: NewestGeneration | None) -> Membership:
    """Return the member list of the cluster that a command may change. Raise Refused if it is not `newest`.

    It also raises as `require_one_quorum` does. Without `newest`, nothing shows that the cluster has been replaced.
    """
    return require_newest(require_one_quorum(etcd, endpoints), newest)


def require_newest(membership: Membership, newest: NewestGeneration | None) -> Membership:
    """The last step of `serving_cluster`, for a member list that had to be read in another way."""
    if newest is not None and (why := newest.why_not(membership.cluster_id)):
        raise NothingChanged(f"{why}; see `status`")
    return membership


def require_one_quorum(etcd: Etcd, endpoints: Sequence[ClientUrl]) -> Membership:
    """Return the member list. Raise Refused if several clusters have a leader, and Unavailable without a quorum."""
    statuses = etcd.statuses(endpoints)
    answers = {url: status for url, status in statuses.items() if isinstance(status, MemberStatus)}

    # Members of two clusters may answer at the endpoints. The command could then change the wrong one.
    clusters = sorted({str(status.cluster_id) for status in answers.values() if status.sees_a_leader})
    if len(clusters) > 1:
        raise NothingChanged(f"several clusters answer ({', '.join(clusters)}); see `status`")

    membership = read_membership(etcd, answers.items())
    if isinstance(membership, Membership):
        return membership

    # Name one cause: the failed read of the member list, or else the first endpoint that did not answer.
    failure = next((status for status in (membership, *statuses.values()) if isinstance(status, Unknown)), None)
    detail = "" if failure is None else f" ({failure.detail})"
    raise NothingChangedYet(UnknownReason.UNREACHABLE, f"no quorum answers{detail}; see `status`")


def read_statuses(
    etcd: Etcd, membership: Membership, preferred: Callable[[Sequence[ClientUrl]], ClientUrl], *, probe: bool = False
) -> dict[MemberId, MemberStatus]:
    """Return the status of each member that answers, by member ID.

    `preferred` chooses among a member's URLs. With `probe`, entries are committed first, through the endpoint that
    gave the member list. A member with a hung disk still answers, but `works` of its status is then false.
    """
    # A member that has never started has no client URL, and so gets no status.
    urls = {member.id: preferred(member.client_urls) for member in membership.members if member.client_urls}
    ask = partial(etcd.probe, membership.via) if probe else etcd.statuses
    answers = ask(sorted(set(urls.values())))

    # An address may have passed to another member, whose answer must not count for the listed one.
    by_member = {id_: answers[url] for id_, url in urls.items()}
    return {
        id_: status for id_, status in by_member.items() if isinstance(status, MemberStatus) and status.member_id == id_
    }


def read_differing(
    etcd: Etcd,
    membership: Membership,
    preferred: Callable[[Sequence[ClientUrl]], ClientUrl],
    first: Mapping[MemberId, MemberStatus],
) -> frozenset[MemberId]:
    """Return the members whose data differs from the majority's. `first` are the statuses that the caller has read."""
    # `at_a_glance` compares one answer of each member. Usually it finds no difference, and no second read is needed.
    if not at_a_glance(membership.members, first.values()).differing():
        return frozenset()

    # etcd reads the revision and the applied index of one answer at different moments. So under load, a healthy member
    # can seem to differ. A difference counts only if a second answer proves it.
    second = read_statuses(etcd, membership, preferred)
    return frozenset(compare(membership.members, first.values(), second.values()).differing())
