"""How many seconds of writes would be lost, and what the summary says of the log archive."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.cli.status.screen import screen
from agent.model.bucket.generation import Cause
from agent.model.bucket.log_archive import ChunkHeader, Continuation, Shipping
from agent.model.bucket.log_archive import ShippingState as State
from agent.model.etcd.cluster import STOP_ALARM
from agent.model.host.disk import Data, Disk
from agent.model.ids import ClusterId, GenerationNumber, InstanceId
from agent.model.known import Denial, Unknown, UnknownReason
from agent.model.observation import BucketUnsound
from agent.summary import wording
from agent.summary.display import overview
from agent.summary.values import AgentState, Copy, Health
from agent.telemetry.gauges import SUMMARY_GAUGES
from agent.telemetry.json_values import plain
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.kit.examples.log_archive import SERIES, ending_with, header
from tests.summary.scene import IDLE, STATEMENTS, Scene

SNAPSHOT_AGE = 300
BEHIND, COMPLETE = header(990), header(1000)
OLDER = replace(header(980), number=BEHIND.number - 1)
NO_STATEMENT = Unknown(UnknownReason.DENIED, "was denied", denial=Denial(role_can_help=True, sid="WriteLogArchive"))
SLOW_DOWN = Unknown(UnknownReason.THROTTLED, "slow down")


def reports(
    scene: Scene,
    name: InstanceId,
    state: State,
    newest: ChunkHeader | None = None,
    unsaved_for: float | None = None,
    **seen: Any,
) -> None:
    """Play a round in which the agent has read the newest snapshot's manifest, and its shipper has this state."""
    since = None if unsaved_for is None else scene.now - timedelta(seconds=unsaved_for)
    trouble = seen.pop("trouble", {State.DENIED: NO_STATEMENT, State.FAILING: SLOW_DOWN}.get(state))
    checked = seen.pop("continuation", None)
    read = {"manifest": ex.manifest(), **seen}
    has_lost_access = state is State.DENIED and newest is not None
    shipping = Shipping(state, newest, since, trouble, checked, has_lost_access=has_lost_access)
    scene.quiet_round(name, shipping=shipping, **read)


def all_report(scene: Scene, *what: Any, **more: Any) -> None:
    for each in (A, B, C):
        reports(scene, each, *what, **more)


def found(scene: Scene) -> tuple[int | None, State | None]:
    backups = scene.summary().backups
    return backups.unsaved_seconds, backups.log_archive.state if backups.log_archive else None


def line(scene: Scene, label: str) -> str:
    return " ".join(text.text for each, text in wording.facts(scene.summary()) if each == label)


def test_every_agent_shows_the_shippers_figure(scene: Scene) -> None:
    all_report(scene, State.STANDBY, OLDER, 9)
    reports(scene, C, State.SHIPPING, BEHIND, 1.5)
    scene.passes(2.5)
    assert [scene.summary(each).backups.unsaved_seconds for each in (A, B, C)] == [2, 2, 2]
    assert line(scene, "log archive") == "on, shipped by i-c"
    assert line(scene, "at risk") == "the writes of the last 2 s would be lost if all disks were lost now"


@pytest.mark.parametrize("wrong", [A, C], ids=["a standby's", "the shipper's"])
@pytest.mark.parametrize("ahead", [-240, 200])
def test_another_instances_wrong_clock_does_not_change_the_figure(scene: Scene, wrong: InstanceId, ahead: int) -> None:
    scene.clocks[wrong] = timedelta(seconds=ahead)
    all_report(scene, State.STANDBY, BEHIND)
    reports(scene, C, State.SHIPPING, BEHIND, 20)
    assert found(scene) == (20, State.SHIPPING)


def test_the_figure_stays_known_after_this_instances_clock_is_set_back(scene: Scene) -> None:
    scene.aws.put(ex.a_healthy_three(B).observed.head)
    scene.passes(-240)
    all_report(scene, State.SHIPPING, BEHIND, 20)
    assert found(scene) == (20, State.SHIPPING)


