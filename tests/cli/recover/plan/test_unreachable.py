"""What `recover` concludes on a machine that cannot ask the members: nothing from their silence."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.recover.plan.choice import why_a_source_is_needed
from agent.cli.recover.plan.report import Elsewhere, Liveness, liveness_of
from agent.cli.recover.plan.source import EMPTY, Source
from agent.cli.recover.plan.unmanaged import unmanaged_to_check
from agent.model.bucket.generation import LeaderView
from agent.model.bucket.handover import UNMANAGED
from tests.cli.recover.plan.outcomes import LATEST, planned, refused, text_of
from tests.kit.examples.cluster import SILENT, empty_report
from tests.kit.examples.imported_data import ANSWERING, IN_HANDOVER, MEMBER_URL, OF_A_MEMBER
from tests.kit.examples.points import POINT, living, seeing_too
from tests.kit.examples.recovery import EMPTY_BUCKET, SURVIVOR, seeing

WHY = "this machine has no route"
AWAY = Elsewhere("Run it on i-a")
AT = Source.of_point(POINT)


def test_without_a_record_an_instance_that_has_not_reported_may_serve() -> None:
    assert not planned(EMPTY_BUCKET, EMPTY).risk
    assert "an etcd may run unseen" in planned(replace(EMPTY_BUCKET, unreachable=WHY), EMPTY).risk
    reports = (empty_report(each.id) for each in EMPTY_BUCKET.fleet.live)
    assert liveness_of(seeing(*reports, head=None, listed=(), unreachable=WHY)).state is Liveness.NONE


def test_the_reports_of_a_start_do_not_show_that_it_has_not_ended() -> None:
    reports = [empty_report(each.id, sight=LeaderView.LEADERLESS) for each in seeing().fleet.live]
    assert liveness_of(seeing(*reports)).state is Liveness.LEADERLESS
    assert liveness_of(seeing(*reports, unreachable=WHY)).state is Liveness.UNKNOWN


def test_members_without_an_agent_are_not_excluded_unseen() -> None:
    for source in (None, LATEST):
        planned(IN_HANDOVER, source, UNMANAGED)
        assert refused(replace(IN_HANDOVER, unreachable=WHY), source, UNMANAGED).endswith(f"cannot be checked: {WHY}")


def test_a_cluster_without_reports_is_not_said_to_wait() -> None:
    quiet = seeing(unreachable=WHY)
    assert "the cluster may be serving" in why_a_source_is_needed(quiet)
    assert planned(quiet).risk
    assert "no agent can be asked from here" in text_of(planned(quiet))


def test_the_agents_reports_prove_a_loss_from_any_machine() -> None:
    for source in (None, LATEST):
        assert planned(replace(SURVIVOR, unreachable=WHY), source) == planned(SURVIVOR, source)


@pytest.mark.parametrize("archive_interval", [timedelta(0), timedelta(seconds=5)])
def test_a_point_is_refused_where_only_an_instance_could_stop_the_writes(archive_interval) -> None:
    serving = replace(living(), policy=replace(living().policy, archive_interval=archive_interval))
    unseen = replace(seeing_too(serving, membership=SILENT), answers={})
    assert planned(unseen, AT).stops is None, "on an instance, silence is the cluster's"
    assert refused(replace(unseen, unreachable=WHY), AT).endswith(WHY)
    assert refused(replace(unseen, elsewhere=AWAY), AT).endswith(AWAY.way), "a port is open, but no call succeeds"
    accepted = planned(replace(unseen, unreachable=WHY, elsewhere=replace(AWAY, accepts_loss=True)), AT)
    assert accepted.risk
    assert "may be lost for good" in text_of(accepted)


def test_a_point_needs_no_instance_with_a_quorum_or_a_proven_loss() -> None:
    assert planned(replace(living(), elsewhere=AWAY), AT) == planned(living(), AT)
    assert planned(replace(SURVIVOR, unreachable=WHY, elsewhere=AWAY), AT) == planned(SURVIVOR, AT)


@pytest.mark.parametrize("source", [None, LATEST])
def test_off_the_fleet_each_member_without_an_agent_must_refuse_the_connection(source) -> None:
    first, *others = unmanaged_to_check(IN_HANDOVER, source).values()
    but_one = replace(IN_HANDOVER, elsewhere=replace(AWAY, refusing=frozenset(others), accepts_loss=True))
    assert refused(but_one, source, UNMANAGED).endswith(f": {first} may be closed to this machine. {AWAY.way}")
    planned(replace(IN_HANDOVER, elsewhere=replace(AWAY, refusing=frozenset({first, *others}))), source, UNMANAGED)
    assert "answer at" in refused(replace(ANSWERING, elsewhere=AWAY), source, UNMANAGED)


def test_so_must_the_members_that_a_source_was_imported_from() -> None:
    source = Source.of_snapshot(OF_A_MEMBER)
    stored = replace(SURVIVOR, listed=(replace(SURVIVOR.listed[0], name=OF_A_MEMBER.name), *SURVIVOR.listed))
    assert f"{MEMBER_URL} may be closed" in refused(replace(stored, elsewhere=AWAY), source, UNMANAGED)
    planned(replace(stored, elsewhere=replace(AWAY, refusing=frozenset({MEMBER_URL}))), source, UNMANAGED)
