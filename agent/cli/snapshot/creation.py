"""`snapshot take`: stores a snapshot of a member, or of a point in time.

On an instance the member is the local one (`local_voter`). On any other machine it is a voter that is reached over the
network (`remote_voter`). With `--at` no member is needed (`take_at`).

A snapshot is stored under a generation, and a recovery may restore it without asking. So both `local_voter` and
`remote_voter` first check that the member has a quorum, and that its cluster is the newest generation. If the local
member has another cluster ID, its snapshot is stored as an import instead.
"""

from typing import NamedTuple

from agent.cli.past.lacks import lack_at_a_time
from agent.cli.shared import console
from agent.cli.shared.cluster import read_newest, read_statuses, serving_cluster
from agent.cli.shared.progress import progress
from agent.cli.shared.recording import changed
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Manifest, Origin
from agent.model.change import SNAPSHOT
from agent.model.commands import PROGRAM, advised, command_line
from agent.model.etcd.cluster import Member, MemberStatus
from agent.model.etcd.comparison import at_a_glance
from agent.model.etcd.versions import Minor, minor_of
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import Disk
from agent.model.ids import ClientUrl, GenerationNumber, InstanceId
from agent.model.known import UnknownReason
from agent.model.units import size, timestamp
from agent.summary.changes import of_snapshot
lazy from agent.cli.past.point_replay import ReplayedPoint
lazy from agent.cli.shared.member_snapshot import snapshot_tasks
lazy from agent.cli.shared.reachability import reached_urls, run_it_there
lazy from agent.tasks.dispatch import Tasks
lazy from agent.tasks.snapshot import SnapshotTasks
lazy from agent.wiring.clients import Wiring
lazy from agent.wiring.instance import InstanceWiring


def local_voter(wiring: InstanceWiring) -> tuple[GenerationNumber, MemberStatus]:
    """Return the generation under which to store a snapshot of the local etcd, and that etcd's status.

    Raise Refused or Unavailable unless the local etcd is a voter of a working cluster of the newest generation.
    """
    clients = wiring.clients
    disk = wiring.clients.host.disk()
    assert isinstance(disk, Disk)
    if disk.identity is None:
        raise Refused("this instance has no member: take the snapshot on another instance")

    generation = disk.identity.generation
    head = clients.bucket.head()
    if head is None or head.generation != generation:
        newest = "none" if head is None else head.generation
        raise Refused(f"this disk has generation {generation}, but the newest is {newest}: see `plan`")

    endpoint = wiring.policy.client_url(wiring.me.private_ip)
    status = clients.etcd.status(endpoint)
    if status.leader is None:
        raise Refused(f"the local etcd has no leader: {_rescue_hint()}")
    if status.is_learner:
        raise Refused("the local etcd is a learner and serves no snapshots: run this on a voter (see `members`)")

    # A member that is cut off may still name a leader, and its data may be outdated. Reading the member list is
    # linearizable, so it succeeds only with a quorum. The list itself is not needed.
    try:
        clients.etcd.membership(endpoint)
    except Unavailable as trouble:
        raise Unavailable(trouble.unknown.why, f"no quorum answers ({trouble}): {_rescue_hint()}") from trouble

    # Data with another cluster ID was restored by hand. It belongs to no generation, so it is stored as an import,
    # which no agent restores on its own. If the bucket has no cluster ID yet, the disk's generation is believed.
    formed = clients.bucket.formed(generation)
    return (generation if formed is None or formed.cluster_id == status.cluster_id else IMPORTED_GENERATION), status


class RemoteVoter(NamedTuple):
    """The voter that a snapshot is streamed from."""

    generation: GenerationNumber
    instance: InstanceId  # to name in the manifest
    endpoint: ClientUrl
    status: MemberStatus


