"""An initial member's one-time start: an identity file with a nonce, a claim with that nonce, then etcd as `new`.

    identity file          data     claim in the bucket   what happened            next step
    none, or another's     any      none                  nothing yet              stamp `starting`
    starting, nonce n      EMPTY    none                  stopped before claiming  claim with n
    starting, nonce n      EMPTY    n                     stopped before starting  start etcd as new
    starting, nonce n      PRESENT  n                     etcd ran                 restart in place
    anything else          -        any                   the disk was lost        join as a new member

With a source snapshot only the last step differs. The agent fetches and verifies the snapshot, restores it next to the
data directory, moves it into place and starts etcd on it. All initial members restore the same bytes in the same way
under the same new token, so none has to catch up. `start_index` has the one exception.

An instance that has a claim but not the matching identity file must never start as that member: raft would get a voter
that has forgotten its vote and its log.
"""

from __future__ import annotations

from datetime import timedelta

from agent.decide.membership.start_index import index_to_restore_at
from agent.decide.recovery import archived_snapshot
from agent.decide.recovery.backup_versions import version_in_file
from agent.decide.recovery.outage import describe_outage
from agent.decide.recovery.reports import was_reported_as_spent
from agent.decide.recovery.source import from_snapshot
from agent.decide.recovery.stuck_tasks import alert_if_stuck
from agent.decide.situation import Situation, do, wait
from agent.model.bucket.catalogue import source_snapshot_of
from agent.model.bucket.generation import Claim, GenerationRecord, SourceSnapshot
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Manifest
from agent.model.decision import actions
from agent.model.decision.advice import Advice, repair, run, terminate
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import FetchSource, RestoreSource, TaskEnded, TaskRunning, TaskState
from agent.model.etcd.cluster import Membership
from agent.model.etcd.versions import is_newer_minor
from agent.model.host.disk import Data, Disk, Identity, Stage
from agent.model.ids import PeerUrl
from agent.model.known import Unknown
from agent.model.observation import Observation
from agent.model.units import size

FETCH_AGAIN_AFTER = timedelta(minutes=2)
"""An operator may have restored a corrupt source snapshot."""


def start_initial_member(s: Situation) -> actions.Decision | None:
    """Claim and start an initial member, once only, when the record names this instance and its disk is empty."""
    record = s.observed.head
    if not isinstance(record, GenerationRecord) or s.running or s.holds_data or not _is_initial_member(s, record):
        return None
    if isinstance(s.observed.claim, Unknown):
        return wait(
            Blocker.UNKNOWN_FACT, f"this initial member may have started before: its claim is {s.observed.claim}"
        )
    if s.observed.claim is None:
        return _claim_the_start(s, record)
    if not may_start(s.observed, record):
        return None
    if record.seed is not None:
        return _restore(s, record, record.seed)

    launch = actions.Launch(s.me.instance, s.me.peer_url, "new", record.token, _initial_cluster(record))
    return do(
        actions.StartEtcd(launch), f"this instance's claim to start generation {record.generation} is in the bucket"
    )


def _initial_cluster(record: GenerationRecord) -> tuple[tuple[str, PeerUrl], ...]:
    return tuple((name, url) for name, url in sorted(record.founders.items()))


def _restore(s: Situation, record: GenerationRecord, source: SourceSnapshot) -> actions.Decision:
    """Fetch the source snapshot, restore it, and move it into place. The disk shows which step is next."""
    identity = s.identity
    work = s.observed.work
    assert identity is not None, "an instance that may start has an identity file"
    if identity.nonce in s.disk.restored:
        if was_reported_as_spent(s) is not False:
            return wait(
                Blocker.UNKNOWN_FACT, f"this instance's last report may forbid a start: it is {s.observed.own_report}"
            )
        return do(
            actions.PutInPlace(identity.nonce),
            f"the source snapshot of generation {record.generation} is restored: put it in place",
        )
    if source.bump_revision and s.observed.can_bump_revisions is False:
        hint = "install the same etcd as on the other initial members (3.5.10 or later)"
        why = "the other initial members restore with bumped revisions, which the local restore tool cannot do"
        return do(actions.AlertOperator(hint, Reason.RESTORE_TOOL), why)
    if source.sha256 not in s.disk.seeds:
        return _fetch(s, record, source)

    manifest = s.observed.source_manifest
    if isinstance(manifest, Manifest) and is_newer_minor(
        needed := version_in_file(s, manifest), str(s.observed.etcd_version)
    ):
        hint = f"install etcd {needed} or later, as on the other initial members"
        why = f"source snapshot {source.manifest} is from a newer etcd than {s.observed.etcd_version}"
        return do(actions.AlertOperator(hint, Reason.NEWER_SNAPSHOT), why)

    index = index_to_restore_at(s, record, describe_outage(s))
    me = s.me
    if isinstance(index, actions.Decision):
        return index

    task = RestoreSource(
        source, identity.nonce, me.instance, me.peer_url, record.token, _initial_cluster(record), index
    )
    if not s.task_is_due:
        return alert_if_stuck(s, from_snapshot(only_if="no instance can restore this snapshot")) or wait(
            Blocker.RESTORE, f"restoring the source snapshot of generation {record.generation}{_describe_task(work)}"
        )

    how = "" if index else " without a raised raft index, as older agents do: restart clients that use a password"
    return do(
        actions.BeginTask(task), f"the source snapshot of generation {record.generation} is verified: restore it{how}"
    )


