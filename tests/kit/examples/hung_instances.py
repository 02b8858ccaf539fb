"""Examples with hung instances, as their replacement D sees them while its launching hook waits."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from agent.model.aws.fleet import Fleet
from agent.model.aws.hazards import AwsSettings, GroupSettings
from agent.model.ids import InstanceId
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, A, B, C, D, Example

GRACE = timedelta(minutes=5)
SINCE = NOW - timedelta(minutes=6)


def settings(**changes: Any) -> AwsSettings:
    return AwsSettings((GroupSettings(str(cluster.instance(A).group), 3, **changes),))


def listing(example: Example, name: InstanceId, **changes: Any) -> Example:
    """Return the example with one instance changed in the listing, or added to it as a healthy one."""
    listed = example.observed.fleet
    assert isinstance(listed, Fleet)
    changed = replace(listed.find(name) or replace(cluster.instance(name), healthy=True), **changes)
    instances = sorted((*(each for each in listed.instances if each.id != name), changed), key=lambda each: each.id)
    listed = replace(listed, instances=tuple(instances))
    return example.seeing(fleet=listed).remembering(fleet=listed)


def _replacing(example: Example, *hung: InstanceId) -> Example:
    example = example.seeing(fleet=cluster.fleet(), aws_settings=settings(), hold=None)
    for name in (A, B, C):
        example = listing(example, name, healthy=name not in hung)
    return listing(example, D, lifecycle="Pending:Wait").remembering(
        groups_read_at=NOW, heartbeat_at=NOW, ended_since={}, unhealthy_since=dict.fromkeys(hung, SINCE)
    )


def two_hang() -> Example:
    """A survives. B and C have been listed as unhealthy for six minutes, and the grace is set to five."""
    reports = cluster.fresh(cluster.data_report(A, B, C), cluster.empty_report(D))
    example = cluster.a_lost_three(D).seeing(reports=reports, snapshots=(cluster.a_snapshot(age_seconds=900),))
    return reporting(_replacing(example, B, C).with_policy(hung_grace=GRACE))


def all_hang() -> Example:
    return _replacing(two_hang().seeing(reports=cluster.fresh(cluster.empty_report(D))), A, B, C)


def one_hangs() -> Example:
    """A and B have a quorum."""
    seen = {
        "membership": cluster.membership(*map(cluster.voter, (A, B, C))),
        "answers": cluster.answers(A, B, silent=(C,)),
    }
    return _replacing(cluster.a_new_instance(D).seeing(**seen), C)


def two_woke_in_their_hooks() -> Example:
    """A and B have a quorum again, but the group is terminating them. C still hangs."""
    example = one_hangs().seeing(terminating_agents=frozenset({A, B}))
    for name in (A, B):
        example = listing(example, name, healthy=False, lifecycle="Terminating:Wait")
    return example


def one_hangs_in_its_hook() -> Example:
    """A and B have a quorum. The group is terminating C, which has been silent for six minutes. D is in service."""
    example = listing(listing(one_hangs(), D, lifecycle="InService"), C, lifecycle="Terminating:Wait")
    example = example.seeing(silent_agents=frozenset({C}), handover=None)
    return example.with_policy(replace_unhealthy=True).remembering(silent_since={cluster.MEMBERS[C]: SINCE})


def reporting(example: Example) -> Example:
    """Return the example just after its agent has filed the report that is due."""
    report = getattr(example.decided.action, "report", None)
    return example if report is None else example.remembering(reported=report, reported_at=NOW)