def test_a_shipper_whose_etcd_is_silent_vouches_for_nothing(scene: Scene) -> None:
    scene.states |= dict.fromkeys((A, B), AgentState.UNKNOWN)
    reports(scene, C, State.SHIPPING, BEHIND, 1)
    assert scene.summary(C).backups.unsaved_seconds == 1
    scene.answers[C] = ex.SILENT
    assert scene.summary(C).backups.unsaved_seconds == SNAPSHOT_AGE


def test_the_figure_of_an_outdated_view_grows(scene: Scene) -> None:
    all_report(scene, State.SHIPPING, BEHIND, 1)
    scene.passes(50)
    assert found(scene) == (51, State.SHIPPING)


@pytest.mark.parametrize(
    ("state", "shown"), [(State.STANDBY, State.SHIPPING), (State.SHIPPING,) * 2, (State.FAILING,) * 2]
)
def test_an_idle_cluster_with_an_archive_loses_nothing(scene: Scene, state: State, shown: State) -> None:
    all_report(scene, state, COMPLETE, 100)
    assert found(scene) == (0, shown)
    assert line(scene, "at risk").startswith("nothing would be lost")


@pytest.mark.parametrize("state", [State.OFF, State.DENIED, State.UNSUPPORTED])
def test_without_the_archive_the_snapshot_counts_and_nothing_is_degraded(scene: Scene, state: State) -> None:
    for later in (0, 100):
        scene.passes(later)
        all_report(scene, state, None if state is State.DENIED else BEHIND, 1)
        assert found(scene) == (SNAPSHOT_AGE + later, state)
    denied = "Healthy, but the log archive is off, because S3 denies it."
    assert scene.summary().verdict == (denied if state is State.DENIED else "Healthy: 3 of 3 voters answer.")
    assert line(scene, "log archive").startswith("off")


@pytest.mark.parametrize(("index", "lost"), [(850, 0), (851, SNAPSHOT_AGE)], ids=["idle", "a lease"])
def test_a_snapshot_has_everything_only_if_no_entry_follows(scene: Scene, index: int, lost: int) -> None:
    all_report(scene, State.OFF)
    for each in (A, B, C):
        scene.reports(each, revision=800, applied_index=index)
    assert found(scene) == (lost, State.OFF)


@pytest.mark.parametrize("newest", [BEHIND, COMPLETE], ids=["busy", "idle"])
def test_deleted_chunks_save_nothing_whatever_the_standbys_believe(scene: Scene, newest: ChunkHeader) -> None:
    all_report(scene, State.STANDBY, newest)
    reports(scene, C, State.SHIPPING, newest, continuation=Continuation(ex.manifest().name, 3, is_whole=False))
    assert [scene.summary(each).backups.unsaved_seconds for each in (A, B, C)] == [SNAPSHOT_AGE] * 3
    assert line(scene, "log archive").startswith("waiting: chunks are missing from the bucket")
    assert scene.summary().backups.protected is False


@pytest.mark.parametrize(
    ("state", "newest", "protected"),
    [
        (State.SHIPPING, BEHIND, True),
        (State.STANDBY, COMPLETE, True),
        (State.OFF, None, True),
        (State.WAITING, None, False),
        (State.FAILING, BEHIND, False),
    ],
)
def test_writes_are_protected_once_each_backup_that_is_on_works(
    scene: Scene, state: State, newest: ChunkHeader | None, protected: bool
) -> None:
    all_report(scene, state, newest, 1)
    assert scene.summary().backups.protected is protected
    assert ("not protected" in line(scene, "at risk")) is not protected


def test_chunks_protect_nothing_before_the_first_snapshot(scene: Scene) -> None:
    scene.passes(1)
    all_report(scene, State.SHIPPING, COMPLETE, snapshots=(), manifest=None)
    assert scene.summary().backups.protected is False
    assert line(scene, "log archive") == "waiting: its writes can be restored only after the next snapshot"


