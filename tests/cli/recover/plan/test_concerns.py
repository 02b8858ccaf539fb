"""What may change between the plan that the operator confirms and the one that is carried out."""

from dataclasses import replace

import pytest

from agent.cli.recover.plan.concerns import concerns_of
from agent.cli.recover.plan.locks import KeptKeys
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.source import EMPTY, Source
from agent.cli.recover.plan.stop import with_stop
from agent.model.etcd.members import LogEnd
from agent.model.ids import InstanceId
from tests.cli.recover.plan.outcomes import LATEST, planned
from tests.kit.examples.cluster import POSITION, A, B, C, data_report, manifest, snapshot_name, status
from tests.kit.examples.imported_data import an_import
from tests.kit.examples.points import LAST, POINT, SERIES, living, seeing_too, with_archive
from tests.kit.examples.recovery import NO_DATA, SURVIVOR, UNPROVEN, seeing

LATER = replace(LAST, end=LogEnd(7, 2000))
AFTER_A_GAP = replace(LATER, series=replace(SERIES, first_index=1900))
NEWER = manifest(snapshot_name(1900), raft_index=2000)
IMPORT = replace(an_import(), imported=replace(an_import().imported, generation=1, end=POSITION.end))


def with_b(**changes: object) -> RecoveryReport:
    return seeing(data_report(A, B, C), replace(data_report(B, A, C), **changes), within=UNPROVEN.fleet)


def new(shown: RecoveryReport, fresh: RecoveryReport, source: Source | None, *exclude: InstanceId) -> set[str]:
    before, after = (dict(concerns_of(planned(each, source, *exclude), each, shown)) for each in (shown, fresh))
    return after.keys() - before.keys()


CHANGES = {
    "a disk": (NO_DATA, SURVIVOR, EMPTY, {A}),
    "a disk before a point": (NO_DATA, SURVIVOR, Source.of_point(POINT), {A}),
    "a disk with no more than the import": (NO_DATA, SURVIVOR, Source.of_snapshot(IMPORT, is_stored=False), set()),
    "a disk with no more than another": (UNPROVEN, with_b(), LATEST, set()),
    "a disk with more than another": (UNPROVEN, with_b(position=replace(POSITION, last_index=1001)), LATEST, {B}),
    "a disk that is not inspected yet": (UNPROVEN, with_b(position=None), LATEST, {B}),
    "a disk with the entries of a gap": (with_archive(NO_DATA, AFTER_A_GAP), SURVIVOR, LATEST, {A}),
    "a snapshot": (NO_DATA, seeing_too(NO_DATA, manifest=NEWER), LATEST, {str(NEWER.name)}),
    "the source's own manifest": (seeing_too(NO_DATA, manifest=None), NO_DATA, LATEST, set()),
    "the writes of a serving cluster": (living(), with_archive(living(), LATER), Source.of_point(POINT), set()),
    "the writes of one that may serve": (with_archive(UNPROVEN), with_archive(UNPROVEN, LATER), LATEST, set()),
}


@pytest.mark.parametrize(("shown", "fresh", "source", "keys"), CHANGES.values(), ids=CHANGES)
def test_only_a_greater_loss_is_a_new_concern(
    shown: RecoveryReport, fresh: RecoveryReport, source: Source, keys: set[str]
) -> None:
    assert new(shown, fresh, source) == keys


def test_a_member_to_exclude_answers_with_a_longer_log() -> None:
    ahead = replace(status(B, None), committed_index=2000)
    assert new(UNPROVEN, replace(UNPROVEN, answers={B: ahead}), None, B) == {B}


def test_a_stop_that_was_shown_must_not_be_dropped() -> None:
    without = planned(living())
    stopping = with_stop(without, living(), None, KeptKeys())
    shown, fresh = (dict(concerns_of(plan, living(), living())) for plan in (stopping, without))
    assert fresh.keys() - shown.keys() == {"not stopped"}
    assert shown.keys() <= fresh.keys(), "a stop that was not shown is no new concern"


def test_a_rescue_no_longer_fails() -> None:
    assert new(replace(SURVIVOR, failing_rescues=frozenset({A})), SURVIVOR, None, A) == {"nothing is excluded"}


def test_a_silent_member_of_a_cluster_that_may_be_alive_answers_with_more() -> None:
    unheard = replace(UNPROVEN, filed=())

    def answering(revision: int) -> RecoveryReport:
        return replace(unheard, answers={B: replace(status(B, None), revision=revision)})

    assert new(unheard, answering(2000), LATEST) == {f"the running member {B}"}
    assert new(unheard, answering(LATEST.revision), LATEST) == set()
    assert new(answering(1900), answering(2000), LATEST) == set()