def _alert_on_bad_source(s: Situation, record: GenerationRecord, why: str) -> actions.Decision:
    """Once the other initial members serve, another source would drop their writes, and a new instance needs none."""
    is_gone = "it is gone for good, and the other initial members cannot start either"
    recover: Advice = (from_snapshot(only_if=is_gone),)
    if (name := source_snapshot_of(record)) is not None and name.generation != IMPORTED_GENERATION:
        effect = f"with revision {name.revision}, it restores the same data from the log archive"
        replay = run("etcd-asg-agent recover --at REVISION", effect=effect, only_if=is_gone, may_lose_writes=True)
        recover = (replay, from_snapshot(only_if=f"{is_gone}, and `--at` is refused"))
    steps: Advice = (repair("restore the snapshot from the bucket's versions: the agent tries again"), *recover)
    if isinstance(s.observed.membership, Membership):
        steps = (terminate(s.me.instance, effect="the others serve, and its replacement joins them"),)
    return do(actions.AlertOperator.advising(Reason.BAD_SOURCE_SNAPSHOT, *steps), why)


def _fetch(s: Situation, record: GenerationRecord, source: SourceSnapshot) -> actions.Decision:
    """Fetch the source snapshot. A late member may find it archived again, because a restored copy expires."""
    manifest = s.observed.source_manifest
    work = s.observed.work
    if manifest is None:
        return _alert_on_bad_source(s, record, f"source snapshot {source.manifest} is not in the bucket any more")

    archived = archived_snapshot.find(source_snapshot_of(record), s.memory.snapshots.listed or ())
    if archived is not None and not isinstance(work, TaskRunning):
        return archived_snapshot.await_s3_restore(archived)
    if isinstance(manifest, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"the manifest of source snapshot {source.manifest} is {manifest}")

    differs = "its digest differs (restart the agent once the manifest is restored)"
    refused = _refusal(s, FetchSource(manifest)) if manifest.sha256 == source.sha256 else differs
    if refused is not None:
        why = f"source snapshot {source.manifest} does not match the record: {refused}"
        return _alert_on_bad_source(s, record, why)
    if not s.task_is_due:
        return alert_if_stuck(s) or wait(
            Blocker.RESTORE, f"fetching source snapshot {source.manifest}{_describe_task(work)}"
        )

    return do(actions.BeginTask(FetchSource(manifest)), f"fetch and verify source snapshot {source.manifest}")


def _refusal(s: Situation, task: FetchSource) -> str | None:
    """Return why the last download was refused, unless the next is due. It counts until the next has ended."""
    work = s.observed.work
    last = s.memory.tasks.refusal
    if isinstance(work, TaskEnded):
        return s.refused(task) if s.observed.now - work.at < FETCH_AGAIN_AFTER else None
    return last.trouble.detail if last and last.trouble is not None and last.task == task else None


def _describe_task(work: TaskState) -> str:
    """Return a message suffix on why the next task is not due: one is running, or the last one failed."""
    if isinstance(work, TaskRunning):
        return f": {size(work.bytes_done)} so far"
    return f", which failed and will be retried: {work.trouble if isinstance(work, TaskEnded) else 'unknown'}"


def _is_initial_member(s: Situation, record: GenerationRecord) -> bool:
    """Return whether the record names this instance at its current peer URL, which is part of its member ID."""
    return record.founders.get(s.me.instance) == s.me.peer_url


def _claim_the_start(s: Situation, record: GenerationRecord) -> actions.Decision | None:
    membership = s.observed.membership
    identity = s.identity
    if not isinstance(membership, Unknown) and s.entry_of(s.me.instance, membership) is None:
        return None  # the cluster formed and has since removed this member: join as a new one
    if identity is not None and _is_disk_prepared(s.observed, identity, record):
        claim = record.claim_of(s.me.instance, identity.nonce)
        return do(
            actions.WriteClaim(record.generation, claim),
            f"initial member of generation {record.generation}: claim the start",
        )
    fresh = Identity(
        s.policy.cluster, s.me.instance, record.generation, Stage.STARTING, s.observed.nonce, s.me.peer_url
    )
    because = f"initial member of generation {record.generation}: prepare the disk before claiming"
    return do(actions.StampIdentity(fresh, prepare=True), because)


def _is_disk_prepared(observed: Observation, identity: Identity, record: GenerationRecord) -> bool:
    is_empty = isinstance(observed.disk, Disk) and observed.disk.data is Data.EMPTY
    matches = identity.generation == record.generation and identity.instance == observed.me.instance
    return matches and identity.stage is Stage.STARTING and is_empty


def may_start(observed: Observation, record: GenerationRecord) -> bool:
    """Return whether the disk is prepared, and has the identity file that this instance's claim was made with."""
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    if identity is None or not isinstance(observed.claim, Claim):
        return False
    return _is_disk_prepared(observed, identity, record) and observed.claim.nonce == identity.nonce
