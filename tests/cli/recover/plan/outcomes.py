"""Plans a recovery, and expects either a plan or a refusal."""

from __future__ import annotations

from agent.cli.recover.plan.choice import FromSnapshot, RecoveryPlan, Refusal, Source, plan_recovery
from agent.cli.recover.plan.report import RecoveryReport
from agent.model.ids import InstanceId
from tests.kit.examples.cluster import manifest
from tests.kit.examples.recovery import excluded

LATEST = FromSnapshot(manifest())


def planned(
    case: RecoveryReport, source: Source = LATEST, *exclude: InstanceId, bumps: bool | None = True
) -> RecoveryPlan:
    found = plan_recovery(case, source, tuple(map(excluded, exclude)), bumps)
    assert isinstance(found, RecoveryPlan), found
    return found


def refused(case: RecoveryReport, source: Source = LATEST, *exclude: InstanceId) -> str:
    found = plan_recovery(case, source, tuple(map(excluded, exclude)), None)
    assert isinstance(found, Refusal), found
    return found.why


def text_of(found: RecoveryPlan) -> str:
    return "\n".join((*found.consequences, *found.warnings))
