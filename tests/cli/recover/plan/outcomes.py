"""Plans a recovery, and expects either a plan or a refusal."""

from collections.abc import Sequence
from dataclasses import replace

from agent.cli.recover.plan.choice import plan_recovery
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.result import RecoveryPlan, Refusal
from agent.cli.recover.plan.source import Source
from agent.cli.recover.plan.source_checks import Access
from agent.cli.recover.plan.successors import check_successors
from agent.model.aws.credentials import Expiring
from agent.model.bucket.snapshot import BackupInspection
from agent.model.ids import InstanceId
from tests.kit.examples.cluster import manifest
from tests.kit.examples.recovery import excluded

LATEST = Source.of_snapshot(manifest())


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


def checked(
    case: RecoveryReport,
    source: Source,
    found: BackupInspection | None = None,
    access: Access | None = None,
    expiring: Sequence[Expiring] = (),
) -> RecoveryPlan | Refusal:
    """Return the plan after the check of its initial members."""
    plan = plan_recovery(case, source, (), None)
    if isinstance(plan, Refusal):
        return plan
    more = check_successors(plan, case, source, found or BackupInspection(), access or Access(), expiring)
    return more if isinstance(more, Refusal) else replace(plan, warnings=(*more, *plan.warnings))


def text_of(found: RecoveryPlan) -> str:
    return "\n".join((*found.consequences, *found.warnings))
