"""`recover` foresees each reason for which an agent would not start an initial member."""

from dataclasses import replace
from itertools import product

import pytest

from agent.cli.recover.plan.report import AgentCondition
from agent.cli.recover.plan.result import Refusal
from agent.cli.recover.plan.source import Source
from agent.cli.recover.replaced_cluster import PREVENT_FENCING, PREVENT_STARTING
from agent.model.bucket.snapshot import UNKNOWN_VERSION, BackupInspection
from agent.model.decision.actions import AlertOperator, BeginTask, StartEtcd
from agent.model.decision.reasons import Reason
from agent.model.etcd.versions import CORRUPTING_VERSIONS, LINES, dotted, lines_between
from agent.model.host.disk import Data, Disk, Stage
from tests.cli.recover.plan.outcomes import checked
from tests.kit.examples.cluster import A, B, C, D, identity, manifest, ready_to_restore
from tests.kit.examples.points import living
from tests.kit.examples.successors import FIT

PREPARED = identity(D, Stage.STARTING, generation=2)
INSTALLED = ("3.4.37", min(CORRUPTING_VERSIONS), "3.6.2", *(dotted(line.minimum) for line in LINES))
IN_THE_FILE = ("3.3.0", "3.4.0", *(f"{dotted(line.minor)}.0" for line in LINES))


def agent_starts(installed: str, stated: str, in_file: str) -> bool:
    """Return whether the whole table of rules restores this source, and then starts etcd on the result."""
    source = manifest(etcd_version=stated)
    member = ready_to_restore().seeing(etcd_version=installed, source_manifest=source)
    fetched = Disk(PREPARED, Data.EMPTY, frozenset({source.sha256}), source_versions=((source.sha256, in_file),))
    restore = member.seeing(disk=fetched).action
    start = member.seeing(disk=Disk(PREPARED, Data.PRESENT), data_version=in_file).action
    assert isinstance(restore, BeginTask | AlertOperator)
    assert isinstance(start, StartEtcd | AlertOperator)
    return isinstance(restore, BeginTask) and isinstance(start, StartEtcd)


def recover_accepts(installed: str, stated: str, in_file: str) -> bool:
    agent = AgentCondition(installation=replace(FIT, etcd_version=installed))
    report = replace(living(), agents=dict.fromkeys((A, B, C), agent))
    source = Source.of_snapshot(manifest(etcd_version=stated))
    return not isinstance(checked(report, source, BackupInspection(format_version=in_file)), Refusal)


@pytest.mark.parametrize("manifest_names", ["the file's version", "a newer writer", "no version"])
def test_recover_accepts_exactly_the_sources_on_which_the_agents_start(manifest_names: str) -> None:
    outcomes = set[bool]()
    for installed, in_file in product(INSTALLED, IN_THE_FILE):
        stated = {"the file's version": in_file, "a newer writer": INSTALLED[-1], "no version": UNKNOWN_VERSION}
        case = (installed, stated[manifest_names], in_file)
        assert recover_accepts(*case) == agent_starts(*case), case
        outcomes.add(agent_starts(*case))
    assert outcomes == {True, False}


HOW_RECOVER_KNOWS = {
    "`start_conditions.unmet`": {Reason.RESTORE_TOOL, Reason.NEWER_SNAPSHOT, Reason.DOWNGRADE, Reason.UPGRADE_PATH},
    "the agent's installation": {Reason.WRONG_ETCD, Reason.CORRUPTING_VERSION, Reason.RECOVERY_STUCK},
    "the agent's present alert": PREVENT_FENCING | PREVENT_STARTING,
    "it reads the source itself": {Reason.ARCHIVED_SNAPSHOT, Reason.BAD_SOURCE_SNAPSHOT, Reason.LOCKED_OUT},
    "it reads the bucket itself": {
        Reason.MALFORMED_RECORD, Reason.FOREIGN_BUCKET, Reason.BUCKET_BEHIND_DISK, Reason.RECORDS_MISSING,
    },
    "no need: the alert ends with the old generation or its data": {
        Reason.COPIED_DISK, Reason.VOLUME_MISSING, Reason.HUNG_INSTANCES, Reason.WRONG_CLUSTER_ID, Reason.CORRUPTION,
        Reason.NOTHING_TO_RESTORE, Reason.DATABASE_FULL, Reason.UNNAMED_DATA,
    },
    "no need: the alert is about a first cluster, a join, an upgrade or a running member": {
        Reason.CLUSTER_ELSEWHERE, Reason.UNCOUNTED_CAPACITY, Reason.SETTINGS_DIFFER, Reason.JOIN_FAILS,
        Reason.UNSAFE_VERSION, Reason.SHARED_BUCKET, Reason.OTHER_CLUSTER_ANSWERS, Reason.WRONG_MEMBER_ID,
        Reason.NO_TLS_MODE,
    },
    "it cannot: only a start shows that": {Reason.UNFIT_INSTANCE, Reason.ETCD_CRASHES},
}  # fmt: skip


def test_each_alert_says_how_recover_learns_of_it() -> None:
    """If a new alert can keep an initial member from starting, `recover` must refuse before it stops a cluster."""
    assert sorted(reason for reasons in HOW_RECOVER_KNOWS.values() for reason in reasons) == sorted(Reason)


@pytest.mark.parametrize(
    ("data", "installed", "skipped"),
    [
        ("3.5.0", "3.6.18", ()),
        ("3.4", "3.7.5", ((3, 5), (3, 6))),
        ("3.7.0", "3.5.37", ()),
        ("3.7.0", "4.0.0", ((3, 8),)),
        (UNKNOWN_VERSION, "3.7.5", ()),
    ],
)
def test_the_lines_that_an_upgrade_would_skip(data: str, installed: str, skipped: tuple[object, ...]) -> None:
    assert lines_between(data, installed) == skipped
