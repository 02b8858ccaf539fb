"""A new generation begins above every revision that an earlier one has served, whatever the order of recoveries."""

from dataclasses import dataclass, field, replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.cli.recover.plan import choice
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.result import RecoveryPlan
from agent.cli.recover.plan.source import EMPTY, Source
from agent.model.bucket.generation import ADOPTED, Cause, GenerationRecord, SourceSnapshot
from agent.model.bucket.provenance import Provenance
from agent.model.bucket.snapshot import SnapshotName
from agent.model.decision.actions import CreateGeneration, Wait
from agent.model.host.disk import Data, Disk
from tests.kit.examples.cluster import (
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_snapshot,
    all_terminated,
    data_report,
    empty_report,
    fresh,
    manifest,
    record,
    seed,
    snapshot_name,
)
from tests.kit.examples.points import LAST, POINT, living, with_archive
from tests.kit.examples.recovery import recovery_report_of

STEP = 10**9


def restored(generation: int, of: SnapshotName, bump: int) -> GenerationRecord:
    return replace(record(A, B, C, generation=generation), seed=seed(manifest(of), bump=bump))


def lost(records: list[GenerationRecord], names: list[SnapshotName], source: SnapshotName | None = None) -> Example:
    """Every instance is gone. An agent has verified `source`."""
    saved = {each.generation for each in names}
    example = all_terminated().remembering(head=records[-1])
    example = example.seeing(head=records[-1], snapshots=tuple(map(a_snapshot, sorted(names))))
    if earlier := tuple(each for each in records[:-1] if each.generation not in saved):
        example = example.seeing(earlier_records=earlier)
    found = manifest(source)
    return example.seeing(manifest=found, disk=Disk(None, Data.ABSENT, frozenset({found.sha256})))


def planned(report: RecoveryReport, source: Source) -> RecoveryPlan:
    plan = choice.plan_recovery(report, source, (), tool_bumps=True)
    assert isinstance(plan, RecoveryPlan), plan
    return plan


def chosen_by_agents(example: Example) -> SourceSnapshot:
    source = example.action_as(CreateGeneration).record.seed
    assert source is not None
    return source


@dataclass
class History:
    """A bucket, and the highest revision that clients have seen. Only the test knows that."""

    records: list[GenerationRecord]
    revision: int
    names: list[SnapshotName] = field(default_factory=list)
    highest: int = 0

    def serve(self, saved: int | None, unsaved: int) -> None:
        if saved is not None:
            self.revision += saved
            self.names.append(snapshot_name(self.revision, self.records[-1].generation))
        self.revision += unsaved
        self.highest = max(self.highest, self.revision)

    def recover(self, how: str, number: int) -> tuple[SnapshotName, int]:
        """Return the source and the bump."""
        own = [each for each in self.names if each.generation]
        head = self.records[-1]
        if how == "file" or how == "empty" or not own:
            name = snapshot_name(0 if how == "empty" else number + 1, 0)
            self.names.append(name)
            source: Source = EMPTY if how == "empty" else Source.of_snapshot(manifest(name))
        elif how == "agents" and (head.seed or own[-1].generation == head.generation):
            began = SnapshotName.parse(head.seed.manifest.removesuffix(".json")) if head.seed else None
            name = own[-1] if own[-1].generation == head.generation or began is None else began
            return name, chosen_by_agents(lost(self.records, self.names, name)).bump_revision
        elif how == "point":
            base = own[number % len(own)]
            name = snapshot_name(base.revision, 0)
            self.names.append(name)
            source = Source.of_point(replace(POINT, base=base, revision=base.revision))
        else:
            name = self.names[number % len(self.names)]
            source = Source.of_snapshot(manifest(name))
        return name, planned(recovery_report_of(lost(self.records, self.names)), source).bump_revision


counts = st.one_of(st.integers(0, 100), st.integers(0, 50 * STEP))
generations = st.tuples(
    st.one_of(st.none(), counts),
    st.sampled_from([0, 5, STEP - 1]),
    st.sampled_from(["agents", "point", "snapshot", "file", "empty"]),
    counts,
    st.one_of(st.none(), st.none(), st.integers(0, 5)),
)