def test_a_later_snapshot_limits_the_loss(scene: Scene) -> None:
    all_report(scene, State.FAILING, BEHIND, 3000)
    assert found(scene) == (SNAPSHOT_AGE, State.FAILING)


def test_a_series_that_continues_no_sound_snapshot_saves_nothing(scene: Scene) -> None:
    all_report(scene, State.SHIPPING, replace(COMPLETE, series=replace(SERIES, first_index=900)))
    assert found(scene) == (SNAPSHOT_AGE, State.WAITING)
    assert line(scene, "log archive") == "waiting: its writes can be restored only after the next snapshot"
    scene.has_snapshots(ex.a_snapshot(bad=True), ex.a_snapshot(ex.snapshot_name(700)))
    all_report(scene, State.SHIPPING, COMPLETE, snapshots=scene.listed)
    assert found(scene)[1] is State.WAITING


def test_an_earlier_series_that_continued_a_snapshot_does_not_count(scene: Scene) -> None:
    all_report(scene, State.STANDBY, OLDER)
    reports(scene, A, State.SHIPPING, replace(COMPLETE, series=replace(SERIES, first_chunk=40, first_index=1000)))
    assert found(scene) == (SNAPSHOT_AGE, State.WAITING)


@pytest.mark.parametrize(
    ("newest", "seen"),
    [
        (OLDER, {}),
        (BEHIND, {"membership": ex.TIMEOUT}),
        (replace(COMPLETE, generation=GenerationNumber(2), number=99), {}),
    ],
    ids=["an older chunk", "no quorum", "another generation"],
)
def test_an_agent_that_wrongly_calls_itself_the_shipper_hides_no_failure(
    scene: Scene, newest: ChunkHeader, seen: dict[str, Any]
) -> None:
    all_report(scene, State.FAILING, BEHIND, 40)
    reports(scene, C, State.SHIPPING, newest, **seen)
    assert found(scene) == (40, State.FAILING)


def test_the_figure_grows_while_the_standbys_have_yet_to_miss_the_shipper(scene: Scene) -> None:
    for name, seconds in ((A, 9), (B, 7), (C, 8)):
        shipping = Shipping(State.STANDBY, BEHIND, saved_at=scene.now - timedelta(seconds=seconds))
        scene.quiet_round(name, shipping=shipping, manifest=ex.manifest())
    assert found(scene) == (7, State.SHIPPING)


def test_a_bucket_that_ignores_conditional_writes_is_named_as_the_cause(scene: Scene) -> None:
    unsafe = BucketUnsound("the bucket is unsafe", "use S3")
    all_report(scene, State.WAITING, bucket=unsafe)
    assert line(scene, "log archive") == "failing on i-a: the bucket is unsafe"
    all_report(scene, State.OFF, bucket=unsafe)
    assert found(scene) == (SNAPSHOT_AGE, State.OFF)


def test_a_shipper_that_hangs_is_noticed(scene: Scene) -> None:
    figures = []
    for _ in range(3):
        all_report(scene, State.SHIPPING, BEHIND)
        figures.append(found(scene)[0])
        scene.passes(30)
    assert figures == [1, 30, 60]


def test_without_a_quorum_the_loss_is_never_nothing_and_raises_no_alert_on_the_archive(scene: Scene) -> None:
    all_report(scene, State.SHIPPING, COMPLETE)
    scene.loses(A)
    scene.loses(C)
    (gauge,) = (each for each in SUMMARY_GAUGES if each.name == "unsaved_seconds")
    assert (gauge.value(scene.summary()), found(scene)[0]) == (None, SNAPSHOT_AGE)


