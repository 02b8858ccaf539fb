"""The safety check for a bucket that ignores conditional writes. Records, claims and the ledger all rely on them."""

from agent.model.decision import actions
from agent.model.host.disk import Stage
from agent.model.memory import Memory
from agent.model.observation import BucketUnsound, Observation
from agent.safety.shared import seen
from agent.safety.truth import failing

ALWAYS_ALLOWED = (
    actions.Wait,
    actions.AlertOperator,
    actions.HeartbeatHook,
    actions.CreateAuthority,
    actions.IssueCertificates,
)
"""The actions of the bucket's alert, and of the rules that precede it in the table. None relies on the bucket."""


def check_bucket(action: actions.Action, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Once the bucket is known to ignore conditional writes, a member may only be fenced, or restart on its data.

    Return one message if the action is rejected, and else none.
    """
    is_unsound = isinstance(memory.bucket.verdict, BucketUnsound)  # the last answer, this round's included
    return failing(the_bucket_can_arbitrate=not is_unsound or _needs_no_arbiter(action, observed))


def _needs_no_arbiter(action: actions.Action, observed: Observation) -> bool:
    """Return whether the action is safe without conditional writes: a restart on its data, or a step of fencing."""
    match action:
        case actions.StartEtcd():
            return seen.has_data(observed).proven  # False for an unknown disk too
        case actions.StampIdentity(identity=identity):
            return identity.stage is Stage.FENCED
        case actions.StopEtcd(why=actions.StopReason.FENCED) | actions.Quarantine():
            return True
        case _:
            return isinstance(action, ALWAYS_ALLOWED)
