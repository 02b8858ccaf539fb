"""Clusters whose databases have unused space."""

from dataclasses import replace
from typing import Any

from agent.model.decision.actions import BeginTask
from agent.model.decision.tasks import Defragment
from agent.model.etcd.cluster import Answers
from agent.model.ids import InstanceId
from agent.model.window import Window
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, A, B, C, Example

MB = 1_000_000
IN_AN_HOUR = Window.read("13:00-13:30")


def sized(name: InstanceId, size: int, used: int, **changes: Any) -> Any:
    return replace(cluster.status(name), db_size_bytes=size * MB, db_size_in_use_bytes=used * MB, **changes)


def databases(size: int, used: int, **changes: Any) -> Example:
    """The leader's agent sees three long-healthy members. Each database has `size` MB, of which `used` are in use."""
    said = {MEMBERS[each]: sized(each, size, used, **changes) for each in (A, B, C)}
    example = cluster.a_healthy_three().seeing(answers=Answers(said), local=sized(A, size, used))
    return example.remembering(serving_since=cluster.LONG_AGO)


def outside_the_window(size: int = 500) -> Example:
    """The leader's agent has just seen three databases with 100 MB in use. The window opens in an hour."""
    return databases(size, 100).with_policy(maintenance_window=IN_AN_HOUR).after_round()


def defragments(name: InstanceId) -> BeginTask:
    return BeginTask(Defragment(MEMBERS[name], cluster.client(name)))