def test_without_a_quorum_the_lines_name_a_time_and_only_the_json_counts_up(scene: Scene) -> None:
    all_report(scene, State.SHIPPING, COMPLETE)
    scene.quiet_round(B, membership=ex.SILENT)
    scene.loses(A)
    scene.loses(C)
    until = f"{scene.now - timedelta(seconds=SNAPSHOT_AGE):%T} UTC"
    for seconds in (0.4, 120):
        scene.passes(seconds)
        expected = f"writes until {until} are backed up; any later ones would be lost if all disks were lost now"
        assert line(scene, "at risk") == expected
    s = scene.summary()
    assert s.backups.unsaved_seconds == SNAPSHOT_AGE + 121
    listed = overview.of_agent("prod", "", {"instance": B, "summary": plain(s)})
    assert overview.cells(listed)[overview.COLUMNS.index("at risk")] == f"after 2026-01-01 {until}"
    with_copy = replace(s, backups=replace(s.backups, copy=Copy(s.at, s.backups.unsaved_seconds)))
    assert dict(wording.facts(with_copy))["copy"].text == f"a restore from it would lack any writes after {until}"


def test_without_a_quorum_or_a_snapshot_no_write_is_called_backed_up(scene: Scene) -> None:
    scene.has_snapshots()
    all_report(scene, State.WAITING, snapshots=())
    scene.loses(A)
    scene.loses(C)
    assert line(scene, "at risk") == "all writes of this generation would be lost if all disks were lost now"


def test_a_snapshot_from_after_the_last_quorum_may_be_older_than_its_name(scene: Scene) -> None:
    all_report(scene, State.SHIPPING, COMPLETE)
    scene.loses(A)
    scene.loses(C)
    scene.passes(SNAPSHOT_AGE)
    name = replace(ex.snapshot_name(), taken_at=scene.now)
    scene.has_snapshots(replace(ex.a_snapshot(), name=name, age_seconds=0))
    scene.quiet_round(B, membership=ex.SILENT, snapshots=scene.listed)
    assert found(scene)[0] is None


def test_the_loss_is_unknown_without_a_listing() -> None:
    unlisted = Scene(first_rounds=False)
    unlisted.plays(ex.a_healthy_three(B))
    assert unlisted.summary(watched=False).backups.unsaved_seconds is None


@pytest.mark.parametrize("state", [State.SHIPPING, State.OFF])
def test_nothing_backs_up_a_cluster_that_was_restored_by_hand(scene: Scene, state: State) -> None:
    other = ClusterId(ex.CLUSTER + 1)
    for each in (A, B, C):
        scene.reports(each, cluster_id=other, revision=800, applied_index=850)
        members = replace(ex.membership(*map(ex.voter, (A, B, C))), cluster_id=other)
        reports(scene, each, state, header(850), membership=members, local=scene.answers[each])
    assert line(scene, "at risk").startswith("unknown new writes are not protected")


def test_a_cluster_that_is_replaced_before_the_disk_names_it_is_known_as_replaced() -> None:
    scene, disk = Scene(first_rounds=False), Disk(replace(ex.identity(B), cluster_id=None), Data.PRESENT)
    scene.plays(ex.a_healthy_three(A))
    scene.plays(ex.a_healthy_three(C))
    scene.plays(ex.a_healthy_three(B).seeing(disk=disk, head=ex.record(A, B, C, generation=2), formed=None))
    assert scene.summary().verdict == "Degraded: generation 2 has replaced generation 1, whose members still serve."


def test_the_risk_is_unknown_while_the_members_that_serve_may_be_replaced() -> None:
    scene, disk = Scene(first_rounds=False), Disk(None, Data.PRESENT)
    scene.plays(ex.a_healthy_three(A))
    scene.plays(ex.a_healthy_three(C))
    head = ex.record(A, B, C, generation=2)
    members = ex.membership(*map(ex.voter, (A, B, C)))
    scene.plays(
        ex.a_new_instance().seeing(me=ex.me(B), head=head, formed=None, disk=disk, membership=members, snapshots=())
    )
    assert scene.summary().backups.snapshots is not None
    assert scene.summary().backups.unsaved_seconds is None


