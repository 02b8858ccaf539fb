"""A new cluster beside an older CA, and when that CA may be deleted."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.ebs import Owner
from agent.model.bucket.generation import ADOPTED, Cause
from agent.model.bucket.notice import Notice
from agent.model.hold import Hold
from agent.model.known import Unknown, UnknownReason
from agent.model.observation import OPERATOR, Observation
from agent.model.settings.named_cluster import TaggedCluster
from agent.summary.older_authority import RENAME, ROTATE, StoredAuthority, of_older_authority
from agent.summary.problems.verdict import with_problem
from agent.summary.without_agents import AwsState, summary_from_aws
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B
from tests.summary.scene import Scene

HOUR = timedelta(hours=1)
DENIED = Unknown(UnknownReason.DENIED)
CLUSTER = TaggedCluster(Owner("prod", "acme/etcd"), ("prod",), created_at=NOW - HOUR)
OLD = StoredAuthority(NOW - 9 * HOUR, ("/prod/000001/authority",))
FLEET = ex.fleet(*(replace(ex.instance(name), launched_at=NOW) for name in (A, B)))
FIRST = replace(ex.record(A), created_at=NOW, cause=Cause("first", {}))
SHUT_OUT = (Notice(A, "", "its key is gone", cannot_use_ca=True),)


def state(notices=SHUT_OUT, **changes) -> AwsState:
    facts = {"fleet": FLEET, "head": None, "snapshots": (), "handover": None, "reports": ex.fresh(ex.empty_report(A))}
    return AwsState(Observation(NOW, ex.OLD_NONCE, OPERATOR, **facts | changes), notices=notices)


def found(authority=OLD, cluster=CLUSTER, **changes):
    return of_older_authority(state(**changes), authority, cluster)


def test_a_ca_that_blocks_the_first_start_is_the_verdict_with_its_deletion() -> None:
    s = with_problem(summary_from_aws(state(), ex.a_healthy_three().policy), found())
    assert s.verdict.startswith("Unknown: the bucket is new, and its instances cannot use an older CA")
    assert "`aws ssm delete-parameters --names /prod/000001/authority`" in s.todo
    assert "its key is gone" in s.problems[1].what


def test_every_parameter_is_deleted_within_the_limit_of_one_call() -> None:
    names = tuple(f"/prod/{number}" for number in range(13))
    *steps, _ = found(replace(OLD, parameters=names)).advice
    assert [step.by_hand[4:] for step in steps] == [names[:10], names[10:]]


@pytest.mark.parametrize(
    "changes",
    [
        {"cluster": replace(CLUSTER, namesake="s3://other/prod")},
        {"fleet": ex.fleet(replace(ex.instance(A), launched_at=NOW - 2 * HOUR))},
        {"reports": ex.fresh(ex.data_report(A, B))},
        {"reports": ex.fresh(ex.empty_report(A), ex.empty_report(B))},  # B may have a certificate of that CA
        {"reports": DENIED},
        {"authority": replace(OLD, parameters=())},
    ],
)
def test_no_deletion_is_advised_while_an_instance_may_need_the_ca(changes) -> None:
    assert found(**changes).advice == (RENAME,)


@pytest.mark.parametrize("changes", [{"head": FIRST}, {"notices": (replace(SHUT_OUT[0], cannot_use_ca=False),)}])
def test_a_ca_that_blocks_nothing_is_only_a_note(changes) -> None:
    note = found(**changes)
    assert (note.degrades, note.advice) == (False, (ROTATE,))
    assert with_problem(Scene().summary(), note).verdict.startswith("Healthy, but its CA is older than this cluster")
    troubled = summary_from_aws(state(), ex.a_healthy_three().policy)
    assert with_problem(troubled, note) == replace(troubled, problems=(*troubled.problems, note))


ON_HOLD = replace(FLEET, groups=tuple(replace(group, hold=Hold("group", "adopt", None)) for group in FLEET.groups))
RIGHT_OR_UNKNOWN = {
    "the cluster has made it": {"authority": replace(OLD, created_at=NOW)},
    "a destroy has kept the backups": {"head": replace(FIRST, created_at=NOW - 5 * HOUR)},
    "the cluster was restored": {"head": replace(ex.record(A, generation=2), created_at=NOW)},
    "the cluster was adopted": {"head": replace(FIRST, cause=Cause(ADOPTED, {}))},
    "only snapshots remain": {"snapshots": (ex.a_snapshot(ex.snapshot_name(minutes_ago=1)),)},
    "a second site waits": {"fleet": ON_HOLD},
    "no group": {"cluster": replace(CLUSTER, created_at=None)},
    **{f"{fact} unknown": {fact: DENIED} for fact in ("head", "snapshots", "fleet", "handover")},
}


@pytest.mark.parametrize("case", RIGHT_OR_UNKNOWN)
def test_nothing_is_said_of_a_ca_that_may_be_right(case) -> None:
    assert found(**RIGHT_OR_UNKNOWN[case]) is None
