"""The safety check for writing a generation record: the first, or the successor of a lost one."""

from agent.model.decision.actions import CreateGeneration
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import BucketSound, Observation
from agent.safety.formation import check_first
from agent.safety.recovery.next_generation import check_successor
from agent.safety.truth import failing


def check_create_generation(action: CreateGeneration, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require what every record needs, and then the conditions of a first generation or of a successor."""
    if isinstance(observed.reports, Unknown):
        return ("the reports are unknown",)

    record = action.record
    reported = {filed.report.instance: filed.report.peer_url for filed in observed.reports}
    always = failing(
        the_bucket_honours_preconditions=isinstance(observed.bucket, BucketSound),
        there_is_an_initial_member=len(record.founders) > 0,
        every_initial_member_has_reported=all(reported.get(name) == url for name, url in record.founders.items()),
    )

    if observed.head is None:
        return always + check_first(action, observed.reports, observed, memory)
    return always + check_successor(record, observed, memory)