@pytest.mark.parametrize(("generation", "old"), [(1, "generation 1"), (0, "the cluster that it starts from")])
def test_members_that_only_the_source_snapshot_names_are_known_as_replaced(generation: int, old: str) -> None:
    scene, members = Scene(first_rounds=False), tuple(map(ex.entry, (A, B, C)))
    source = ex.manifest(replace(ex.snapshot_name(), generation=generation), members=members)
    scene.plays(ex.a_healthy_three(A))
    scene.plays(ex.a_healthy_three(C))
    unformed = ex.a_new_instance().seeing(me=ex.me(B), head=ex.record(A, B, C, generation=2), formed=None)
    scene.plays(unformed.seeing(membership=ex.SILENT, manifest=source))
    assert scene.summary().verdict == f"Degraded: generation 2 has replaced {old}, whose members still serve."


def test_only_the_leader_shows_that_nothing_would_be_lost(scene: Scene) -> None:
    all_report(scene, State.SHIPPING, COMPLETE)
    scene.answers[A] = ex.SILENT
    assert found(scene)[0] == 1


def test_without_a_snapshot_the_whole_generation_is_at_risk(scene: Scene) -> None:
    scene.has_snapshots()
    all_report(scene, State.WAITING, snapshots=())
    assert found(scene) == (3 * 3600 + 60, State.WAITING)


def test_a_failing_archive_degrades_the_cluster_after_a_minute(scene: Scene) -> None:
    healths = []
    for seconds in (0, 60, 1):
        scene.passes(seconds)
        all_report(scene, State.FAILING, BEHIND, 5)
        healths.append(scene.summary().health)
    assert healths == [Health.HEALTHY, Health.HEALTHY, Health.DEGRADED]
    assert scene.summary().verdict == "Degraded: the log archive has not kept up since 12:01:00 UTC (61 s)."
    assert line(scene, "log archive") == "failing on i-a: slow down"
    reports(scene, A, State.SHIPPING, replace(BEHIND, number=41), 1)
    assert scene.summary().health is Health.HEALTHY


def test_a_denied_role_is_shown_both_statements(scene: Scene) -> None:
    all_report(scene, State.DENIED)
    reports(scene, A, State.FAILING)
    lines = [each.text for each in screen({"summary": plain(scene.summary())})]
    first = next(number for number, each in enumerate(lines) if each.startswith("       log archive  off"))
    assert [each.strip() for each in lines[first + 1 : first + 3]] == list(STATEMENTS)
    all_report(scene, State.DENIED, trouble=Unknown(UnknownReason.DENIED, 'add {"Sid":"UseKey"}'))
    assert line(scene, "log archive") == 'off: add {"Sid":"UseKey"}'


def test_a_denial_after_the_first_chunk_is_a_failure(scene: Scene) -> None:
    all_report(scene, State.DENIED, BEHIND, 70)
    assert found(scene) == (70, State.FAILING)
    assert scene.summary().problems[0].detail == NO_STATEMENT.detail


def test_the_alarm_of_a_recovery_degrades_but_is_no_full_database(scene: Scene) -> None:
    alarm = f"memberID:{int(STOP_ALARM.member)} alarm:NOSPACE"
    scene.answers[A] = replace(ex.status(A), errors=(alarm,))
    summary = scene.summary()
    assert (summary.verdict, len(summary.problems)) == ("Degraded: `recover` has stopped writes.", 1)
    assert "hold off" in summary.todo
    assert summary.advice[0].may_lose_writes, "it completes a decided recovery, which undoes writes"


def test_among_voters_without_a_view_the_snapshot_counts(scene: Scene) -> None:
    all_report(scene, State.WAITING)
    scene.states = {A: AgentState.UNKNOWN, C: AgentState.UNKNOWN}
    scene.quiet_round(B, membership=ex.membership(ex.voter(A), ex.learner(B), ex.voter(C)))
    assert found(scene) == (SNAPSHOT_AGE, None)


def test_the_changes_and_the_verdict_say_that_a_replay_ended_early(scene: Scene) -> None:
    evidence = {"log_archive": {"replayed_until": ex.NOW.isoformat(), "stopped": "chunk 30 is damaged"}}
    head = replace(ex.next_record(ex.manifest()), cause=Cause("quorum-lost", evidence), created_at=scene.now)
    scene.quiet_round(A, head=head, formed=ex.formed(A, B, C))
    assert scene.history()[-1].endswith("12:00:00 UTC, and ENDED EARLY, so later writes are lost: chunk 30 is damaged")
    assert "was not replayed to its end" in scene.summary().todo


