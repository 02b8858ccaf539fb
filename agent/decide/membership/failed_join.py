"""Names the cause after this instance's learner has kept crashing, and spaces out further tries to join.

Each try copies the database, blocks etcd's only learner slot, and leaves a folder in quarantine. So the pause doubles
with each such folder since etcd last served here. The pause ends early when the memory forgets `failed_join`: with
another etcd version, another generation, or a restart of the agent.
"""

from datetime import timedelta

from agent.decide.situation import Situation, do
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.reasons import Reason
from agent.model.etcd.v2_data import V2_DATA_FIX

FIRST_PAUSE = timedelta(minutes=2)
MOST_DOUBLINGS = 9  # so the longest pause is about 17 hours


def alert_on_failed_join(s: Situation) -> Decision | None:
    """Alert instead of joining again, for a while after the learner was removed for its crashes."""
    failed = s.memory.etcd.failed_join
    if failed is None or s.running or s.holds_data:
        return None

    # Count the tries since etcd last served. `broken_at` has the wall time at which each one's data was quarantined.
    stable_at = s.memory.etcd.stable_at
    tries = sum(stable_at is None or at > stable_at for at in s.disk.broken_at)
    doublings = min(max(0, tries - 1), MOST_DOUBLINGS)
    due = failed.at + FIRST_PAUSE * 2**doublings
    if s.observed.now >= due:
        return None

    fix = V2_DATA_FIX if failed.exit.met_v2_data else "fix the cause that etcd's log shows"
    hint = f"{fix}; then restart the agent, or wait for its next try at {s.observed.timestamp(due)}"
    return do(AlertOperator(hint, Reason.JOIN_FAILS), f"its learner kept crashing and was removed; {failed.exit.cause}")