def remote_voter(clients: Wiring) -> RemoteVoter:
    """Choose a voter that works. Raise a CallError if there is none, or if its cluster is not the newest generation."""
    urls = reached_urls(clients, "`snapshot take`")

    # Unlike `local_voter`, this has no identity file to read. Only the cluster ID can show the generation.
    newest = read_newest(clients.bucket)
    if newest is None or newest.formed is None:
        why = "the bucket does not show which cluster is the newest generation"
        raise Refused(f"{why}, and only a member's disk shows that. {run_it_there(clients)}")
    try:
        membership = serving_cluster(clients.etcd, urls, newest)
    except Unavailable as trouble:
        raise Unavailable(trouble.unknown.why, f"{trouble}: {_rescue_hint()}") from trouble

    # Without the probe, a voter with a hung disk would seem to work.
    statuses = read_statuses(clients.etcd, membership, clients.policy.preferred, probe=True)
    working = [voter for voter in membership.voters if voter.id in statuses and statuses[voter.id].works]
    if not working:
        raise Unavailable(UnknownReason.UNREACHABLE, "no voter answers any more: see `status`")

    # Avoid a voter whose data seems to differ from the majority's, unless no other works.
    suspected = at_a_glance(membership.members, statuses.values()).differing()
    working = [voter for voter in working if voter.id not in suspected] or working

    # Prefer the oldest etcd, and among equals a follower. The manifest may give the voter's version as the one that a
    # restore needs. During an upgrade the older etcd can still restore the data, so the newer would ask too much.
    def preference(voter: Member) -> tuple[Minor, bool]:
        return minor_of(statuses[voter.id].version) or (0, 0), statuses[voter.id].leads

    voter = min(working, key=preference)

    # The manifest names an instance. An agent's member is named after its instance, but an unmanaged member is not,
    # so this machine is named in its place.
    instance = clients.me.instance if voter.is_unmanaged else InstanceId(voter.name)
    endpoint = clients.policy.preferred(voter.client_urls)
    return RemoteVoter(newest.record.generation, instance, endpoint, statuses[voter.id])


def take_from_a_voter(clients: Wiring, *, as_json: bool) -> int:
    """Stream a voter's snapshot through this machine into the bucket."""
    voter = remote_voter(clients)
    tasks = snapshot_tasks(clients, voter.instance, voter.endpoint)
    return take(tasks, voter.generation, voter.status.db_size_bytes, as_json=as_json)


def take(tasks: Tasks | SnapshotTasks, generation: GenerationNumber, expected_bytes: int, *, as_json: bool) -> int:
    """Upload a snapshot of the member that `tasks` is wired to, and print its manifest. Return the exit code.

    `expected_bytes` only scales the progress display.
    """
    with progress("taking a snapshot", expected_bytes) as on_bytes:
        manifest = tasks.take(generation, Origin.DEMAND, rescued=None, on_bytes=on_bytes)
    changed(SNAPSHOT, of_snapshot(manifest.name), manifest.name.taken_at)  # for `history`

    if as_json:
        console.encoded([manifest.to_json()])
        return 0

    _print_manifest(manifest, manifest.name.generation)
    if generation == IMPORTED_GENERATION:
        command = command_line(PROGRAM, "recover", "--from", manifest.name)
        console.say(f"This data has another cluster ID. To adopt it: {command}")
    return 0


def take_at(replayed: ReplayedPoint, *, as_json: bool) -> int:
    """Store a replayed point in time as an imported snapshot, and print its manifest. Return the exit code."""
    reached = replayed.reached
    if (lack := lack_at_a_time(reached.lacks, reached.option)) is not None:
        raise lack.refusal(reached.asked)

    manifest = replayed.store()
    changed(SNAPSHOT, of_snapshot(manifest.name), manifest.name.taken_at)
    for warning in reached.warnings:
        console.note(f"warning: {warning}")
    if as_json:
        console.encoded([manifest.to_json()])
        return 0

    _print_manifest(manifest, reached.generation)
    console.say(f"     as of  {timestamp(reached.at)}, the time of its last chunk in the log archive")
    command = command_line(PROGRAM, "recover", "--from", manifest.name)
    console.say(f"The cluster is unchanged. To return it to this state: {command}")
    return 0


def _rescue_hint() -> str:
    return f"the agents save the data of surviving members; {advised('plan')} shows what they wait for"


def _print_manifest(manifest: Manifest, generation: GenerationNumber) -> None:
    """Print the manifest. `generation` is that of the data, which for a replay is not the one in the name."""
    console.say(str(manifest.name))
    console.say(f"  revision  {manifest.name.revision} of generation {generation}, etcd {manifest.etcd_version}")
    console.say(f"      size  {size(manifest.size_bytes)}, {size(manifest.stored_bytes)} in the bucket")
    console.say(f"    sha256  {manifest.sha256}")
