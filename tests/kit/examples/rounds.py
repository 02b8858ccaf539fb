"""Finished rounds of the loop, and the metrics that they leave."""

from datetime import UTC, datetime, timedelta

from agent.model.decision.actions import Decision, NoAction, Outcome, Result
from agent.model.ids import InstanceId, Nonce, PeerUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.observation import Me, Observation
from agent.model.policy import Policy
from agent.model.round import Round
from agent.telemetry.metrics import Metrics

ME = Me(InstanceId("i-a"), "10.0.0.1", PeerUrl("http://10.0.0.1:2380"), "boot")
POLICY = Policy(cluster="prod")
NOW = datetime(2026, 1, 1, tzinfo=UTC)
THROTTLED = Unknown(UnknownReason.THROTTLED, "slow down")
DENIED = Unknown(UnknownReason.DENIED, "no")
HEALTHY = Observation(NOW, Nonce("n"), ME, head=None)


def metric_value(metrics: Metrics, name: str, **labels: str) -> float | None:
    return metrics.registry.get_sample_value(f"etcd_asg_agent_{name}", labels)


def round_of(observed: Observation) -> Round:
    decision = Decision(NoAction(), "all is well", "rest")
    return Round(observed, decision, (), decision, Result(Outcome.DONE), Memory(), timedelta(0), timedelta(0))