@given(adopted_at=st.one_of(st.none(), counts), lives=st.lists(generations, min_size=1, max_size=6))
def test_revisions_never_go_down_in_any_order_of_recoveries(
    adopted_at: int | None, lives: list[tuple[int | None, int, str, int, int | None]]
) -> None:
    """An older release may write any record, with a bump of its own. No generation has a step of unsaved writes."""
    cause = Cause("first", {} if adopted_at is None else {"revision": adopted_at})
    history = History([replace(record(A, B, C), cause=cause)], adopted_at or 0)
    for saved, unsaved, how, number, steps_of_a_release in lives:
        history.serve(saved, unsaved)
        name, bump = history.recover(how, number)
        assert name.revision + bump > history.highest
        bump = bump if steps_of_a_release is None else steps_of_a_release * STEP
        history.records.append(restored(len(history.records) + 1, name, bump))
        history.revision = name.revision + bump


FELL = [record(A, B, C), restored(2, snapshot_name(), 17 * STEP), restored(3, snapshot_name(), 2 * STEP)]
AFTER_A_FALL = lost(FELL, [snapshot_name()])


def test_a_generation_without_a_snapshot_counts_by_its_record() -> None:
    assert chosen_by_agents(AFTER_A_FALL).bump_revision == 18 * STEP


def test_a_generation_whose_record_cannot_be_read_either_counts_as_one_step() -> None:
    """An older release began generation 2 one step above the snapshot, and generation 3 at the snapshot."""
    records = [record(A, B, C), restored(2, snapshot_name(), STEP), restored(3, snapshot_name(), 0)]
    denied = lost(records, [snapshot_name()]).seeing(earlier_records=())
    assert chosen_by_agents(denied).bump_revision == 2 * STEP


def test_the_agents_wait_for_those_records_unless_they_bump_nothing() -> None:
    unread = AFTER_A_FALL.seeing(earlier_records=TIMEOUT)
    assert isinstance(unread.action, Wait)
    assert chosen_by_agents(unread.with_policy(bump_revision=0)).bump_revision == 0


@pytest.mark.parametrize(
    "example",
    [
        AFTER_A_FALL,
        lost(FELL[:2], [snapshot_name()]),
        lost(FELL[:1], [snapshot_name(), snapshot_name(17 * STEP, 0)]),
        lost(FELL[:1], [snapshot_name()]).seeing(
            reports=fresh(empty_report(D), empty_report(E), data_report(A, revision=17 * STEP))
        ),
    ],
    ids=["an earlier record", "the newest record", "a snapshot", "a report"],
)
def test_the_safety_check_rejects_a_bump_that_is_too_small(example: Example) -> None:
    written = example.action_as(CreateGeneration).record
    small = replace(written, seed=seed(manifest(), bump=3 * STEP))
    assert example.checks_against(CreateGeneration(small)) == ("cannot confirm that no revision is repeated",)


def test_a_living_cluster_and_the_log_archive_count() -> None:
    ahead = replace(living(), answers={A: replace(living().answers[A], revision=7 * STEP)})
    archived = with_archive(living(), replace(LAST, revision=7 * STEP))
    for report in (ahead, archived):
        assert planned(report, Source.of_unread_file("s3://b/k")).bump_revision == 8 * STEP


def test_each_generation_that_has_left_no_trace_counts_as_a_step() -> None:
    reports = fresh(empty_report(D), empty_report(E, generation=4))
    emptied = recovery_report_of(all_terminated().seeing(reports=reports).remembering(head=None))
    assert planned(emptied, Source.of_snapshot(manifest())).bump_revision == 4 * STEP


def test_a_stray_name_cannot_make_the_revision_overflow() -> None:
    assert chosen_by_agents(lost(FELL[:1], [snapshot_name(), snapshot_name(10**19, 0)])).bump_revision == STEP


def test_the_agents_say_when_they_cannot_bump() -> None:
    example = lost(FELL[:1], [snapshot_name()])
    assert "revisions are not raised" not in example.checked.because
    assert "revisions are not raised" in example.seeing(can_bump_revisions=False).checked.because


ADOPTION = Cause(ADOPTED, {"cluster_id": "1", "members": []})
UNINSPECTED = restored(2, snapshot_name(0, 0), STEP)


@pytest.mark.parametrize(
    ("first", "warns"),
    [
        (replace(record(A), cause=ADOPTION), True),
        (replace(record(A), cause=ADOPTION.noting(Provenance(revision=5))), False),
        (UNINSPECTED, True),
        (replace(UNINSPECTED, cause=Cause("operator", {"from": "empty"})), False),
    ],
)
def test_the_plan_names_a_generation_whose_revisions_are_unknown(first: GenerationRecord, warns: bool) -> None:
    plan = planned(recovery_report_of(lost([first, FELL[2]], [])), EMPTY)
    assert any("are unknown, and may be higher" in each for each in plan.warnings) is warns
