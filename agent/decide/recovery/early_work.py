"""The work that an instance without data does before the proof of loss, so that little is left afterwards.

Both rules go by a forecast of the proof, and only if that leaves no instance with data. Neither stops an etcd, writes a
claim or marks a snapshot as bad, so a wrong forecast costs only a transfer, for whose end a later task waits.

    the proof still waits for                  work
    the roll call or the grace                 replay the log archive: it has only committed entries
    those, or instances that boot or end       fetch and verify the newest snapshot, to restore it or to replay on it

A replay begins no sooner. The reports decide whose turn it is, and a member that shuts down may still store a snapshot,
which an older replay must not follow.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from agent.decide.recovery import archived_snapshot
from agent.decide.recovery.loss import Lost, judge_loss
from agent.decide.recovery.replay import replay_first, replay_needed
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.catalogue import best_snapshot
from agent.model.bucket.generation import LeaderView
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.actions import BeginTask, Decision
from agent.model.decision.tasks import FetchSource
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or


def replay_early(s: Situation) -> Decision | None:
    """Begin the replay of the log archive when all instances have reported, and none has data."""
    newest = _newest_snapshot(s)
    decision = None if newest is None else replay_first(s, replay_needed(s.o, newest, ()), ())
    if decision is None or not isinstance(decision.action, BeginTask):
        return None
    return decision if _will_be_lost_without_data(s, ()) else None


def fetch_early(s: Situation) -> Decision | None:
    """Fetch the newest snapshot when no instance that it names has data. After a failure, wait for the proof."""
    newest = _newest_snapshot(s)
    if newest is None or newest.sha256 in s.disk.seeds or not s.task_is_due or s.memory.tasks.failures:
        return None
    replaying = replay_first(s, replay_needed(s.o, newest, ()), ())
    if replaying is not None and not isinstance(replaying.action, BeginTask):
        return None  # another agent's replay will give a newer one
    if archived_snapshot.find(newest.name, known_or(s.o.snapshots, ())) is not None:
        return None
    if not _will_be_lost_without_data(s, _coming_and_going(s, newest)):
        return None
    return do(BeginTask(FetchSource(newest)), f"a recovery will probably need {newest.name}: fetch and verify it")


def _newest_snapshot(s: Situation) -> Manifest | None:
    """Return the manifest of the best snapshot, if this instance would take part in a recovery without data."""
    record, newest = s.record, s.o.manifest
    if record is None or isinstance(s.o.reports, Unknown) or isinstance(s.o.snapshots, Unknown) or s.holds_data:
        return None
    if not isinstance(s.o.membership, Unknown) or s.terminating or s.in_warm_pool:
        return None
    return newest if isinstance(newest, Manifest) and newest.name == best_snapshot(record, s.o.snapshots) else None


def _coming_and_going(s: Situation, newest: Manifest) -> list[InstanceId]:
    """Return the instances that shut down, and the others that have never reported and are not known as members."""
    assert s.record is not None
    reported = (each.report.instance for each in known_or(s.o.reports, ()))
    known = {s.me.instance, *reported, *s.record.founders, *(each.name for each in newest.members)}
    listed = () if s.recent_fleet is None else s.recent_fleet.instances
    return [each.id for each in listed if each.state is InstanceState.SHUTTING_DOWN or each.id not in known]


def _will_be_lost_without_data(s: Situation, without_data: Collection[InstanceId]) -> bool:
    """Return whether the last known facts prove that, once the grace has passed."""
    fleet = s.recent_fleet
    if fleet is None:
        return False
    later = tuple(
        replace(each, report=replace(each.report, sight=LeaderView.LONG_LEADERLESS))
        if each.report.sight is LeaderView.LEADERLESS
        else each
        for each in known_or(s.o.reports, ())
    )
    o = replace(s.o, head=s.record, fleet=fleet, reports=later)
    verdict = judge_loss(o, s.memory, s.policy, supposed_gone=without_data)
    return isinstance(verdict, Lost) and not verdict.with_data