def test_the_changes_say_that_a_replay_may_differ(scene: Scene) -> None:
    evidence = {"log_archive": {"replayed_until": ex.NOW.isoformat(), "stopped": "", "doubt": "entry 9 is refused"}}
    head = replace(ex.next_record(ex.manifest()), cause=Cause("quorum-lost", evidence), created_at=scene.now)
    scene.quiet_round(A, head=head, formed=ex.formed(A, B, C))
    assert scene.history()[-1].endswith("12:00:00 UTC; its data MAY DIFFER from the lost cluster (entry 9 is refused)")


def test_the_changes_say_that_a_rescue_may_differ(scene: Scene) -> None:
    cause = Cause("quorum-lost", {"log_archive": {"doubt": "entry 9 is refused"}})
    head = replace(ex.next_record(ex.manifest()), cause=cause, created_at=scene.now)
    scene.quiet_round(A, head=head, formed=ex.formed(A, B, C))
    assert scene.history()[-1].endswith("generation 2 MAY DIFFER from the lost cluster (entry 9 is refused)")


def test_the_changes_and_the_verdict_say_that_a_source_was_passed_over(scene: Scene) -> None:
    evidence = {"passed_over": ["the raft log of i-b: crc mismatch"]}
    head = replace(ex.next_record(ex.manifest()), cause=Cause("quorum-lost", evidence), created_at=scene.now)
    scene.quiet_round(A, head=head, formed=ex.formed(A, B, C))
    assert scene.history()[-1].endswith("what may have had later writes: the raft log of i-b: crc mismatch")
    assert "was skipped" in scene.summary().todo


def test_before_the_first_snapshot_the_archive_counts_if_it_continues_the_start(scene: Scene) -> None:
    series = replace(SERIES, first_index=1, cluster_id=ex.record(A, B, C).initial_cluster_id)

    def ships(name: InstanceId, shipping: Shipping) -> None:
        example = ex.a_healthy_three(name).remembering(manifest=None, listed=())
        scene.plays(example.seeing(snapshots=(), manifest=None, shipping=shipping), IDLE)

    for name in (A, B, C):
        ships(name, Shipping(State.SHIPPING, header(1000, series=series)))
    assert (scene.summary().backups.protected, found(scene)) == (True, (0, State.SHIPPING))

    ships(C, Shipping(State.WAITING))
    assert scene.summary().backups.protected is False


def test_without_a_quorum_or_a_snapshot_an_archive_that_was_not_read_yet_is_not_called_lost(scene: Scene) -> None:
    series = replace(SERIES, first_index=1, cluster_id=ex.record(A, B, C).initial_cluster_id)
    shipping = Shipping(State.SHIPPING, header(1000, series=series))
    for name in (A, B, C):
        example = ex.a_healthy_three(name).remembering(manifest=None, listed=())
        scene.plays(example.seeing(snapshots=(), manifest=None, shipping=shipping), IDLE)
    scene.loses(A)
    scene.loses(C)
    assert line(scene, "at risk") == "unknown"


def has_lost_its_quorum_without_a_snapshot(scene: Scene) -> None:
    """Only the agents run, and they have read the log archive."""
    series = replace(SERIES, first_index=1, cluster_id=ex.record(A, B, C).initial_cluster_id)
    scene.has_snapshots()
    for name in (A, B, C):
        example = ex.a_lost_three(name).remembering(manifest=None, listed=())
        scene.plays(example.seeing(snapshots=(), manifest=None, log_archive=ending_with(header(series=series))))
        scene.answers[name] = ex.SILENT
    scene.listing = ex.fleet(*map(ex.instance, (A, B, C)))


def test_without_a_quorum_the_archive_alone_counts(scene: Scene) -> None:
    has_lost_its_quorum_without_a_snapshot(scene)
    assert line(scene, "at risk").startswith("writes until ")
