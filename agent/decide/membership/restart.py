"""Restarts a stopped etcd on its own data, whatever the other members do, so a fleet that reboots loses nothing.

The rules here are tried in this order: wait for the read of the newest generation, back off after crashes, update a
changed peer URL, and restart. They rely on earlier rules of the table, which fence and quarantine the data of a
replaced generation or a removed member.

In this module, a member has "moved" if its address has changed. The other members cannot reach it at the old address,
so its peer URL is first updated through the running quorum.
"""

from dataclasses import replace
from datetime import timedelta

from agent.decide.membership.publication import continues_first_start
from agent.decide.shared.data_origin import is_from_elsewhere
from agent.decide.situation import Situation, do, wait
from agent.model.decision.actions import Decision, Launch, StampIdentity, StartEtcd, UpdatePeerUrl
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Member
from agent.model.host.disk import EtcdStopped, Identity, Stage
from agent.model.ids import PeerUrl
from agent.model.known import NOT_ASKED, Unknown
from agent.model.memory.local_etcd import CRASH_LOOP_EXITS
from agent.model.units import counted


def wait_for_generation_read(s: Situation) -> Decision | None:
    """Wait while etcd is stopped and this round has not tried to read the newest generation.

    Otherwise data that a newer generation has replaced could start. A read that has failed does not block the start.
    """
    # A failed read lets the disk's own generation count. Otherwise an outage of S3 would keep a rebooted fleet down.
    if s.running or s.observed.head != NOT_ASKED:
        return None
    return wait(Blocker.UNKNOWN_FACT, "the newest generation was not read in this round")


def back_off(s: Situation) -> Decision | None:
    """Wait with exponential backoff before restarting an etcd that keeps exiting soon after its start."""
    due = etcd_start_due_in(s)
    if s.running or due is None or due <= timedelta(0):
        return None
    return wait(Blocker.BACKOFF, f"{describe_exits(s)}; next start in {due.total_seconds():.0f} s")


def describe_exits(s: Situation) -> str:
    """Return how often the stopped etcd has exited, and what is known of the last time."""
    assert isinstance(s.process, EtcdStopped)
    return f"etcd exited {counted(s.memory.etcd.quick_exits, 'time')} soon after its start; {s.process.cause}"


def etcd_start_due_in(s: Situation) -> timedelta | None:
    """Return the rest of the backoff, which is negative once it is over. None: etcd has had no quick exit.

    A quick exit is one soon after the start. The pause is 1 s after the first, and doubles with each further one.
    """
    ended_at = s.memory.etcd.exited_at
    exits = s.memory.etcd.quick_exits
    if ended_at is None or exits == 0:
        return None
    pause = min(timedelta(seconds=2 ** min(exits - 1, 10)), s.policy.restart_backoff_max)
    return ended_at + pause - s.observed.now


def update_moved_peer_url(s: Situation) -> Decision | None:
    """Update this member's peer URL through the quorum when its address changed while etcd was down."""
    identity = s.identity
    membership = s.observed.membership
    if identity is None or not s.holds_data or s.running or identity.peer_url == s.me.peer_url:
        return None

    # Only a quorum of this member's own cluster can update the URL. An initial member's identity file has no cluster ID
    # until its etcd has answered. There is nothing to compare then, so any quorum counts.
    moved = f"this member moved from {identity.peer_url} to {s.me.peer_url}"
    if isinstance(membership, Unknown) or membership.cluster_id != (identity.cluster_id or membership.cluster_id):
        return _wait_for_quorum_after_move(s, moved)

    # Leave the member list alone if it lacks this member. Also if the member is a voter that has never served: it has
    # no name in the list, so only its peer URL ties it to this instance, and that URL must not change.
    entry = s.own_entry(membership)
    if entry is None or entry.is_unnamed_voter:
        return None

    return announce_move(s, identity, entry, moved)


def announce_move(s: Situation, identity: Identity, entry: Member, moved: str) -> Decision:
    """Return the next step of a move: put the new address into the member list, and then into the identity file.

    A learner is fenced instead. `moved` is the beginning of the decision's reason. The rule that takes over a kept
    volume from another instance calls this too, which is why the identity file also gets this instance's ID.
    """
    if s.me.peer_url in entry.peer_urls:
        settled = replace(identity, peer_url=s.me.peer_url, instance=s.me.instance, member_id=entry.id)
        return do(StampIdentity(settled), f"{moved}, and the member list is updated")
    if entry.is_learner:
        # etcd before 3.5.31 promotes a learner whose URL is updated. A learner has no vote, so it can rejoin instead.
        return do(StampIdentity(replace(identity, stage=Stage.FENCED)), f"{moved}, and it is only a learner")
    return do(UpdatePeerUrl(entry.id, s.me.peer_url), moved)


def _wait_for_quorum_after_move(s: Situation, moved: str) -> Decision | None:
    """Wait up to `address_grace` for a quorum. Then return None, so that etcd starts: the quorum may need its vote.

    Until the member list is corrected, this etcd can still dial the peers that kept their addresses. If all members
    have moved, none can reach another, and the operator must decide which data counts.
    """
    since = s.memory.cluster.no_quorum_since
    if since is not None and s.observed.now - since >= s.policy.address_grace:
        return None
    return wait(Blocker.QUORUM, f"{moved}; no quorum answers yet to update the member list")


def restart_in_place(s: Situation) -> Decision | None:
    """Restart etcd when it is stopped and the disk holds its data. etcd then ignores the flags of a first start."""
    identity = s.identity
    # Data from another instance's kept volume, or from a copied one, is left to the rules in `agent.decide.volumes`.
    if identity is None or not s.holds_data or s.running or is_from_elsewhere(s):
        return None

    # With `compare`, etcd compares its data with its peers' before it serves. Peers that do not answer only delay the
    # start, so this needs a quorum in this round. It is also left out in two cases:
    # - In a crash loop, the comparison may be the cause. Good data would then be discarded because of one bad peer.
    # - A new learner's restart (see `publication`) continues its first start, in which etcd never compares.
    quorum_answers = not isinstance(s.observed.membership, Unknown)
    keeps_crashing = s.memory.etcd.quick_exits >= CRASH_LOOP_EXITS
    compare = quorum_answers and not keeps_crashing and not continues_first_start(s)

    # If only the port has changed and the member list could not be updated, etcd also listens at `known_at`, the URL
    # that its peers know. Otherwise the members of a fleet that reboots with a new port would never find each other.
    known_at = identity.peer_url if _differ_in_the_port(identity.peer_url, s.me.peer_url) else None

    # etcd reads its peers and its cluster ID from its data, so the flags have no token, and name only this member.
    launch = Launch(
        s.me.instance,
        s.me.peer_url,
        state="existing",
        token="",
        initial_cluster=((s.me.instance, s.me.peer_url),),
        compare=compare,
        known_at=known_at,
    )

    how_it_ended = f"etcd {s.process.ending}; " if isinstance(s.process, EtcdStopped) and s.process.was_killed else ""
    newest = f"the newest is {s.observed.head}" if isinstance(s.observed.head, Unknown) else "which is the newest"
    because = f"{how_it_ended}this disk holds a member of generation {identity.generation}, {newest}"
    return do(StartEtcd(launch), because)


def _differ_in_the_port(one: PeerUrl, other: PeerUrl) -> bool:
    """Return whether two URLs differ in their port, and in nothing else."""
    return one != other and one.rpartition(":")[0] == other.rpartition(":")[0]
