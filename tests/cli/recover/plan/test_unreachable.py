"""What `recover` concludes on a machine that cannot ask the members: nothing from their silence."""

from __future__ import annotations

from dataclasses import replace

from agent.cli.recover.plan.choice import FromNothing, FromSurvivor, why_a_source_is_needed
from agent.cli.recover.plan.report import Liveness, liveness_of
from agent.model.bucket.handover import UNMANAGED
from tests.cli.recover.plan.outcomes import LATEST, planned, refused, text_of
from tests.kit.examples.cluster import empty_report
from tests.kit.examples.imported_data import IN_HANDOVER
from tests.kit.examples.recovery import EMPTY_BUCKET, SURVIVOR, seeing

WHY = "this machine has no route"


def test_without_a_record_an_instance_that_has_not_reported_may_serve() -> None:
    assert not planned(EMPTY_BUCKET, FromNothing()).risk
    assert "an etcd may run unseen" in planned(replace(EMPTY_BUCKET, unreachable=WHY), FromNothing()).risk
    reports = (empty_report(each.id) for each in EMPTY_BUCKET.fleet.live)
    assert liveness_of(seeing(*reports, head=None, listed=(), unreachable=WHY))[0] is Liveness.NONE


def test_members_without_an_agent_are_not_excluded_unseen() -> None:
    for source in (FromSurvivor(), LATEST):
        planned(IN_HANDOVER, source, UNMANAGED)
        assert refused(replace(IN_HANDOVER, unreachable=WHY), source, UNMANAGED).endswith(f"cannot be checked: {WHY}")


def test_a_cluster_without_reports_is_not_said_to_wait() -> None:
    quiet = seeing(unreachable=WHY)
    assert "the cluster may be serving" in why_a_source_is_needed(quiet)
    assert planned(quiet).risk
    assert "no agent can be asked from here" in text_of(planned(quiet))


def test_the_agents_reports_prove_a_loss_from_any_machine() -> None:
    for source in (FromSurvivor(), LATEST):
        assert planned(replace(SURVIVOR, unreachable=WHY), source) == planned(SURVIVOR, source)
