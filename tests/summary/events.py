"""A change of each event, as the agents record it."""

from dataclasses import replace

from agent.model.change import Change, Turn
from agent.summary.changes import between, of_alert
from agent.summary.problem_history import line
from agent.summary.problem_kinds import Kind
from agent.summary.upgrades import Upgrades
from agent.summary.values import EtcdState, Health, Role
from tests.kit.examples.cluster import NOW, A, D
from tests.summary.scene import Scene


def changes_of_each_event() -> list[Change]:
    healthy = Scene().summary(A)
    a, b, c = healthy.members
    others = [
        replace(healthy, members=(a, b)),
        replace(healthy, members=(a, b, replace(c, role=Role.LEARNER))),
        replace(healthy, members=(a, b, replace(c, instance=D))),
        replace(healthy, members=(a, b, replace(c, etcd=EtcdState.SILENT))),
        replace(healthy, members=(replace(a, role=Role.VOTER), b, c), health=Health.NO_QUORUM, no_quorum_since=NOW),
    ]
    cut_off = replace(others[-1], health=Health.DEGRADED)
    upgraded = replace(healthy, members=(a, b, replace(c, etcd_version="3.9.0")))
    return [
        *between(others[-1], cut_off),
        *Upgrades().after(healthy).after(upgraded).found,
        *(change for other in others for change in (*between(healthy, other), *between(other, healthy))),
        *(of_alert(A, alert, NOW) for alert in ("locked-out", None)),
        *(line(Kind.DISK_LOW, turn, NOW) for turn in Turn),
    ]
